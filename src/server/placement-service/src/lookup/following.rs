//! Follows the leaders of a group, for streams and long polls. A follower's only state is its [`Position`], so it can
//! go on at any member, and a slow one gets repeated changes coalesced.

use super::service::check_listener;
use crate::names::{ClusterName, find_group};
use crate::{Placement, Result};
use frontend::error::ServiceError;
use frontend::raft::Deadline;
use placement_model::entity::{BrokerId, BrokerKey, ClusterId, GroupId, KeyRange, ShardId};
use placement_model::{CrashEvidence, ShardLeader, State};
use state_machine::placement::Subject;
use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// Leaders per update: about 60 kB over gRPC, and at most ten times that.
pub(crate) const PAGE: usize = 2_000;
/// A waiting follower passes a read barrier this often, so that a member that is cut off cannot pass for idle.
pub const CONFIRM_INTERVAL: Duration = Duration::from_secs(2);
/// Pause after a change, so that one update covers a run of elections.
const COALESCE: Duration = Duration::from_millis(50);

/// What a follower has received.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Position {
    /// The changes up to this revision; 0: nothing.
    pub after: u64,
    /// Except for the shards from this number on.
    pub rest: Option<u32>,
}

pub struct Update<T> {
    /// A new table begins.
    pub reset: bool,
    /// See [`State::fixed_shard_count`].
    pub shards: u32,
    /// The key ranges of an elastic group's shards; empty unless `reset` is set.
    pub ranges: Vec<(u32, KeyRange)>,
    pub leaders: Vec<T>,
    /// The [`silent_brokers`]; empty if `leaders` is.
    pub silent: Vec<BrokerId>,
    pub next: Position,
}

pub struct Follower {
    pub cluster: ClusterName,
    pub group: String,
    pub listener: Option<String>,
    pub position: Position,
    pub reads_ranges: bool,
}

