//! Evicts consumers that hang, evens out programs that read several topics, and deletes abandoned consumer groups.

use super::extents::ExtentReports;
use super::{Core, Host, NotLeader};
use crate::entity::*;
use crate::mutation::mutant;
use crate::{Command, ConsumerGroup, Session, State};
use std::collections::{BTreeMap, BTreeSet};

const CHECK_INTERVAL_MS: Millis = 1_000;
/// A program joins the consumer groups of its topics within this time of each other.
const JOIN_TIME_MS: Millis = 1_000;
/// A heartbeat that takes longer has timed out, so a time of a poll is wrong by at most this.
const POLL_ERROR_MS: Millis = 2_000;
/// A program that polls only a topic of which it has no shard for this long is waiting there.
const STALL_MS: Millis = 5_000;
/// Before an expiry, this leader has itself seen no member for so long, in case the time of the log has jumped.
const WITNESS_MS: Millis = 3_600_000;
/// An eviction counts for this many of the next holder's poll limits, and as many leases.
const EVICTION_MEMORY: u64 = 8;

/// What only the leader knows about some consumer groups.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsumerActivity {
    /// The time since each member's last poll, as of its last heartbeat.
    pub polls: BTreeMap<NodeId, Millis>,
    /// Oldest first, [`super::LAG_INTERVAL_MS`] apart.
    pub lags: BTreeMap<GroupId, Vec<Option<u64>>>,
}

#[derive(Debug, Default)]
pub(super) struct Consumers {
    next_check: Millis,
    polls: BTreeMap<NodeId, Poll>,
    /// For a member that reports no polls: since when another has waited for its handover of a revision.
    awaited: BTreeMap<(NodeId, u64), Millis>,
    evictions: BTreeMap<ShardId, Evictions>,
    empty_since: BTreeMap<GroupId, Millis>,
    /// The revision at which nothing was left to balance.
    balanced: u64,
    /// The members whose last shard was taken by balancing.
    emptied: BTreeMap<NodeId, Emptied>,
}

#[derive(Debug)]
struct Emptied {
    shard: ShardId,
    /// All members of its program.
    program: Vec<NodeId>,
    /// Whether the program has then stalled, so that it got the shard back.
    has_stalled: bool,
}

#[derive(Debug)]
struct Poll {
    age: Millis,
    reported: Millis,
    /// The time of the first poll that this leader has heard of. A join counts as one.
    first: Millis,
    /// It is of a subscription, which polls several topics at once.
    is_shared: bool,
}

/// Of the holders of one shard, at one offset.
#[derive(Debug)]
struct Evictions {
    offset: Option<u64>,
    count: u32,
    forgotten: Millis,
}

impl Consumers {
    pub(super) fn decide(
        &mut self,
        state: &State,
        extents: &ExtentReports,
        silent: &BTreeSet<NodeKey>,
        lease: Millis,
        now: Millis,
        log_time: Millis,
    ) -> Vec<Command> {
        let mut commands = Vec::new();
        if now < self.next_check {
            return commands;
        }
        self.next_check = now + CHECK_INTERVAL_MS;
        self.polls.retain(|_, poll| now < poll.reported + lease);
        self.evictions
            .retain(|id, past| now < past.forgotten && past.offset == state.offset(*id));
        self.update_awaited(state, now);
        commands.extend(self.return_last_shards(state));
        let empty_since = std::mem::take(&mut self.empty_since);
        let mut namesakes: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for group in state.consumer_groups() {
            if state.consumers(group.id).next().is_some() {
                commands.extend(self.evict(state, extents, silent, group, lease, now));
                if self.balanced != state.revision() {
                    namesakes
                        .entry((group.topic.cluster, group.name))
                        .or_default()
                        .push(group.id);
                }
            } else if let Some(expiry) = group.consumption.expiry {
                let since = empty_since.get(&group.id).copied().unwrap_or(now);
                self.empty_since.insert(group.id, since);
                if log_time >= group.consumption.used.saturating_add(expiry)
                    && now >= since + expiry.min(WITNESS_MS)
                {
                    commands.push(Command::DeleteGroup { group: group.id });
                }
            }
        }
        let mut is_balanced = true;
        for groups in namesakes.values().filter(|groups| groups.len() > 1) {
            let mut members = groups.iter().flat_map(|group| state.consumers(*group));
            let is_settled = members.all(|member| {
                log_time.abs_diff(member.since) >= JOIN_TIME_MS && !member.is_evicted()
            });
            let share_min = u32::from(self.may_block(state, groups));
            let transfers = if is_settled {
                balance(state, groups, share_min)
            } else {
                Vec::new()
            };
            is_balanced &= is_settled && share_min == 0 && transfers.is_empty();
            self.note_last_shards(state, groups, &transfers);
            commands.extend(transfers);
        }
        if is_balanced {
            self.balanced = state.revision();
        }
        commands
    }

