//! Gives a shard that fails on its leader to another broker, and keeps rebalancing from undoing that.

use super::readiness::{Readiness, ShardReports, ShardState};
use crate::constraints::Urgency;
use crate::entity::*;
use crate::{Command, IsrReport, LeaderChoice, NewPlan, Observations, Session, State};
use std::collections::{BTreeMap, BTreeSet};

/// A shard tries this many brokers without a pause. After that it is probably the shard's fault.
const PROMPT_MOVES: usize = 3;
/// The first and the longest pause between further moves.
const BACKOFF_MS: (Millis, Millis) = (10_000, 300_000);
/// A job that has tried several brokers for this long is wandering.
const WANDERING_MS: Millis = 120_000;
/// A shard's failures are forgotten this long after the last one.
const MEMORY_MS: Millis = 3_600_000;

/// The shards that have failed in this term.
#[derive(Debug, Default)]
pub(super) struct Failures {
    shards: BTreeMap<ShardId, History>,
    /// When each broker first had a failure that may have had another cause. It is blamed for the next.
    doubts: BTreeMap<NodeKey, Millis>,
    /// For each broker, the number of shards that have failed on it and work elsewhere.
    pub(super) failed_shards: BTreeMap<NodeKey, usize>,
    /// The jobs that go from broker to broker and work nowhere. Plans ignore them, so that no others make way.
    pub(super) wandering: BTreeSet<ShardId>,
}

#[derive(Debug, Default)]
struct History {
    /// When it last failed on each broker, and in which of its registrations.
    brokers: BTreeMap<NodeKey, (Millis, NodeEpoch)>,
    /// The brokers that are to blame, each with the one on which the shard has worked afterwards.
    witnesses: BTreeMap<NodeKey, NodeKey>,
    /// The broker on which it has stopped working, until it is trusted again.
    origin: Option<NodeKey>,
    /// The broker of the last failure, until the shard is ready again.
    deposed: Option<NodeKey>,
    /// The leader epoch and the cause of the last failure, and since when it has lasted without a break.
    leader_epoch: u64,
    cause: String,
    since: Millis,
    /// The pause before it returns to a broker on which it has failed. Being ready for a moment does not renew it.
    backoff: Millis,
    retry_at: Millis,
    /// The pause before any failover of a replicated shard. Trouble that follows it from leader to leader is its
    /// workload's, and another failover would only cost writes and a replica.
    failover_delay: Millis,
}

impl History {
    fn record(&mut self, leader: Session, leader_epoch: u64, cause: &str, now: Millis) {
        let doubled = |pause: Millis| (2 * pause).clamp(BACKOFF_MS.0, BACKOFF_MS.1);
        let last = self.brokers.values().max().copied();
        let is_recent = last.is_some_and(|(time, _)| now < time + BACKOFF_MS.1);
        let earlier = self.brokers.insert(leader.node, (now, leader.epoch));
        if self.leader_epoch != leader_epoch || !is_recent {
            let repeats = earlier.is_some() || self.brokers.len() > PROMPT_MOVES;
            let recurs = is_recent && is_alike(&self.cause, cause);
            let kept = self.backoff * u64::from(is_recent || self.origin.is_some());
            self.backoff = doubled(if repeats { kept } else { kept / 2 });
            if earlier != last || !is_recent {
                self.failover_delay = u64::from(recurs) * doubled(self.failover_delay);
            }
            self.retry_at = now + self.backoff;
            self.leader_epoch = leader_epoch;
        }
        if self.deposed.replace(leader.node) != Some(leader.node) {
            self.since = now;
        }
        cause.clone_into(&mut self.cause);
        self.origin.get_or_insert(leader.node);
        self.witnesses.retain(|_, witness| *witness != leader.node);
    }
}

