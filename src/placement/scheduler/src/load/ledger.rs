//! The last sample of a cluster's load, brought up to date with what has moved since. The checkers decide by it.

mod room;

use super::scale::Scale;

use super::snapshot::{BrokerLoad, Snapshot};
use super::{FULL, PERCENT};
use placement_model::State;
use placement_model::entity::*;
use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::sync::Arc;

/// What the Raft leader knows about the load of a cluster.
#[derive(Clone, Debug, Default)]
pub enum Figures {
    /// No broker has ever reported its load. Every replica fits everywhere, and counts decide.
    #[default]
    Unmeasured,
    /// This leader has not taken a sample yet.
    Awaited,
    /// The last sample.
    Sampled(Arc<Snapshot>),
}

/// The bytes that have started to move to and from a broker since the sample.
#[derive(Clone, Copy, Default)]
struct Booked {
    arriving: Resources,
    is_size_unknown: bool,
    leaving: Resources,
}

/// A broker's current usage and counts.
#[derive(Clone, Copy, Default)]
pub(crate) struct Tally {
    used: Resources,
    pub(crate) replicas: u32,
    pub(crate) leaders: u32,
}

#[derive(Clone)]
pub struct Ledger<'a> {
    state: &'a State,
    cluster: ClusterId,
    figures: &'a Figures,
    booked: BTreeMap<BrokerId, Booked>,
    /// The memory of each replica that this pass has changed.
    promised: BTreeMap<(ShardId, BrokerId), u64>,
    /// The memory that has moved between the sample and this pass. Computed when first needed.
    shifted: OnceCell<BTreeMap<BrokerId, Booked>>,
    /// Computed when first needed, because it visits every shard.
    tallies: OnceCell<BTreeMap<BrokerId, Tally>>,
    /// The average of the measured shards, which stands in for the others.
    typical: OnceCell<ShardLoad>,
}

