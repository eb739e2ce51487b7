//! When to repeat an HTTP request that finds an API server or a registry busy.
//!
//! A retry that the deadline cuts off would replace the server's answer with "no answer". So if a
//! request has 30 s, and the server answers with `Retry-After: 60`, the caller gets that answer at
//! once.

use std::time::{Duration, SystemTime};

use http::header::RETRY_AFTER;
use http::{HeaderMap, StatusCode};
use tokio::time::{Instant, sleep};

/// The first delay if the server names none. It doubles with each retry.
const MIN_DELAY: Duration = Duration::from_millis(250);

/// The retries of one request.
#[derive(Clone, Copy, Debug)]
pub struct Retries {
    start: Instant,
    limit: Duration,
    backoff: Duration,
}

impl Retries {
    /// Returns retries that end within `limit` from now.
    pub fn within(limit: Duration) -> Self {
        Self {
            start: Instant::now(),
            limit,
            backoff: MIN_DELAY,
        }
    }

    /// Waits until the next attempt, or returns `false` if the response is final. `sent` is the
    /// start of the last attempt, and `requested` is the delay that its response names.
    pub async fn wait(
        &mut self,
        sent: Instant,
        status: StatusCode,
        requested: Option<Duration>,
    ) -> bool {
        let delay = match (status.as_u16(), requested) {
            (429 | 500..=599, Some(requested)) => requested.max(MIN_DELAY),
            (429 | 502..=504, None) => self.backoff,
            _ => return false,
        };
        // A busy server may also be slow to answer.
        let next_attempt = sent.elapsed() * 2;
        if delay.saturating_add(next_attempt) >= self.limit.saturating_sub(self.start.elapsed()) {
            return false;
        }
        self.backoff = self.backoff.saturating_mul(2);
        sleep(delay).await;
        true
    }
}

/// Returns the delay in the header `Retry-After`, which has seconds or a date.
pub fn requested_delay(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?;
    let seconds = text.parse().ok().or_else(|| {
        let date = httpdate::parse_http_date(text).ok()?;
        Some(date.duration_since(SystemTime::now()).ok()?.as_secs() + 1)
    });
    seconds.map(Duration::from_secs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn last_answer_comes_before_deadline() {
        for (code, requested, latency, expected) in [
            (429, Some(60), 0, 1),
            (429, Some(u64::MAX), 0, 1),
            (429, Some(10), 0, 3),
            (429, Some(0), 0, 120),
            (429, Some(1), 8, 2),
            (500, Some(10), 0, 3),
            (503, None, 0, 7),
            (500, None, 0, 1),
            (403, Some(1), 0, 1),
        ] {
            let (start, limit) = (Instant::now(), Duration::from_secs(30));
            let status = StatusCode::from_u16(code).unwrap();
            let requested = requested.map(Duration::from_secs);
            let mut retries = Retries::within(limit);
            let mut attempts = 0;
            loop {
                attempts += 1;
                let sent = Instant::now();
                sleep(Duration::from_secs(latency)).await;
                if !retries.wait(sent, status, requested).await {
                    break;
                }
            }
            assert_eq!(attempts, expected, "{code}, {requested:?}");
            assert!(start.elapsed() < limit);
        }
    }

    #[test]
    fn retry_after_has_seconds_or_date() {
        let seconds = |text: &str| {
            let headers = HeaderMap::from_iter([(RETRY_AFTER, text.parse().unwrap())]);
            requested_delay(&headers).map(|delay| delay.as_secs())
        };
        assert_eq!(seconds("60"), Some(60));
        let later = httpdate::fmt_http_date(SystemTime::now() + Duration::from_mins(10));
        assert!((500..=600).contains(&seconds(&later).unwrap()));
        for text in ["Sun, 06 Nov 1994 08:49:37 GMT", "-1", "soon", ""] {
            assert_eq!(seconds(text), None, "{text}");
        }
    }
}
