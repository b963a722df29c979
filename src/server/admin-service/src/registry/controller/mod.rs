//! Registry controller. Runs on the Raft leader: expires due entries, checks the health of instances and advances
//! rolling restarts.
//!
//! A new leader continues from the replicated state; only the counts of consecutive check results start over.

mod checks;
mod probe;
mod restarts;

use placement_service::Placement;
use placement_service::controller::Controller;

use checks::Checks;
use consensus::{Handle, Priority, Role};
use registry::entity::{EntryKey, Key};
use registry::{Command, State};
use state_machine::machine::{self, Reply};
use state_machine::placement;
use state_machine::registry::RegistryReader;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// Interval between passes. An entry may outlive its deadline by this much.
const RECONCILE_INTERVAL: Duration = Duration::from_millis(100);
/// Time limit for a proposal. The next pass derives the command again only if it was not applied.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum commands in flight.
const COMMANDS_MAX: usize = 128;

/// The dependencies of the registry controller.
pub struct RegistryController {
    handle: Handle<Reply>,
    registry: Arc<RegistryReader>,
    placement: Arc<placement::PlacementReader>,
    brokers: Arc<Controller>,
}

impl RegistryController {
    /// Returns the dependencies of the registry controller.
    pub fn new(
        Placement {
            raft, controller, ..
        }: &Placement,
    ) -> RegistryController {
        RegistryController {
            // Vital priority, so that a client that fills the proposal queue cannot keep its own entries from expiring.
            handle: raft.handle.with_priority(Priority::Vital),
            registry: Arc::clone(&raft.published.registry),
            placement: Arc::clone(&raft.published.placement),
            brokers: Arc::clone(controller),
        }
    }
}

/// Runs the registry controller until `stop` is cancelled.
pub async fn run_registry_controller(
    registry_controller: RegistryController,
    stop: CancellationToken,
) -> Result<(), !> {
    let mut checks = Checks::default();
    let (mut protecting, mut known) = (BTreeSet::new(), 0);
    loop {
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            () = tokio::time::sleep(RECONCILE_INTERVAL) => {}
        }
        let status = registry_controller.handle.status();
        if status.role != Role::Leader {
            // Only the leader checks. Start over if this member leads again.
            checks = Checks::default();
            (protecting, known) = (BTreeSet::new(), 0);
            continue;
        }
        let revision = registry_controller.registry.revision();
        if std::mem::replace(&mut known, revision) != revision {
            registry_controller.log_protection_changes(&mut protecting);
        }
        let mut commands = registry_controller.registry.read(|state| {
            let mut commands = Vec::new();
            if state
                .next_due()
                .is_some_and(|due| due <= registry_controller.handle.time_ms())
            {
                commands.push(Command::Expire);
            }
            commands.extend(checks.poll(state));
            commands
        });
        commands.extend(registry_controller.restarts());
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            () = registry_controller.propose(commands) => {}
        }
    }
}

impl RegistryController {
    /// Proposes `commands` in batches. The next pass finds failed ones again.
    async fn propose(&self, commands: Vec<Command>) {
        for commands in commands.chunks(COMMANDS_MAX) {
            let submit = |command| self.handle.submit(machine::encode_registry(command));
            let pending: Vec<_> = commands.iter().map(submit).collect();
            for (command, pending) in commands.iter().zip(pending) {
                let reply = async { pending?.await };
                match timeout(PROPOSAL_TIMEOUT, reply).await {
                    Ok(Ok(Reply::RegistryReply(answered))) => log_outcome(command, &answered.reply),
                    Ok(Ok(_)) => {}
                    Ok(Err(error)) => {
                        log::debug!("registry controller: proposal failed: {error}");
                        return;
                    }
                    Err(_) => {
                        log::warn!("registry controller: proposal timed out");
                        return;
                    }
                }
            }
        }
    }

    /// Logs the services that have entered or left protection mode.
    fn log_protection_changes(&self, known: &mut BTreeSet<EntryKey>) {
        let now = self.registry.read(protecting);
        for place in now.difference(known) {
            log::error!(
                "too few instances of {} are healthy: clients should use all of them for now. Verify the health check",
                service_label(place)
            );
        }
        for place in known.difference(&now) {
            log::info!(
                "enough instances of {} are healthy again",
                service_label(place)
            );
        }
        *known = now;
    }
}

/// The services in protection mode, because too few of their instances are healthy.
pub fn protecting(state: &State) -> BTreeSet<EntryKey> {
    let services = state.configured_services();
    let services = services.filter(|(_, service)| service.is_protecting());
    services.map(|(place, _)| place.clone()).collect()
}

fn log_outcome(command: &Command, reply: &registry::Reply) {
    match (command, reply) {
        (_, registry::Reply::Refused(refusal)) => {
            log::debug!("{command:?} was rejected: {refusal}")
        }
        (Command::ReportHealth(finding), _) => {
            let health = if finding.is_healthy {
                "healthy"
            } else {
                "unhealthy"
            };
            log::info!(
                "instance {} of service {} is {health}: {}",
                finding.id,
                finding.service,
                finding.seen
            );
        }
        (Command::Proceed { node, restart, .. }, _) => {
            log::info!("restart {restart}: node {node} is ready");
        }
        _ => {}
    }
}

fn service_label(place: &EntryKey) -> String {
    let name = match &place.key {
        Key::Service(name) => name.as_str(),
        _ => "",
    };
    format!("service {name} in cluster {}", place.cluster.0)
}