    /// Whether a program that polls its topics in turn could wait for good if it lost its last shard of one to a member
    /// that has none. A program that goes on polling past such a topic proves otherwise, also for its copies.
    fn may_block(&self, state: &State, groups: &[GroupId]) -> bool {
        let members = || groups.iter().flat_map(|group| state.consumers(*group));
        let is_idle = |member: &Node| held(state, member.id) == 0;
        let has_polled = |member: &Node| {
            let poll = self.polls.get(&member.id);
            poll.is_some_and(|poll| {
                poll.reported.saturating_sub(poll.age) > poll.first + POLL_ERROR_MS
            })
        };
        let mut programs: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for member in members().filter(|member| {
            self.polls
                .get(&member.id)
                .is_none_or(|poll| !poll.is_shared)
        }) {
            programs.entry(&member.alias).or_default().push(member);
        }
        programs.retain(|_, members| members.len() > 1);
        let separate = || programs.values().flatten().copied();
        let has_stalled = |member: &Node| {
            let emptied = self.emptied.get(&member.id);
            emptied.is_some_and(|emptied| emptied.has_stalled)
        };
        let is_proven =
            separate().all(has_polled) && separate().any(is_idle) && !separate().any(has_stalled);
        !programs.is_empty() && !is_proven && members().any(is_idle)
    }

    fn note_last_shards(&mut self, state: &State, groups: &[GroupId], transfers: &[Command]) {
        let members = || groups.iter().flat_map(|group| state.consumers(*group));
        for transfer in transfers {
            if let Command::TransferLeader { shard, .. } = *transfer
                && let Some(Leader { node, .. }) = state.shard(shard).and_then(|shard| shard.leader)
                && held(state, node) == 1
                && self.polls.get(&node).is_some_and(|poll| !poll.is_shared)
                && let Some(giver) = members().find(|member| member.id == node)
            {
                let program = members().filter(|member| member.alias == giver.alias);
                let emptied = Emptied {
                    shard,
                    program: program.map(|member| member.id).collect(),
                    has_stalled: false,
                };
                self.emptied.insert(node, emptied);
            }
        }
    }

    /// Undoes the balancing for a program that waits in an empty topic after all, unlike the one that was the proof.
    fn return_last_shards(&mut self, state: &State) -> Vec<Command> {
        let polls = &self.polls;
        self.emptied.retain(|member, _| polls.contains_key(member));
        let is_polling =
            |member: &&NodeId| polls.get(member).is_some_and(|poll| poll.age < STALL_MS);
        let mut commands = Vec::new();
        for (member, emptied) in &mut self.emptied {
            let polling = Vec::from_iter(emptied.program.iter().filter(is_polling).take(2));
            if matches!(polling[..], [only] if held(state, *only) == 0)
                && emptied.program.iter().any(|other| held(state, *other) > 0)
                && held(state, *member) == 0
                && let Some(shard) = state.shard(emptied.shard)
            {
                emptied.has_stalled = true;
                commands.push(Command::transfer(emptied.shard, shard, *member));
            }
        }
        commands
    }

    fn update_awaited(&mut self, state: &State, now: Millis) {
        // The children of a shard that is to be deleted wait too.
        let is_awaited = |id: ShardId| {
            state.shard(id).is_some_and(|shard| shard.leader.is_some())
                || state
                    .topic_of(id.group)
                    .is_some_and(|group| state.is_releasing(id.group, ShardId { group, ..id }))
        };
        let awaited = state.deposed_leaders().filter(|(member, _)| {
            member.node.cluster == ClusterId::CONSUMERS
                && state.handovers_from(*member, u64::MAX).any(is_awaited)
        });
        let keys = awaited.map(|(member, revision)| (member.node.node, revision));
        self.awaited = keys
            .map(|key| (key, self.awaited.get(&key).copied().unwrap_or(now)))
            .collect();
    }

    /// The time for which a member is known not to have polled.
    fn silence(&self, member: NodeId, now: Millis) -> Millis {
        let awaited = || {
            Some(
                now - self
                    .awaited
                    .range((member, 0)..=(member, u64::MAX))
                    .next()?
                    .1,
            )
        };
        self.polls
            .get(&member)
            .map(|poll| poll.age)
            .or_else(awaited)
            .unwrap_or(0)
    }

