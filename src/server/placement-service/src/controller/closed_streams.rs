//! Tells the Raft leader of the heartbeat streams that brokers have closed on this member, which is a sign of a crash.

use super::calls;
use crate::Placement;
use frontend::raft::Deadline;
use parking_lot::Mutex;
use placement_model::Session;
use placement_model::unlogged::crashes::CrashSign;
use std::time::Duration;
use tokio::sync::Notify;

/// The most streams that wait to be reported. The brokers of further ones are fenced when their leases expire.
const PENDING_MAX: usize = 1_024;
/// A sign that takes longer is given up, and not repeated: its broker may have opened another stream by then.
const SEND_TIMEOUT: Duration = Duration::from_millis(500);

/// The closed streams that have yet to be reported.
#[derive(Default)]
pub(crate) struct ClosedStreams {
    pending: Mutex<Vec<Session>>,
    added: Notify,
}

impl ClosedStreams {
    pub(crate) fn add(&self, session: Session) {
        let mut pending = self.pending.lock();
        if pending.len() < PENDING_MAX {
            pending.push(session);
        }
        self.added.notify_one();
    }
}

/// Reports the closed streams as they are added.
pub(super) async fn report(placement: &Placement) -> ! {
    let closed = &placement.controller.closed_streams;
    loop {
        closed.added.notified().await;
        let sessions = std::mem::take(&mut *closed.pending.lock());
        let request = calls::crash(CrashSign::Disconnected(sessions));
        let leader = placement.services(Deadline::after(SEND_TIMEOUT)).leader();
        let _ = leader.ask_once(&request).await;
    }
}