impl Failures {
    /// The transfers and ISR changes that are due. Adds the shards that find no room to `observed`.
    pub(super) fn decide(
        &mut self,
        state: &State,
        reports: &ShardReports,
        observed: &mut Observations,
        now: Millis,
    ) -> Vec<Command> {
        let mut commands = self.dismiss_deposed(state, reports);
        for (id, shard, leader) in reports.failing_leaders(state) {
            let cause = reports.detail(state, id, leader.node.node);
            let history = self.shards.entry(id).or_default();
            history.record(leader, shard.leader_epoch, cause, now);
        }
        self.update(state, reports, now);
        observed.avoided.extend(self.failed_shards.keys());
        let open = self
            .shards
            .iter()
            .filter(|(_, history)| history.origin.is_some());
        observed.on_trial.extend(open.map(|(id, _)| id));
        let origins = self.unsettled().filter_map(|history| history.origin);
        observed.avoided.extend(origins);
        let mut targets = BTreeMap::new();
        let mut stranded = BTreeMap::new();
        let failing = reports.failing_leaders(state);
        commands.extend(failing.filter_map(|(id, shard, leader)| {
            let cluster = leader.node.cluster;
            let key = |node| NodeKey { cluster, node };
            let history = self.shards.get(&id)?;
            let is_replicated = !state.options(id.group).is_assignment();
            if is_replicated && now < history.since + history.failover_delay {
                return None;
            }
            let has_waited = now >= history.retry_at;
            let is_affected = |node| !is_replicated && reports.lapses.coincides(id, key(node));
            let onset = reports.lapses.onset(id);
            let counts = |failure: &&(Millis, _)| is_replicated || failure.0 >= onset;
            let failed_at = |node| history.brokers.get(&key(node));
            let is_early = history.brokers.values().filter(counts).count() <= PROMPT_MOVES;
            let is_untried = |node| is_early && failed_at(node).filter(counts).is_none();
            let is_prompt = |node| is_untried(node) && (has_waited || !is_affected(node));
            let is_avoided = |node| observed.avoided.contains(&key(node));
            let penalty = |node| {
                let reported = reports.state(state, id, node);
                let shares_cause =
                    is_replicated && is_alike(&history.cause, reports.detail(state, id, node));
                let works = reported != Some(ShardState::Failing) && !shares_cause;
                let doubt = is_avoided(node) || is_affected(node);
                let penalty = (reported > Some(ShardState::Ready), failed_at(node), doubt);
                (works && (is_prompt(node) || has_waited)).then_some(penalty)
            };
            let targets = targets
                .entry(cluster)
                .or_insert_with(|| observed.targets(state, cluster));
            if let Some(to) = targets.leader_by(id, Urgency::Rescue, penalty) {
                return Some(Command::transfer(id, shard, to));
            }
            let is_given_up =
                self.failed_shards.contains_key(&leader.node) && state.node(leader.node)?.draining;
            if is_given_up && state.waits_for_room(state.group(id.group)?) {
                return Some(Command::Preempt(id, shard.shard_epoch));
            }
            // Only a first try is worth displacing another shard.
            let brokers = state.nodes(cluster).map(|broker| broker.id);
            let hopes = brokers.filter(|node| !is_avoided(*node) && is_prompt(*node));
            stranded.extend((!is_replicated).then(|| (id, hopes.collect())));
            // As after a death, even against caps, `leader_zones` or a drain. Such a broker implies data format 3.
            let mut in_sync = shard.isr().filter_map(|node| state.node(key(node)));
            let successor = in_sync.find(|broker| {
                let is_fit = broker.is_asynchronous && broker.may_follow() && broker.is_reliable();
                is_fit && !targets.down.contains(&broker.id) && penalty(broker.id).is_some()
            })?;
            Some(Command::ChooseLeaders(vec![LeaderChoice {
                shard: id,
                expected: shard.shard_epoch,
                to: successor.id,
                ends_handover: false,
            }]))
        }));
        observed.stranded = stranded;
        commands
    }

