use super::*;

fn parse(yaml: &str) -> Result<Window, String> {
    Window::parse(&serde_saphyr::from_str(yaml).unwrap())
}

fn windows(yaml: &[&str]) -> Vec<Window> {
    yaml.iter().map(|yaml| parse(yaml).unwrap()).collect()
}

/// Returns when the next window opens. None if one is open.
fn next_at(windows: &[Window], now: &str) -> Option<String> {
    match next_opening(windows, Some(""), now.parse().unwrap()) {
        Opening::Now => None,
        Opening::At(next) => Some(next.to_string()),
        Opening::Never => Some("never".to_owned()),
    }
}

#[test]
fn window_crosses_midnight_in_its_zone() {
    let windows = windows(&["{schedule: '0 22 * * 6', timeZone: Europe/Berlin, duration: 6h}"]);
    let saturday = "2026-12-26T22:00:00+01:00[Europe/Berlin]";
    for (now, next) in [
        ("2026-12-26T21:59:59+01:00", Some(saturday)),
        ("2026-12-26T22:00:00+01:00", None),
        ("2026-12-27T03:59:59+01:00", None),
        (
            "2026-12-27T04:00:00+01:00",
            Some("2027-01-02T22:00:00+01:00[Europe/Berlin]"),
        ),
    ] {
        assert_eq!(next_at(&windows, now).as_deref(), next, "{now}");
    }
}

#[test]
fn schedule_may_be_spelled_as_in_cron_job() {
    for (schedule, next) in [
        ("@yearly", "2028-01-01T00:00"),
        ("@annually", "2028-01-01T00:00"),
        ("@monthly", "2027-02-01T00:00"),
        ("@weekly", "2027-01-10T00:00"),
        ("@daily", "2027-01-06T00:00"),
        (" @midnight ", "2027-01-06T00:00"),
        ("@hourly", "2027-01-05T11:00"),
        ("0 22 * jul Sat-sat", "2027-07-03T22:00"),
    ] {
        let windows = windows(&[&format!("{{schedule: '{schedule}', duration: 1m}}")]);
        let found = next_at(&windows, "2027-01-05T10:30:00Z").unwrap();
        assert!(found.starts_with(next), "{schedule}: {found}");
    }
}

#[test]
fn window_opens_once_when_clock_changes() {
    let windows = windows(&["{schedule: '30 2 * * *', timeZone: Europe/Berlin, duration: 45m}"]);
    for (now, next) in [
        // There is no 02:30 on this day.
        (
            "2027-03-28T01:10:00Z",
            Some("2027-03-28T03:30:00+02:00[Europe/Berlin]"),
        ),
        ("2027-03-28T02:14:00Z", None),
        // 02:30 comes twice on this day.
        ("2026-10-25T00:40:00Z", None),
        (
            "2026-10-25T01:40:00Z",
            Some("2026-10-26T02:30:00+01:00[Europe/Berlin]"),
        ),
    ] {
        assert_eq!(next_at(&windows, now).as_deref(), next, "{now}");
    }
}

#[test]
fn any_open_window_lets_nodes_start() {
    let windows = windows(&[
        "{schedule: '0 1 * * *', duration: 3h}",
        "{schedule: '0 3 * * *', duration: 2h}",
        "{schedule: '0 12 * * 0', duration: 1h}",
    ]);
    let is_open = |now: &str| next_at(&windows, now).is_none();
    for (now, expected) in [
        ("2026-12-26T00:59:00Z", false),
        ("2026-12-26T03:30:00Z", true),
        ("2026-12-26T04:59:00Z", true),
        ("2026-12-26T05:00:00Z", false),
        ("2026-12-27T12:30:00Z", true),
    ] {
        assert_eq!(is_open(now), expected, "{now}");
    }
    assert_eq!(next_opening(&[], None, Timestamp::UNIX_EPOCH), Opening::Now);
}

#[test]
fn window_without_upcoming_opening_is_closed() {
    // The year 2100 has no such day.
    let windows = windows(&["{schedule: '0 22 29 2 *', duration: 6h}"]);
    assert_eq!(next_at(&windows, "2096-02-29T23:00:00Z"), None);
    assert!(next_at(&windows, "2096-03-02T00:00:00Z").is_some());
}

#[test]
fn days_and_weekdays_combine_as_in_cron_job() {
    // A Friday, a Saturday and a Sunday.
    let days = ["2026-12-25", "2026-12-26", "2026-12-27"];
    for (schedule, expected) in [
        ("0 22 * * 6", [false, true, false]),
        ("0 22 */1 * 6", [false, true, false]),
        ("0 22 ? * 6", [false, true, false]),
        ("0 22 25 * 6", [true, true, false]),
        ("0 22 */2 * 6", [true, true, true]),
        ("0 22 26 * */5", [true, true, true]),
        ("0 22 */2 * *", [true, false, true]),
        // The fourth Saturday of the month is the 26th.
        ("0 22 * * 6#4", [false, true, false]),
        ("0 22 * * 6#1", [false, false, false]),
    ] {
        let windows = windows(&[&format!("{{schedule: '{schedule}', duration: 1h}}")]);
        let is_open = days.map(|day| next_at(&windows, &format!("{day}T22:30:00Z")).is_none());
        assert_eq!(is_open, expected, "{schedule}");
    }
}

#[test]
fn spread_delays_each_cluster_differently() {
    let window = parse("{schedule: '0 1 * * *', duration: 3h, spread: 30m}").unwrap();
    let start = |cluster: &str| {
        let now = "2026-12-26T00:00:00Z".parse().unwrap();
        let start = window.start(Some(cluster), now).unwrap();
        start.timestamp().duration_since(now).as_secs()
    };
    let starts: Vec<i64> = (0..50)
        .map(|number| start(&format!("uid-{number}")))
        .collect();
    assert!(starts.iter().all(|start| (3600..5400).contains(start)));
    let first = starts.iter().min().unwrap();
    let last = starts.iter().max().unwrap();
    assert!(last - first > 1000, "{starts:?}");
    assert_eq!(start("uid-7"), starts[7]);
}

#[test]
fn error_quotes_invalid_token() {
    for (yaml, text) in [
        (
            "{schedule: '0 25 * * 6', duration: 6h}",
            "schedule: \"25\" is not a valid hour",
        ),
        (
            "{schedule: '0 22 * * SAM', duration: 6h}",
            "schedule: \"SAM\" is not a valid day of week",
        ),
        (
            "{schedule: '0 22 * * 6L', duration: 6h}",
            "schedule: \"6L\" is not a valid day of week",
        ),
        (
            "{schedule: '0 22 * *', duration: 6h}",
            "\"0 22 * *\" does not have five fields",
        ),
        (
            "{schedule: '0 22 * * 6 Europe/Berlin', duration: 6h}",
            "does not have five fields",
        ),
        (
            "{schedule: 'CRON_TZ=UTC 0 22 * * 6', duration: 6h}",
            "Move that to timeZone",
        ),
        (
            "{schedule: '0 22 31 2 *', duration: 6h}",
            "\"0 22 31 2 *\" matches no day",
        ),
        (
            "{schedule: '0 22 * * 6', timeZone: Europe/Berln, duration: 6h}",
            "timeZone: \"Europe/Berln\" is not a time zone",
        ),
        (
            "{schedule: '0 22 * * 6', duration: soon}",
            "duration: \"soon\"",
        ),
        (
            "{schedule: '0 22 * * 6', duration: 6h, spread: 0s}",
            "spread: \"0s\"",
        ),
    ] {
        let problem = parse(yaml).unwrap_err();
        assert!(problem.contains(text), "{problem}");
    }
}
