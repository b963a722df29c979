//! A recorded history as plain data, and its partitioning into independently checkable groups of keys.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// One operation of one client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operation {
    /// Invocation time, on a clock shared by all clients.
    pub invoked: u64,
    /// Response time; `None` if the outcome is unknown.
    pub returned: Option<u64>,
    /// The request.
    pub call: Call,
    /// The response; `None` if the outcome is unknown.
    pub answer: Option<Response>,
}

/// A client request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Call {
    /// Reads a key.
    Read { key: String },
    /// Writes a key, or deletes it.
    Write {
        key: String,
        /// The new value; `None` deletes.
        value: Option<String>,
    },
    /// Writes a key if it has the expected value.
    Swap {
        key: String,
        /// The value it must have; `None`: it must not exist.
        expected: Option<String>,
        /// The new value; `None` deletes.
        value: Option<String>,
    },
    /// Atomically reads several keys and then writes several.
    Batch {
        /// Keys to read.
        reads: Vec<String>,
        /// Keys to write, each with its new value.
        writes: Vec<(String, Option<String>)>,
    },
}

/// The response to a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Response {
    /// The write was applied.
    Done,
    /// The value read; `None`: there is no such key.
    Value(Option<String>),
    /// Whether the swap found the expected value.
    Swapped(bool),
    /// The values read.
    Values(Vec<Option<String>>),
    /// The operation was not applied and never will be.
    NotApplied,
}

impl Call {
    fn keys(&self) -> Vec<&str> {
        match self {
            Call::Read { key } | Call::Write { key, .. } | Call::Swap { key, .. } => vec![key],
            Call::Batch { reads, writes } => {
                let writes = writes.iter().map(|(key, _)| key);
                reads.iter().chain(writes).map(String::as_str).collect()
            }
        }
    }

    fn writes(&self) -> bool {
        !matches!(self, Call::Read { .. })
            && !matches!(self, Call::Batch { writes, .. } if writes.is_empty())
    }
}

/// An interned value; 0 means the key does not exist.
pub(super) type ValueId = u32;

/// An operation's effect and observations, with keys as indexes into its partition.
#[derive(Clone, Debug)]
pub(super) enum Step {
    Read(usize, ValueId),
    Write(usize, ValueId),
    /// Key, expected value, new value, and whether it swapped, if known.
    Swap(usize, ValueId, ValueId, Option<bool>),
    /// Keys read with their values, if known, and keys written.
    Batch(Option<Vec<(usize, ValueId)>>, Vec<(usize, ValueId)>),
}

/// An operation of a partition.
#[derive(Clone, Debug)]
pub(super) struct PartitionOp {
    /// The operation's index in the history.
    pub(super) number: usize,
    pub(super) invoked: u64,
    pub(super) returned: Option<u64>,
    pub(super) step: Step,
}

/// The operations on a group of keys that no operation links to other keys.
#[derive(Debug, Default)]
pub(super) struct Partition {
    pub(super) keys: Vec<String>,
    pub(super) operations: Vec<PartitionOp>,
}

impl Partition {
    /// Partitions a history, dropping operations that cannot affect the result.
    pub(super) fn split(history: &[Operation]) -> Vec<Partition> {
        let groups = groups(history);
        let mut partitions: BTreeMap<usize, Partition> = BTreeMap::new();
        let mut slots: BTreeMap<&str, usize> = BTreeMap::new();
        for (key, group) in &groups {
            let keys = &mut partitions.entry(*group).or_default().keys;
            slots.insert(key, keys.len());
            keys.push((*key).to_owned());
        }
        let mut values = Values::default();
        for (number, operation) in history.iter().enumerate() {
            let unknown = operation.returned.is_none() || operation.answer.is_none();
            let pointless = operation.answer == Some(Response::NotApplied)
                || (unknown && !operation.call.writes());
            let Some(first) = operation.call.keys().first().copied() else {
                continue;
            };
            if pointless {
                continue;
            }
            let step = step(operation, &slots, &mut values, unknown);
            let partition = partitions.entry(groups[first]).or_default();
            partition.operations.push(PartitionOp {
                number,
                invoked: operation.invoked,
                returned: operation.returned.filter(|_| !unknown),
                step,
            });
        }
        let mut partitions: Vec<Partition> = partitions.into_values().collect();
        partitions.iter_mut().for_each(Partition::prune);
        partitions
    }

