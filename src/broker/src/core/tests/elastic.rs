//! Splits, merges, rolls and deletions of elastic shards. The leader may crash at each of their steps.

use super::Checked;
use super::center::{GROUP, shard_id};
use super::consumers::Consumers;
use super::world::{SHARDS, World};
use bytes::Bytes;
use placement_client::cluster::key_hash;
use placement_model::entity::{Lineage, Reshard};
use placement_model::{Command, State};
use std::collections::{BTreeMap, BTreeSet, HashMap};

const KEYS: u8 = 16;
const OPEN_MAX: usize = 4;

/// The position of a record: its shard's number, and its offset.
pub(super) type Place = (u32, u64);

#[derive(Default)]
pub(super) struct Keys {
    /// The newest record of each key that a client has seen.
    newest: HashMap<u8, Place>,
    /// The key of each record, and the newest record of that key when this one was sent.
    pub(super) sent: HashMap<Bytes, (u8, Option<Place>)>,
}

#[derive(Default)]
pub(super) struct Elastic {
    /// Whether the run has reached its recovery, in which no more shards change and no more faults occur.
    pub(super) is_recovering: bool,
    pub(super) consumers: Consumers,
    /// The ancestors of each shard, derived from the key ranges alone. They include ancestors that only deleted shards
    /// connect.
    pub(super) ancestors: BTreeMap<u32, BTreeSet<u32>>,
    lineages: BTreeMap<u32, Lineage>,
    revision: u64,
}

impl Keys {
    pub(super) fn note(&mut self, place: Place, value: &Bytes) -> Checked {
        let Some(&(key, previous)) = self.sent.get(value) else {
            return Ok(());
        };
        if previous >= Some(place) {
            return Err(format!(
                "key {key} has gone back from {previous:?} to {place:?}"
            ));
        }
        let newest = self.newest.entry(key).or_default();
        *newest = place.max(*newest);
        Ok(())
    }
}

pub(super) fn assert_covered(state: &State) {
    let lineages = state
        .shards(GROUP)
        .iter()
        .filter_map(|shard| shard.lineage.as_ref());
    let mut ranges = Vec::from_iter(
        lineages
            .filter(|lineage| !lineage.is_sealed())
            .map(|lineage| lineage.range),
    );
    ranges.sort_by_key(|range| range.first);
    let covered = ranges.iter().try_fold(0, |next, range| {
        (next == u128::from(range.first)).then(|| next + range.width())
    });
    assert_eq!(
        covered,
        Some(u128::from(state.options(GROUP).is_elastic) << u64::BITS),
        "{ranges:?}"
    );
    assert!(state.ranges(GROUP).map(|(_, range)| range).eq(ranges));
}

impl World {
    /// Picks a shard for a request. In an elastic group that is mostly an open shard, and sometimes any shard, as a
    /// client with a stale view would choose.
    pub(super) fn pick_shard(&mut self) -> u32 {
        let state = self.center.state();
        let numbers: Vec<u32> = match state.options(GROUP).is_elastic {
            false => return self.random.below(SHARDS.into()) as u32,
            true if self.random.one_in(5) => {
                state.numbered(GROUP).map(|(number, _)| number).collect()
            }
            true => state.ranges(GROUP).map(|(number, _)| number).collect(),
        };
        *self.random.pick(&numbers)
    }

    pub(super) fn give_keys(&mut self, number: u32, values: &[Bytes]) {
        let Some(Lineage { range, .. }) = self.center.state().lineage(shard_id(number)) else {
            return;
        };
        let fitting = Vec::from_iter(
            (0..KEYS).filter(|key| (range.first..=range.last).contains(&key_hash([*key]))),
        );
        for value in values.iter().filter(|_| !fitting.is_empty()) {
            let key = *self.random.pick(&fitting);
            let keys = &mut self.history.keys;
            keys.sent
                .insert(value.clone(), (key, keys.newest.get(&key).copied()));
        }
    }

    pub(super) fn step_elastic(&mut self) -> Checked {
        if !self.elastic.is_recovering && self.random.one_in(40) {
            self.change_shards();
        }
        for number in self.changed_shards() {
            let leader = self
                .center
                .state()
                .shard(shard_id(number))
                .and_then(|shard| shard.leader);
            match (self.random.below(25), leader) {
                _ if self.elastic.is_recovering || self.pressure.lag_ms.is_some() => {}
                (0, Some(leader)) => self.crash(leader.node.0, self.now() + 1_000),
                (1, _) => self.center.elect(),
                _ => {}
            }
        }
        self.step_consumers()
    }

    fn change_shards(&mut self) {
        let state = self.center.state();
        assert_eq!(State::restore(state.records()).as_ref(), Ok(state));
        let open = Vec::from_iter(state.ranges(GROUP).map(|(number, _)| number));
        let first = self.random.below(open.len() as u64) as usize;
        let change = Reshard {
            parents: open
                .iter()
                .copied()
                .skip(first)
                .take(*self.random.pick(&[1, 1, 2, 3]))
                .collect(),
            children: 1 + u32::from(open.len() < OPEN_MAX && self.random.one_in(2)),
            reason: String::new(),
        };
        let command = if self.random.one_in(6) {
            Command::DeleteShard(
                shard_id(self.random.below(state.next_number(GROUP).into()) as u32),
                None,
            )
        } else {
            Command::Reshard(GROUP, change, None)
        };
        self.center.apply(command);
    }

    /// The shards that are new, or have taken a step towards being sealed.
    fn changed_shards(&mut self) -> Vec<u32> {
        let state = self.center.state();
        let Elastic {
            ancestors,
            lineages,
            revision,
            ..
        } = &mut self.elastic;
        let mut changed = Vec::new();
        if std::mem::replace(revision, state.revision()) == state.revision() {
            return changed;
        }
        for (number, shard) in state.numbered(GROUP) {
            let lineage = shard.lineage.as_deref().expect("an elastic shard");
            if !ancestors.contains_key(&number) {
                let earlier = lineages
                    .iter()
                    .filter(|(_, other)| other.range.overlap(lineage.range) > 0);
                let all = earlier
                    .flat_map(|(other, _)| ancestors[other].iter().chain([other]).copied())
                    .collect();
                ancestors.insert(number, all);
            }
            if lineages.get(&number) != Some(lineage) {
                lineages.insert(number, lineage.clone());
                changed.push(number);
            }
        }
        changed
    }
}
