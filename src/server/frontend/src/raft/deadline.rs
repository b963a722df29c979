//! Request deadlines: the client's `grpc-timeout`, capped by the configured limit. Waits also end when shutdown aborts
//! the remaining requests.

use http::{HeaderMap, HeaderName};
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::metadata::MetadataMap;

const GRPC_TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");

/// gRPC allows at most this many digits.
const TIMEOUT_DIGITS_MAX: usize = 8;

/// The start time and deadline of a request.
#[derive(Clone, Copy, Debug)]
pub struct Deadline {
    started: Instant,
    at: Instant,
}

/// Why a wait was interrupted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interrupted {
    TimedOut,
    Stopping,
}

impl Deadline {
    /// A deadline `timeout` from now.
    pub fn after(timeout: Duration) -> Deadline {
        let started = Instant::now();
        Deadline {
            started,
            at: started + timeout,
        }
    }

    /// The deadline of a gRPC request: its `grpc-timeout`, `timeout_max` at most.
    pub fn of_request(metadata: &MetadataMap, timeout_max: Duration) -> Deadline {
        Deadline::of_headers(metadata.as_ref(), timeout_max)
    }

    /// Like [`Deadline::of_request`], from HTTP headers.
    pub fn of_headers(headers: &HeaderMap, timeout_max: Duration) -> Deadline {
        let requested = headers
            .get(GRPC_TIMEOUT)
            .and_then(|value| parse(value.as_bytes()));
        Deadline::after(requested.map_or(timeout_max, |requested| requested.min(timeout_max)))
    }

    /// When the request must have ended.
    pub fn at(self) -> Instant {
        self.at
    }

    /// This deadline, but at most `time` from now.
    pub fn no_later_than(self, time: Duration) -> Deadline {
        Deadline {
            at: self.at.min(Instant::now() + time),
            ..self
        }
    }

    /// The deadline that leaves half of the remaining time.
    pub(crate) fn halved(self) -> Deadline {
        self.no_later_than(self.at.saturating_duration_since(Instant::now()) / 2)
    }

    /// Time since the request began.
    pub fn elapsed(self) -> Duration {
        self.started.elapsed()
    }

    /// Awaits `future` until the deadline passes or `abort` is cancelled. Cancel-safe if `future` is.
    pub async fn within<F: Future>(
        self,
        abort: &CancellationToken,
        future: F,
    ) -> Result<F::Output, Interrupted> {
        tokio::select! {
            biased;
            output = future => Ok(output),
            () = abort.cancelled() => Err(Interrupted::Stopping),
            () = tokio::time::sleep_until(self.at) => Err(Interrupted::TimedOut),
        }
    }
}

/// Parses the gRPC wire format: up to eight digits and a unit. An invalid value counts as absent, as in gRPC.
fn parse(text: &[u8]) -> Option<Duration> {
    let (unit, digits) = text.split_last()?;
    if digits.is_empty()
        || digits.len() > TIMEOUT_DIGITS_MAX
        || !digits.iter().all(u8::is_ascii_digit)
    {
        return None;
    }
    let number: u64 = std::str::from_utf8(digits).ok()?.parse().ok()?;
    match unit {
        b'H' => Some(Duration::from_secs(number * 3600)),
        b'M' => Some(Duration::from_secs(number * 60)),
        b'S' => Some(Duration::from_secs(number)),
        b'm' => Some(Duration::from_millis(number)),
        b'u' => Some(Duration::from_micros(number)),
        b'n' => Some(Duration::from_nanos(number)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_grpc_timeout() {
        let cases: [(&str, Option<Duration>); 12] = [
            ("5S", Some(Duration::from_secs(5))),
            ("2M", Some(Duration::from_secs(120))),
            ("99999999H", Some(Duration::from_secs(99_999_999 * 3600))),
            ("250m", Some(Duration::from_millis(250))),
            ("7u", Some(Duration::from_micros(7))),
            ("0n", Some(Duration::ZERO)),
            ("123456789S", None),
            ("S", None),
            ("", None),
            ("5", None),
            ("-5S", None),
            ("5x", None),
        ];
        for (text, expected) in cases {
            assert_eq!(parse(text.as_bytes()), expected, "{text:?}");
        }
    }

    #[tokio::test]
    async fn client_can_shorten_but_not_extend_the_deadline() {
        let mut metadata = MetadataMap::new();
        let max = Duration::from_secs(5);
        let timeout = |metadata: &MetadataMap| {
            let deadline = Deadline::of_request(metadata, max);
            deadline.at - deadline.started
        };
        assert_eq!(timeout(&metadata), max);
        metadata.insert("grpc-timeout", "100m".parse().expect("ascii"));
        assert_eq!(timeout(&metadata), Duration::from_millis(100));
        metadata.insert("grpc-timeout", "1H".parse().expect("ascii"));
        assert_eq!(timeout(&metadata), max);
    }

    #[tokio::test]
    async fn wait_ends_at_the_deadline_or_on_abort() {
        let abort = CancellationToken::new();
        let hour = Deadline::after(Duration::from_secs(3600));
        let instant = Deadline::after(Duration::ZERO);
        let pending = std::future::pending::<()>;
        assert_eq!(instant.within(&abort, async { 7 }).await, Ok(7));
        assert_eq!(
            instant.within(&abort, pending()).await,
            Err(Interrupted::TimedOut)
        );
        abort.cancel();
        assert_eq!(
            hour.within(&abort, pending()).await,
            Err(Interrupted::Stopping)
        );
        assert_eq!(hour.within(&abort, async { 7 }).await, Ok(7));
    }
}
