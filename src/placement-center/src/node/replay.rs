//! Keeps clients waiting until a member has replayed its log. Its state on disk is older than what it had served before
//! a crash, and many reads pass no read barrier.

use consensus::Handle;
use futures::FutureExt;
use state_machine::machine::Reply;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

const POLL_INTERVAL: Duration = Duration::from_millis(2);
/// The stored commit index can be a tick old, and only a leader can tell whether the entries after it are committed.
/// A member waits this long for one.
const LEADER_WAIT: Duration = Duration::from_secs(2);

/// Resolves once the committed entries that the log has now are applied and `quiet_time` has passed, or the node
/// stops.
pub(super) fn finished(
    handle: Handle<Reply>,
    quiet_time: Duration,
    stop: CancellationToken,
) -> impl Future<Output = ()> + Clone {
    let last_index = handle.status().last_index;
    let deadline = Instant::now() + LEADER_WAIT;
    let quiet_until = Instant::now() + quiet_time;
    let is_replaying = move || {
        let status = handle.status();
        status.applied_index < last_index
            && (status.applied_index < status.committed_index || Instant::now() < deadline)
    };
    let replaying = async move {
        while (is_replaying() || Instant::now() < quiet_until) && !stop.is_cancelled() {
            sleep(POLL_INTERVAL).await;
        }
    };
    replaying.shared()
}
