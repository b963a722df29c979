//! Warnings about failed client handshakes, limited to one per cause and minute.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

const PERIOD: Duration = Duration::from_secs(60);

/// For each cause, when it was last logged and how many failures followed.
#[derive(Debug, Default)]
pub(super) struct Warnings(Mutex<BTreeMap<&'static str, (Instant, u64)>>);

impl Warnings {
    /// Counts a failure, and returns the text to log if one is due.
    pub(super) fn failed(&self, error: &rustls::Error, now: Instant) -> Option<String> {
        let cause = network::tls::advice(error);
        let mut causes = self.0.lock();
        if let Some((logged, suppressed)) = causes.get_mut(cause)
            && now.duration_since(*logged) < PERIOD
        {
            *suppressed += 1;
            return None;
        }
        let text = network::tls::describe(error);
        Some(match causes.insert(cause, (now, 0)) {
            None | Some((_, 0)) => text,
            Some((_, suppressed)) => format!("{text}; {suppressed} more since the last warning"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustls::{CertificateError, Error};

    #[test]
    fn each_cause_is_logged_once_a_minute() {
        let (warnings, start) = (Warnings::default(), Instant::now());
        let failed = |now| warnings.failed(&Error::NoCertificatesPresented, now);
        assert!(failed(start).is_some());
        assert_eq!((failed(start), failed(start + PERIOD / 2)), (None, None));
        let expired = CertificateError::Expired.into();
        assert!(warnings.failed(&expired, start).is_some());
        assert!(failed(start + PERIOD).unwrap().contains("2 more"));
    }
}
