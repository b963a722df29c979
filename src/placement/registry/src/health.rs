//! Turns consecutive probe results into health changes. Does no I/O and reads no clock.

use crate::apply::FLAPS_MAX;
use crate::entity::{Check, Health, Instance};
use mutants::mutant;

/// Consecutive probes of one instance with the same result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Streak {
    successes: u32,
    failures: u32,
}

impl Streak {
    /// Records a probe result. Returns `Some(is_healthy)` if the instance's health changes.
    pub fn see(&mut self, check: &Check, instance: &Instance, is_good: bool) -> Option<bool> {
        *self = if is_good {
            Streak {
                successes: self.successes.saturating_add(1),
                failures: 0,
            }
        } else {
            Streak {
                successes: 0,
                failures: self.failures.saturating_add(1),
            }
        };
        let is_healthy = self.successes >= successes_needed(check, instance);
        let failures_needed = u32::from(check.unhealthy_after) - u32::from(mutant!(FailureTooFew));
        let is_unhealthy = self.failures >= failures_needed;
        match instance.health {
            Health::Initial | Health::Unhealthy if is_healthy => Some(true),
            Health::Initial | Health::Healthy if is_unhealthy => Some(false),
            _ => None,
        }
    }
}

/// Consecutive successes that make an instance healthy; doubled for each recent flap.
pub fn successes_needed(check: &Check, instance: &Instance) -> u32 {
    u32::from(check.healthy_after) << instance.flaps.min(FLAPS_MAX)
}
