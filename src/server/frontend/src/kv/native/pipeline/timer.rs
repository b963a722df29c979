//! A single timer per pipeline. It is reset only when it must fire earlier, because a timer per operation would cost
//! more than the operation.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep_until};

/// Retry interval for a full queue: about the time of one fsync, which is what frees room.
const RETRY_PAUSE: Duration = Duration::from_millis(1);

/// When to retry a full queue.
pub(super) fn retry_at() -> Instant {
    Instant::now() + RETRY_PAUSE
}

#[derive(Default)]
pub(super) struct Timer {
    sleep: Option<Pin<Box<Sleep>>>,
    /// When the timer last fired.
    fired_at: Option<Instant>,
}

impl Timer {
    /// Whether `deadline` had passed when the timer last fired.
    pub(super) fn has_passed(&self, deadline: Instant) -> bool {
        self.fired_at.is_some_and(|fired_at| deadline <= fired_at)
    }

    /// Pending until `at`, or forever if it is `None`.
    pub(super) fn poll(&mut self, at: Option<Instant>, task: &mut Context<'_>) -> Poll<()> {
        let Some(at) = at else {
            return Poll::Pending;
        };
        let sleep = self.sleep.get_or_insert_with(|| Box::pin(sleep_until(at)));
        if at < sleep.deadline() {
            sleep.as_mut().reset(at);
        }
        while sleep.as_mut().poll(task).is_ready() {
            let now = Instant::now();
            self.fired_at = Some(now);
            if at <= now {
                self.sleep = None;
                return Poll::Ready(());
            }
            // It was set for an operation that has completed since.
            sleep.as_mut().reset(at);
        }
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::poll_fn;

    #[tokio::test]
    async fn fires_at_the_latest_requested_time_and_not_at_a_stale_one() {
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        let mut timer = Timer::default();
        let set = |timer: &mut Timer, at| {
            timer.poll(Some(at), &mut Context::from_waker(std::task::Waker::noop()))
        };
        assert!(set(&mut timer, at(3_600_000)).is_pending());
        assert!(set(&mut timer, at(20)).is_pending());
        assert!(!timer.has_passed(start));
        // The 20 ms deadline is stale; the later one must still wait its full time.
        poll_fn(|task| timer.poll(Some(at(60)), task)).await;
        assert!(start.elapsed() >= Duration::from_millis(60));
        assert!(timer.has_passed(at(60)));
        assert!(!timer.has_passed(at(3_600_000)));
        assert!(
            timer
                .poll(None, &mut Context::from_waker(std::task::Waker::noop()))
                .is_pending()
        );
    }
}
