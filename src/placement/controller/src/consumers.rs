//! Evicts consumers that hang, balances programs that read several topics, and deletes abandoned consumer groups.
//!
//! A program that reads several topics is a member of one consumer group for each. These groups have the same name, and
//! the program's members have the same alias.

mod balance;

use super::extents::ExtentReports;
use super::{Core, Host, NotLeader};
use balance::balance;
use mutants::mutant;
use placement_model::entity::*;
use placement_model::unlogged::consumers::ConsumerActivity;
use placement_model::{Command, ConsumerGroup, Reading, Session, State};
use scheduler::verdict::Verdicts;
use std::collections::BTreeMap;

/// The time between two checks of all consumer groups. A check in every pass would delay other commands.
const CHECK_INTERVAL_MS: Millis = 1_000;
/// A program joins the consumer groups of its topics within this time of each other.
const JOIN_TIME_MS: Millis = 1_000;
/// The largest error in the time of a poll. A heartbeat that takes longer than this has timed out.
const POLL_ERROR_MS: Millis = 2_000;
/// A program that polls only a topic of which it has no shard for this long is waiting there.
const STALL_MS: Millis = 5_000;
/// Before a consumer group expires, this Raft leader must itself have seen it empty for this long, or for the group's
/// expiry if that is shorter. Log time alone is not enough, because it can jump.
const OBSERVED_EMPTY_MS: Millis = 3_600_000;
/// An eviction counts for this many of the next holder's poll limits, and as many leases.
const EVICTION_MEMORY: u64 = 8;

/// What the Raft leader remembers about all consumer groups between checks.
#[derive(Debug, Default)]
pub(super) struct Consumers {
    next_check: Millis,
    polls: BTreeMap<BrokerId, Poll>,
    /// Since when a shard has waited for a member to release it, by member and revision of the handover. This time
    /// stands in for the poll age of a member that reports no polls.
    awaited: BTreeMap<(BrokerId, u64), Millis>,
    evictions: BTreeMap<ShardId, Evictions>,
    /// Since when this Raft leader has seen each consumer group that can expire without a member, by its id and its
    /// [`Consumption::stored`]. So a store starts the time over.
    empty_since: BTreeMap<(GroupId, Option<Millis>), Millis>,
    /// The placement revision at which a check last found nothing to balance. Balancing is skipped until that changes.
    balanced_revision: u64,
    /// The members whose last shard was taken by balancing.
    emptied: BTreeMap<BrokerId, Emptied>,
}

/// A member whose last shard was taken by balancing, with what is needed to undo that.
#[derive(Debug)]
struct Emptied {
    /// The shard that the member has lost.
    shard: ShardId,
    /// All members that belong to the same program as this member.
    program: Vec<BrokerId>,
    /// Whether the program has then stalled, so that the member got the shard back.
    has_stalled: bool,
}

/// What a member's last heartbeat said about its polls.
#[derive(Debug)]
struct Poll {
    /// The time since the member's last poll, as of `reported`.
    age: Millis,
    /// When the heartbeat arrived.
    reported: Millis,
    /// The time of the member's first poll that this Raft leader knows of. A join counts as a poll.
    first: Millis,
    /// Whether the member belongs to a subscription, which polls several topics at once and so cannot block in one.
    is_shared: bool,
}

/// How often the holders of one shard were evicted while its committed offset stayed the same.
#[derive(Debug)]
struct Evictions {
    offset: Option<u64>,
    count: u32,
    expires_at: Millis,
}