    fn evict(
        &mut self,
        state: &State,
        extents: &ExtentReports,
        silent: &BTreeSet<NodeKey>,
        group: ConsumerGroup<'_>,
        lease: Millis,
        now: Millis,
    ) -> Vec<Command> {
        let limit = group.consumption.poll_limit;
        // A silent member may have died, so it neither takes over nor needs an eviction.
        let members = state.consumers(group.id).filter(|member| {
            !member.is_evicted() && !silent.contains(&Session::of_consumer(member).node)
        });
        let (overdue, others): (Vec<_>, Vec<_>) =
            members.partition(|member| self.silence(member.id, now) > limit);
        let mut commands = Vec::new();
        for member in overdue.into_iter().filter(|_| !others.is_empty()) {
            let shards =
                Vec::from_iter(state.claimed_shards(group.id, member.id).map(|(id, _)| id));
            let counts = shards
                .iter()
                .map(|id| self.evictions.get(id).map_or(0, |past| past.count));
            let Some(count) = counts.max() else { continue };
            // Otherwise a record that takes longer than the limit would evict one holder after another for good.
            let limit = limit.saturating_mul(2_u64.saturating_pow(count.saturating_sub(1)));
            if self.silence(member.id, now) <= limit && !mutant!(PollLimitStays) {
                continue;
            }
            let forgotten = limit
                .saturating_add(lease)
                .saturating_mul(EVICTION_MEMORY)
                .saturating_add(now);
            for id in shards {
                let offset = state.offset(id);
                let log = ShardId {
                    group: group.topic.id,
                    ..id
                };
                // An idle shard has no slow record.
                if extents
                    .recent(state, log, now)
                    .and_then(|extent| extent.lag(offset))
                    != Some(0)
                {
                    let count = 1 + self.evictions.get(&id).map_or(0, |past| past.count);
                    self.evictions.insert(
                        id,
                        Evictions {
                            offset,
                            count,
                            forgotten,
                        },
                    );
                }
            }
            commands.push(Command::Drain {
                node: Session::of_consumer(member).node,
                on: true,
            });
        }
        commands
    }
}

/// The number of shards that a member holds.
fn held(state: &State, node: NodeId) -> u32 {
    let cluster = ClusterId::CONSUMERS;
    state.node_load(NodeKey { cluster, node }).leaders
}

/// Moves the odd shards of consumer groups with one name from the busiest programs to the idlest. Members with the same
/// alias are one program, and the shares within a topic still differ by at most one. A member keeps at least
/// `share_min` shards.
fn balance(state: &State, groups: &[GroupId], share_min: u32) -> Vec<Command> {
    struct Share<'a> {
        member: NodeId,
        /// The alias, and the rank among the topic's members that have it.
        program: (&'a str, usize),
        shards: u32,
    }
    let mut totals = BTreeMap::new();
    let topics = Vec::from_iter(groups.iter().map(|group| {
        let mut ranks = BTreeMap::new();
        Vec::from_iter(state.consumers(*group).map(|member| {
            let rank = ranks
                .entry(&member.alias)
                .and_modify(|rank| *rank += 1)
                .or_insert(0);
            let program = (member.alias.as_str(), *rank);
            let shards = held(state, member.id);
            *totals.entry(program).or_insert(0) += shards;
            Share {
                member: member.id,
                program,
                shards,
            }
        }))
    }));
    let mut commands = Vec::new();
    let average = totals.values().sum::<u32>() / totals.len().max(1) as u32;
    // A program that has no surplus gives last, because it would need a shard in return.
    for kept in [average + 1, average, 0] {
        for (group, shares) in groups.iter().zip(&topics) {
            let fewest = shares.iter().map(|share| share.shards).min();
            let mut shares = Vec::from_iter(shares);
            shares.sort_by_key(|share| totals[&share.program]);
            let (takers, givers): (Vec<&Share<'_>>, Vec<_>) = shares
                .into_iter()
                .partition(|share| Some(share.shards) == fewest);
            for (giver, taker) in givers.into_iter().rev().zip(takers) {
                if giver.shards > share_min
                    && totals[&giver.program] > kept.max(totals[&taker.program] + 1)
                    && let Some((id, shard)) = state
                        .claimed_shards(*group, giver.member)
                        .find(|(_, shard)| shard.handover.is_none())
                {
                    commands.push(Command::transfer(id, shard, taker.member));
                    totals.entry(giver.program).and_modify(|total| *total -= 1);
                    totals.entry(taker.program).and_modify(|total| *total += 1);
                }
            }
        }
        if !commands.is_empty() {
            break;
        }
    }
    commands
}

impl<H: Host> Core<H> {
    /// Takes the time since the last poll of each member of one request.
    pub fn record_polls(&self, polls: &[(NodeId, Millis)]) {
        let reported = self.host.now_ms();
        let known = &mut self.consumers.lock().polls;
        for &(member, age) in polls {
            let first = known.get(&member).map(|poll| poll.first);
            let poll = Poll {
                age,
                reported,
                first: first.unwrap_or(reported.saturating_sub(age)),
                is_shared: polls.len() > 1,
            };
            known.insert(member, poll);
        }
    }

    /// The polls and the recent lag of some consumer groups.
    pub fn consumer_activity(&self, groups: &[GroupId]) -> Result<ConsumerActivity, NotLeader> {
        self.term().ok_or(NotLeader)?;
        Ok(self.host.read(|state| {
            let lags = groups
                .iter()
                .map(|group| (*group, self.extents.lock().lags(*group)))
                .collect();
            let consumers = self.consumers.lock();
            let members = groups.iter().flat_map(|group| state.consumers(*group));
            let polls = members
                .filter_map(|member| Some((member.id, consumers.polls.get(&member.id)?.age)));
            ConsumerActivity {
                polls: polls.collect(),
                lags,
            }
        }))
    }
}
