//! The three checks: shards are available, the center does no harm, and its remedies are true.

use super::events::Event;
use super::world::{Fault, Process, TICK_MS, World, key};
use super::{Checked, Outages};
use crate::tests::fleet::CLUSTER;
use placement_model::entity::*;
use std::collections::BTreeMap;

/// How soon after the last fault a shard must take writes: if brokers only die, and for each one that is sick.
const FAILOVER_MS: Millis = 10_000;
const DETOUR_MS: Millis = 30_000;
/// The longest that planned work may stop writes.
const HANDOVER_MS: Millis = 5_000;
/// Time for the center to name a broker. One that has just started gets a minute to catch up.
const DIAGNOSIS_MS: Millis = 90_000;
/// Remedies reveal further faults, but not endlessly.
const REMEDY_ROUNDS: usize = 3;
const PROBATION_MAX_MS: Millis = 3_600_000;

pub(super) struct Observer {
    pub(super) outages: Outages,
    pub(super) violations: Vec<String>,
    /// Whether to print every command that changes the state: `SIM_TRACE=1`.
    pub(super) traces: bool,
    pub(super) progressing: super::statuses::Progressing,
    last_fault: Millis,
    last_election: Option<Millis>,
    /// The shards that take no writes.
    current: BTreeMap<ShardId, Outage>,
}

struct Outage {
    kind: String,
    since: Millis,
    /// Since when healthy brokers could serve the shard.
    avoidable_since: Millis,
    /// The most brokers and links that were sick at once.
    sick: u64,
}

impl Default for Observer {
    fn default() -> Observer {
        Observer {
            outages: Outages::new(),
            violations: Vec::new(),
            traces: std::env::var_os("SIM_TRACE").is_some(),
            progressing: BTreeMap::new(),
            last_fault: 0,
            last_election: None,
            current: BTreeMap::new(),
        }
    }
}

impl World {
    pub(super) fn note(&mut self, event: Event) {
        let now = self.now();
        self.events.push((now, event));
        if !event.is_planned() {
            self.observer.last_fault = now;
        }
        if event == Event::CenterElects {
            self.observer.last_election = Some(now);
        }
    }

    pub(super) fn takes_writes(&self, id: ShardId) -> bool {
        !self.observer.current.contains_key(&id)
    }

    fn is_sick(&self, node: BrokerId) -> bool {
        self.hosts[&node].fault.is_some() || self.cuts.iter().any(|(end, _)| *end == node)
    }

    fn is_healthy(&self, node: BrokerId) -> bool {
        self.hosts[&node].process == Process::Running && !self.is_sick(node)
    }

    /// Whether the healthy brokers could serve a shard, with a leader that is known to have every committed record.
    fn is_servable(&self, id: ShardId, shard: &Shard) -> bool {
        let group = self.state().group(id.group).expect("a group");
        if group.options.is_assignment() {
            let mut brokers = self.state().brokers(CLUSTER);
            return brokers.any(|broker| {
                self.is_healthy(broker.id) && !broker.draining && broker.maintenance.is_none()
            });
        }
        // A takeover would discard the unconfirmed writes that such a leader takes from its clients.
        let keeps_writes = self.is_asynchronous
            && shard.leader.is_some_and(|Leader { node, .. }| {
                self.hosts[&node].runs()
                    && self.is_sick(node)
                    && self.hosts[&node].fault != Some(Fault::Firewalled)
            });
        let healthy = || shard.replicas().filter(|node| self.is_healthy(*node));
        healthy().count() >= group.policy.min_isr.into()
            && healthy().any(|node| shard.is_complete_on(node))
            && !keeps_writes
    }