impl Follower {
    /// The next update, read linearizably. It is empty if nothing has changed within `wait`.
    pub async fn next<T>(
        &mut self,
        placement: &Placement,
        wait: Duration,
        view: fn(ShardLeader<'_>) -> T,
    ) -> Result<Update<T>> {
        let (raft, end) = (&placement.raft, Instant::now() + wait);
        loop {
            let update = self.read(placement, view).await?;
            self.position = update.next;
            if !update.leaders.is_empty() || Instant::now() >= end || raft.draining.is_cancelled() {
                return Ok(update);
            }
            await_change(placement, update.next.after, end).await;
        }
    }

    async fn read<T>(
        &self,
        placement: &Placement,
        view: fn(ShardLeader<'_>) -> T,
    ) -> Result<Update<T>> {
        let Position { after, rest } = self.position;
        let listener = self.listener.as_deref();
        let cluster = confirm(placement, &self.cluster).await?;
        placement
            .raft
            .published
            .placement
            .read_with_changes(cluster, after, |state, changes| {
                let group = find_group(state, cluster, &self.group)?.id;
                check_listener(state, cluster, listener.filter(|_| after == 0))?;
                check_ranges(state, group, self.reads_ranges)?;
                let shards = state.fixed_shard_count(group);
                let changed = changes
                    .filter(|_| after > 0)
                    .map(|changes| Changes::of(state, changes, |id| id == group))
                    .filter(|changes| !changes.groups.contains(&group))
                    .map(|mut changes| changes.take_numbers(state, group));
                let reset = changed.is_none();
                let from = |first| table_numbers(state, group, first).take(PAGE + 1).collect();
                let (numbers, after): (Vec<u32>, _) = match (changed, rest) {
                    (None, _) => (from(0), state.revision()),
                    // Changes wait until the table is whole, or a busy group would never get there.
                    (Some(_), Some(first)) => (from(first), after),
                    (Some(changed), None) => (changed, state.revision()),
                };
                let leaders = numbers.iter().take(PAGE).filter_map(|&number| {
                    let id = ShardId { group, number };
                    Some(view(state.leader_of(
                        cluster,
                        id,
                        state.shard(id)?,
                        listener,
                    )))
                });
                let rest = numbers.get(PAGE).copied();
                Ok(Update {
                    reset,
                    shards,
                    ranges: state.ranges(group).filter(|_| reset).collect(),
                    leaders: leaders.collect(),
                    silent: match numbers[..] {
                        [] => Vec::new(),
                        _ => silent_brokers(state, cluster),
                    },
                    next: Position { after, rest },
                })
            })
    }
}

/// The brokers that lose their leaderships for their silence. A crashed one is not among them: its clients' connections
/// close, unless the sign was false and it still responds.
pub(crate) fn silent_brokers(state: &State, cluster: ClusterId) -> Vec<BrokerId> {
    let is_silent = |&node: &BrokerId| {
        matches!(
            state.crash_evidence(BrokerKey { cluster, node }),
            Some(CrashEvidence::Silent | CrashEvidence::CutOff)
        )
    };
    let brokers = state.brokers(cluster).map(|broker| broker.id);
    brokers.filter(is_silent).collect()
}

/// The shards in a group's table, from the number `first` on. That of an elastic group fits one page.
pub(crate) fn table_numbers(
    state: &State,
    group: GroupId,
    first: u32,
) -> impl Iterator<Item = u32> {
    (first..state.fixed_shard_count(group)).chain(state.ranges(group).map(|(number, _)| number))
}

/// The error is `NotFound`, because released clients drop their table only then.
pub(crate) fn check_ranges(state: &State, group: GroupId, reads_ranges: bool) -> Result<()> {
    const PROBLEM: &str = "the group is elastic, so its leaders need `elastic` in the request";
    if state.options(group).is_elastic && !reads_ranges {
        return Err(ServiceError::NotFound(PROBLEM.to_owned()));
    }
    Ok(())
}

/// Passes a read barrier, and checks that the caller may still read the cluster.
pub(crate) async fn confirm(placement: &Placement, cluster: &ClusterName) -> Result<ClusterId> {
    let raft = &placement.raft;
    let store = placement
        .services(Deadline::after(raft.limits.request_timeout))
        .store();
    let cluster = store.cluster(cluster).await?;
    // One change wakes all followers at once.
    raft.wait_for_memory(store.deadline).await?;
    raft.reauthorize()?;
    raft.check_integrity()?;
    Ok(cluster)
}

/// Returns after a change that follows the revision `after`, at `end`, or when a confirmation is due.
pub(crate) async fn await_change(placement: &Placement, after: u64, end: Instant) {
    let changed = async {
        placement.raft.published.placement.reached(after + 1).await;
        sleep(COALESCE).await;
    };
    let waiting = timeout_at(end.min(Instant::now() + CONFIRM_INTERVAL), changed);
    placement.raft.draining.run_until_cancelled(waiting).await;
}

/// The changes that may have affected the leaders of some groups.
#[derive(Default)]
pub(crate) struct Changes {
    /// Created, changed or deleted, whether followed or not.
    pub(crate) groups: BTreeSet<GroupId>,
    pub(crate) shards: BTreeMap<GroupId, Vec<u32>>,
    pub(crate) brokers: BTreeSet<BrokerId>,
}

impl Changes {
    pub(crate) fn of(
        state: &State,
        subjects: impl Iterator<Item = Subject>,
        is_followed: impl Fn(GroupId) -> bool,
    ) -> Changes {
        let mut changes = Changes::default();
        for subject in subjects {
            match subject {
                Subject::Group(id) => _ = changes.groups.insert(id),
                Subject::Shard(id) if is_followed(id.group) => {
                    changes.shards.entry(id.group).or_default().push(id.number)
                }
                Subject::Broker(key) if state.broker_counts(key).leaders > 0 => {
                    _ = changes.brokers.insert(key.node)
                }
                _ => {}
            }
        }
        changes
    }

    /// The sorted numbers of a group's shards whose leader may have changed.
    pub(crate) fn take_numbers(&mut self, state: &State, group: GroupId) -> Vec<u32> {
        let mut numbers = self.shards.remove(&group).unwrap_or_default();
        if !self.brokers.is_empty() {
            let led = state.numbered(group).filter(|(_, shard)| {
                shard
                    .leader
                    .is_some_and(|leader| self.brokers.contains(&leader.node))
            });
            numbers.extend(led.map(|(number, _)| number));
        }
        if state.options(group).is_elastic {
            numbers.retain(|&number| {
                state
                    .lineage(ShardId { group, number })
                    .is_some_and(|lineage| !lineage.is_sealed())
            });
        }
        numbers.sort_unstable();
        numbers.dedup();
        numbers
    }
}
