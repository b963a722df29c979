//! Replication rules for one replica: commit offset, ISR membership and fetch handling. No I/O and no clock.

use std::collections::HashMap;
use std::fmt;
use std::time::{Duration, Instant};

use bytes::Bytes;
use placement_client::cluster::{IsrMember, Shard, ShardLogEnd};

use crate::journal::Change;
use crate::log::{Log, Record};
use crate::wire::{Position, RESPONSE_BYTES_MAX, ShardUpdate};

/// A replica on this broker.
#[derive(Debug, Default)]
pub struct Replica {
    /// Its records.
    pub log: Log,
    /// Commit offset, as far as this replica knows.
    pub committed: u64,
    /// The latest state from the center, including accepted ISR proposals.
    pub shard: Shard,
    min_isr: usize,
    leading: Option<LeaderState>,
}

/// Leader state. Reset with each leader epoch.
#[derive(Debug)]
struct LeaderState {
    since: Instant,
    /// Durable progress of each replica, including this one.
    replicas: HashMap<u32, Progress>,
    /// An ISR proposal in flight, which the center may already have accepted.
    proposed: Option<Vec<IsrMember>>,
}

/// The leader's view of one replica.
#[derive(Clone, Copy, Debug)]
struct Progress {
    /// Registration epoch of its broker.
    epoch: u64,
    end: u64,
    /// When it was last caught up in this leader epoch.
    complete: Option<Instant>,
    /// Time of its last fetch, and the leader's log end at that time.
    last_fetch: (Instant, u64),
}

/// Why an append is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejection {
    /// Another broker leads, or none.
    NotLeading,
    /// The ISR is smaller than min ISR, so the record could not commit.
    TooFewInSync,
    /// The leader was elected although records may be missing, and is still recovering.
    Recovering,
}

impl fmt::Display for Rejection {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Rejection::NotLeading => "this broker does not lead the shard",
            Rejection::TooFewInSync => "too few in-sync replicas",
            Rejection::Recovering => "the leader is recovering",
        })
    }
}

impl Replica {
    /// Creates a replica from the log found on disk.
    pub fn new(log: Log) -> Replica {
        Replica {
            log,
            ..Replica::default()
        }
    }

    /// Applies the shard's state from the center. Returns true if this broker became leader; it must then confirm its
    /// durable log end with [`Replica::stored`].
    pub fn apply_layout(
        &mut self,
        shard: &Shard,
        min_isr: u32,
        me: IsrMember,
        now: Instant,
    ) -> bool {
        self.min_isr = min_isr as usize;
        // The response to a proposal may arrive before the watch delivers the same change.
        if shard.shard_epoch <= self.shard.shard_epoch {
            return false;
        }
        // Leadership granted to an earlier registration of this broker does not count.
        let leads = shard.leader == me.node && shard.leader_node_epoch == me.epoch;
        let begins =
            leads && (self.leading.is_none() || shard.leader_epoch != self.shard.leader_epoch);
        self.shard = shard.clone();
        if begins {
            self.leading = Some(LeaderState {
                since: now,
                replicas: HashMap::new(),
                proposed: None,
            });
        } else if !leads {
            self.leading = None;
        } else if let Some(leading) = &mut self.leading {
            // A pending proposal is based on an older epoch: it is either part of `shard` or void.
            leading.proposed = None;
        }
        self.commit();
        begins
    }

    /// Whether this broker is the leader. The caller must also check the lease.
    pub fn leads(&self) -> bool {
        self.leading.is_some()
    }

    /// Appends a client's record without committing it.
    pub fn append(&mut self, value: Bytes) -> Result<(u64, Record), Rejection> {
        if self.leading.is_none() {
            return Err(Rejection::NotLeading);
        }
        if self.shard.recovering {
            return Err(Rejection::Recovering);
        }
        if self.shard.isr.len() < self.min_isr {
            return Err(Rejection::TooFewInSync);
        }
        let (offset, epoch) = (self.log.end(), self.shard.leader_epoch);
        let record = Record { epoch, value };
        self.log.append(record.clone());
        Ok((offset, record))
    }

    /// Records that the leader's own log is durable up to `end`.
    pub fn stored(&mut self, me: IsrMember, leader_epoch: u64, end: u64, now: Instant) {
        if leader_epoch == self.shard.leader_epoch {
            self.record_progress(me, end, now);
        }
    }

    /// Records a follower's position and returns the records it lacks. `None` if this broker does not lead in the
    /// follower's leader epoch; one of the two has a stale view.
    pub fn fetched(&mut self, from: IsrMember, at: &Position, now: Instant) -> Option<ShardUpdate> {
        if self.leading.is_none() || at.leader_epoch != self.shard.leader_epoch {
            return None;
        }
        let split = self.log.split(at.last_epoch, at.end);
        let mut records = Vec::new();
        if split.is_none() {
            self.record_progress(from, at.end, now);
            records = self
                .log
                .read(at.end, self.log.end(), RESPONSE_BYTES_MAX / 16);
        }
        Some(ShardUpdate {
            shard: at.shard,
            leader_epoch: at.leader_epoch,
            split,
            begin: at.end,
            records,
            committed: self.committed,
        })
    }

