//! Follows the leaders of a group, for streams and long polls. A follower's only state is its [`Position`], so it can
//! go on at any member, and a slow one gets repeated changes coalesced.

use super::lookup::shard_count;
use super::names::{ClusterName, find_group};
use super::{Placement, Result};
use crate::raft::Deadline;
use scheduler::entity::{GroupId, ShardId};
use scheduler::{ShardLeader, State};
use state::placement::Subject;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// Leaders per update: about 60 kB over gRPC, and at most ten times that.
const PAGE: usize = 2_000;
/// A waiting follower passes a read barrier this often, so that a member that is cut off cannot pass for idle.
pub(crate) const CONFIRM_INTERVAL: Duration = Duration::from_secs(2);
/// Pause after a change, so that one update covers a run of elections.
const COALESCE: Duration = Duration::from_millis(50);

/// What a follower has received.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Position {
    /// The changes up to this revision; 0: nothing.
    pub(crate) after: u64,
    /// Except for the shards from this number on.
    pub(crate) rest: Option<u32>,
}

pub(crate) struct Update<T> {
    /// A new table begins.
    pub(crate) reset: bool,
    /// The number of shards in the group.
    pub(crate) shards: u32,
    pub(crate) leaders: Vec<T>,
    pub(crate) next: Position,
}

pub(crate) struct Follower {
    pub(crate) cluster: ClusterName,
    pub(crate) group: String,
    pub(crate) position: Position,
}

impl Follower {
    /// The next update, read linearizably. It is empty if nothing has changed within `wait`.
    pub(crate) async fn next<T>(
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
            let changed = async {
                raft.published
                    .placement
                    .reached(update.next.after + 1)
                    .await;
                sleep(COALESCE).await;
            };
            let waiting = timeout_at(end.min(Instant::now() + CONFIRM_INTERVAL), changed);
            raft.draining.run_until_cancelled(waiting).await;
        }
    }

    async fn read<T>(
        &self,
        placement: &Placement,
        view: fn(ShardLeader<'_>) -> T,
    ) -> Result<Update<T>> {
        let (raft, Position { after, rest }) = (&placement.raft, self.position);
        let store = placement
            .services(Deadline::after(raft.limits.request_timeout))
            .store();
        let cluster = store.cluster(&self.cluster).await?;
        // One change wakes all followers at once.
        raft.wait_for_memory(store.deadline).await?;
        raft.reauthorize()?;
        raft.check_integrity()?;
        store
            .local()
            .read_with_changes(cluster, after, |state, changes| {
                let group = find_group(state, cluster, &self.group)?.id;
                let shards = shard_count(state, group);
                let changed = changes
                    .filter(|_| after > 0)
                    .and_then(|it| changed_shards(state, group, it));
                let reset = changed.is_none();
                let from = |first| (first..shards).take(PAGE + 1).collect();
                let (numbers, after): (Vec<u32>, _) = match (changed, rest) {
                    (None, _) => (from(0), state.revision()),
                    // Changes wait until the table is whole, or a busy group would never get there.
                    (Some(_), Some(first)) => (from(first), after),
                    (Some(changed), None) => (changed, state.revision()),
                };
                let leaders = numbers.iter().take(PAGE).filter_map(|&number| {
                    let id = ShardId { group, number };
                    Some(view(state.leader_of(cluster, id, state.shard(id)?)))
                });
                let rest = numbers.get(PAGE).copied();
                Ok(Update {
                    reset,
                    shards,
                    leaders: leaders.collect(),
                    next: Position { after, rest },
                })
            })
    }
}

/// The sorted numbers of the shards whose leader may have changed; `None` if the group itself has changed.
fn changed_shards(
    state: &State,
    group: GroupId,
    changes: impl Iterator<Item = Subject>,
) -> Option<Vec<u32>> {
    let (mut numbers, mut brokers) = (Vec::new(), BTreeSet::new());
    for subject in changes {
        match subject {
            Subject::Group(id) if id == group => return None,
            Subject::Shard(id) if id.group == group => numbers.push(id.number),
            Subject::Node(key) if state.node_load(key).leaders > 0 => {
                brokers.insert(key.node);
            }
            _ => {}
        }
    }
    if !brokers.is_empty() {
        let shards = (0..).zip(state.shards(group));
        let led =
            shards.filter(|(_, shard)| shard.leader.is_some_and(|it| brokers.contains(&it.node)));
        numbers.extend(led.map(|(number, _)| number));
    }
    numbers.sort_unstable();
    numbers.dedup();
    Some(numbers)
}
