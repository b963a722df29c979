//! A model of broker replication: append, fetch and acknowledge.

use mutants::mutant;
use placement_model::entity::*;
use std::collections::{BTreeMap, BTreeSet};

/// A record: its leader epoch and a unique id.
pub type Entry = (u64, u64);

/// The replicas' logs of one shard.
#[derive(Default)]
pub struct Data {
    pub logs: BTreeMap<BrokerId, Vec<Entry>>,
    /// The committed records. Only an unclean election shortens it.
    pub acknowledged: Vec<Entry>,
    /// The committed records up to the last one that was committed in its own leader epoch. Only then does its producer
    /// get an acknowledgement; a later leader also commits records whose producers have already seen an error.
    pub confirmed: Vec<Entry>,
    /// Leader epoch of the last unclean election. Earlier leaders acknowledge nothing more, because their leases
    /// expired before it.
    pub given_up: u64,
}

/// A broker's view of a shard: the newest state it received and, if it leads, its followers' progress.
pub struct View {
    pub shard: Shard,
    pub min_isr: usize,
    /// Replicas that the leader has proposed for the ISR since that state, which may already be in it.
    pub proposed: BTreeSet<BrokerId>,
    /// Each follower's log end and broker epoch.
    pub ends: BTreeMap<BrokerId, (usize, BrokerEpoch)>,
    /// The log end when this leader started.
    start: usize,
    /// The leader's high watermark.
    high: usize,
}

impl View {
    pub fn new(shard: Shard, min_isr: usize, end: usize) -> View {
        let (proposed, ends) = Default::default();
        View {
            shard,
            min_isr,
            proposed,
            ends,
            start: end,
            high: 0,
        }
    }

    /// Applies a newer state; a new leader epoch resets the view.
    pub fn learn(&mut self, shard: &Shard, min_isr: usize, end: usize) {
        if shard.leader_epoch > self.shard.leader_epoch {
            *self = View::new(shard.clone(), min_isr, end);
            return;
        }
        if shard.shard_epoch > self.shard.shard_epoch {
            self.proposed.clear();
            self.shard = shard.clone();
        }
        self.min_isr = min_isr;
    }

    pub fn has_caught_up(&self, node: BrokerId) -> bool {
        self.ends
            .get(&node)
            .is_some_and(|(end, _)| *end >= self.start.max(self.high))
    }

    /// Advances the high watermark to what all current and proposed ISR members have, and returns it.
    fn commit(&mut self, leader: BrokerId, length: usize) -> usize {
        if self.shard.isr().count() < self.min_isr {
            return self.high;
        }
        let members: BTreeSet<BrokerId> = self
            .shard
            .isr()
            .chain(self.proposed.iter().copied())
            .collect();
        let end = |node: &BrokerId| match self.ends.get(node) {
            _ if *node == leader => Some(length),
            Some((end, _)) => Some(*end),
            None => (!mutant!(WatermarkSkipsSilent)).then_some(0),
        };
        self.high = members
            .iter()
            .filter_map(end)
            .min()
            .unwrap_or(0)
            .max(self.high);
        self.high
    }
}

impl Data {
    pub fn length(&self, node: BrokerId) -> usize {
        self.logs.get(&node).map_or(0, Vec::len)
    }

    pub fn append(&mut self, leader: BrokerId, view: &mut View, id: u64) {
        self.logs
            .entry(leader)
            .or_default()
            .push((view.shard.leader_epoch, id));
        self.acknowledge(leader, view);
    }

    /// A follower truncates its log to match the leader's, reports its log end, and receives records.
    pub fn fetch(
        &mut self,
        leader: BrokerId,
        view: &mut View,
        follower: (BrokerId, BrokerEpoch),
        most: usize,
    ) {
        let from = self.logs.get(&leader).cloned().unwrap_or_default();
        let log = self.logs.entry(follower.0).or_default();
        let shared = log.iter().zip(&from).take_while(|(a, b)| a == b).count();
        log.truncate(shared);
        log.extend(from.iter().skip(shared).take(most));
        view.ends.insert(follower.0, (shared, follower.1));
        self.acknowledge(leader, view);
    }

    fn acknowledge(&mut self, leader: BrokerId, view: &mut View) {
        if view.shard.leader_epoch < self.given_up {
            return;
        }
        let log = self.logs.get(&leader).map_or(&[][..], Vec::as_slice);
        let committed = &log[..view.commit(leader, log.len()).min(log.len())];
        if committed.len() > self.acknowledged.len() {
            assert!(
                committed.starts_with(&self.acknowledged),
                "acknowledged records were replaced"
            );
            self.acknowledged = committed.to_vec();
            if committed.last().map(|entry| entry.0) == Some(view.shard.leader_epoch) {
                self.confirmed = committed.to_vec();
            }
        }
    }

    /// Whether a node has every acknowledged record.
    pub fn is_complete(&self, node: BrokerId) -> bool {
        self.logs
            .get(&node)
            .map_or(&[][..], Vec::as_slice)
            .starts_with(&self.acknowledged)
    }
}
