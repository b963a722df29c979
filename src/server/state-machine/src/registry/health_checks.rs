//! Schedules the health checks of service instances and evaluates their results. Pure: no sockets and no clock.

use registry::entity::{Check, Entry, EntryKey, Health, Instance, Key};
use registry::health::Streak;
use registry::{Command, HealthReport, State};
use std::collections::BTreeMap;
use std::time::Duration;

/// Maximum checked instances. Further ones keep their current health.
const CHECKED_MAX: usize = 20_000;

/// The leader's health check schedule. Times are relative to an arbitrary fixed origin.
#[derive(Debug, Default)]
pub struct HealthCheckSchedule {
    /// The registry revision that `entries` reflects.
    known: u64,
    entries: BTreeMap<EntryKey, Scheduled>,
}

#[derive(Debug)]
struct Scheduled {
    /// The instance's epoch.
    epoch: u64,
    check: Check,
    /// When the next check is due. Checks do not overlap, because the timeout is at most the interval.
    next: Duration,
    streak: Streak,
}

/// A health check to run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DueCheck {
    /// The instance.
    pub place: EntryKey,
    /// The instance's epoch.
    pub epoch: u64,
    /// The instance's address.
    pub address: String,
    /// The check's configuration.
    pub check: Check,
}

impl HealthCheckSchedule {
    /// Returns at most `count` due checks. The others stay due.
    pub fn due(&mut self, state: &State, now: Duration, count: usize) -> Vec<DueCheck> {
        self.sync(state, now);
        let due = self
            .entries
            .iter_mut()
            .filter(|(_, scheduled)| scheduled.next <= now);
        let mut due: Vec<_> = due.collect();
        // Longest overdue first, so that a few unresponsive instances cannot starve the rest.
        due.sort_by_key(|(_, scheduled)| scheduled.next);
        let probes = due.into_iter().filter_map(|(place, scheduled)| {
            let instance = instance(state, place)?;
            scheduled.next = now + Duration::from_millis(scheduled.check.interval);
            Some(DueCheck {
                place: place.clone(),
                epoch: scheduled.epoch,
                address: instance.address.clone(),
                check: scheduled.check.clone(),
            })
        });
        probes.take(count).collect()
    }

    /// Records the result of a check. Returns a command if the instance's health changes.
    pub fn ended(
        &mut self,
        state: &State,
        probe: DueCheck,
        is_good: bool,
        seen: String,
    ) -> Option<Command> {
        let scheduled = self.entries.get_mut(&probe.place);
        let is_same = |scheduled: &&mut Scheduled| {
            scheduled.epoch == probe.epoch && scheduled.check == probe.check
        };
        let scheduled = scheduled.filter(is_same)?;
        let instance = instance(state, &probe.place)?;
        let Key::Instance(service, _) = &probe.place.key else {
            return None;
        };
        // Meanwhile the instance may have registered again, or its check may have changed.
        if instance.epoch != probe.epoch
            || check(state, &probe.place, service) != Some(&probe.check)
        {
            return None;
        }
        let is_healthy = scheduled.streak.see(&probe.check, instance, is_good)?;
        let Key::Instance(service, id) = probe.place.key else {
            return None;
        };
        Some(Command::ReportHealth(HealthReport {
            cluster: probe.place.cluster,
            service,
            id,
            epoch: probe.epoch,
            is_healthy,
            seen,
        }))
    }

    /// Updates the schedule from the registry state.
    fn sync(&mut self, state: &State, now: Duration) {
        if self.known == state.revision() {
            return;
        }
        self.known = state.revision();
        let mut old = std::mem::take(&mut self.entries);
        let checked = state.configured_services().filter_map(|(place, service)| {
            let Key::Service(name) = &place.key else {
                return None;
            };
            let instances = state.instances(place.cluster, name);
            let instances = instances.filter(|(_, instance)| !instance.address.is_empty());
            Some(instances.zip(std::iter::repeat(service.check.as_ref()?)))
        });
        let entries = checked.flatten().map(|((place, instance), check)| {
            let known = old.remove_entry(place);
            let known = known.filter(|(_, scheduled)| {
                scheduled.epoch == instance.epoch && scheduled.check == *check
            });
            known.unwrap_or_else(|| {
                let scheduled = Scheduled {
                    epoch: instance.epoch,
                    check: check.clone(),
                    next: now + initial_delay(check, instance),
                    streak: Streak::default(),
                };
                (place.clone(), scheduled)
            })
        });
        self.entries = entries.take(CHECKED_MAX).collect();
    }
}

