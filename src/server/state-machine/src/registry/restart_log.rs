//! The steps of rolling restarts that this member has applied since its start.
//!
//! A stopped restart does not store the broker whose turn it was. Members compare hashes of its row, so the row cannot
//! gain that without a new data format.

use parking_lot::Mutex;
use registry::Event;
use registry::entity::{BrokerId, ClusterId, Entry, Key, Millis, Restart, RestartState};
use std::collections::{BTreeMap, VecDeque};

/// Steps retained. Enough for several restarts of a thousand brokers.
const STEPS_MAX: usize = 5_000;

/// What has happened to a rolling restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestartChange {
    Begun,
    /// A broker's turn has come.
    Turn(BrokerId),
    Done,
    /// The restart was stopped early, perhaps during a broker's turn.
    Stopped(Option<BrokerId>),
}

/// One step of a rolling restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RestartStep {
    /// The step's position among all that this member has recorded, from 1.
    pub number: u64,
    /// Log time of the command.
    pub time_ms: Millis,
    pub cluster: ClusterId,
    /// The id of the restart.
    pub restart: u64,
    pub change: RestartChange,
}

/// The newest steps, and the brokers whose turn a stop has interrupted.
#[derive(Debug, Default)]
pub struct RestartLog(Mutex<Inner>);

#[derive(Debug, Default)]
struct Inner {
    steps: VecDeque<RestartStep>,
    /// By the id of the restart, for as long as the registry retains that.
    interrupted: BTreeMap<u64, BrokerId>,
}

impl RestartLog {
    /// The retained steps after the one with this `number`, oldest first.
    pub fn after(&self, number: u64) -> Vec<RestartStep> {
        let inner = self.0.lock();
        let first = inner.steps.partition_point(|step| step.number <= number);
        inner.steps.range(first..).copied().collect()
    }

    /// The broker whose turn it was when a restart was stopped, if this member has applied the stop since its start.
    pub fn interrupted(&self, restart: u64) -> Option<BrokerId> {
        self.0.lock().interrupted.get(&restart).copied()
    }

    pub(super) fn record(&self, time_ms: Millis, events: &[Event]) {
        for event in events {
            let Key::Restart(restart) = event.entry_key.key else {
                continue;
            };
            let mut inner = self.0.lock();
            let Some(after) = as_restart(event.after.as_deref()) else {
                inner.interrupted.remove(&restart);
                continue;
            };
            for change in changes(as_restart(event.before.as_deref()), after) {
                if let RestartChange::Stopped(Some(broker)) = change {
                    inner.interrupted.insert(restart, broker);
                }
                let number = inner.steps.back().map_or(0, |last| last.number) + 1;
                inner.steps.push_back(RestartStep {
                    number,
                    time_ms,
                    cluster: event.entry_key.cluster,
                    restart,
                    change,
                });
                if inner.steps.len() > STEPS_MAX {
                    inner.steps.pop_front();
                }
            }
        }
    }
}

fn as_restart(entry: Option<&Entry>) -> Option<&Restart> {
    match entry {
        Some(Entry::Restart(restart)) => Some(restart),
        _ => None,
    }
}

fn changes(before: Option<&Restart>, after: &Restart) -> Vec<RestartChange> {
    let mut changes = Vec::from_iter(before.is_none().then_some(RestartChange::Begun));
    if before.is_some_and(|before| before.state == after.state) {
        return changes;
    }
    changes.extend(match after.state {
        RestartState::Queued => None,
        RestartState::Running { node, .. } => Some(RestartChange::Turn(node)),
        RestartState::Done => Some(RestartChange::Done),
        RestartState::Stopped(_) => {
            let turn = before.and_then(Restart::turn).map(|(node, _)| node);
            let unfinished = turn.filter(|node| !after.done.contains(node));
            Some(RestartChange::Stopped(unfinished))
        }
    });
    changes
}
