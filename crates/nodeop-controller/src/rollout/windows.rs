//! Evaluates maintenance windows. Pure functions.

use api_types::rollout::{MaintenanceWindow, parse_duration};
use cronexpr::{Crontab, parse_crontab};
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp, Zoned};
use operator_runtime::names::short_hash;

/// The fields of a schedule.
const FIELDS: [&str; 5] = ["minute", "hour", "day of month", "month", "day of week"];
/// Upper bound of the clock change when daylight saving time starts or ends.
const MAX_CLOCK_CHANGE: SignedDuration = SignedDuration::from_hours(3);

/// A valid maintenance window.
#[derive(Clone, Debug)]
pub(crate) struct Window {
    schedule: Crontab,
    zone: TimeZone,
    duration: SignedDuration,
    spread: SignedDuration,
}

/// When the maintenance windows let nodes start.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Opening {
    /// A window is open, or there are no windows.
    Now,
    /// The next window opens at this time, in its time zone.
    At(Zoned),
    /// None opens within four years, where the search ends.
    Never,
}

/// Returns when the next window opens. `cluster` is the UID of the cluster, which only a window
/// with a spread needs.
pub(crate) fn next_opening(windows: &[Window], cluster: Option<&str>, now: Timestamp) -> Opening {
    match windows
        .iter()
        .filter_map(|window| window.start(cluster, now))
        .min_by_key(Zoned::timestamp)
    {
        Some(start) if start.timestamp() > now => Opening::At(start),
        None if !windows.is_empty() => Opening::Never,
        Some(_) | None => Opening::Now,
    }
}

impl Window {
    /// Returns the window, or an error that names the field, quotes the invalid token and suggests
    /// a fix.
    pub(crate) fn parse(window: &MaintenanceWindow) -> Result<Self, String> {
        let duration = |field: &str, text: &str| {
            let duration = parse_duration(text).filter(SignedDuration::is_positive);
            duration.ok_or_else(|| {
                format!("{field}: \"{text}\" is not a duration. Write for example 6h or 1h30m")
            })
        };
        let zone = window.time_zone.as_deref().unwrap_or("UTC");
        let spread = window.spread.as_deref();
        Ok(Self {
            schedule: parse_schedule(&window.schedule)
                .map_err(|problem| format!("schedule: {problem}"))?,
            zone: TimeZone::get(zone).map_err(|_| {
                format!(
                    "timeZone: \"{zone}\" is not a time zone. Write a name such as Europe/Berlin"
                )
            })?,
            duration: duration("duration", &window.duration)?,
            spread: spread.map_or(Ok(SignedDuration::ZERO), |text| duration("spread", text))?,
        })
    }

    /// Returns `true` if the opening depends on the cluster.
    pub(crate) fn is_spread(&self) -> bool {
        !self.spread.is_zero()
    }

    /// Returns the start of the first opening that has not ended.
    fn start(&self, cluster: Option<&str>, now: Timestamp) -> Option<Zoned> {
        let delay = cluster.map_or(SignedDuration::ZERO, |cluster| self.delay(cluster));
        let from = now
            .checked_sub(self.duration + delay + MAX_CLOCK_CHANGE)
            .ok()?;
        // The schedule is evaluated as if clocks never changed. So a window opens once a day also
        // when its local time exists twice or not at all.
        let from = TimeZone::UTC
            .to_timestamp(self.zone.to_datetime(from))
            .ok()?;
        let (start, _) = self
            .schedule
            .iter_after(from)
            .ok()?
            .map_while(|local| {
                let start = self.zone.to_zoned(local.ok()?.datetime()).ok()?;
                let start = start.checked_add(delay).ok()?;
                let end = start.timestamp().checked_add(self.duration).ok()?;
                Some((start, end))
            })
            .find(|(_, end)| *end > now)?;
        Some(start)
    }

    /// Returns the part of the spread by which this cluster opens the window later.
    fn delay(&self, cluster: &str) -> SignedDuration {
        let hash = short_hash(&[cluster]);
        let part = i64::from_str_radix(&hash[..8], 16).unwrap_or_default();
        SignedDuration::from_secs((self.spread.as_secs() * part) >> 32)
    }
}

fn parse_schedule(text: &str) -> Result<Crontab, String> {
    if text.contains("TZ=") {
        return Err(format!(
            "\"{text}\" names a time zone. Move that to timeZone"
        ));
    }
    let expanded = match text.trim() {
        "@yearly" | "@annually" => "0 0 1 1 *",
        "@monthly" => "0 0 1 * *",
        "@weekly" => "0 0 * * 0",
        "@daily" | "@midnight" => "0 0 * * *",
        "@hourly" => "0 * * * *",
        fields => fields,
    };
    // In a CronJob, names have any case, and a question mark means the same as a star.
    let expanded = expanded.to_ascii_uppercase();
    let fields: Vec<&str> = expanded
        .split_whitespace()
        .map(|field| if field == "?" { "*" } else { field })
        .collect();
    if fields.len() != FIELDS.len() {
        return Err(format!(
            "\"{text}\" does not have five fields. Write {}, for example \"0 22 * * 6\" for \
             Saturdays at 22:00",
            FIELDS.join(", ")
        ));
    }
    for (index, &field) in fields.iter().enumerate() {
        let mut alone = ["*"; FIELDS.len()];
        alone[index] = field;
        // cronexpr accepts L for the last day of a month, but never matches it in December. A
        // CronJob rejects it.
        let is_last_day = [2, 4].contains(&index) && field.contains('L');
        if is_last_day || in_utc(&alone).is_none() {
            return Err(format!("\"{field}\" is not a valid {}", FIELDS[index]));
        }
    }
    let month_days = days(fields[2], 1);
    let weekdays = days(fields[4], 0);
    let schedule = in_utc(&[fields[0], fields[1], &month_days, fields[3], &weekdays]);
    schedule
        .filter(|schedule| schedule.find_next(Timestamp::UNIX_EPOCH).is_ok())
        .ok_or_else(|| format!("\"{text}\" matches no day of any year"))
}

/// Rewrites a day field such as `*/2` as a list, so that cronexpr does not treat it as a star. In a
/// `CronJob`, such a field restricts the days, and a day matches if either day field does. `first`
/// is the first day of the field, which `*/2` includes anyway.
fn days(field: &str, first: u8) -> String {
    match field.strip_prefix("*/") {
        Some(step) if step != "1" => format!("{first},{field}"),
        _ => field.to_owned(),
    }
}

fn in_utc(fields: &[&str]) -> Option<Crontab> {
    parse_crontab(&format!("{} UTC", fields.join(" "))).ok()
}

#[cfg(test)]
mod tests;
