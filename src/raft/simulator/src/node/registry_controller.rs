//! Simulates the leader's registry controller: proposes due expiries and runs health checks.

use super::Running;
use crate::check::HealthCheckResult;
use crate::model::Change;
use crate::ops::OpId;
use crate::queue::SECOND;
use crate::trace::digest;
use crate::world::Env;
use consensus::Role;
use registry::entity::{Entry, Instance};
use registry::{Command, State};
use state_machine::registry::{DueCheck, HealthCheckSchedule};
use std::time::Duration;

/// Health check time runs this many times faster than simulated time.
const CHECK_SPEED: u64 = 20;
/// Maximum concurrent health checks.
const RUNNING_MAX: usize = 3;
/// How long an instance keeps its health before it is drawn again.
const HEALTH_PERIOD: u64 = SECOND;

/// State of the registry controller.
#[derive(Default)]
pub(super) struct RegistryController {
    /// Incremented whenever the controller is reset.
    generation: u64,
    trials: HealthCheckSchedule,
    running: Vec<DueCheck>,
    /// The controller's commands that are still in flight.
    pending: Vec<OpId>,
}

impl Running {
    /// Runs one pass of the registry controller.
    pub(super) fn run_registry_controller(&mut self, env: &mut Env) {
        if env.options.peers == 0 {
            return;
        }
        if self.core.role() != Role::Leader {
            let generation = self.controller.generation + 1;
            self.controller = RegistryController {
                generation,
                ..RegistryController::default()
            };
            return;
        }
        if !self.controller.pending.is_empty() {
            return;
        }
        let now = Duration::from_micros((env.now - self.started) * CHECK_SPEED);
        let time = self.clock(env);
        let registry = std::sync::Arc::clone(&self.published.registry);
        let commands = registry.read(|state| {
            let is_due = state.next_due().is_some_and(|due| due <= time);
            let mut commands: Vec<Command> =
                is_due.then_some(Command::Expire).into_iter().collect();
            for look in std::mem::take(&mut self.controller.running) {
                commands.extend(self.finish_check(env, state, look));
            }
            self.controller.running = self.controller.trials.due(state, now, RUNNING_MAX);
            commands
        });
        for command in commands {
            let op = self.propose_later(env, Change::Registry(command));
            self.controller.pending.push(op);
        }
    }

    /// Handles a finished health check.
    fn finish_check(&mut self, env: &mut Env, state: &State, look: DueCheck) -> Option<Command> {
        let known = instance(state, &look).cloned();
        let is_good = env.healed || is_healthy_at(&look.address, env.now);
        let (place, check) = (look.place.clone(), look.check.clone());
        let finding = self
            .controller
            .trials
            .ended(state, look, is_good, String::new());
        let found = match &finding {
            Some(Command::ReportHealth(finding)) => Some(finding.is_healthy),
            _ => None,
        };
        let generation = [
            self.run.node as u64,
            self.run.boot,
            self.controller.generation,
        ];
        env.check.health_checked(&HealthCheckResult {
            generation,
            place: &place,
            check: &check,
            instance: &known?,
            is_good,
            found,
        });
        finding
    }

    /// Notes that one of this node's own commands finished or timed out.
    pub(super) fn controller_op_done(&mut self, op: OpId) {
        self.controller.pending.retain(|pending| *pending != op);
    }
}

/// The checked instance, if it still exists.
fn instance<'a>(state: &'a State, look: &DueCheck) -> Option<&'a Instance> {
    match &**state.get(&look.place)? {
        Entry::Instance(instance) if instance.epoch == look.epoch => Some(instance),
        _ => None,
    }
}

/// Pseudo-random instance health that stays constant for a period.
fn is_healthy_at(address: &str, now: u64) -> bool {
    let key = format!("{address} {}", now / HEALTH_PERIOD);
    !digest(key.as_bytes()).is_multiple_of(3)
}
