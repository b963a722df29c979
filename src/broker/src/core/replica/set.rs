//! All replicas of a broker, and which of them are *asleep*: they have no periodic work, so scans pass over them.
//!
//! A replica falls asleep only if `Replica::may_sleep` says so, and every mutable access from outside this file wakes
//! it, apart from `Replicas::visit_all`. What a sleeping replica does not own can still give it work, so scans visit it
//! during a fault that concerns all leaders, and while a probe is due. Only a *sweep* of all replicas finds corruption
//! that the storage has met in a read whose result has not reached the replica.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, Deref, RangeBounds};

use super::{Replica, Role};
use crate::core::assertions::CHECKS_SLEEP;
use crate::core::condition::Condition;
use crate::core::context::Context;
use crate::core::key::Key;
use crate::core::node::known_groups::KnownGroups;

/// How often a scan visits all replicas, including the sleeping ones.
const SWEEP_MS: u64 = 5_000;

/// The replicas by shard. They can be read as a map.
#[derive(Default)]
pub(in crate::core) struct Replicas {
    all: BTreeMap<Key, Replica>,
    index: Index,
    /// When the last sweep ran.
    swept_ms: u64,
}

/// The replicas by their [`Sleep`], so that no periodic work has to touch a sleeping one.
#[derive(Default)]
struct Index {
    awake: BTreeSet<Key>,
    sleeping_leaders: BTreeMap<Key, SleepingLeader>,
}

/// Whether a replica is asleep, and in which role.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Sleep {
    Awake,
    AsFollower,
    AsLeader(SleepingLeader),
}

/// What a status needs of a sleeping leader, whose condition is [`Condition::Ready`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::core) struct SleepingLeader {
    pub(in crate::core) epoch: u64,
    pub(in crate::core) has_machine: bool,
}

impl Replica {
    /// How the replica can sleep. That needs a [`Replica::tick`] without any effect, no pass of the cleaner, and a
    /// condition without news, however much time passes.
    fn may_sleep(&self, context: &Context) -> Sleep {
        let (assignment, log) = (&self.assignment, &self.log);
        let is_settled = log.is_settled()
            && self.pending.is_settled()
            && assignment.is_open()
            && assignment.handover.is_none()
            && assignment.shard.leader != 0
            && assignment.shard.learners.is_empty();
        if !is_settled {
            return Sleep::Awake;
        }
        let condition = || self.condition(&mut None, false, &KnownGroups::default(), context);
        match &self.role {
            Role::Leader(leader)
                if leader.is_settled(assignment, log, context)
                    && condition() == Some(Condition::Ready) =>
            {
                Sleep::AsLeader(SleepingLeader {
                    epoch: assignment.shard.leader_epoch,
                    has_machine: self.has_machine(),
                })
            }
            Role::Follower(follower) if follower.is_settled(log) && condition().is_none() => {
                Sleep::AsFollower
            }
            _ => Sleep::Awake,
        }
    }
}

impl Index {
    fn set(&mut self, key: Key, replica: &mut Replica, sleep: Sleep) {
        if std::mem::replace(&mut replica.sleep, sleep) == sleep {
            return;
        }
        if sleep == Sleep::Awake {
            self.awake.insert(key);
        } else {
            self.awake.remove(&key);
        }
        if let Sleep::AsLeader(leader) = sleep {
            self.sleeping_leaders.insert(key, leader);
        } else {
            self.sleeping_leaders.remove(&key);
        }
    }

    /// Lets a replica that may have changed sleep if it can, and wakes it otherwise.
    fn update(&mut self, key: Key, replica: &mut Replica, context: &Context) {
        let sleep = replica.may_sleep(context);
        self.set(key, replica, sleep);
    }
}

impl Deref for Replicas {
    type Target = BTreeMap<Key, Replica>;

    fn deref(&self) -> &BTreeMap<Key, Replica> {
        &self.all
    }
}

impl Replicas {
    /// Wakes and returns the replica of a shard.
    pub(in crate::core) fn get_mut(&mut self, key: &Key) -> Option<&mut Replica> {
        let replica = self.all.get_mut(key)?;
        self.index.set(*key, replica, Sleep::Awake);
        Some(replica)
    }

