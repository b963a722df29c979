//! The placement that the load planner changes, with the load of each broker and the constraints on each change.

use super::eligibility::Eligibility;
use super::scale::Scale;
use super::sizes::{Room, SIZES, clearly_below};
use super::snapshot::Snapshot;
use placement_model::constraints::{Candidate, Duty, Spare};
use placement_model::entity::*;
use placement_model::unlogged::load::Freshness;
use smallvec::SmallVec;
use std::collections::BTreeMap;

#[derive(Clone)]
pub(super) struct Model<'a> {
    pub(super) snapshot: &'a Snapshot,
    pub(super) brokers: Vec<ModelBroker>,
    pub(super) classes: Vec<Eligibility>,
    pub(super) shards: Vec<Placement>,
    /// The replica moves of each shard, in order, as source and target.
    pub(super) copies: BTreeMap<u32, Vec<(u32, u32)>>,
    /// The leader of each shard with `copies`, just before the first of them.
    pub(super) interim_leaders: BTreeMap<u32, Option<u32>>,
    /// The changes made so far.
    pub(super) steps: Vec<Shift>,
    /// Whether shards in their cooldown stay where they are, and nothing is copied while a broker is expected.
    pub(super) is_patient: bool,
    /// Whether a replica that leaves a broker makes room there. The moves are then safe only in several plans.
    pub(super) counts_departures: bool,
    /// Whether the steps gain nothing by themselves, and make room for those of a later plan.
    pub(super) only_makes_room: bool,
    /// Whether a replica may go to a failure domain that has its share, unless the spread is strict.
    pub(super) may_crowd: bool,
    /// Whether a broker has just arrived or is expected back.
    pub(super) expects_broker: bool,
}

#[derive(Clone)]
pub(super) struct ModelBroker {
    /// 0 for the resources that it does not measure. It gets no more of those than it has.
    pub(super) capacity: Resources,
    pub(super) scale: Scale,
    pub(super) used: Resources,
    /// Whether it is serving, not draining, and has fresh reports. Only such brokers are balanced.
    pub(super) is_member: bool,
    /// Whether it is down or draining.
    pub(super) leaves: bool,
    /// Whether it measures every resource that any broker does.
    measures_all: bool,
    /// Whether it takes new shards, given room.
    pub(super) may_receive: bool,
    /// By resource; unused for a rate.
    headrooms: [Headroom; Resource::COUNT],
    /// The first broker with the same address.
    clash: Option<BrokerId>,
    pub(super) spare: Spare,
    pub(super) leaders: u32,
    /// The shards that it holds or has held, by index.
    pub(super) hosted: Vec<u32>,
}

/// What a broker may still receive of one size.
#[derive(Clone, Copy)]
struct Headroom {
    /// `None` above the low watermark. Departures do not add to it, so that the moves are safe in any order.
    bytes: Option<u64>,
    /// The low watermark in bytes; `None` if the room is unknown or unlimited.
    low: Option<u64>,
}

#[derive(Clone)]
pub(super) struct Placement {
    pub(super) replicas: SmallVec<u32, 4>,
    pub(super) leader: Option<u32>,
}

/// A change of one shard between two brokers.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shift {
    pub(super) shard: u32,
    pub(super) from: u32,
    pub(super) to: u32,
    /// Whether only the leadership moves, between two replicas. Otherwise a replica moves with its role.
    pub(super) is_transfer: bool,
}

