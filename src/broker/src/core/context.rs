//! What all replicas of a broker share: its identity, clock and storage, and the parts in [`node`](super::node).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use conventions::labels::{PROGRAM_VERSION, SERVES_WITHOUT_CENTER};
use mutants::mutant;
use placement_client::cluster::{IsrMember, Node, NodeState};

use super::event::Event;
use super::key::Key;
use super::message::GapSupport;
use super::node::admission::Admission;
use super::node::authority::Authority;
use super::node::clocks::Clocks;
use super::node::contacts::Contacts;
use super::node::copy_rate::CopyRate;
use super::node::crashes::Crashes;
use super::node::disks::Disks;
use super::node::lease::Leases;
use super::node::outbox::Outboxes;
use super::node::reads::BackgroundReads;
use super::node::silences::{Presence, Silences};
use super::node::slowness::{TOLERATED_MS, Wait};
use super::node::syncs::Syncs;
use super::node::totals::Totals;
use crate::{Compactor, Log, ShardId};

/// The state that exists once for a broker. Every call of a replica borrows it, and it refers to no replica.
pub(crate) struct Context {
    /// This broker's registration.
    pub(crate) me: IsrMember,
    /// The stored logs of all replicas.
    pub(crate) storage: Box<dyn Log>,
    pub(crate) compactor: Option<Arc<dyn Compactor>>,
    /// The [version](crate::Options::version) of the application.
    pub(crate) version: u32,
    /// The shards whose floor the storage has listed at the start, or has been given since.
    pub(crate) floored: BTreeSet<Key>,
    /// The driver's monotonic time.
    pub(crate) now_ms: u64,
    /// The lag limit: a follower that is behind for longer leaves the ISR.
    pub(crate) lag_ms: u64,
    pub(crate) lag_policy: LagPolicy,
    pub(crate) unknown_producers: UnknownProducers,
    /// All brokers of the last layout, this one included. Empty before the first layout.
    pub(crate) peers: BTreeMap<u32, Peer>,
    /// The epoch in which each broker was found to be of a release before 0.8.0.
    pub(crate) outdated_peers: BTreeMap<u32, u64>,
    /// The last number given to a position or to the ticket of an append.
    sequence: u64,
    /// The revision of the last layout.
    pub(crate) revision: u64,
    /// Since the last layout, a replica may have lost its leader, a follower or a learner.
    pub(crate) has_lost_peers: bool,
    /// The followers that this broker has sent the state of a shard since it last had its lease.
    pub(crate) called_followers: BTreeSet<u32>,
    /// The [brokers to connect to](super::Core::upstreams) have changed since the driver last cleared this.
    pub(crate) has_new_upstreams: bool,
    /// The shards that this broker hands over with appends in flight, each with the last revision in which it led.
    pub(crate) resigning: BTreeMap<Key, u64>,
    /// The bytes that leaders may still read in this scan to verify their logs.
    pub(crate) verify_bytes: u64,
    /// The events that the driver has yet to take.
    pub(crate) events: Vec<Event>,
    pub(crate) admission: Admission,
    pub(crate) clocks: Clocks,
    pub(crate) contacts: Contacts,
    pub(crate) copy_rate: CopyRate,
    pub(crate) crashes: Crashes,
    pub(crate) disks: Disks,
    pub(crate) leases: Leases,
    pub(crate) outboxes: Outboxes,
    pub(crate) reads: BackgroundReads,
    pub(crate) silences: Silences,
    pub(crate) syncs: Syncs,
    pub(crate) totals: Totals,
}

/// What a shard does with a batch of a producer that it does not know.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum UnknownProducers {
    /// The producer must begin at 0, and must not be one that the shard may have evicted.
    #[default]
    MustBeNew,
    /// The batch is appended whatever its sequence number, as in Kafka.
    Accept,
}

/// How strictly the lag limit applies.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum LagPolicy {
    /// The application has chosen the limit, so it holds for every follower and any amount of data.
    Fixed,
    /// The limit is the default. A large amount of data gets more time, and an outlier or a crashed follower
    /// leaves the ISR sooner.
    Adaptive,
}

/// A broker as the last layout shows it. The default stands for a broker that is not listed.
#[derive(Clone, Copy, Default)]
pub(crate) struct Peer {
    /// The epoch of the broker's registration.
    pub(crate) epoch: u64,
    pub(crate) is_live: bool,
    pub(crate) is_stopping: bool,
    pub(crate) is_removed: bool,
    /// The broker may go on leading without a lease, so its followers tell it when they leave.
    pub(crate) serves_without_center: bool,
    /// The version of the application with which the broker has last registered.
    pub(crate) version: u32,
}

/// Whether a broker has announced that it serves without the center.
pub(crate) fn serves_without_center(node: &Node) -> bool {
    let labels = node.labels.as_ref();
    labels.is_some_and(|labels| labels.others.contains_key(SERVES_WITHOUT_CENTER))
}

