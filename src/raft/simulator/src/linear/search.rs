//! Backtracking search for an order that respects real time and explains the responses. It never revisits the same set
//! of operations with the same resulting state.

use super::CheckResult;
use super::history::{Partition, PartitionOp, Step, ValueId};
use std::collections::HashSet;

/// End of the list of events.
const END: usize = usize::MAX;

/// An invocation or response in a doubly linked list that supports removal and reinsertion.
#[derive(Clone, Copy)]
struct Event {
    operation: usize,
    is_response: bool,
    before: usize,
    after: usize,
}

/// The remaining events in time order. Event 0 is the head.
struct Events {
    list: Vec<Event>,
    /// List positions of each operation's invocation and response.
    positions: Vec<(usize, Option<usize>)>,
}

impl Events {
    fn new(operations: &[PartitionOp]) -> Self {
        let mut revisions_by_index = Vec::new();
        for (number, op) in operations.iter().enumerate() {
            revisions_by_index.push((op.invoked, false, number));
            if let Some(returned) = op.returned {
                revisions_by_index.push((returned, true, number));
            }
        }
        // At equal times invocations sort first, so such operations overlap.
        revisions_by_index.sort_unstable();
        let mut list = vec![Event {
            operation: 0,
            is_response: true,
            before: END,
            after: if revisions_by_index.is_empty() {
                END
            } else {
                1
            },
        }];
        let mut positions = vec![(END, None); operations.len()];
        for (at, (_, is_response, operation)) in revisions_by_index.iter().copied().enumerate() {
            let position = at + 1;
            list.push(Event {
                operation,
                is_response,
                before: at,
                after: if position == revisions_by_index.len() {
                    END
                } else {
                    position + 1
                },
            });
            if is_response {
                positions[operation].1 = Some(position);
            } else {
                positions[operation].0 = position;
            }
        }
        Events { list, positions }
    }

    fn unlink(&mut self, position: usize) {
        let Event { before, after, .. } = self.list[position];
        self.list[before].after = after;
        if after != END {
            self.list[after].before = before;
        }
    }

    fn relink(&mut self, position: usize) {
        let Event { before, after, .. } = self.list[position];
        self.list[before].after = position;
        if after != END {
            self.list[after].before = position;
        }
    }

    fn take(&mut self, operation: usize) {
        let (invocation, response) = self.positions[operation];
        self.unlink(invocation);
        if let Some(response) = response {
            self.unlink(response);
        }
    }

    fn put_back(&mut self, operation: usize) {
        let (invocation, response) = self.positions[operation];
        if let Some(response) = response {
            self.relink(response);
        }
        self.relink(invocation);
    }
}

/// The set of operations linearized so far. It is almost entirely a prefix, which allows a compact key.
struct Linearized {
    bits: Vec<u64>,
    /// All words before this one are full.
    full: usize,
}

impl Linearized {
    fn new(operations: usize) -> Self {
        Linearized {
            bits: vec![0; operations.div_ceil(64) + 1],
            full: 0,
        }
    }

    fn set(&mut self, operation: usize) {
        self.bits[operation / 64] |= 1 << (operation % 64);
        while self.bits[self.full] == u64::MAX {
            self.full += 1;
        }
    }

    fn clear(&mut self, operation: usize) {
        self.bits[operation / 64] &= !(1 << (operation % 64));
        self.full = self.full.min(operation / 64);
    }

    /// A memoization key for this set and `state`. Equal keys imply equal sets and states.
    fn memo_key(&self, state: &[ValueId]) -> Box<[u64]> {
        let rest = &self.bits[self.full..];
        let used = rest
            .iter()
            .rposition(|word| *word != 0)
            .map_or(0, |at| at + 1);
        let mut memo_key = Vec::with_capacity(1 + state.len() + used);
        memo_key.push(self.full as u64);
        memo_key.extend(state.iter().map(|value| u64::from(*value)));
        memo_key.extend_from_slice(&rest[..used]);
        memo_key.into()
    }
}

/// Searches for a valid order of one partition's operations.
pub(super) fn search(partition: &Partition, steps_max: u64) -> CheckResult {
    let operations = &partition.operations;
    let mut remaining = operations.iter().filter(|op| op.returned.is_some()).count();
    let mut events = Events::new(operations);
    let mut taken = Linearized::new(operations.len());
    let mut state: Vec<ValueId> = vec![0; partition.keys.len()];
    let mut order: Vec<(usize, Vec<ValueId>)> = Vec::new();
    let mut tried: HashSet<Box<[u64]>> = HashSet::new();
    let (mut fewest_remaining, mut unplaced) = (remaining + 1, Vec::new());
    let mut position = events.list[0].after;
    for _ in 0..steps_max {
        if remaining == 0 {
            return CheckResult::Linearizable;
        }
        let event = events.list[position];
        if event.is_response {
            if remaining < fewest_remaining {
                fewest_remaining = remaining;
                unplaced = candidates(&events, operations);
            }
            // This operation returned without being linearized, so an earlier choice was wrong: backtrack.
            let Some((operation, before)) = order.pop() else {
                let keys = partition.keys.clone();
                return CheckResult::Violation { keys, unplaced };
            };
            state = before;
            taken.clear(operation);
            remaining += usize::from(operations[operation].returned.is_some());
            events.put_back(operation);
            position = events.list[events.positions[operation].0].after;
            continue;
        }
        let op = &operations[event.operation];
        position = event.after;
        let Some(next) = apply(&op.step, &state) else {
            continue;
        };
        taken.set(event.operation);
        if tried.insert(taken.memo_key(&next)) {
            order.push((event.operation, std::mem::replace(&mut state, next)));
            remaining -= usize::from(op.returned.is_some());
            events.take(event.operation);
            position = events.list[0].after;
        } else {
            taken.clear(event.operation);
        }
    }
    CheckResult::Unknown
}

/// History indexes of the operations that could come next but do not fit.
fn candidates(events: &Events, operations: &[PartitionOp]) -> Vec<usize> {
    let mut numbers = Vec::new();
    let mut position = events.list[0].after;
    while position != END && !events.list[position].is_response {
        numbers.push(operations[events.list[position].operation].number);
        position = events.list[position].after;
    }
    numbers
}

/// The state after a step; `None` if its response contradicts `state`.
fn apply(step: &Step, state: &[ValueId]) -> Option<Vec<ValueId>> {
    let with = |writes: &[(usize, ValueId)]| {
        let mut next = state.to_vec();
        for (key, value) in writes {
            next[*key] = *value;
        }
        next
    };
    match step {
        Step::Read(key, value) => (state[*key] == *value).then(|| state.to_vec()),
        Step::Write(key, value) => Some(with(&[(*key, *value)])),
        Step::Swap(key, expected, value, swapped) => {
            let fits = state[*key] == *expected;
            match swapped {
                Some(false) => (!fits).then(|| state.to_vec()),
                Some(true) | None => fits.then(|| with(&[(*key, *value)])),
            }
        }
        Step::Batch(reads, writes) => {
            let reads = reads.iter().flatten();
            let mut fits = reads.map(|(key, value)| state[*key] == *value);
            fits.all(|fits| fits).then(|| with(writes))
        }
    }
}
