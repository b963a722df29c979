//! Fails shards over from leaders that are alive but do not work. `health` finds those leaders, and this module chooses
//! their successors. The failover from a dead broker is in `scheduler::checkers`.

use super::health::timing::{CATCH_UP_MS, PATTERN_COUNT};
use super::health::{
    BrokerState, BrokerStates, Brokers, Condition, Event, Evidence, Reported, ShardHealth, Shards,
    StuckShard, is_alike,
};
use placement_model::constraints::Rank;
use placement_model::entity::*;
use placement_model::unlogged::health::ShardState;
use placement_model::{Command, IsrReport, LeaderChoice, Session};
use scheduler::{Observations, Urgency};
use std::collections::BTreeMap;

/// The choice of a successor for one shard that fails on its leader.
struct Failover<'a> {
    evidence: Evidence<'a>,
    shards: &'a Shards,
    brokers: &'a BrokerStates,
    id: ShardId,
    health: &'a ShardHealth,
    /// Whether the leader was failing before it led. The shard's workload is then not the cause, so nothing pauses.
    failed_before_leading: bool,
}

/// How a broker ranks as the successor for a failing shard. The least is the best, and earlier fields weigh more.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct SuccessorRank {
    /// Whether the broker reports its replica of the shard as not ready.
    is_unready: bool,
    /// When the shard last failed on the broker. A broker that was never tried comes first.
    failed_at: Option<Millis>,
    /// Whether other shards have failed or stopped on the broker.
    is_doubtful: bool,
}

/// Returns the commands that move the shards that fail on their leader. Adds to `observed` what the checkers need for
/// their own moves: the avoided brokers, the shards that have failed lately, and the jobs that find no room.
pub(super) fn move_failing_shards(
    evidence: Evidence<'_>,
    shards: &Shards,
    brokers: &BrokerStates,
    observed: &mut Observations,
) -> Vec<Command> {
    let state = evidence.state;
    let avoided = brokers.select(BrokerState::is_avoided_by_failovers);
    observed
        .avoided
        .extend(avoided.into_iter().map(|node| evidence.key(node)));
    observed
        .on_trial
        .extend(shards.select(|shard| shard.first_failed_on.is_some()));
    let (mut commands, mut unplaced, mut targets) = (Vec::new(), Vec::new(), None);
    for (id, shard, leader) in evidence.failing_leaders() {
        let Some(health) = shards.records.get(&id) else {
            continue;
        };
        let failover = Failover {
            evidence,
            shards,
            brokers,
            id,
            health,
            failed_before_leading: shards.failed_as_followers.contains(&(id, leader.id)),
        };
        if failover.must_pause() {
            continue;
        }
        let targets = targets.get_or_insert_with(|| observed.targets(state, evidence.cluster));
        let may_wait = |group| state.waits_for_room(group);
        let is_given_up = leader.draining && shards.blame.contains_key(&leader.id);
        if let Some(to) =
            targets.leader_by(id, Urgency::Rescue, |node| failover.rank_successor(node))
        {
            commands.push(Command::transfer(id, shard, to));
        } else if is_given_up && state.group(id.group).is_some_and(may_wait) {
            // The broker is to blame and is being drained, so the job gives up its owner and waits for room.
            commands.push(Command::Preempt(id, shard.shard_epoch));
        } else if evidence.is_job(id) {
            // Only a first try is worth displacing another job.
            let candidates = state
                .brokers(evidence.cluster)
                .map(|broker| broker.id)
                .filter(|node| !failover.is_avoided(*node) && failover.is_first_try(*node));
            unplaced.push((id, candidates.collect()));
        } else {
            // Elect an asynchronous replica, or one that works beside a leader that never did, as if the leader had
            // died: even against caps, `leader_zones` or a drain.
            let mut in_sync = shard.isr().filter_map(|node| evidence.broker(node));
            let successor = in_sync.find(|broker| {
                let works = failover.failed_before_leading && !evidence.is_starting(id, broker.id);
                let is_fit = (broker.is_asynchronous || works) && broker.is_reliable();
                is_fit
                    && !targets.down.contains(&broker.id)
                    && failover.rank_successor(broker.id).is_some()
            });
            let choices = successor.map(|broker| vec![choice(id, shard, broker.id)]);
            commands.extend(choices.map(Command::ChooseLeaders));
        }
    }
    observed.stranded.extend(unplaced);
    commands
}

/// Returns the transfers from leaders that are rebuilding their state to in-sync replicas that have theirs. An election
/// gives the lead to such a replica if it comes before that replica's report, or if no other could lead then.
pub(super) fn move_rebuilding_shards(
    evidence: Evidence<'_>,
    observed: &Observations,
) -> Vec<Command> {
    let mut targets = None;
    let transfers = evidence.rebuilding_replicas().filter_map(|(id, node)| {
        let shard = evidence
            .state
            .shard(id)
            .filter(|shard| shard.is_led_by(node) && !shard.recovering)?;
        // A broker that has just returned may be rebuilding too, without having said so yet.
        let is_ready = |other| {
            let reported = evidence.reports.brokers.get(&evidence.key(other));
            reported.is_some_and(Reported::is_informed)
                && evidence.reported(id, other) <= Some(ShardState::Ready)
        };
        let targets =
            targets.get_or_insert_with(|| observed.targets(evidence.state, evidence.cluster));
        let to = targets.leader_by(id, Urgency::Rescue, |other| is_ready(other).then_some(()))?;
        Some(Command::transfer(id, shard, to))
    });
    transfers.collect()
}