impl<'a> Model<'a> {
    pub(super) fn new(snapshot: &'a Snapshot) -> Model<'a> {
        let layout = &snapshot.layout;
        let brokers = brokers(snapshot);
        let classes = layout.classes.iter();
        let classes = classes.map(|class| Eligibility::new(class, &layout.nodes));
        let shards = layout.shards.iter().map(|shard| Placement {
            replicas: shard.replicas.clone(),
            leader: shard.leader,
        });
        let mut model = Model {
            snapshot,
            brokers,
            classes: classes.collect(),
            shards: shards.collect(),
            copies: BTreeMap::new(),
            interim_leaders: BTreeMap::new(),
            steps: Vec::new(),
            is_patient: false,
            counts_departures: false,
            only_makes_room: false,
            may_crowd: false,
            expects_broker: !layout.is_stable || snapshot.starting().is_some(),
        };
        for (shard, row) in (0..).zip(&layout.shards) {
            for node in &row.replicas {
                let load = model.load_on(shard, *node);
                let broker = &mut model.brokers[*node as usize];
                broker.used = broker.used + load;
                broker.spare.replicas -= 1;
                broker.spare.leaders -= i64::from(row.leader == Some(*node));
                broker.leaders += u32::from(row.leader == Some(*node));
                broker.hosted.push(shard);
            }
        }
        model
    }

    #[inline]
    pub(super) fn broker(&self, node: u32) -> &ModelBroker {
        &self.brokers[node as usize]
    }

    /// The brokers that are balanced.
    pub(super) fn members(&self) -> impl Iterator<Item = u32> {
        (0..self.brokers.len() as u32).filter(|node| self.broker(*node).is_member)
    }

    #[inline]
    pub(super) fn class(&self, shard: u32) -> &Eligibility {
        &self.classes[self.snapshot.layout.shards[shard as usize].class as usize]
    }

    #[inline]
    pub(super) fn load(&self, shard: u32) -> &ShardLoad {
        &self.snapshot.loads[shard as usize]
    }

    #[inline]
    pub(super) fn leads(&self, shard: u32, node: u32) -> bool {
        self.shards[shard as usize].leader == Some(node)
    }

    #[inline]
    pub(super) fn holds(&self, shard: u32, node: u32) -> bool {
        self.shards[shard as usize].replicas.contains(&node)
    }

    /// The load of a shard on a broker that holds it.
    #[inline]
    pub(super) fn load_on(&self, shard: u32, node: u32) -> Resources {
        if self.leads(shard, node) {
            self.load(shard).leader
        } else {
            self.load(shard).follower
        }
    }

    /// Whether a plan may change the shard at all.
    #[inline]
    pub(super) fn is_movable(&self, shard: u32) -> bool {
        let row = &self.snapshot.layout.shards[shard as usize];
        let measured = &self.snapshot.measured[shard as usize];
        let is_known = measured.has_rates && !measured.awaits_memory && !measured.must_rest;
        row.is_steady && is_known && !(row.is_cooling && self.is_patient)
    }

    /// Whether the shift keeps the rules, caps, watermarks and spread, and its effect on the target is known.
    pub(super) fn allows(&self, shift: Shift) -> bool {
        self.allows_in_exchange(shift, &Resources::ZERO, false)
    }

    /// Whether a shift is allowed if its target gives away the sizes in `freed` in exchange, and perhaps a slot.
    pub(super) fn allows_in_exchange(
        &self,
        shift: Shift,
        freed: &Resources,
        frees_slot: bool,
    ) -> bool {
        let Shift {
            shard, from, to, ..
        } = shift;
        let (class, target) = (self.class(shard), self.broker(to));
        let keeps_zone = class.is_preferred[to as usize] || !class.is_preferred[from as usize];
        let mut spare = target.spare;
        spare.replicas += i64::from(frees_slot);
        spare.leaders += i64::from(frees_slot);
        let may_lead = class.may_lead[to as usize] && spare.has_leader() && keeps_zone;
        if !target.is_member
            || !class.is_allowed[to as usize]
            || self.leads(shard, from) && !may_lead
        {
            return false;
        }
        let is_possible = if shift.is_transfer {
            from != to && self.is_in_sync(shard, to)
        } else {
            class.may_hold[to as usize]
                && spare.has_replica()
                && !self.holds(shard, to)
                && (class.is_assignment || self.has_disk_for(shift, freed) && self.may_copy(shift))
        };
        is_possible && !self.is_blind(shift) && self.has_memory_for(shift, freed)
    }

    /// Whether a replica is in sync, or will be once the plan has copied it.
    pub(super) fn is_in_sync(&self, shard: u32, node: u32) -> bool {
        let row = &self.snapshot.layout.shards[shard as usize];
        let at = row.replicas.iter().position(|it| *it == node);
        at.is_none_or(|at| row.in_sync >> at & 1 == 1)
    }

    /// Whether the effect of a shift on its target is unknown.
    #[inline]
    pub(super) fn is_blind(&self, shift: Shift) -> bool {
        !self.broker(shift.to).measures_all
            && self
                .snapshot
                .is_blind_to(shift.to as usize, shift.shard as usize, self.added(shift))
    }

    /// The load that a shift adds to its target.
    #[inline]
    pub(super) fn added(&self, shift: Shift) -> Resources {
        let given = self.load_on(shift.shard, shift.from);
        if shift.is_transfer {
            given - self.load(shift.shard).follower
        } else {
            given
        }
    }

    fn has_disk_for(&self, shift: Shift, freed: &Resources) -> bool {
        let size = self.snapshot.measured[shift.shard as usize].size;
        size.is_some_and(|bytes| self.has_room(shift.to, Resource::Disk, bytes, freed))
    }

    pub(super) fn has_memory_for(&self, shift: Shift, freed: &Resources) -> bool {
        self.snapshot.capacity.memory == 0
            || self.has_room(shift.to, Resource::Memory, self.added(shift).memory, freed)
    }

    fn has_room(&self, to: u32, size: Resource, bytes: u64, freed: &Resources) -> bool {
        let target = self.broker(to);
        let headroom = target.headrooms[size as usize];
        if self.counts_departures && headroom.low.is_some() {
            bytes <= freed[size].saturating_add(target.room_after_departures(size).unwrap_or(0))
        } else {
            Some(bytes) <= headroom.bytes
        }
    }

    /// Whether any replica is too large for the room of any broker.
    pub(super) fn lacks_room(&self) -> bool {
        let disk = self
            .snapshot
            .measured
            .iter()
            .filter_map(|shard| shard.size)
            .max();
        let memory = self
            .snapshot
            .loads
            .iter()
            .map(|load| load.leader.memory)
            .max();
        SIZES
            .into_iter()
            .zip([disk, memory])
            .any(|(size, largest)| {
                self.members()
                    .any(|broker| self.broker(broker).headrooms[size as usize].bytes < largest)
            })
    }

    /// Lets the brokers delete the replicas that have left, as they do between two plans.
    pub(super) fn free_departed(&mut self) {
        for broker in &mut self.brokers {
            for size in SIZES {
                if broker.headrooms[size as usize].low.is_some() {
                    broker.headrooms[size as usize].bytes = broker.room_after_departures(size);
                }
            }
        }
    }

    /// Whether a replica move keeps the spread, and neither repeats nor undoes a copy.
    fn may_copy(
        &self,
        Shift {
            shard, from, to, ..
        }: Shift,
    ) -> bool {
        let (layout, class) = (&self.snapshot.layout, self.class(shard));
        let row = &layout.shards[shard as usize];
        let domain = class.domains[to as usize];
        let is_spread = domain == class.domains[from as usize]
            || self.in_domain(shard, domain) < class.per_domain
            || self.may_crowd && !class.is_strict;
        let clashes = self.broker(to).clash.is_some_and(|clash| {
            let mut holders = row
                .replicas
                .iter()
                .chain(&self.shards[shard as usize].replicas);
            holders.any(|node| self.broker(*node).clash == Some(clash))
        });
        let waits =
            layout.is_repairing || self.is_patient && (self.expects_broker || !row.is_healthy);
        let crowds_host = self.on_host(shard, to, from) > self.on_host(shard, from, from);
        is_spread
            && (!crowds_host || self.may_crowd)
            && !clashes
            && !waits
            && row.replicas.contains(&from)
            && !row.replicas.contains(&to)
    }

    /// The number of a shard's replicas in a failure domain.
    pub(super) fn in_domain(&self, shard: u32, domain: u32) -> usize {
        let domains = &self.class(shard).domains;
        let replicas = self.shards[shard as usize].replicas.iter();
        replicas
            .filter(|it| domains[**it as usize] == domain)
            .count()
    }

    /// The number of a shard's replicas on the host of `broker`, without the one on `except`.
    pub(super) fn on_host(&self, shard: u32, broker: u32, except: u32) -> usize {
        let hosts = &self.class(shard).hosts;
        let Some(host) = hosts.get(broker as usize) else {
            return 0;
        };
        let replicas = self.shards[shard as usize].replicas.iter();
        replicas
            .filter(|replica| **replica != except && hosts[**replica as usize] == *host)
            .count()
    }

    /// The load of the source and of the target after a shift.
    #[inline]
    pub(super) fn used_after(&self, shift: Shift) -> [Resources; 2] {
        let given = self.load_on(shift.shard, shift.from);
        let taken = if shift.is_transfer {
            self.load(shift.shard).follower
        } else {
            Resources::default()
        };
        let (source, target) = (self.broker(shift.from), self.broker(shift.to));
        [source.used + taken - given, target.used + given - taken]
    }

    pub(super) fn apply(&mut self, shift: Shift) {
        let Shift {
            shard, from, to, ..
        } = shift;
        let (source, target) = (from as usize, to as usize);
        [self.brokers[source].used, self.brokers[target].used] = self.used_after(shift);
        let added = self.added(shift);
        for size in SIZES {
            let room = &mut self.brokers[target].headrooms[size as usize].bytes;
            *room = room.map(|room| room.saturating_sub(added[size]));
        }
        self.steps.push(shift);
        let leader = self.shards[shard as usize].leader;
        if self.leads(shard, from) {
            self.shards[shard as usize].leader = Some(to);
            self.brokers[source].spare.leaders += 1;
            self.brokers[target].spare.leaders -= 1;
            self.brokers[source].leaders -= 1;
            self.brokers[target].leaders += 1;
        }
        if shift.is_transfer {
            return;
        }
        let replicas = self.shards[shard as usize].replicas.iter_mut();
        replicas.filter(|it| **it == from).for_each(|it| *it = to);
        let broker = &mut self.brokers[target];
        broker.spare.replicas -= 1;
        broker.hosted.push(shard);
        if !self.class(shard).is_assignment {
            self.copies.entry(shard).or_default().push((from, to));
            self.interim_leaders.entry(shard).or_insert(leader);
        }
    }

    /// The utilization of each resource of each balanced broker, in descending order.
    pub(super) fn ranked(&self) -> Vec<u64> {
        let utilizations = self.members().map(|it| self.broker(it).utilization());
        let mut all: Vec<u64> = utilizations
            .flat_map(|own| Resource::ALL.map(|it| own[it]))
            .collect();
        all.sort_unstable_by(|a, b| b.cmp(a));
        all
    }

    /// The highest of them.
    pub(super) fn peak(&self) -> u64 {
        let peaks = self
            .members()
            .map(|it| self.broker(it).utilization().peak());
        peaks.max().unwrap_or(0)
    }
}

impl ModelBroker {
    #[inline]
    pub(super) fn utilization(&self) -> Resources {
        self.scale.utilization(self.used)
    }