impl Consumers {
    /// Returns the evictions, transfers and deletions that are due. Checks at most once per [`CHECK_INTERVAL_MS`].
    pub(super) fn decide(
        &mut self,
        state: &State,
        extents: &ExtentReports,
        verdicts: &Verdicts,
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
            .retain(|id, past| now < past.expires_at && past.offset == state.offset(*id));
        self.update_awaited(state, now);
        commands.extend(self.return_last_shards(state));
        let empty_since = std::mem::take(&mut self.empty_since);
        let mut groups_by_name: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for group in state.consumer_groups() {
            if state.consumers(group.id).next().is_some() {
                commands.extend(self.evict(state, extents, verdicts, group, lease, now));
                if self.balanced_revision != state.revision() {
                    groups_by_name
                        .entry((group.topic.cluster, group.name))
                        .or_default()
                        .push(group.id);
                }
            } else if let Some(expiry) = group.consumption.expiry {
                let key = (group.id, group.consumption.stored);
                let since = empty_since.get(&key).copied().unwrap_or(now);
                self.empty_since.insert(key, since);
                if log_time >= group.consumption.idle_since().saturating_add(expiry)
                    && now >= since + expiry.min(OBSERVED_EMPTY_MS)
                {
                    commands.push(Command::delete_consumers(group, true));
                }
            }
        }
        let mut is_balanced = true;
        for groups in groups_by_name.values().filter(|groups| groups.len() > 1) {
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
            self.record_last_shards(state, groups, &transfers);
            commands.extend(transfers);
        }
        if is_balanced {
            self.balanced_revision = state.revision();
        }
        commands
    }