    /// Forgets the failures on a broker that an administrator has repaired.
    pub(super) fn pardon(&mut self, broker: NodeKey) {
        self.failed_shards.remove(&broker);
        self.doubts.remove(&broker);
        for history in self.shards.values_mut() {
            history.brokers.remove(&broker);
        }
    }

    /// Takes a leader that still fails after its failover out of the ISR, if that can do without it. Commits would
    /// otherwise wait for the successor's lag limit.
    fn dismiss_deposed(&mut self, state: &State, reports: &ShardReports) -> Vec<Command> {
        let commands = self.shards.iter_mut().filter_map(|(id, history)| {
            let shard = state.shard(*id)?;
            let leader = shard.acting_leader()?;
            let deposed = history
                .deposed
                .take_if(|_| reports.state(state, *id, leader.node) == Some(ShardState::Ready))?;
            let key = |node| NodeKey { node, ..deposed };
            let rest = shard.isr().filter(|node| *node != deposed.node);
            let isr: Vec<_> = rest
                .map(|node| Some((node, state.node(key(node))?.epoch)))
                .collect::<Option<_>>()?;
            let is_due = reports.state(state, *id, deposed.node) == Some(ShardState::Failing)
                && (state.group(id.group)?.policy.min_isr.into()..shard.isr().count())
                    .contains(&isr.len());
            is_due.then_some(Command::ReportIsr(IsrReport {
                leader: Session {
                    node: key(leader.node),
                    epoch: leader.epoch,
                },
                shard: *id,
                leader_epoch: shard.leader_epoch,
                shard_epoch: shard.shard_epoch,
                isr,
            }))
        });
        commands.collect()
    }

    /// Assigns the blame once a shard is trusted again. Forgets old failures, and those of brokers that have restarted.
    fn update(&mut self, state: &State, reports: &ShardReports, now: Millis) {
        let lapses = &reports.lapses;
        self.failed_shards.clear();
        self.wandering.clear();
        self.doubts.retain(|_, time| now < *time + MEMORY_MS);
        self.shards.retain(|id, history| {
            let brokers = &mut history.brokers;
            brokers.retain(|key, (time, epoch)| {
                (history.origin.is_some() || now < *time + MEMORY_MS)
                    && state.node(*key).is_some_and(|node| node.epoch == *epoch)
            });
            if let Some((lapse, witness)) = lapses.recovery(state, *id)
                && let Some(origin) = history.origin.take()
                && witness != lapse.broker
                && !lapses.coincides(*id, witness)
                && (lapse.broker == origin && lapse.is_brief() && lapses.is_isolated(*id)
                    || *self.doubts.entry(origin).or_insert(now) < lapse.onset)
            {
                history.witnesses.insert(origin, witness);
            }
            history.witnesses.retain(|key, _| brokers.contains_key(key));
            for key in history.witnesses.keys() {
                *self.failed_shards.entry(*key).or_default() += 1;
            }
            let is_down = history.origin.is_some() && state.options(id.group).is_assignment();
            if is_down && brokers.len() > 1 && now >= lapses.onset(*id) + WANDERING_MS {
                self.wandering.insert(*id);
            }
            state.shard(*id).is_some() && !brokers.is_empty()
        });
    }

    /// A shard that has failed and is starting on the next broker has not worked yet, so it still counts as failing.
    pub(super) fn annotate(&self, cluster: ClusterId, readiness: &mut Readiness) {
        readiness.runs.blamed = self.blamed(cluster);
        let failing = readiness.shards(ShardState::Failing);
        let explained = BTreeSet::from_iter(failing.map(|unready| unready.shard));
        for unready in readiness.unready.iter_mut().filter(|unready| unready.leads) {
            if !explained.contains(&unready.shard)
                && let Some(history) = self.shards.get(&unready.shard)
                && let Some(NodeKey { node, .. }) = history.deposed
            {
                unready.state = ShardState::Failing;
                if unready.detail.is_empty() {
                    unready.detail.push_str("starting");
                }
                unready.detail += &format!(", after it has failed on broker {node}");
            }
        }
    }