    /// `None` if it would not have left the low watermark.
    fn room_after_departures(&self, size: Resource) -> Option<u64> {
        clearly_below(self.headrooms[size as usize].low?).checked_sub(self.used[size])
    }

    /// The broker's utilization with the load `used`; 0 for the resources that this load does not raise.
    #[inline]
    pub(super) fn raised(&self, used: Resources) -> Resources {
        let raised = Resources::from_fn(|it| used[it] * u64::from(used[it] > self.used[it]));
        self.scale.utilization(raised)
    }
}

/// The brokers without their shards.
fn brokers(snapshot: &Snapshot) -> Vec<ModelBroker> {
    let layout = &snapshot.layout;
    let rows = layout.nodes.iter().zip(&snapshot.brokers);
    let brokers = rows.enumerate().map(|(at, (node, broker))| {
        let leaves = node.liveness != Liveness::Serving || node.draining;
        let mut headrooms = broker.spaces.map(|space| {
            let (bytes, low) = match space.room {
                Room::Bytes(room) => (room, Some(space.low(snapshot.settings()))),
                Room::Unlimited => (u64::MAX, None),
                Room::Unknown(_) => (0, None),
            };
            Headroom {
                bytes: Some(bytes),
                low,
            }
        });
        if layout.watermarks[at] != Watermark::None {
            headrooms[Resource::Disk as usize].bytes = None;
        }
        ModelBroker {
            capacity: broker.capacity,
            scale: Scale::new(broker.capacity),
            used: broker.other(),
            is_member: !leaves && broker.reports == Freshness::Fresh,
            leaves,
            may_receive: Candidate::without_rules(node).passes(Duty::Replica),
            headrooms,
            measures_all: !snapshot.is_blind(at, snapshot.capacity),
            clash: layout.clashes.get(&node.id).copied(),
            spare: Spare::of(node.caps, 0, 0),
            leaders: 0,
            hosted: Vec::new(),
        }
    });
    brokers.collect()
}
