//! A test for implementations of [`StateMachine`].

use std::fmt::Debug;
use std::time::Duration;

use bytes::Bytes;

use super::StateMachine;
use crate::{Record, clock};

/// The times between two commands. The longer ones let a state machine's timeouts expire.
const PACES_MS: [u64; 3] = [1, 10_000, 3_600_000];
/// How often the commands are repeated. Two hash maps of two keys have the same order every second time.
const REPEATS: usize = 8;
/// The pause after the first runs, in which a clock that counts seconds advances.
const CLOCK_PAUSE: Duration = Duration::from_millis(1_100);
/// A command or a value is shown up to this length.
const SHOWN_CHARACTERS_MAX: usize = 300;

/// A state machine, driven as a replica would drive it.
struct Replica<M> {
    machine: M,
    version: u32,
}

/// The commands with their times, and the result and the state that each has led to in the first run.
struct Run<S> {
    pace_ms: u64,
    steps: Vec<(Record, Bytes, S)>,
}

fn shown(value: &dyn Debug) -> String {
    format!("{:.SHOWN_CHARACTERS_MAX$}", format!("{value:?}"))
}

impl<M: StateMachine> Replica<M> {
    fn new(machine: M) -> Replica<M> {
        Replica {
            machine,
            version: 0,
        }
    }

    fn rise(&mut self, version: u32) {
        if version > self.version {
            self.version = version;
            self.machine.set_version(version);
        }
    }

    fn apply(&mut self, offset: usize, record: &Record) -> Bytes {
        self.rise(M::version_of(&record.value));
        let result = self.machine.apply(offset as u64, record.clone());
        self.machine.changed_questions();
        result
    }
}

impl<S: PartialEq + Debug> Run<S> {
    /// Applies the commands from `first` on, and describes the first difference from the first run.
    fn compare<M: StateMachine>(
        &self,
        mut replica: Replica<M>,
        first: usize,
        state: impl Fn(&M) -> S,
    ) -> Result<(), String> {
        for (offset, (record, result, expected)) in self.steps.iter().enumerate().skip(first) {
            let place = || format!("command {offset}, {},", shown(&record.value));
            let found = replica.apply(offset, record);
            if found != *result {
                let (found, result) = (shown(&found), shown(result));
                return Err(format!("{} returns {found} in place of {result}", place()));
            }
            let found = state(&replica.machine);
            if found != *expected {
                let (found, expected) = (shown(&found), shown(expected));
                return Err(format!(
                    "{} leaves the state {found} in place of {expected}",
                    place()
                ));
            }
        }
        Ok(())
    }

    /// Restores a snapshot from after each command, and goes on from there. Each snapshot is read only after the later
    /// commands, as on a leader.
    fn check_snapshots<M: StateMachine>(
        &self,
        new: impl Fn() -> M,
        state: impl Fn(&M) -> S,
    ) -> Result<(), String> {
        let mut leader = Replica::new(new());
        let mut views = Vec::new();
        for (offset, (record, ..)) in self.steps.iter().enumerate() {
            leader.apply(offset, record);
            views.push((leader.version, leader.machine.snapshot()));
        }
        for (offset, (version, mut pieces)) in views.into_iter().enumerate() {
            let place = format!("the snapshot after command {offset}");
            let mut replica = Replica::new(new());
            replica.rise(version);
            pieces
                .try_for_each(|piece| replica.machine.restore(piece))
                .map_err(|error| format!("{place} cannot be restored: {error}"))?;
            let (found, (_, _, expected)) = (state(&replica.machine), &self.steps[offset]);
            if found != *expected {
                let (found, expected) = (shown(&found), shown(expected));
                return Err(format!("{place} restores {found} in place of {expected}"));
            }
            self.compare(replica, offset + 1, &state)
                .map_err(|difference| format!("{place} loses state: then {difference}"))?;
        }
        Ok(())
    }
}