    /// The brokers of a cluster on which shards have failed that work elsewhere. Plans give them no leaderships.
    pub(super) fn blamed(&self, cluster: ClusterId) -> BTreeSet<NodeId> {
        let keys = self.failed_shards.keys();
        keys.filter(|key| key.cluster == cluster)
            .map(|key| key.node)
            .collect()
    }

    /// The brokers on which each shard has failed.
    pub(super) fn sites(&self) -> impl Iterator<Item = (ShardId, impl Iterator<Item = NodeKey>)> {
        let all = self.shards.iter();
        all.map(|(id, history)| (*id, history.brokers.keys().copied()))
    }

    /// The brokers of a cluster on which shards have stopped working and have not moved on.
    pub(super) fn troubled(&self, cluster: ClusterId) -> BTreeSet<NodeId> {
        let stuck = self
            .unsettled()
            .filter(|history| history.origin == history.deposed);
        let keys = stuck.filter_map(|history| history.origin);
        keys.filter(|key| key.cluster == cluster)
            .map(|key| key.node)
            .collect()
    }

    fn unsettled(&self) -> impl Iterator<Item = &History> {
        let all = self.shards.iter();
        all.filter(|(id, history)| history.origin.is_some() && !self.wandering.contains(id))
            .map(|(_, history)| history)
    }

    /// Drops a plan's transfers of failing shards, and to brokers on which shards have failed.
    pub(super) fn restrict(&self, NewPlan { cluster, moves, .. }: &mut NewPlan) {
        let cluster = *cluster;
        // The broker that a failing shard is visiting is not really busier, and the one that it has left not idler.
        let mut surplus = 0..self.unsettled().count();
        let visited =
            BTreeSet::from_iter(self.unsettled().flat_map(|history| history.brokers.keys()));
        moves.retain(|step| match *step {
            Move::Replica { .. } => true,
            Move::Leader { shard, to: node } => {
                let to = NodeKey { cluster, node };
                !(visited.contains(&to) && surplus.next().is_some())
                    && self
                        .shards
                        .get(&shard)
                        .is_none_or(|history| history.origin.is_none())
                    && !self.failed_shards.contains_key(&to)
            }
        });
    }
}

/// Whether two brokers give the same cause, apart from numbers such as times and addresses.
fn is_alike(one: &str, other: &str) -> bool {
    let is_kept = |byte: &u8| !byte.is_ascii_digit();
    !one.is_empty()
        && one
            .bytes()
            .filter(is_kept)
            .eq(other.bytes().filter(is_kept))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_failure_on_a_successor_must_last_ever_longer() {
        let mut history = History::default();
        for (second, failure, is_due) in [
            (0, Some((1, "no answer for 3001 ms")), true),
            (5, Some((2, "no answer for 3020 ms")), false),
            (8, None, false),
            (20, Some((2, "no answer for 3000 ms")), false),
            (30, Some((2, "no answer for 3000 ms")), true),
            (31, Some((3, "no answer for 3000 ms")), false),
            (50, Some((3, "no answer for 3000 ms")), false),
            (51, Some((3, "no answer for 3000 ms")), true),
            (52, Some((1, "the disk is full")), true),
            (400, Some((2, "the disk is full")), true),
        ] {
            let now = second * 1_000;
            let Some((leader, cause)) = failure else {
                history.deposed = None;
                continue;
            };
            let node = NodeKey {
                cluster: ClusterId(1),
                node: NodeId(leader),
            };
            history.record(Session { node, epoch: 1 }, leader.into(), cause, now);
            assert_eq!(
                now >= history.since + history.failover_delay,
                is_due,
                "second {second}"
            );
        }
    }
}
