//! Warnings about clients that are refused, as in a failed handshake, limited to one per cause and minute.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

const PERIOD: Duration = Duration::from_secs(60);

/// For each cause, when it was last logged and how many failures followed.
#[derive(Debug, Default)]
pub(crate) struct Warnings(Mutex<BTreeMap<&'static str, (Instant, u64)>>);

impl Warnings {
    /// Counts a failed handshake, and returns the text to log if one is due.
    pub(super) fn failed(&self, error: &rustls::Error, now: Instant) -> Option<String> {
        self.refused(network::tls::advice(error), now, || {
            network::tls::describe(error)
        })
    }

    /// Counts a refusal for `cause`, and returns the text to log if one is due.
    pub(crate) fn refused(
        &self,
        cause: &'static str,
        now: Instant,
        describe: impl FnOnce() -> String,
    ) -> Option<String> {
        let mut causes = self.0.lock();
        if let Some((logged, suppressed)) = causes.get_mut(cause)
            && now.duration_since(*logged) < PERIOD
        {
            *suppressed += 1;
            return None;
        }
        let text = describe();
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