impl<'a> Ledger<'a> {
    pub(crate) fn new(state: &'a State, cluster: ClusterId, figures: &'a Figures) -> Ledger<'a> {
        let mut ledger = Ledger {
            state,
            cluster,
            figures,
            booked: BTreeMap::new(),
            promised: BTreeMap::new(),
            shifted: OnceCell::new(),
            tallies: OnceCell::new(),
            typical: OnceCell::new(),
        };
        let last = ledger.snapshot().map(|it| it.layout.last_operator);
        let newer = state.operators().rev();
        for operator in newer.take_while(|it| last.is_some_and(|last| it.id > last)) {
            let group = state.group(operator.shard.group);
            let is_here = group.is_some_and(|group| group.cluster == cluster);
            if is_here && matches!(operator.progress, Progress::Running | Progress::Done) {
                ledger.book_copy(operator.shard, operator.from, operator.to);
            }
        }
        ledger
    }

    fn snapshot(&self) -> Option<&'a Snapshot> {
        match self.figures {
            Figures::Sampled(snapshot) => Some(snapshot),
            Figures::Unmeasured | Figures::Awaited => None,
        }
    }

    fn broker(&self, node: BrokerId) -> Option<(&'a BrokerLoad, &'a LoadSettings)> {
        let snapshot = self.snapshot()?;
        let broker = &snapshot.brokers[snapshot.layout.broker(node)?];
        Some((broker, snapshot.settings()))
    }

    /// The size of a replica, in bytes.
    pub fn size(&self, shard: ShardId) -> Option<u64> {
        let snapshot = self.snapshot()?;
        snapshot.measured[snapshot.layout.position(shard)?].size
    }

    /// Whether choices go by load, and not only by counts.
    pub(crate) fn is_by_load(&self) -> bool {
        self.snapshot().is_some() && self.state.is_balanced_by_load(self.cluster)
    }

    /// The load of a shard, or of a typical one if it was never measured.
    pub(crate) fn load(&self, shard: ShardId) -> ShardLoad {
        let Some(snapshot) = self.snapshot() else {
            return ShardLoad::default();
        };
        match snapshot.layout.position(shard) {
            Some(at) if snapshot.measured[at].has_rates => snapshot.loads[at],
            _ => *self.typical.get_or_init(|| typical_load(snapshot)),
        }
    }

    /// The load that the leadership of a shard adds to the broker that takes it over.
    pub(crate) fn leadership(&self, shard: ShardId) -> Resources {
        let load = self.load(shard);
        match self.state.options(shard.group).mode {
            GroupMode::Replicated => load.leader - load.follower,
            GroupMode::Assignment => load.leader,
        }
    }

    /// The utilization that an amount causes on an average broker, in parts per million.
    pub(crate) fn weigher(&self) -> impl Fn(Resources) -> u64 + use<> {
        let scale = Scale::new(self.snapshot().map(|it| it.capacity).unwrap_or_default());
        move |amount| scale.utilization(amount).peak()
    }

    pub(crate) fn tally(&self, node: BrokerId) -> Tally {
        let tallies = self.tallies.get_or_init(|| self.count());
        tallies.get(&node).copied().unwrap_or_default()
    }

    fn count(&self) -> BTreeMap<BrokerId, Tally> {
        let brokers = self.state.broker_entries(self.cluster).map(|entry| {
            let other = self.broker(entry.node.id).map(|(broker, _)| broker.other());
            let tally = Tally {
                used: other.unwrap_or_default(),
                replicas: entry.broker_counts.replicas,
                leaders: entry.broker_counts.leaders,
            };
            (entry.node.id, tally)
        });
        let mut tallies: BTreeMap<BrokerId, Tally> = brokers.collect();
        let shards = self
            .is_by_load()
            .then(|| self.state.walk(self.cluster, None));
        for (cursor, shard) in shards.into_iter().flatten() {
            let load = self.load(cursor.shard);
            for slot in shard.slots() {
                let leads = shard.is_led_by(slot.node);
                let load = if leads { load.leader } else { load.follower };
                (tallies.entry(slot.node)).and_modify(|it| it.used = it.used + load);
            }
        }
        tallies
    }

    /// The highest utilization that `added` would raise on a broker. All idle brokers rank equal, so that counts decide
    /// among them, and one whose utilization is unknown ranks as full.
    pub(crate) fn utilization_with(&self, node: BrokerId, shard: ShardId, added: Resources) -> u64 {
        let Some(snapshot) = self.snapshot().filter(|_| self.is_by_load()) else {
            return 0;
        };
        let known = snapshot.layout.broker(node);
        let is_blind = |at| {
            snapshot.is_blind(at, added)
                && snapshot
                    .layout
                    .position(shard)
                    .is_none_or(|shard| snapshot.is_blind_to(at, shard, added))
        };
        let Some(at) = known.filter(|at| !is_blind(*at)) else {
            return FULL;
        };
        let used = self.tally(node).used + added;
        let raised = Resources::from_fn(|it| used[it] * u64::from(added[it] > 0));
        let utilization = Scale::new(snapshot.brokers[at].capacity).utilization(raised);
        (utilization.peak()).max(u64::from(snapshot.settings().idle_percent) * PERCENT)
    }

    /// Accounts for a replica move. The source gains no room until it reports that the replica is deleted.
    pub(crate) fn book_move(
        &mut self,
        shard: ShardId,
        from: Option<BrokerId>,
        to: Option<BrokerId>,
    ) {
        self.book_copy(shard, from, to);
        let memory = self.memory_of_replacement(shard, from);
        self.promise(shard, from, 0);
        self.promise(shard, to, memory);
        if let Some(to) = to.filter(|_| self.tallies.get().is_some()) {
            self.add(to, self.load(shard).follower, (1, 0));
        }
    }

    /// Accounts for a new leader or owner.
    pub(crate) fn book_leader(&mut self, shard: ShardId, to: BrokerId) {
        let replicas = u32::from(self.state.options(shard.group).is_assignment());
        self.add(to, self.leadership(shard), (replicas, 1));
        self.promise_lead(shard, to);
    }

    fn add(&mut self, node: BrokerId, load: Resources, (replicas, leaders): (u32, u32)) {
        if let Some(tally) = self.tallies.get_mut().and_then(|it| it.get_mut(&node)) {
            tally.used = tally.used + load;
            tally.replicas += replicas;
            tally.leaders += leaders;
        }
    }
}

fn typical_load(snapshot: &Snapshot) -> ShardLoad {
    let shards = snapshot.loads.iter().zip(&snapshot.measured);
    let known = shards.filter_map(|(load, measured)| measured.has_rates.then_some(load));
    let count = known.clone().count().max(1) as u64;
    let average = |role: fn(&ShardLoad) -> Resources| {
        let total = known
            .clone()
            .map(role)
            .fold(Resources::default(), |sum, it| sum + it);
        Resources::from_fn(|it| total[it] / count)
    };
    ShardLoad {
        leader: average(|load| load.leader),
        follower: average(|load| load.follower),
    }
}