    /// Applies a fetch response and returns the changes to journal.
    pub fn received(&mut self, update: ShardUpdate) -> Vec<Change> {
        if self.leading.is_some() || update.leader_epoch != self.shard.leader_epoch {
            return Vec::new();
        }
        let mut changes = Vec::new();
        if let Some(split) = update.split {
            let end = self.log.truncation_offset(split);
            self.log.truncate(end);
            changes.push(Change::Truncate(end));
        } else if update.begin == self.log.end() {
            for record in update.records {
                self.log.append(record.clone());
                changes.push(Change::Append(record));
            }
        }
        self.committed = self.committed.max(update.committed).min(self.log.end());
        changes
    }

    fn record_progress(&mut self, from: IsrMember, end: u64, now: Instant) {
        let Some(leading) = &mut self.leading else {
            return;
        };
        let before = leading
            .replicas
            .get(&from.node)
            .filter(|replica| replica.epoch == from.epoch);
        let complete = match before {
            _ if end >= self.log.end() => Some(now),
            // Under load the leader is always one round trip ahead, so a replica counts as caught up if it has reached
            // the log end of its previous fetch.
            Some(replica) if end >= replica.last_fetch.1 => {
                replica.complete.max(Some(replica.last_fetch.0))
            }
            Some(replica) => replica.complete,
            None => None,
        };
        let replica = Progress {
            epoch: from.epoch,
            end,
            complete,
            last_fetch: (now, self.log.end()),
        };
        leading.replicas.insert(from.node, replica);
        self.commit();
    }

    /// Advances the commit offset to the minimum over the current and the proposed ISR. The center may already have
    /// accepted the proposal, and any ISR member can become leader.
    fn commit(&mut self) {
        let Some(leading) = &self.leading else {
            return;
        };
        if self.shard.isr.len() < self.min_isr {
            return;
        }
        let proposed = leading.proposed.iter().flatten().map(|member| member.node);
        let in_sync = self.shard.isr.iter().copied().chain(proposed);
        let ends = in_sync.map(|node| leading.replicas.get(&node).map_or(0, |replica| replica.end));
        self.committed = self.committed.max(ends.min().unwrap_or(0));
    }

    /// The ISR to propose now, if it differs: drops replicas that have lagged for `lag` and adds those that caught up.
    /// Until [`Replica::resolve_proposal`], commits wait for both sets.
    pub fn proposal(
        &mut self,
        me: IsrMember,
        lag: Duration,
        now: Instant,
        serves: impl Fn(IsrMember) -> bool,
    ) -> Option<Vec<IsrMember>> {
        let leading = self.leading.as_mut()?;
        let isr = &self.shard.isr;
        let unheard = isr.iter().any(|node| !leading.replicas.contains_key(node));
        // Followers need a moment to find a new leader.
        let early = unheard && now.duration_since(leading.since) < lag;
        if leading.proposed.is_some() || self.shard.recovering || early {
            return None;
        }
        let complete = |node: &u32| {
            let replica = leading.replicas.get(node)?;
            let member = IsrMember {
                node: *node,
                epoch: replica.epoch,
            };
            let recent = replica
                .complete
                .is_some_and(|at| now.duration_since(at) < lag);
            // A replica that lacks committed records would lose them if it became leader.
            let joins = || replica.end >= self.committed && serves(member);
            let fits = member == me || recent && (isr.contains(node) || joins());
            fits.then_some(member)
        };
        let wanted: Vec<IsrMember> = self.shard.replicas.iter().filter_map(complete).collect();
        let same =
            wanted.len() == isr.len() && wanted.iter().all(|member| isr.contains(&member.node));
        if same {
            return None;
        }
        leading.proposed = Some(wanted.clone());
        Some(wanted)
    }

    /// Applies the response to a proposal based on shard epoch `base`: the new shard epoch, or `None` if rejected.
    pub fn resolve_proposal(&mut self, base: u64, accepted: Option<u64>) {
        let Some(leading) = self
            .leading
            .as_mut()
            .filter(|_| self.shard.shard_epoch == base)
        else {
            return;
        };
        let proposed = leading.proposed.take();
        if let Some((members, epoch)) = proposed.zip(accepted) {
            self.shard.isr = members.iter().map(|member| member.node).collect();
            self.shard.shard_epoch = epoch;
        }
        self.commit();
    }

    /// Learners that have caught up.
    pub fn finished_learners(&self, lag: Duration, now: Instant) -> Vec<IsrMember> {
        let Some(leading) = &self.leading else {
            return Vec::new();
        };
        let finished = |node: &u32| {
            let replica = leading.replicas.get(node)?;
            let recent = replica
                .complete
                .is_some_and(|at| now.duration_since(at) < lag);
            recent.then_some(IsrMember {
                node: *node,
                epoch: replica.epoch,
            })
        };
        self.shard.learners.iter().filter_map(finished).collect()
    }

    /// This replica's position, for a fetch.
    pub fn position(&self) -> Option<Position> {
        Some(Position {
            shard: self.shard.id?,
            leader_epoch: self.shard.leader_epoch,
            last_epoch: self.log.last_epoch(),
            end: self.log.end(),
            committed: self.committed,
        })
    }

    /// This replica's log end, if the shard has no leader.
    pub fn orphaned(&self) -> Option<ShardLogEnd> {
        let id = self.shard.id.filter(|_| self.shard.leader == 0)?;
        Some(ShardLogEnd {
            shard: Some(id),
            leader_epoch: self.shard.leader_epoch,
            last_epoch: self.log.last_epoch(),
            end: self.log.end(),
        })
    }
}

#[cfg(test)]
mod tests;
