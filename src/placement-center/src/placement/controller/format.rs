//! Keeps suspicions out of the log until the center has the data format for them, and raises that format.

use crate::placement::service::Placement;
use crate::raft::Deadline;
use scheduler::Command;
use scheduler::controller::Pass;
use state::placement::TAGGED_FORMAT;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// The time for one attempt to raise the format, and the pause after one that has failed.
const RAISE_TIME: Duration = Duration::from_secs(10);

pub(super) struct FormatGate {
    placement: Arc<Placement>,
    raising: JoinSet<()>,
}

impl FormatGate {
    pub(super) fn new(placement: Arc<Placement>) -> FormatGate {
        FormatGate {
            placement,
            raising: JoinSet::new(),
        }
    }

    /// Removes the commands that may not be proposed yet. A later pass derives them again.
    pub(super) fn admit(&mut self, pass: &mut Pass) {
        let Some(&Command::SetSuspicion(broker, Some((symptom, _)))) = pass.commands.first() else {
            return;
        };
        if self
            .placement
            .raft
            .state
            .format()
            .is_ok_and(|format| format >= TAGGED_FORMAT)
        {
            return;
        }
        pass.commands
            .retain(|command| !matches!(command, Command::SetSuspicion(..)));
        self.raising.try_join_next();
        if !self.raising.is_empty() {
            return;
        }
        let placement = Arc::clone(&self.placement);
        let onset = pass
            .fault_age_ms
            .and_then(|age| Instant::now().checked_sub(Duration::from_millis(age)));
        self.raising.spawn(async move {
            if let Err(reason) = raise(&placement, onset).await {
                log::warn!(
                    "broker {} of cluster {} is suspect ({symptom:?}), but the center avoids it only after \
                     `placement-ctl data-format raise {TAGGED_FORMAT}`: {reason}",
                    broker.node,
                    broker.cluster.0
                );
                sleep(RAISE_TIME).await;
            }
        });
    }
}

async fn raise(placement: &Placement, onset: Option<Instant>) -> Result<(), String> {
    if !placement.config.failover_raises_format {
        return Err("placement.failover_raises_format is false".to_owned());
    }
    let onset = onset.ok_or("the fault may be older than the last upgrade")?;
    let raising =
        placement
            .members
            .raise_format_since(TAGGED_FORMAT, onset, Deadline::after(RAISE_TIME));
    raising.await.map_err(|error| error.to_string())
}