    /// A shard that could be served takes writes in time, and planned work stops them only for a handover.
    pub(super) fn check_writes(&mut self, id: ShardId, is_writable: bool) -> Checked {
        let now = self.now();
        let outage = self.observer.current.remove(&id);
        if is_writable {
            if let Some(outage) = outage.filter(|outage| outage.avoidable_since + TICK_MS < now) {
                self.observer
                    .outages
                    .entry(outage.kind)
                    .or_default()
                    .push(now - outage.avoidable_since);
            }
            return Ok(());
        }
        let shard = self.state().shard(id).expect("a shard");
        let mut outage = outage.unwrap_or_else(|| Outage {
            kind: self
                .events
                .last()
                .map_or("Start".to_owned(), |(_, event)| event.kind()),
            since: now,
            avoidable_since: now,
            sick: 0,
        });
        let sick = shard.replicas().filter(|node| self.is_sick(*node));
        outage.sick = outage.sick.max(sick.count() as u64);
        let is_own =
            outage.sick == 1 && ["Firewalled", "Isolated", "Slow"].contains(&outage.kind.as_str());
        if outage.sick > 0 && !is_own && outage.kind != "LinkFails"
            || self.observer.last_fault >= outage.since
        {
            "Several".clone_into(&mut outage.kind);
        }
        if !self.is_servable(id, shard) {
            outage.avoidable_since = now;
        }
        let last_fault = self.observer.last_fault;
        let limit = FAILOVER_MS.max(outage.sick * DETOUR_MS);
        ensure!(
            now <= outage.avoidable_since.max(last_fault) + limit,
            "shard {id} is unavailable for {limit} ms: {shard:?}"
        );
        let policy = &self.state().group(id.group).expect("a group").policy;
        let is_restarted = self
            .events
            .iter()
            .any(|(_, event)| *event == Event::RollingRestart);
        let needs_every_replica = policy.min_isr == policy.replicas;
        let has_other_cause = is_restarted && needs_every_replica
            || outage.sick > 0
            || outage.since <= last_fault + FAILOVER_MS + TICK_MS;
        ensure!(
            has_other_cause || now <= outage.since + HANDOVER_MS,
            "planned work has stopped the writes of shard {id}: {shard:?}"
        );
        self.observer.current.insert(id, outage);
        Ok(())
    }

    /// Checks the leader that a command has given to a shard.
    pub(super) fn check_change(&self, id: ShardId, old: &Shard) -> Checked {
        let Some((shard, leader)) = self
            .state()
            .shard(id)
            .and_then(|shard| Some((shard, shard.leader?.node)))
        else {
            return Ok(());
        };
        let lease = self.core.settings.liveness.lease_ms;
        // A new leader of the center has to assume that every lease was just renewed.
        let renewed = self.hosts[&leader]
            .heard
            .max(self.observer.last_election.unwrap_or(0));
        ensure!(
            old.leader == shard.leader || self.now() < renewed + lease,
            "shard {id} goes to broker {leader}, which has no lease"
        );
        let has_started =
            shard.acting_leader().is_some() && shard.acting_leader() != old.acting_leader();
        let Some(data) = self.shards.get(&id).filter(|_| has_started) else {
            return Ok(());
        };
        let log = &data.replicas[&leader].log;
        ensure!(
            log.shared(&data.committed) == data.committed.end(),
            "shard {id} loses committed records: {old:?} became {shard:?}"
        );
        let deposed = old
            .handover
            .as_ref()
            .map(|handover| handover.from)
            .or(old.leader);
        for node in old.isr().filter(|node| {
            self.is_asynchronous && self.is_healthy(*node) && self.broker(*node).may_follow()
        }) {
            let role = if deposed.is_some_and(|from| from.node == node) {
                "the old leader"
            } else {
                "a follower"
            };
            ensure!(
                data.replicas[&node].log.last() <= log.last(),
                "shard {id} discards records of {role}, broker {node}: {old:?} became {shard:?}"
            );
        }
        Ok(())
    }

    /// A broker that has lost its third lease in a healthy fleet gets no leadership back for a while.
    pub(super) fn check_probation(&mut self, node: BrokerId) -> Checked {
        let is_only_fault = self
            .events
            .iter()
            .all(|(_, event)| *event == Event::Flaps(node));
        let before = self.state().broker_counts(key(node)).leaders;
        self.run(20_000)?;
        ensure!(
            !is_only_fault || self.state().broker_counts(key(node)).leaders <= before,
            "broker {node} flaps, and leads again"
        );
        Ok(())
    }