    /// Whether balancing must leave each member its last shard. A program that polls its topics in turn could block for
    /// good in a topic of which it has no shard. The risk is taken as absent once such a program has gone on polling
    /// past an empty topic, because the other programs in these groups presumably run the same code.
    fn may_block(&self, state: &State, groups: &[GroupId]) -> bool {
        let members = || groups.iter().flat_map(|group| state.consumers(*group));
        let is_idle = |member: &Broker| shards_held(state, member.id) == 0;
        let has_polled = |member: &Broker| {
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
        let has_stalled = |member: &Broker| {
            let emptied = self.emptied.get(&member.id);
            emptied.is_some_and(|emptied| emptied.has_stalled)
        };
        let is_safe =
            separate().all(has_polled) && separate().any(is_idle) && !separate().any(has_stalled);
        !programs.is_empty() && !is_safe && members().any(is_idle)
    }

    /// Remembers the members that lose their last shard by `transfers`, in case their program then blocks.
    fn record_last_shards(&mut self, state: &State, groups: &[GroupId], transfers: &[Command]) {
        let members = || groups.iter().flat_map(|group| state.consumers(*group));
        for transfer in transfers {
            if let Command::TransferLeader { shard, .. } = *transfer
                && let Some(Leader { node, .. }) = state.shard(shard).and_then(|shard| shard.leader)
                && shards_held(state, node) == 1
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

    /// Gives a member its last shard back if its program now blocks in a topic of which it has no shard. Balancing took
    /// the shard because some program kept polling past an empty topic, but this program turns out to differ.
    fn return_last_shards(&mut self, state: &State) -> Vec<Command> {
        let polls = &self.polls;
        self.emptied.retain(|member, _| polls.contains_key(member));
        let is_polling =
            |member: &&BrokerId| polls.get(member).is_some_and(|poll| poll.age < STALL_MS);
        let mut commands = Vec::new();
        for (member, emptied) in &mut self.emptied {
            let polling = Vec::from_iter(emptied.program.iter().filter(is_polling).take(2));
            if matches!(polling[..], [only] if shards_held(state, *only) == 0)
                && emptied
                    .program
                    .iter()
                    .any(|other| shards_held(state, *other) > 0)
                && shards_held(state, *member) == 0
                && let Some(shard) = state.shard(emptied.shard)
            {
                emptied.has_stalled = true;
                commands.push(Command::transfer(emptied.shard, shard, *member));
            }
        }
        commands
    }

    /// Records since when each member has kept a shard from its next holder.
    fn update_awaited(&mut self, state: &State, now: Millis) {
        // A shard without a next holder is awaited too, unless it was finished: it may stand for a deleted parent.
        let is_awaited = |id: ShardId| {
            let log = state
                .topic_of(id.group)
                .map(|group| ShardId { group, ..id });
            state.shard(id).is_some_and(|shard| shard.leader.is_some())
                || log.is_some_and(|log| {
                    state.is_releasing(id.group, log)
                        || state.reading(id, state.lineage(log)) == Reading::Waiting
                })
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

    /// The time since a member's last poll, as of its last heartbeat; `None` unless it reports that.
    pub(super) fn poll_age(&self, member: BrokerId) -> Option<Millis> {
        Some(self.polls.get(&member)?.age)
    }

    /// The time for which a member is known not to have polled.
    fn time_without_poll(&self, member: BrokerId, now: Millis) -> Millis {
        let awaited = || {
            let (_, since) = self
                .awaited
                .range((member, 0)..=(member, u64::MAX))
                .next()?;
            Some(now - since)
        };
        self.poll_age(member).or_else(awaited).unwrap_or(0)
    }

    /// Drains the members of a group that hold shards and have not polled within their limit, provided that another
    /// member can take over.
    fn evict(
        &mut self,
        state: &State,
        extents: &ExtentReports,
        verdicts: &Verdicts,
        group: ConsumerGroup<'_>,
        lease: Millis,
        now: Millis,
    ) -> Vec<Command> {
        let limit = group.consumption.poll_limit;
        // An unresponsive member may have died, so it neither takes over nor needs an eviction.
        let members = state.consumers(group.id).filter(|member| {
            !member.is_evicted() && !verdicts.is_silent(Session::of_consumer(member).node)
        });
        let (overdue, others): (Vec<_>, Vec<_>) =
            members.partition(|member| self.time_without_poll(member.id, now) > limit);
        let mut commands = Vec::new();
        for member in overdue.into_iter().filter(|_| !others.is_empty()) {
            let shards =
                Vec::from_iter(state.claimed_shards(group.id, member.id).map(|(id, _)| id));
            let counts = shards
                .iter()
                .map(|id| self.evictions.get(id).map_or(0, |past| past.count));
            let Some(count) = counts.max() else { continue };
            // The limit doubles from the second eviction at one offset on. Otherwise a record that takes longer than
            // the limit would evict one holder after another for good.
            let limit = limit.saturating_mul(2_u64.saturating_pow(count.saturating_sub(1)));
            if self.time_without_poll(member.id, now) <= limit && !mutant!(PollLimitStays) {
                continue;
            }
            let expires_at = limit
                .saturating_add(lease)
                .saturating_mul(EVICTION_MEMORY)
                .saturating_add(now);
            for id in shards {
                let offset = state.offset(id);
                let log = ShardId {
                    group: group.topic.id,
                    ..id
                };
                // Only a shard with unread records counts the eviction, because an idle shard has no slow record.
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
                            expires_at,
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
fn shards_held(state: &State, node: BrokerId) -> u32 {
    let cluster = ClusterId::CONSUMERS;
    state.broker_counts(BrokerKey { cluster, node }).leaders
}

impl<H: Host> Core<H> {
    /// Records the time since the last poll of each member in one heartbeat request. A request with several members
    /// comes from a subscription.
    pub fn record_polls(&self, polls: &[(BrokerId, Millis)]) {
        let reported = self.host.now_ms();
        let memory = self.memory();
        let known = &mut memory.consumers.lock().polls;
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
        let memory = self.memory();
        Ok(self.host.read(|state| {
            let lags = groups
                .iter()
                .map(|group| (*group, memory.extents.lock().progress.lags(*group)))
                .collect();
            let consumers = memory.consumers.lock();
            let members = groups.iter().flat_map(|group| state.consumers(*group));
            let polls =
                members.filter_map(|member| Some((member.id, consumers.poll_age(member.id)?)));
            ConsumerActivity {
                polls: polls.collect(),
                lags,
            }
        }))
    }
}
