//! What a consumer knows about its membership in each topic's consumer group.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use protocol::placement::v1::{ConsumeRequest, ConsumeResponse, HeldShard};
use tokio::time::Instant;

use crate::Error;

/// The number of a shard, and the epoch in which a member holds it.
pub(super) type Holding = (u32, u64);

#[derive(Debug)]
pub(super) struct Memberships {
    pub(super) topics: Vec<Membership>,
    pub(super) interval: Duration,
    pub(super) polled: Instant,
}

#[derive(Debug, Default)]
pub(super) struct Membership {
    /// The next heartbeat.
    pub(super) request: ConsumeRequest,
    pub(super) expires: Option<Instant>,
    pub(super) assigned: BTreeMap<Holding, HeldShard>,
    /// The result of the last poll, with the committed offsets.
    pub(super) in_use: BTreeMap<Holding, Option<u64>>,
    /// Ended by a refused commit, although an older response may still list them.
    ended: BTreeSet<Holding>,
    /// By shard number: the epoch and the offset after its last seek, which an older response lacks.
    seeks: BTreeMap<u32, (u64, u64)>,
    /// The seeks since the last poll, each with the epoch that it ended.
    pub(super) sought: BTreeSet<Holding>,
    /// A program that hangs must not get shards again, so a membership that has ended waits for a poll.
    pub(super) awaits_poll: bool,
    /// See [`ConsumeResponse::missed`].
    pub(super) missed: Option<u32>,
    pub(super) failure: Option<Error>,
}

impl Membership {
    pub(super) fn new(request: ConsumeRequest) -> Membership {
        Membership {
            request,
            ..Membership::default()
        }
    }

    pub(super) fn has_lease(&self) -> bool {
        self.expires > Some(Instant::now())
    }

    /// The shards that a poll may return.
    pub(super) fn usable(&self) -> impl Iterator<Item = (&Holding, &HeldShard)> {
        let is_valid = self.has_lease() && self.failure.is_none();
        self.assigned.iter().filter(move |_| is_valid)
    }

    /// Returns whether the center should hear of that at once.
    fn apply_losses(&mut self) -> bool {
        let is_applied = self
            .in_use
            .keys()
            .all(|key| self.assigned.contains_key(key));
        is_applied
            && std::mem::replace(&mut self.request.applied_revision, self.request.revision)
                != self.request.revision
    }

    /// Releases the shards in use, except some. Returns whether a heartbeat is due.
    pub(super) fn release(&mut self, is_kept: impl Fn(&Holding) -> bool) -> bool {
        self.in_use.retain(|key, _| is_kept(key));
        let rejoins = self.in_use.is_empty() && std::mem::take(&mut self.awaits_poll);
        self.apply_losses() || rejoins
    }

    pub(super) fn end(&mut self, key: Holding) {
        self.assigned.remove(&key);
        self.ended.insert(key);
    }

    pub(super) fn seek(&mut self, key @ (number, epoch): Holding, offset: u64) {
        let epoch = epoch + 1;
        self.seeks.insert(number, (epoch, offset));
        self.sought.insert(key);
        if let Some(held) = self.assigned.remove(&key) {
            self.assigned.insert(
                (number, epoch),
                HeldShard {
                    epoch,
                    offset: Some(offset),
                    ..held
                },
            );
        }
        if self.in_use.remove(&key).is_some() {
            self.in_use.insert((number, epoch), Some(offset));
        }
    }

    /// Returns whether that finishes a sealed shard.
    pub(super) fn committed(&mut self, key: Holding, offset: u64) -> bool {
        self.in_use
            .entry(key)
            .and_modify(|known| *known = Some(offset).max(*known));
        self.assigned.get_mut(&key).is_some_and(|held| {
            let finishes = held.offset < held.end && held.end <= Some(offset);
            held.offset = held.offset.max(Some(offset));
            finishes
        })
    }

    pub(super) fn update(&mut self, response: ConsumeResponse, sent: Instant) {
        let shards = response.shards.into_iter().filter_map(|mut held| {
            let number = held.leader.as_ref()?.number;
            if let Some(&(epoch, offset)) = self
                .seeks
                .get(&number)
                .filter(|(epoch, _)| held.epoch < *epoch)
            {
                (held.epoch, held.offset) = (epoch, Some(offset));
            }
            let key = (number, held.epoch);
            // The response may be older than a commit.
            let known = self
                .assigned
                .get(&key)
                .map(|known| &known.offset)
                .or(self.in_use.get(&key));
            held.offset = held.offset.max(known.copied().flatten());
            Some((key, held))
        });
        self.assigned = shards.collect();
        self.ended.retain(|key| self.assigned.remove(key).is_some());
        self.awaits_poll = response.member == 0 && self.request.member != 0;
        self.seeks.retain(|_, _| response.member != 0);
        self.request.join.get_or_insert_default().again = true;
        self.missed = response.missed;
        self.request.member = response.member;
        self.request.revision = response.revision;
        self.expires = sent.checked_add(Duration::from_millis(response.lease_ms));
        self.failure = None;
        self.apply_losses();
    }
}