    /// Like [`Replicas::get_mut`], and first adds the replica from `open` if the shard has none.
    pub(in crate::core) fn get_or_open(
        &mut self,
        key: Key,
        open: impl FnOnce() -> Replica,
    ) -> &mut Replica {
        let replica = self.all.entry(key).or_insert_with(open);
        self.index.set(key, replica, Sleep::Awake);
        self.index.awake.insert(key);
        replica
    }

    /// Wakes and yields the replicas of a range of shards.
    pub(in crate::core) fn range_mut(
        &mut self,
        range: impl RangeBounds<Key>,
    ) -> impl Iterator<Item = (Key, &mut Replica)> {
        let index = &mut self.index;
        self.all.range_mut(range).map(move |(key, replica)| {
            index.set(*key, replica, Sleep::Awake);
            (*key, replica)
        })
    }

    /// Wakes and yields all replicas.
    pub(in crate::core) fn values_mut(&mut self) -> impl Iterator<Item = &mut Replica> {
        self.range_mut(..).map(|(_, replica)| replica)
    }

    pub(in crate::core) fn remove(&mut self, key: &Key) -> Option<Replica> {
        self.index.awake.remove(key);
        self.index.sleeping_leaders.remove(key);
        self.all.remove(key)
    }

    /// The replicas that are awake, in order. They include all that neither lead nor follow.
    pub(in crate::core) fn awake(&self) -> impl Iterator<Item = (&Key, &Replica)> {
        let keys = self.index.awake.iter();
        keys.filter_map(|key| self.all.get_key_value(key))
    }

    pub(in crate::core) fn sleeping_leaders(&self) -> &BTreeMap<Key, SleepingLeader> {
        &self.index.sleeping_leaders
    }

    /// Calls `call` on every replica. It returns whether it may have given the replica work, or finished some; only
    /// then is the replica's sleep decided anew, which costs more than most calls.
    pub(in crate::core) fn visit_all(
        &mut self,
        context: &mut Context,
        mut call: impl FnMut(&mut Replica, &mut Context) -> bool,
    ) {
        for (key, replica) in &mut self.all {
            if call(replica, context) {
                self.index.update(*key, replica, context);
            }
        }
    }

    /// Does the periodic work of the replicas that may have any, in the order of their shards.
    pub(in crate::core) fn tick(&mut self, context: &mut Context) {
        let is_sweep = context.now_ms >= self.swept_ms + SWEEP_MS;
        if is_sweep {
            self.swept_ms = context.now_ms;
        }
        if is_sweep || context.concerns_all_leaders() {
            return self.visit_all(context, |replica, context| {
                replica.tick(context);
                true
            });
        }
        // The first leader with that follower takes a single probe, whether or not it is asleep.
        let mut visited = Bound::Unbounded;
        for (key, replica) in &mut self.all {
            if !context.contacts.is_probe_due() {
                break;
            }
            replica.tick(context);
            self.index.update(*key, replica, context);
            visited = Bound::Excluded(*key);
        }
        let rest = (visited, Bound::Unbounded);
        for key in Vec::from_iter(self.index.awake.range::<Key, _>(rest).copied()) {
            if let Some(replica) = self.all.get_mut(&key) {
                replica.tick(context);
                self.index.update(key, replica, context);
            }
        }
        if CHECKS_SLEEP && !context.contacts.is_probe_due() {
            self.assert_sleepers_have_no_work(context);
        }
    }

    /// Makes the visits that a scan has skipped, and asserts that they have no effect.
    fn assert_sleepers_have_no_work(&mut self, context: &mut Context) {
        let outputs = |context: &Context| {
            let queued = [
                context.events.len(),
                context.reads.queued.len(),
                context.outboxes.queued(),
            ];
            let wants_sync = context.syncs.is_due(context.now_ms);
            (queued, wants_sync, context.last_sequence())
        };
        for (key, replica) in &mut self.all {
            let is_awake = replica.sleep == Sleep::Awake;
            assert_eq!(self.index.awake.contains(key), is_awake);
            if !is_awake {
                let before = outputs(context);
                replica.tick(context);
                assert!(
                    outputs(context) == before && replica.may_sleep(context) == replica.sleep,
                    "the replica of {key:?} has slept through its work"
                );
            }
        }
    }
}
