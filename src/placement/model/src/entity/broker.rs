//! Brokers: identity, labels, caps and liveness.

use super::{BrokerEpoch, BrokerId, Domain, Incarnation, Millis, Suspicion, Symptom};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// A broker of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broker {
    /// See [`BrokerId`].
    pub id: BrokerId,
    /// Human-readable name. May be empty.
    pub alias: String,
    /// The incarnation that registered last.
    pub incarnation: Incarnation,
    /// The epoch of that registration. Every request from the broker carries it.
    pub epoch: BrokerEpoch,
    /// Where clients and other brokers reach it.
    pub addresses: Vec<String>,
    /// Addresses by name, as `host:port`, or as a host that has the port of the default address.
    pub listeners: BTreeMap<String, String>,
    /// By which the other brokers recognize this run. Opaque to the center.
    pub peer_key: String,
    /// Whether its leaderless shards are elected by their log ends, in case a disk has silently lost records.
    pub compares_logs: bool,
    /// Whether it can hold the shards of elastic groups.
    pub seals_shards: bool,
    /// The consumer group of a member of [`ClusterId::CONSUMERS`](super::ClusterId::CONSUMERS).
    pub consumes: Option<super::GroupId>,
    /// The broker's location and other labels.
    pub labels: Labels,
    /// The broker's share of the load relative to other brokers. At least 1; typically 100.
    pub weight: u32,
    /// Limits on its replicas and leaderships.
    pub caps: Caps,
    /// The broker's lifecycle state.
    pub liveness: Liveness,
    /// When `liveness` last changed.
    pub since: Millis,
    /// Gets no new replicas.
    pub cordoned: bool,
    /// The broker's replicas are being moved away.
    pub draining: bool,
    /// In controlled shutdown: gives up its leaderships and leaves the ISRs.
    pub stopping: bool,
    /// The broker's previous incarnation did not shut down cleanly, so its logs may have lost records.
    pub unclean: bool,
    /// Under maintenance until this time: it leads nothing, and its replicas are not replaced.
    pub maintenance: Option<Millis>,
    /// Further details of the process.
    pub run: Run,
    /// Set while it is suspect. A restart does not end that.
    pub suspicion: Option<Suspicion>,
    /// This run acknowledges records before all in-sync replicas have them, and reports its log ends in handovers.
    pub is_asynchronous: bool,
    /// A worker without data, whose id the center has chosen. It is forgotten soon after it is fenced.
    pub is_ephemeral: bool,
}

/// What a broker process reports about itself in addition to its incarnation.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Run {
    /// The PID; 0 if not reported.
    pub process_id: u32,
    /// When the process started.
    pub started: Millis,
    /// Whether it is an observer: it only reads and watches, and never serves, leads, follows or owns anything.
    pub hidden: bool,
    /// The labels that the broker reported, kept if an administrator has overridden some. The others follow the broker.
    pub labels: Option<Box<Labels>>,
}

/// The lifecycle state of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Liveness {
    /// Registered, but not caught up with the cluster's state yet.
    Registered,
    /// May lead and follow.
    Serving,
    /// The broker's lease has expired. It may not lead or be in an ISR.
    Fenced,
    /// Removed permanently; the record stays until its last replica is replaced.
    Removed,
}

/// The state of a broker, as shown to users.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = NodeState)]
pub enum BrokerLifecycle {
    /// Registered, but not caught up with the cluster's state yet.
    Registered,
    /// May lead and follow.
    Serving,
    /// Serving, but draining or shutting down.
    Draining,
    /// Its lease has expired. It may not lead or be in an ISR.
    Fenced,
    /// Removed permanently; listed until its last replica is replaced.
    Removed,
}

/// The location of a broker. A broker with an empty label is a failure domain of its own.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Labels {
    /// The rack: brokers that share a switch or power supply.
    pub rack: String,
    /// The zone: brokers that share a building or availability zone.
    pub zone: String,
    /// The machine, if several brokers share one.
    pub host: String,
    /// Additional labels.
    pub others: BTreeMap<String, String>,
}

/// Limits on what a broker may hold. An unset cap is unlimited.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Caps {
    /// Maximum replicas, including those being copied.
    pub replicas: Option<u32>,
    /// Maximum shards led.
    pub leaders: Option<u32>,
}

impl Broker {
    /// Whether it is a consumer whose lease is no longer renewed: cordoned by an administrator, or drained for its poll
    /// limit.
    pub fn is_evicted(&self) -> bool {
        self.consumes.is_some() && (self.cordoned || self.draining)
    }

    /// Whether it runs on the broker library, which registers with both of these abilities.
    pub fn uses_library(&self) -> bool {
        self.seals_shards && self.compares_logs
    }

    /// The state shown to users.
    pub fn state(&self) -> BrokerLifecycle {
        match self.liveness {
            Liveness::Registered => BrokerLifecycle::Registered,
            Liveness::Serving if self.draining || self.stopping => BrokerLifecycle::Draining,
            Liveness::Serving => BrokerLifecycle::Serving,
            Liveness::Fenced => BrokerLifecycle::Fenced,
            Liveness::Removed => BrokerLifecycle::Removed,
        }
    }

    /// Whether it may take on leaderships.
    pub fn may_lead(&self) -> bool {
        self.liveness == Liveness::Serving
            && !self.draining
            && !self.stopping
            && self.maintenance.is_none()
    }

    /// Whether it has a label of this name, among those of its process or its stored ones.
    pub fn has_label(&self, name: &str) -> bool {
        let mut labels = self.run.labels.as_deref().into_iter().chain([&self.labels]);
        labels.any(|labels| labels.others.contains_key(name))
    }

    /// Why it is suspect.
    pub fn symptom(&self) -> Option<Symptom> {
        self.suspicion.map(|suspicion| suspicion.symptom)
    }

    /// Whether it keeps the leaderships that it has.
    pub fn keeps_leaders(&self) -> bool {
        self.may_lead() && self.is_reliable()
    }

    /// Whether a shard can count on it to stay in sync, and to lead if need be.
    pub fn is_reliable(&self) -> bool {
        self.may_follow() && !self.symptom().is_some_and(Symptom::evicts_leaders)
    }

    /// Whether it may be in an ISR.
    pub fn may_follow(&self) -> bool {
        self.liveness == Liveness::Serving && !self.stopping
    }

    /// Whether it may receive new replicas, ignoring its caps.
    pub fn may_receive(&self) -> bool {
        self.may_lead() && !self.cordoned
    }

    /// The broker's label for a kind of failure domain; `None` if the broker is a domain of its own.
    pub fn domain(&self, domain: Domain) -> Option<&str> {
        let label = match domain {
            Domain::Host => &self.labels.host,
            Domain::Rack => &self.labels.rack,
            Domain::Zone => &self.labels.zone,
        };
        (!label.is_empty()).then_some(label)
    }
}
