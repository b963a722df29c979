//! What the leader does for the registry, as the product's task does it: it ends what is due and looks at instances.

use super::Running;
use crate::check::Tried;
use crate::model::Change;
use crate::ops::OpId;
use crate::queue::SECOND;
use crate::trace::digest;
use crate::world::Around;
use consensus::Role;
use placement_center::coordination::{Look, Trials};
use registry::entity::{Entry, Instance};
use registry::{Command, State};
use std::time::Duration;

/// Milliseconds that pass for the checks of instances in one of the simulation.
const CHECK_SPEED: u64 = 20;
/// Checks that run at once.
const RUNNING_MAX: usize = 3;
/// How long an instance stays as well as it is.
const MOOD: u64 = SECOND;

/// What is under way for the registry.
#[derive(Default)]
pub(super) struct Upkeep {
    /// Counts the times that this run has begun.
    reign: u64,
    trials: Trials,
    running: Vec<Look>,
    /// Its commands that are not answered.
    pending: Vec<OpId>,
}

impl Running {
    /// Looks after the registry.
    pub(super) fn look_after(&mut self, around: &mut Around) {
        if around.options.peers == 0 {
            return;
        }
        if self.core.role() != Role::Leader {
            let reign = self.upkeep.reign + 1;
            self.upkeep = Upkeep {
                reign,
                ..Upkeep::default()
            };
            return;
        }
        if !self.upkeep.pending.is_empty() {
            return;
        }
        let now = Duration::from_micros((around.now - self.started) * CHECK_SPEED);
        let time = self.clock(around);
        let registry = std::sync::Arc::clone(&self.published.coordination);
        let commands = registry.read(|state| {
            let is_due = state.next_due().is_some_and(|due| due <= time);
            let mut commands: Vec<Command> =
                is_due.then_some(Command::Expire).into_iter().collect();
            for look in std::mem::take(&mut self.upkeep.running) {
                commands.extend(self.looked(around, state, look));
            }
            self.upkeep.running = self.upkeep.trials.due(state, now, RUNNING_MAX);
            commands
        });
        for command in commands {
            let op = self.propose_later(around, Change::Registry(command));
            self.upkeep.pending.push(op);
        }
    }

    /// A check has ended.
    fn looked(&mut self, around: &mut Around, state: &State, look: Look) -> Option<Command> {
        let known = instance(state, &look).cloned();
        let is_good = around.healed || is_well(&look.address, around.now);
        let (place, check) = (look.place.clone(), look.check.clone());
        let finding = self
            .upkeep
            .trials
            .ended(state, look, is_good, String::new());
        let found = match &finding {
            Some(Command::Examined(finding)) => Some(finding.is_healthy),
            _ => None,
        };
        let reign = [self.run.node as u64, self.run.boot, self.upkeep.reign];
        around.check.tried(&Tried {
            reign,
            place: &place,
            check: &check,
            instance: &known?,
            is_good,
            found,
        });
        finding
    }

    /// This node learns that its own command was answered, or never will be.
    pub(super) fn upkept(&mut self, op: OpId) {
        self.upkeep.pending.retain(|pending| *pending != op);
    }
}

/// The instance that a check looked at, if it is still there.
fn instance<'a>(state: &'a State, look: &Look) -> Option<&'a Instance> {
    match &**state.get(&look.place)? {
        Entry::Instance(instance) if instance.epoch == look.epoch => Some(instance),
        _ => None,
    }
}

/// Instances are well by chance, for a while each time.
fn is_well(address: &str, now: u64) -> bool {
    let mood = format!("{address} {}", now / MOOD);
    !digest(mood.as_bytes()).is_multiple_of(3)
}
