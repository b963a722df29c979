//! Extends the timeout in `layers` for a request that is meant to wait.

use axum::extract::Request;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// The maximum extension, which matches the longest wait over gRPC.
const EXTENSION_MAX: Duration = Duration::from_secs(24 * 3600);

/// A request's timeout extension in milliseconds, stored in the request's extensions.
#[derive(Clone, Debug, Default)]
pub struct TimeoutExtension(Arc<AtomicU64>);

impl TimeoutExtension {
    pub fn of(request: &Request) -> TimeoutExtension {
        let known = request.extensions().get::<TimeoutExtension>();
        known.cloned().unwrap_or_default()
    }

    /// Extends the timeout by `wanted`, at most a day, and returns the extension.
    pub fn grant(&self, wanted: Duration) -> Duration {
        let granted = wanted.min(EXTENSION_MAX);
        let ms = u64::try_from(granted.as_millis()).unwrap_or(u64::MAX);
        self.0.store(ms, Ordering::Relaxed);
        granted
    }

    /// Resolves once `base` and any extension granted meanwhile have elapsed.
    pub(super) async fn over(&self, base: Duration) {
        let start = Instant::now();
        let mut time = base;
        loop {
            sleep_until(start + time).await;
            let granted = base + Duration::from_millis(self.0.load(Ordering::Relaxed));
            if granted <= time {
                return;
            }
            time = granted;
        }
    }
}