    /// Fixing the brokers that health names makes every shard writable, and every suspicion ends by itself.
    pub(super) fn check_remedies(&mut self) -> Checked {
        let has_sick = self.nodes().into_iter().any(|node| self.is_sick(node));
        let wait = if has_sick {
            DIAGNOSIS_MS
        } else {
            2 * FAILOVER_MS
        };
        self.run(wait)?;
        self.check_blame()?;
        self.restart.1.clear();
        for round in 0..=REMEDY_ROUNDS {
            let mut lasting = self
                .observer
                .current
                .iter()
                .filter(|(_, outage)| outage.since + HANDOVER_MS < self.now());
            let Some((id, shard)) =
                lasting.find_map(|(id, _)| Some((id, self.state().shard(*id)?)))
            else {
                break;
            };
            ensure!(
                round < REMEDY_ROUNDS,
                "the remedies leave shard {id} unwritable: {shard:?}"
            );
            let down = self.down();
            let suspects: Vec<BrokerId> = scheduler::suspects(self.state(), CLUSTER)
                .map(|(node, _)| node)
                .collect();
            suspects.into_iter().for_each(|node| self.heal(node));
            self.nodes()
                .into_iter()
                .filter(|node| down.contains(*node))
                .for_each(|node| self.start(node));
            self.note(Event::AllStart);
            self.run(wait)?;
        }
        self.happen(Event::Heals)?;
        for _ in 0..=PROBATION_MAX_MS / FAILOVER_MS {
            if scheduler::suspects(self.state(), CLUSTER).next().is_none() {
                return Ok(());
            }
            self.run(FAILOVER_MS)?;
        }
        Err("a suspicion does not end".to_owned())
    }

    /// If one broker has fallen sick and nothing else has failed, no other is blamed. A slow one is named and replaced.
    fn check_blame(&mut self) -> Checked {
        let faults: Vec<Event> = self
            .events
            .iter()
            .map(|(_, event)| *event)
            .filter(|event| !event.is_planned())
            .collect();
        let [Event::Sickens(fault, sick)] = faults[..] else {
            return Ok(());
        };
        let blamed = scheduler::suspects(self.state(), CLUSTER)
            .find(|(node, suspicion)| *node != sick && suspicion.symptom >= Symptom::Isolated);
        // With two replicas, nothing may tell which end of a link is at fault.
        let has_pairs = self
            .state()
            .groups()
            .any(|group| group.policy.replicas == 2);
        ensure!(
            blamed.is_none() || has_pairs,
            "the wrong broker is blamed: {blamed:?}"
        );
        let is_behind = |shard: &Shard| {
            shard.replicas().any(|node| node == sick) && shard.isr().all(|node| node != sick)
        };
        if fault != Fault::Slow
            || !self
                .state()
                .walk(CLUSTER, None)
                .any(|(_, shard)| is_behind(shard))
        {
            return Ok(());
        }
        ensure!(
            self.broker(sick).symptom() == Some(Symptom::Lagging),
            "broker {sick} lags, and is not named"
        );
        self.run(Limits::default().replace_after)?;
        for (cursor, shard) in self
            .state()
            .walk(CLUSTER, None)
            .filter(|(_, shard)| is_behind(shard))
        {
            let is_free = |broker: &&Broker| {
                shard.slot(broker.id).is_none()
                    && broker.caps.replicas.is_none()
                    && broker.may_receive()
            };
            let target = self
                .state()
                .brokers(CLUSTER)
                .find(is_free)
                .map(|broker| broker.id);
            ensure!(
                target.is_none(),
                "the lagging replica of {} is not replaced: {shard:?}",
                cursor.shard
            );
        }
        Ok(())
    }
}