/// The delay before an instance's first check: none if its health is unknown, otherwise spread over the interval so
/// that a new leader does not check all instances at once.
fn initial_delay(check: &Check, instance: &Instance) -> Duration {
    match instance.health {
        Health::Initial => Duration::ZERO,
        _ => Duration::from_millis(instance.epoch.wrapping_mul(7_919) % check.interval.max(1)),
    }
}

fn instance<'a>(state: &'a State, place: &EntryKey) -> Option<&'a Instance> {
    match &**state.get(place)? {
        Entry::Instance(instance) => Some(instance),
        _ => None,
    }
}

fn check<'a>(state: &'a State, instance: &EntryKey, service: &str) -> Option<&'a Check> {
    let key = Key::Service(service.to_owned());
    let cluster = instance.cluster;
    match &**state.get(&EntryKey { cluster, key })? {
        Entry::Service(service) => service.check.as_ref(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use registry::entity::{ClusterId, Probe, Process};
    use registry::{CommandContext, Registration};

    const CLUSTER: ClusterId = ClusterId(1);

    fn apply(state: &mut State, command: Command) {
        let turn = CommandContext {
            index: state.revision() + 1,
            time: 0,
            lease_lives: &|_| true,
        };
        let reply = state.apply(&turn, command).reply;
        assert!(!matches!(reply, registry::Reply::Refused(_)), "{reply:?}");
    }

    fn checked_every(state: &mut State, interval: u64) {
        let check = Check {
            probe: Probe::Tcp,
            interval,
            timeout: 1_000,
            unhealthy_after: 2,
            healthy_after: 2,
        };
        let change = Command::SetService {
            cluster: CLUSTER,
            name: "s".to_owned(),
            check: Some(check),
            protect: 0,
        };
        apply(state, change);
    }

    /// A service with instances.
    fn with(ids: &[&str]) -> State {
        let mut state = State::default();
        checked_every(&mut state, 2_000);
        for id in ids {
            apply(&mut state, Command::Register(instance_of(id)));
        }
        state
    }

    fn instance_of(id: &str) -> Registration {
        Registration {
            cluster: CLUSTER,
            service: "s".to_owned(),
            id: id.to_owned(),
            owner: None,
            address: "a:1".to_owned(),
            weight: 100,
            metadata: BTreeMap::new(),
            process: Process::default(),
            gather: 0,
            incarnation: 0,
        }
    }

    /// The result of a second failed check, if `meanwhile` happens while it runs.
    fn second_failure(meanwhile: fn(&mut State)) -> Option<Command> {
        let (mut state, mut schedule) = (with(&["i"]), HealthCheckSchedule::default());
        let mut probe = |state: &State, seconds| {
            let mut due = schedule.due(state, Duration::from_secs(seconds), 9);
            due.pop().expect("a check is due")
        };
        let (first, second) = (probe(&state, 0), probe(&state, 3));
        assert_eq!(schedule.ended(&state, first, false, String::new()), None);
        meanwhile(&mut state);
        schedule.ended(&state, second, false, String::new())
    }

    #[test]
    fn longest_overdue_is_checked_first() {
        let (state, mut schedule) = (with(&["i", "j", "k"]), HealthCheckSchedule::default());
        // Room for one check per call; the first is due again before the last has run.
        let checked_keys = [0, 2, 4, 6].map(|seconds| {
            let due = schedule.due(&state, Duration::from_secs(seconds), 1);
            let keys = due.into_iter().map(|probe| probe.place.key);
            keys.collect::<Vec<_>>()
        });
        let key = |id: &str| vec![Key::Instance("s".to_owned(), id.to_owned())];
        assert_eq!(checked_keys, ["i", "j", "k", "i"].map(key));
    }

    #[test]
    fn result_is_ignored_after_check_changes() {
        assert!(second_failure(|_| ()).is_some(), "two failures are enough");
        assert_eq!(second_failure(|state| checked_every(state, 3_000)), None);
    }
}
