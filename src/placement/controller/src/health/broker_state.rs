//! The states of a broker that `docs/reference/failover.md` draws, and what each state means for the decisions.
//!
//! A state is derived, not stored, because it has two sources with their own histories: the shards that have failed on
//! the broker (`shards`), and the broker's symptoms (`broker`).

use super::brokers::Brokers;
use super::shards::Shards;
use placement_model::entity::{BrokerId, Millis, Symptom};
use std::collections::{BTreeMap, BTreeSet};

/// How far the controller trusts a broker that sends heartbeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BrokerState {
    /// Nothing counts against the broker.
    Trusted,
    /// A shard has failed on the broker, and the broker was or may be at fault. Only this Raft leader knows that.
    Avoided(AvoidedBy),
    /// The broker has a confirmed symptom, or misses heartbeats after one, so its probation keeps starting over.
    Suspect(Suspected),
    /// The broker's symptoms have ended, and its probation is running out. It is treated like a suspect until then.
    Probation(Suspected),
}

/// The decisions that pass over a broker because shards have failed on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AvoidedBy {
    /// Failovers prefer other brokers; see [`Shards::avoided_by_failovers`].
    Failovers,
    /// Plans give the broker nothing; see [`Shards::avoided_by_plans`].
    Plans,
    /// Both failovers and plans pass over the broker. This is the usual case.
    Both,
}

/// The symptom and probation of a broker that is suspect or on probation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Suspected {
    /// The worst symptom whose probation has not ended.
    pub symptom: Symptom,
    /// How long the broker must serve without that symptom.
    pub probation_ms: Millis,
    /// Shard failures count apart from symptoms, so a broker can return from its probation to being avoided.
    pub avoided_by: Option<AvoidedBy>,
}

impl BrokerState {
    /// The symptom and the length of the probation that the replicated state should have for the broker.
    pub fn suspicion(self) -> Option<(Symptom, Millis)> {
        match self {
            BrokerState::Trusted | BrokerState::Avoided(_) => None,
            BrokerState::Suspect(suspected) | BrokerState::Probation(suspected) => {
                Some((suspected.symptom, suspected.probation_ms))
            }
        }
    }

    /// Whether a failover takes the broker only if no other can take the shard, because shards have failed on it.
    pub fn is_avoided_by_failovers(self) -> bool {
        matches!(
            self.avoided_by(),
            Some(AvoidedBy::Failovers | AvoidedBy::Both)
        )
    }

    /// Whether plans leave the broker out, because shards have failed on it.
    pub fn is_avoided_by_plans(self) -> bool {
        matches!(self.avoided_by(), Some(AvoidedBy::Plans | AvoidedBy::Both))
    }

    fn avoided_by(self) -> Option<AvoidedBy> {
        match self {
            BrokerState::Trusted => None,
            BrokerState::Avoided(avoided_by) => Some(avoided_by),
            BrokerState::Suspect(suspected) | BrokerState::Probation(suspected) => {
                suspected.avoided_by
            }
        }
    }
}

/// The states of a cluster's brokers at one moment. Trusted brokers have no entry, since nearly all are trusted.
#[derive(Debug)]
pub struct BrokerStates(BTreeMap<BrokerId, BrokerState>);

impl BrokerStates {
    /// Derives the states from the failures of a cluster's `shards` and the symptoms of its `brokers`.
    pub(super) fn new(shards: &Shards, brokers: &Brokers, now: Millis) -> BrokerStates {
        let by_failovers = shards.avoided_by_failovers(now);
        let by_plans = shards.avoided_by_plans(now);
        let avoided_by =
            |node: &BrokerId| match (by_failovers.contains(node), by_plans.contains(node)) {
                (true, true) => Some(AvoidedBy::Both),
                (true, false) => Some(AvoidedBy::Failovers),
                (false, true) => Some(AvoidedBy::Plans),
                (false, false) => None,
            };
        let mut states: BTreeMap<BrokerId, BrokerState> = by_failovers
            .union(&by_plans)
            .filter_map(|node| Some((*node, BrokerState::Avoided(avoided_by(node)?))))
            .collect();
        for (node, health) in &brokers.records {
            let Some((symptom, probation_ms)) = health.worst_probation(now) else {
                continue;
            };
            let suspected = Suspected {
                symptom,
                probation_ms,
                avoided_by: avoided_by(node),
            };
            let state = if brokers
                .last_scan
                .is_some_and(|scan| health.has_probation_started_since(scan))
            {
                BrokerState::Suspect(suspected)
            } else {
                BrokerState::Probation(suspected)
            };
            states.insert(*node, state);
        }
        BrokerStates(states)
    }

    /// The state of one broker.
    pub fn get(&self, node: BrokerId) -> BrokerState {
        self.0.get(&node).copied().unwrap_or(BrokerState::Trusted)
    }

    /// The brokers that are not trusted, and whose state is `wanted`.
    pub fn select(&self, wanted: impl Fn(BrokerState) -> bool) -> BTreeSet<BrokerId> {
        self.0
            .iter()
            .filter(|(_, state)| wanted(**state))
            .map(|(node, _)| *node)
            .collect()
    }
}