/// Checks that replicas of a state machine from `new` agree on these `commands`: that `apply` depends on no clock and
/// no hash order, and that a snapshot from after any command restores everything.
///
/// `state` returns what has to be equal on all replicas, such as a clone of the state machine. The results of the
/// commands are compared too. The commands run at several paces of the log's clock, from a millisecond to an hour
/// apart. The check takes over a second, and its time grows with the square of the commands, so give it some dozens
/// that reach every branch of `apply`.
///
/// A use of the wall clock is found only if a second makes a difference to a result or to the state.
///
/// # Errors
/// The first difference, with the command that shows it.
pub fn check_machine<M: StateMachine, S: PartialEq + Debug>(
    new: impl Fn() -> M,
    commands: &[impl AsRef<[u8]>],
    state: impl Fn(&M) -> S,
) -> Result<(), String> {
    if commands.is_empty() {
        return Err("the check needs a command".to_owned());
    }
    // The first times are close to the wall clock, so that comparing the two gives another result after the pause.
    let first_ms = clock::unix_ms();
    let runs = PACES_MS.map(|pace_ms| {
        let mut replica = Replica::new(new());
        let steps = commands.iter().enumerate().map(|(offset, command)| {
            let time_ms = first_ms + offset as u64 * pace_ms;
            let record = Record::new(1, time_ms, Bytes::copy_from_slice(command.as_ref()));
            let result = replica.apply(offset, &record);
            (record, result, state(&replica.machine))
        });
        let steps = steps.collect();
        Run { pace_ms, steps }
    });
    #[expect(
        clippy::disallowed_methods,
        reason = "the check needs the wall clock to advance"
    )]
    std::thread::sleep(CLOCK_PAUSE);
    let at_pace =
        |run: &Run<S>, cause| format!("{cause} (with {} ms between commands)", run.pace_ms);
    for run in runs.iter().cycle().take(REPEATS * runs.len()) {
        run.compare(Replica::new(new()), 0, &state)
            .map_err(|difference| {
                let cause =
                    "`apply` depends on a clock, a hash order or other state outside the log";
                at_pace(run, format!("{cause}: in a second run, {difference}"))
            })?;
    }
    runs.iter().try_for_each(|run| {
        run.check_snapshots(&new, &state)
            .map_err(|cause| at_pace(run, cause))
    })
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::sync::Arc;

    use parking_lot::Mutex;

    use super::*;
    use crate::Snapshot;

    #[derive(Clone, Copy, Debug, PartialEq)]
    enum Flaw {
        None,
        ReadsClock,
        TakesInHashOrder,
        ForgetsCounter,
        ForgetsExpiry,
        SharesView,
    }

    /// A set of names from which `take` removes one. It counts those commands, and the pauses of over a minute.
    struct Names {
        flaw: Flaw,
        names: Arc<Mutex<HashSet<Bytes>>>,
        taken: u8,
        expiries: u8,
        last_ms: u64,
    }

    impl StateMachine for Names {
        fn apply(&mut self, _offset: u64, record: Record) -> Bytes {
            let now_ms = match self.flaw {
                Flaw::ReadsClock => clock::unix_ms() / 1_000,
                _ => record.time_ms,
            };
            let last_ms = std::mem::replace(&mut self.last_ms, now_ms);
            self.expiries += u8::from(last_ms > 0 && now_ms > last_ms + 60_000);
            let mut names = self.names.lock();
            if record.value != "take" {
                names.insert(record.value);
                return Bytes::new();
            }
            let name = match self.flaw {
                Flaw::TakesInHashOrder => names.iter().next(),
                _ => names.iter().min(),
            };
            let name = name.cloned().unwrap_or_default();
            names.remove(&name);
            self.taken += 1;
            format!("{name:?} {} {}", self.taken, self.expiries).into()
        }

        fn snapshot(&self) -> Snapshot {
            let kept = |count, flaw| if self.flaw == flaw { 0 } else { count };
            let counts = [
                kept(self.taken, Flaw::ForgetsCounter),
                kept(self.expiries, Flaw::ForgetsExpiry),
            ];
            let head = Bytes::from([&counts[..], &self.last_ms.to_be_bytes()].concat());
            let view = match self.flaw {
                Flaw::SharesView => Arc::clone(&self.names),
                _ => Arc::new(self.names.lock().clone().into()),
            };
            let names = std::iter::once(view).flat_map(|view| view.lock().clone());
            Box::new(std::iter::once(head).chain(names))
        }

        fn restore(&mut self, piece: Bytes) -> std::io::Result<()> {
            if self.last_ms == 0 {
                (self.taken, self.expiries) = (piece[0], piece[1]);
                self.last_ms = u64::from_be_bytes(piece[2..].try_into().unwrap());
            } else {
                self.names.lock().insert(piece);
            }
            Ok(())
        }
    }

    fn check(flaw: Flaw) -> String {
        let new = || Names {
            flaw,
            names: Arc::default(),
            taken: 0,
            expiries: 0,
            last_ms: 0,
        };
        let state = |machine: &Names| (machine.names.lock().clone(), machine.last_ms);
        let checked = check_machine(new, &["a", "b", "take", "c", "take"], state);
        checked.err().unwrap_or_else(|| "passes".to_owned())
    }

    #[test]
    fn each_flaw_is_named_and_a_sound_machine_passes() {
        std::thread::scope(|scope| {
            for (flaw, text) in [
                (Flaw::None, "passes"),
                (
                    Flaw::ReadsClock,
                    "in a second run, command 0, b\"a\", leaves the state",
                ),
                (Flaw::TakesInHashOrder, "in a second run, command "),
                (
                    Flaw::ForgetsCounter,
                    "after command 2 loses state: then command 4",
                ),
                (Flaw::ForgetsExpiry, "(with 3600000 ms between commands)"),
                (Flaw::SharesView, "the snapshot after command 0 restores"),
            ] {
                scope.spawn(move || {
                    let found = check(flaw);
                    assert!(found.contains(text), "{flaw:?}: {found}");
                });
            }
        });
    }
}
