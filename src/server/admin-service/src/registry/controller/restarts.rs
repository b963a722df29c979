//! Advances rolling restarts.

use super::RegistryController;
use controller::Phase;
use placement_model::Session;
use placement_model::entity::{BrokerKey, Liveness};
use placement_service::unresponsive::UnresponsiveBrokers;
use registry::Command;
use registry::entity::{ClusterId, Restart, RestartState};

/// A restart that has failed is stopped this long before its timeout, which would not record the cause.
const BEFORE_TIMEOUT_MS: u64 = 1_000;

impl RegistryController {
    /// Returns a command for each rolling restart whose current broker is back, and whose next one can be stopped.
    pub(super) fn restarts(&self) -> Vec<Command> {
        let running: Vec<_> = self.registry.read(|state| {
            state
                .all_running()
                .map(|(cluster, id, restart)| (cluster, id, restart.clone()))
                .collect()
        });
        running
            .iter()
            .filter_map(|(cluster, id, restart)| self.proceed(*cluster, *id, restart))
            .collect()
    }

    fn proceed(&self, cluster: ClusterId, id: u64, restart: &Restart) -> Option<Command> {
        let core = &self.brokers.core;
        let key = |node| BrokerKey { cluster, node };
        let returned = restart.turn().map(|(node, _)| node);
        let next = restart.waiting.first().copied();
        if let RestartState::Running { node, epoch, since } = restart.state {
            match core.phase(Session {
                node: key(node),
                epoch,
            }) {
                Phase::Passed => {}
                Phase::Failed(failure)
                    if self.handle.time_ms() + BEFORE_TIMEOUT_MS >= since + restart.timeout =>
                {
                    let mut reason = failure.to_string();
                    reason.truncate(reason.floor_char_boundary(Restart::REASON_MAX));
                    return Some(Command::StopRestart {
                        cluster,
                        restart: id,
                        reason,
                    });
                }
                _ => return None,
            }
        }
        let unresponsive = UnresponsiveBrokers::new(
            &self.brokers,
            cluster,
            core.unresponsive_brokers(cluster).ok()?,
        );
        let command = self.placement.read(|state| {
            let command = match restart.state {
                RestartState::Running { node, .. } if state.broker(key(node)).is_none() => {
                    Command::ProceedReplaced {
                        cluster,
                        restart: id,
                        node,
                    }
                }
                RestartState::Running { node, epoch, .. } => {
                    state.broker(key(node)).filter(|broker| {
                        broker.liveness == Liveness::Serving && broker.epoch > epoch
                    })?;
                    Command::Proceed {
                        cluster,
                        restart: id,
                        node,
                    }
                }
                _ => Command::Proceed {
                    cluster,
                    restart: id,
                    node: next?,
                },
            };
            scheduler::may_restart(
                state,
                cluster,
                (returned, next),
                restart.is_forced(),
                &unresponsive.down(state),
            )
            .then_some(command)
        })?;
        // Read last, so that it covers every handover that has finished by now.
        let readiness = core.readiness(cluster).ok()?;
        let unready = returned
            .and_then(|broker| controller::health::unready_after_restart(&readiness, broker));
        let has_rebuilding = next.is_some()
            && self
                .placement
                .read(|state| controller::health::has_rebuilding(&readiness, state));
        (restart.is_forced() || unready.is_none() && !has_rebuilding).then_some(command)
    }
}