impl Failover<'_> {
    /// Whether a replicated shard has to stay where it is for now. A failure that follows the shard from leader to
    /// leader comes from its workload, and another failover would only cost writes and a replica. Such a shard moves
    /// only after it has been failing for a whole pause.
    fn must_pause(&self) -> bool {
        let (health, now) = (self.health, self.evidence.now);
        let is_brief = |since| now < since + health.backoff.length;
        matches!(health.condition, Condition::Failing { since, .. } if is_brief(since))
            && health.is_recurring
            && !self.failed_before_leading
            && !self.evidence.is_job(self.id)
    }

    fn is_avoided(&self, node: BrokerId) -> bool {
        self.brokers.get(node).is_avoided_by_failovers()
    }

    /// Whether the shard is a job and other jobs have just stopped on a broker, so that it would probably fail there
    /// too.
    fn is_affected(&self, node: BrokerId) -> bool {
        self.evidence.is_job(self.id) && self.shards.is_affected(node, self.health.outage.began_at)
    }

    /// Whether a broker is among the shard's first tries, which need no pause.
    fn is_first_try(&self, node: BrokerId) -> bool {
        // A job starts afresh on its next broker, so only the failures of its current outage count.
        let is_job = self.evidence.is_job(self.id);
        let failures = self.health.failures.iter();
        let mut tried =
            failures.filter(|(_, last)| !is_job || last.time >= self.health.outage.began_at);
        tried.clone().count() <= PATTERN_COUNT
            && tried.all(|(other, _)| *other != node)
            && !(self.is_affected(node) && self.health.backoff.is_running(self.evidence.now))
    }

    /// Ranks a broker as the shard's successor; `None` if the broker must not be tried now.
    fn rank_successor(&self, node: BrokerId) -> Option<SuccessorRank> {
        let (evidence, id) = (self.evidence, self.id);
        let cause = evidence
            .leader(id)
            .map(|leader| evidence.detail(id, leader).to_string());
        let shares_cause = !evidence.is_job(id)
            && is_alike(
                &cause.unwrap_or_default(),
                &evidence.detail(id, node).to_string(),
            );
        let may_try = self.failed_before_leading
            || self.is_first_try(node)
            || !self.health.backoff.is_running(evidence.now);
        let failed_at = self.health.failures.get(&node).map(|failure| failure.time);
        let is_doubtful = self.is_avoided(node) || self.is_affected(node);
        let is_unready = evidence.reported(id, node) > Some(ShardState::Ready);
        (may_try && !shares_cause && !evidence.is_failing(id, node)).then_some(SuccessorRank {
            is_unready,
            failed_at,
            is_doubtful,
        })
    }
}

/// Takes a `deposed` leader that still fails after its failover out of the ISR, if `min_isr` replicas remain. Commits
/// would otherwise wait for the successor's lag limit.
pub(super) fn drop_deposed_from_isr(
    evidence: Evidence<'_>,
    id: ShardId,
    deposed: BrokerId,
) -> Option<Command> {
    let shard = evidence.state.shard(id)?;
    let Leader { node, epoch } = shard.acting_leader()?;
    let isr: Vec<_> = shard
        .isr()
        .filter(|member| *member != deposed)
        .map(|member| Some((member, evidence.broker(member)?.epoch)))
        .collect::<Option<_>>()?;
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

/// Gives each shard that rejects writes under a suspect leader to a replica that has every committed record.
pub(super) fn elect_for_stuck_shards(
    evidence: Evidence<'_>,
    brokers: &mut Brokers,
    stuck_shards: &[StuckShard<'_>],
) -> Vec<LeaderChoice> {
    let mut gained: BTreeMap<BrokerId, u32> = BTreeMap::new();
    let mut choices = Vec::new();
    for stuck in stuck_shards {
        let candidates = stuck
            .followers
            .iter()
            .filter(|broker| may_succeed(stuck, broker, evidence.now));
        let best = candidates.min_by_key(|broker| {
            let counts = evidence.state.broker_counts(evidence.key(broker.id));
            let leaders = counts.leaders + gained.get(&broker.id).unwrap_or(&0);
            let deposed_at = brokers.records[&broker.id].deposed_at;
            (
                deposed_at,
                !broker.may_lead(),
                Rank::new(broker, 0, leaders),
            )
        });
        if let Some(successor) = best {
            brokers.record(stuck.leader.id, Event::Deposed, evidence.now);
            *gained.entry(successor.id).or_default() += 1;
            choices.push(choice(stuck.id, stuck.shard, successor.id));
        }
    }
    choices
}

/// Whether `broker` may take a stuck shard from its leader. The broker must have milder symptoms than the leader,
/// unless the shard has been stuck for so long that any chance is better than none.
fn may_succeed(stuck: &StuckShard<'_>, broker: &Broker, now: Millis) -> bool {
    let leader = stuck.leader;
    let mut replicas = stuck.followers.iter().chain([&leader]);
    // An asynchronous leader that clients can reach has their writes, and no other replica does.
    let has_unique_writes = replicas.any(|replica| replica.is_asynchronous)
        && leader.symptom() != Some(Symptom::Unreachable)
        && !leader.draining;
    let is_better = broker.symptom() < leader.symptom() || now >= stuck.since + CATCH_UP_MS;
    leader.symptom() >= Some(Symptom::Isolated)
        && !has_unique_writes
        && is_better
        && broker.symptom() != Some(Symptom::Unreachable)
        && stuck.shard.is_complete_on(broker.id)
}

fn choice(id: ShardId, shard: &Shard, to: BrokerId) -> LeaderChoice {
    LeaderChoice {
        shard: id,
        expected: shard.shard_epoch,
        to,
        ends_handover: false,
    }
}