    /// Drops writes with unknown outcome whose values were never observed: if they took effect, they were overwritten
    /// before any read. Skipped if a swap failed, since it may have observed any value.
    fn prune(&mut self) {
        let mut seen: BTreeSet<ValueId> = BTreeSet::new();
        let mut blind = true;
        for op in &self.operations {
            match &op.step {
                Step::Read(_, value) => drop(seen.insert(*value)),
                Step::Swap(_, expected, _, swapped) => {
                    seen.insert(*expected);
                    blind &= *swapped != Some(false);
                }
                Step::Batch(reads, _) => {
                    let reads = reads.iter().flatten();
                    seen.extend(reads.map(|(_, value)| *value));
                }
                Step::Write(..) => {}
            }
        }
        self.operations.retain(|op| {
            op.returned.is_some()
                || !blind
                || match &op.step {
                    Step::Write(_, value) | Step::Swap(_, _, value, _) => seen.contains(value),
                    Step::Read(..) | Step::Batch(..) => true,
                }
        });
        self.operations.sort_by_key(|op| op.invoked);
    }
}

fn step(
    operation: &Operation,
    slots: &BTreeMap<&str, usize>,
    values: &mut Values,
    unknown: bool,
) -> Step {
    match &operation.call {
        Call::Read { key } => {
            let value = match &operation.answer {
                Some(Response::Value(value)) => values.number(value.as_deref()),
                _ => ValueId::MAX,
            };
            Step::Read(slots[key.as_str()], value)
        }
        Call::Write { key, value } => {
            Step::Write(slots[key.as_str()], values.number(value.as_deref()))
        }
        Call::Swap {
            key,
            expected,
            value,
        } => {
            let expected = values.number(expected.as_deref());
            let value = values.number(value.as_deref());
            let swapped = match operation.answer {
                Some(Response::Swapped(swapped)) if !unknown => Some(swapped),
                _ => None,
            };
            Step::Swap(slots[key.as_str()], expected, value, swapped)
        }
        Call::Batch { reads, writes } => {
            let seen = match &operation.answer {
                Some(Response::Values(seen)) if !unknown => {
                    let pairs = reads.iter().zip(seen);
                    let number = |(key, value): (&String, &Option<String>)| {
                        (slots[key.as_str()], values.number(value.as_deref()))
                    };
                    Some(pairs.map(number).collect())
                }
                _ => None,
            };
            let number = |(key, value): &(String, Option<String>)| {
                (slots[key.as_str()], values.number(value.as_deref()))
            };
            Step::Batch(seen, writes.iter().map(number).collect())
        }
    }
}

/// Interns values.
#[derive(Default)]
struct Values(BTreeMap<String, ValueId>);

impl Values {
    fn number(&mut self, value: Option<&str>) -> ValueId {
        let Some(value) = value else { return 0 };
        let next = ValueId::try_from(self.0.len() + 1).unwrap_or(ValueId::MAX);
        *self.0.entry(value.to_owned()).or_insert(next)
    }
}

/// Assigns each key to a group. Keys used by the same call share a group.
fn groups(history: &[Operation]) -> BTreeMap<&str, usize> {
    let mut numbers: BTreeMap<&str, usize> = BTreeMap::new();
    let mut parents: Vec<usize> = Vec::new();
    for operation in history {
        let mut first = None;
        for key in operation.call.keys() {
            let number = *numbers.entry(key).or_insert_with(|| {
                parents.push(parents.len());
                parents.len() - 1
            });
            let root = root(&parents, number);
            match first {
                None => first = Some(root),
                Some(first) => parents[root] = first,
            }
        }
    }
    let grouped = numbers.into_iter();
    grouped
        .map(|(key, number)| (key, root(&parents, number)))
        .collect()
}

fn root(parents: &[usize], mut number: usize) -> usize {
    while parents[number] != number {
        number = parents[number];
    }
    number
}
