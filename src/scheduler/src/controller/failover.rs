//! Takes shards from leaders that live but do not work, by the states of `health`.

use super::health::timing::{CATCH_UP_MS, STRIKES};
use super::health::{Brokers, Condition, Event, Evidence, ShardHealth, ShardState, Shards};
use super::health::{Stranded, is_alike};
use crate::constraints::{Rank, Urgency};
use crate::entity::*;
use crate::{Command, IsrReport, LeaderChoice, Observations, Session};
use std::collections::BTreeMap;

/// A shard that fails on its leader.
struct Rescue<'a> {
    evidence: Evidence<'a>,
    shards: &'a Shards,
    observed: &'a Observations,
    id: ShardId,
    health: &'a ShardHealth,
}

/// Moves the shards that fail on their leader. Adds the jobs that find no room to `observed`.
pub(super) fn rescue(
    evidence: Evidence<'_>,
    shards: &Shards,
    observed: &mut Observations,
) -> Vec<Command> {
    let Evidence { state, now, .. } = evidence;
    let avoided = shards.avoided(now).into_iter();
    observed
        .avoided
        .extend(avoided.map(|node| evidence.key(node)));
    let on_trial = shards.select(|shard| shard.origin.is_some());
    observed.on_trial.extend(on_trial);
    let (mut commands, mut homeless, mut targets) = (Vec::new(), Vec::new(), None);
    for (id, shard, leader) in evidence.failing_leaders() {
        let Some(health) = shards.records.get(&id) else {
            continue;
        };
        let rescue = Rescue {
            evidence,
            shards,
            observed,
            id,
            health,
        };
        if rescue.is_futile() {
            continue;
        }
        let targets = targets.get_or_insert_with(|| observed.targets(state, evidence.cluster));
        let may_wait = |group| state.waits_for_room(group);
        let is_given_up = leader.draining && shards.blame.contains_key(&leader.id);
        if let Some(to) = targets.leader_by(id, Urgency::Rescue, |node| rescue.penalty(node)) {
            commands.push(Command::transfer(id, shard, to));
        } else if is_given_up && state.group(id.group).is_some_and(may_wait) {
            commands.push(Command::Preempt(id, shard.shard_epoch));
        } else if evidence.is_job(id) {
            // Only a first try is worth displacing another job.
            let brokers = state.nodes(evidence.cluster).map(|broker| broker.id);
            let worthy =
                brokers.filter(|node| !rescue.is_avoided(*node) && rescue.is_prompt(*node));
            homeless.push((id, worthy.collect()));
        } else {
            // As after a death, even against caps, `leader_zones` or a drain. Such a broker implies data format 3.
            let mut in_sync = shard.isr().filter_map(|node| evidence.broker(node));
            let successor = in_sync.find(|broker| {
                let is_fit = broker.is_asynchronous && broker.is_reliable();
                is_fit && !targets.down.contains(&broker.id) && rescue.penalty(broker.id).is_some()
            });
            let choices = successor.map(|broker| vec![choice(id, shard, broker.id)]);
            commands.extend(choices.map(Command::ChooseLeaders));
        }
    }
    observed.stranded.extend(homeless);
    commands
}

impl Rescue<'_> {
    /// Trouble that follows a replicated shard from leader to leader is its workload's, and another failover would only
    /// cost writes and a replica. Such a shard moves only after it has been failing for a whole pause.
    fn is_futile(&self) -> bool {
        let (health, now) = (self.health, self.evidence.now);
        let is_brief = |since| now < since + health.backoff.length;
        matches!(health.condition, Condition::Failing { since, .. } if is_brief(since))
            && health.is_recurring
            && !self.evidence.is_job(self.id)
    }

    fn is_avoided(&self, node: NodeId) -> bool {
        self.observed.avoided.contains(&self.evidence.key(node))
    }

    /// Whether other jobs have just stopped on a broker, so that this one would probably fail there too.
    fn is_affected(&self, node: NodeId) -> bool {
        self.evidence.is_job(self.id) && self.shards.is_affected(node, self.health.outage.onset)
    }

    /// Whether a broker is among the shard's first tries, which need no pause.
    fn is_prompt(&self, node: NodeId) -> bool {
        // A job starts afresh on its next broker, so only the failures of its current outage count.
        let is_job = self.evidence.is_job(self.id);
        let failures = self.health.failures.iter();
        let mut tried =
            failures.filter(|(_, last)| !is_job || last.time >= self.health.outage.onset);
        tried.clone().count() <= STRIKES
            && tried.all(|(other, _)| *other != node)
            && !(self.is_affected(node) && self.health.backoff.is_running(self.evidence.now))
    }

    /// Ranks a successor, the best first; `None` if it must not be tried now.
    fn penalty(&self, node: NodeId) -> Option<impl Ord + use<>> {
        let (evidence, id) = (self.evidence, self.id);
        let cause = evidence
            .leader(id)
            .map_or("", |leader| evidence.detail(id, leader));
        let shares_cause = !evidence.is_job(id) && is_alike(cause, evidence.detail(id, node));
        let may_try = self.is_prompt(node) || !self.health.backoff.is_running(evidence.now);
        let failed_at = self.health.failures.get(&node).map(|failure| failure.time);
        let is_doubtful = self.is_avoided(node) || self.is_affected(node);
        let is_unready = evidence.reported(id, node) > Some(ShardState::Ready);
        (may_try && !shares_cause && !evidence.is_failing(id, node)).then_some((
            is_unready,
            failed_at,
            is_doubtful,
        ))
    }
}