fn declared_version(node: &Node) -> Option<u32> {
    let label = node.labels.as_ref()?.others.get(PROGRAM_VERSION)?;
    label.parse().ok()
}

impl Peer {
    /// Whether this is the live registration with `epoch`.
    pub(crate) fn is_live_in(self, epoch: u64) -> bool {
        self.is_live && self.epoch == epoch
    }

    pub(crate) fn of(node: &Node) -> Peer {
        Peer {
            epoch: node.epoch,
            is_live: matches!(node.state(), NodeState::Serving | NodeState::Draining),
            is_stopping: node.stopping,
            is_removed: node.state() == NodeState::Removed,
            serves_without_center: serves_without_center(node),
            version: declared_version(node).unwrap_or(0),
        }
    }
}

impl Context {
    pub(crate) fn new(me: IsrMember, storage: Box<dyn Log>, lag_ms: u64) -> Context {
        Context {
            me,
            storage,
            compactor: None,
            version: 0,
            floored: BTreeSet::new(),
            now_ms: 0,
            lag_ms,
            lag_policy: LagPolicy::Fixed,
            unknown_producers: UnknownProducers::default(),
            peers: BTreeMap::new(),
            outdated_peers: BTreeMap::new(),
            sequence: 0,
            revision: 0,
            has_lost_peers: false,
            called_followers: BTreeSet::new(),
            has_new_upstreams: false,
            resigning: BTreeMap::new(),
            verify_bytes: 0,
            events: Vec::new(),
            admission: Admission::default(),
            clocks: Clocks::default(),
            contacts: Contacts::default(),
            copy_rate: CopyRate::default(),
            crashes: Crashes::default(),
            disks: Disks::default(),
            leases: Leases::default(),
            outboxes: Outboxes::default(),
            reads: BackgroundReads::default(),
            silences: Silences::default(),
            syncs: Syncs::default(),
            totals: Totals::default(),
        }
    }

    /// The authority by which this broker's leaders serve, as of the driver's last report of the lease.
    pub(crate) fn authority(&self) -> Authority {
        self.leases.authority()
    }

    /// How far this broker takes part in compaction.
    pub(crate) fn gap_support(&self) -> GapSupport {
        match (self.storage.compaction(ShardId::default()), &self.compactor) {
            (None, _) => GapSupport::Absent,
            (Some(_), None) => GapSupport::Stores,
            (Some(_), Some(_)) => GapSupport::Compacts,
        }
    }

    pub(crate) fn next_sequence(&mut self) -> u64 {
        self.sequence += 1;
        self.sequence
    }

    /// A sequence that no position sent so far exceeds.
    pub(crate) fn last_sequence(&self) -> u64 {
        self.sequence
    }

    /// How long a follower or a sync may take, if its amount of data explains `grace_ms`.
    pub(crate) fn timeout_ms(&self, grace_ms: u64) -> u64 {
        match self.lag_policy {
            LagPolicy::Fixed => self.lag_ms,
            LagPolicy::Adaptive => self.lag_ms + grace_ms,
        }
    }

    /// Whether a follower is to leave the ISRs for being slow, although it is within the lag limit.
    pub(crate) fn is_outlier(&self, node: u32) -> bool {
        self.lag_policy == LagPolicy::Adaptive
            && self.contacts.is_slow(node, self.now_ms)
            && !mutant!(KeepsOutliers)
    }

    /// Records that broker `node` has just held up a shard, or has paused, for `length_ms`.
    pub(crate) fn record_stall(&mut self, node: u32, length_ms: u64) {
        let wait = Wait {
            began_ms: self.now_ms.saturating_sub(length_ms),
            ended_ms: self.now_ms,
        };
        let tolerated_ms = TOLERATED_MS.max(self.silences.limit_ms.unwrap_or(0));
        self.contacts.record_stall(node, wait, tolerated_ms);
    }

    /// How a follower is heard, as far as that may take it out of the ISRs within the lag limit.
    pub(crate) fn presence(&self, node: u32) -> Presence {
        if self.lag_policy == LagPolicy::Adaptive && self.crashes.has_crashed(node) {
            return Presence::Crashed;
        }
        self.silences.presence(node)
    }

    /// Whether even the leaders of idle shards may have to act, because a peer has crashed, is silent or is slow.
    pub(crate) fn concerns_all_leaders(&self) -> bool {
        self.crashes.crashed_members().next().is_some()
            || self.silences.silent().next().is_some()
            || self.contacts.slow(self.now_ms).next().is_some()
    }

    pub(crate) fn peer(&self, node: u32) -> Peer {
        self.peers.get(&node).copied().unwrap_or_default()
    }

    /// Whether the last layout shows this broker as shutting down.
    pub(crate) fn is_stopping(&self) -> bool {
        self.peer(self.me.node).is_stopping
    }
}
