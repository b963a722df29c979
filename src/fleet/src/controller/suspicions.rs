//! Keeps suspicions out of the log until the feature gate admits them.

use controller::Pass;
use data_path::members::features::{Feature, Gate, RETRY_INTERVAL};
use data_path::raft::Deadline;
use placement_model::Command;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// Removes the commands that may not be proposed yet, and asks the gate in `enabling`. A later pass derives them again.
pub(super) fn admit(pass: &mut Pass, gate: &Arc<Gate>, enabling: &mut JoinSet<()>) {
    let Some(&Command::SetSuspicion(broker, Some((symptom, _)))) = pass.commands.first() else {
        return;
    };
    if gate.is_enabled(Feature::SUSPECTS) {
        return;
    }
    pass.commands
        .retain(|command| !matches!(command, Command::SetSuspicion(..)));
    enabling.try_join_next();
    if !enabling.is_empty() {
        return;
    }
    let gate = Arc::clone(gate);
    let onset = pass
        .fault_age_ms
        .and_then(|age| Instant::now().checked_sub(Duration::from_millis(age)));
    enabling.spawn(async move {
        let deadline = Deadline::after(RETRY_INTERVAL);
        let reason = if onset.is_none() {
            "the fault may be older than the last upgrade".to_owned()
        } else if let Err(error) = gate.enable(Feature::SUSPECTS, onset, deadline).await {
            error.to_string()
        } else {
            return;
        };
        log::warn!(
            "broker {} of cluster {} is suspect ({symptom:?}), but the center avoids it only after \
             `placement-ctl data-format raise 3`: {reason}",
            broker.node,
            broker.cluster.0
        );
        sleep(RETRY_INTERVAL).await;
    });
}