/// Takes a leader that still fails after its failover out of the ISR, if that can do without it. Commits would
/// otherwise wait for the successor's lag limit.
pub(super) fn dismiss(evidence: Evidence<'_>, id: ShardId, deposed: NodeId) -> Option<Command> {
    let shard = evidence.state.shard(id)?;
    let Leader { node, epoch } = shard.acting_leader()?;
    let rest = shard.isr().filter(|member| *member != deposed);
    let rest = rest.map(|member| Some((member, evidence.broker(member)?.epoch)));
    let isr: Vec<_> = rest.collect::<Option<_>>()?;
    let min_isr = evidence.state.group(id.group)?.policy.min_isr.into();
    let is_due = evidence.reported(id, node) == Some(ShardState::Ready)
        && evidence.is_failing(id, deposed)
        && (min_isr..shard.isr().count()).contains(&isr.len());
    let node = evidence.key(node);
    is_due.then_some(Command::ReportIsr(IsrReport {
        leader: Session { node, epoch },
        shard: id,
        leader_epoch: shard.leader_epoch,
        shard_epoch: shard.shard_epoch,
        isr,
    }))
}

/// Gives the shards that refuse writes under a suspect leader to a replica that has every committed record.
pub(super) fn take_over(
    evidence: Evidence<'_>,
    brokers: &mut Brokers,
    stranded: &[Stranded<'_>],
) -> Vec<LeaderChoice> {
    let mut gained: BTreeMap<NodeId, u32> = BTreeMap::new();
    let mut choices = Vec::new();
    for stranded in stranded {
        let candidates = stranded.followers.iter();
        let candidates = candidates.filter(|broker| may_succeed(stranded, broker, evidence.now));
        let best = candidates.min_by_key(|broker| {
            let counts = evidence.state.node_load(evidence.key(broker.id));
            let leaders = counts.leaders + gained.get(&broker.id).unwrap_or(&0);
            let deposed_at = brokers.records[&broker.id].deposed_at;
            (
                deposed_at,
                !broker.may_lead(),
                Rank::new(broker, 0, leaders),
            )
        });
        if let Some(successor) = best {
            brokers.record(stranded.leader.id, Event::Deposed, evidence.now);
            *gained.entry(successor.id).or_default() += 1;
            choices.push(choice(stranded.id, stranded.shard, successor.id));
        }
    }
    choices
}

fn may_succeed(stranded: &Stranded<'_>, broker: &Node, now: Millis) -> bool {
    let leader = stranded.leader;
    let mut replicas = stranded.followers.iter().chain([&leader]);
    // An asynchronous leader that clients can reach has their writes, and no other replica does.
    let has_unique_writes = replicas.any(|replica| replica.is_asynchronous)
        && leader.symptom() != Some(Symptom::Unreachable)
        && !leader.draining;
    let is_better = broker.symptom() < leader.symptom() || now >= stranded.since + CATCH_UP_MS;
    leader.symptom() >= Some(Symptom::Isolated)
        && !has_unique_writes
        && is_better
        && broker.symptom() != Some(Symptom::Unreachable)
        && stranded.shard.is_complete_on(broker.id)
}

fn choice(id: ShardId, shard: &Shard, to: NodeId) -> LeaderChoice {
    LeaderChoice {
        shard: id,
        expected: shard.shard_epoch,
        to,
        ends_handover: false,
    }
}
