//! The one list of filters that say whether a broker may take a replica, a leadership or the ownership of a shard.
//!
//! `apply`, the checkers, `explain` and the simulations evaluate it for one shard at a time. The planners evaluate it
//! once per broker and class of groups, and then count down the [`Spare`].
//!
//! Logs are replayed through this list, and a refusal names the first filter that rejects. So the order is fixed, and a
//! new filter must pass in every state that a released version can reach.

use crate::entity::*;
use crate::reply::Constraint;

/// The role for which a broker is considered in a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Duty {
    /// A holder of its data.
    Replica,
    /// The leader of a replicated shard.
    Leader,
    /// The leader of a shard of an assignment group.
    Owner,
}

/// How strictly a filter applies to a duty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Force {
    Off,
    /// A failover overrides it rather than leave a shard without a leader.
    Soft,
    Hard,
}

/// A filter's name, its force for each [`Duty`], and the function that says whether it rejects a candidate.
struct Filter(Constraint, [Force; 3], fn(&Candidate<'_>) -> bool);

#[rustfmt::skip]
const FILTERS: &[Filter] = {
    use Constraint::*;
    use Force::*;
    &[
        //                 replica leader owner
        Filter(HasReplica,   [Hard, Off,  Off ], |to| to.relation.has_replica),
        Filter(LeadsAlready, [Off,  Hard, Hard], |to| to.relation.leads),
        Filter(NoReplica,    [Off,  Hard, Off ], |to| to.relation.lacks_data),
        Filter(NotInSync,    [Off,  Hard, Off ], |to| to.relation.lags),
        Filter(Hidden,       [Hard, Hard, Hard], |to| to.broker.run.hidden),
        Filter(Ephemeral,    [Hard, Off,  Off ], |to| to.needs_storage && to.broker.is_ephemeral),
        Filter(CannotSeal,   [Hard, Off,  Off ], |to| to.is_elastic && !to.broker.seals_shards),
        Filter(NotServing,   [Hard, Hard, Hard], |to| to.broker.liveness != Liveness::Serving),
        Filter(Stopping,     [Hard, Hard, Hard], |to| to.broker.stopping),
        Filter(Draining,     [Hard, Soft, Hard], |to| to.broker.draining),
        Filter(Maintenance,  [Hard, Soft, Hard], |to| to.broker.maintenance.is_some()),
        Filter(Cordoned,     [Hard, Off,  Hard], |to| to.broker.cordoned),
        Filter(ReplicaCap,   [Hard, Off,  Soft], |to| !to.spare.has_replica()),
        Filter(Labels,       [Hard, Off,  Hard], |to| !to.rules.allows(&to.broker.labels)),
        Filter(DiskFull,     [Hard, Off,  Off ], |to| to.is_disk_full),
        Filter(Domain,       [Hard, Off,  Off ], |to| to.relation.breaks_spread),
        Filter(LeaderCap,    [Off,  Soft, Soft], |to| !to.spare.has_leader()),
        Filter(LeaderZone,   [Off,  Soft, Soft], |to| to.relation.is_led_in_zone && !to.is_preferred()),
        Filter(Suspect,      [Soft, Soft, Soft], |to| to.is_suspect),
    ]
};

static NO_RULES: Rules = Rules {
    require: Vec::new(),
    forbid: Vec::new(),
    leader_zones: Vec::new(),
};

/// What the filters know about a broker.
#[derive(Clone, Copy)]
pub struct Candidate<'a> {
    pub broker: &'a Broker,
    pub(crate) rules: &'a Rules,
    /// The room that the broker's caps leave.
    pub spare: Spare,
    /// Whether the shard needs a disk, and that of the broker is above a watermark.
    pub(crate) is_disk_full: bool,
    /// Whether the shard has data.
    pub needs_storage: bool,
    pub(crate) is_elastic: bool,
    /// Whether a suspicion counts against it.
    pub is_suspect: bool,
    /// How it relates to the shard.
    pub relation: Relation,
}

/// How a broker relates to one shard. The default passes every filter.
#[derive(Clone, Copy, Default)]
pub struct Relation {
    pub(crate) has_replica: bool,
    /// The broker leads the shard.
    pub leads: bool,
    /// The broker has no replica, or only a learner.
    pub(crate) lacks_data: bool,
    /// The broker's replica is not in sync.
    pub lags: bool,
    /// The spread is strict, and the broker's failure domain has its share of the replicas.
    pub(crate) breaks_spread: bool,
    /// The shard's leader is in a preferred zone, and may stay.
    pub is_led_in_zone: bool,
}

/// The room that the caps of a broker leave; negative above a cap.
#[derive(Clone, Copy, Debug)]
pub struct Spare {
    /// The number of further replicas.
    pub replicas: i64,
    /// The number of further leaderships.
    pub leaders: i64,
}

impl Spare {
    /// More than any count, and far from overflowing.
    const UNLIMITED: i64 = i64::MAX / 2;

    /// The room that `caps` leave on a broker with these counts.
    pub fn of(caps: Caps, replicas: u32, leaders: u32) -> Spare {
        let left =
            |cap: Option<u32>, count| cap.map_or(Spare::UNLIMITED, i64::from) - i64::from(count);
        Spare {
            replicas: left(caps.replicas, replicas),
            leaders: left(caps.leaders, leaders),
        }
    }

    /// Whether one more replica fits.
    pub fn has_replica(self) -> bool {
        self.replicas > 0
    }

    /// Whether one more leadership fits.
    pub fn has_leader(self) -> bool {
        self.leaders > 0
    }
}

impl Duty {
    /// The duty of the broker that leads a shard of such a group.
    pub fn leading(options: &GroupOptions) -> Duty {
        match options.mode {
            GroupMode::Replicated => Duty::Leader,
            GroupMode::Assignment => Duty::Owner,
        }
    }
}

impl<'a> Candidate<'a> {
    /// A broker for any shard with these rules, whatever it holds already.
    pub fn new(broker: &'a Broker, rules: &'a Rules) -> Candidate<'a> {
        Candidate {
            broker,
            rules,
            spare: Spare::of(Caps::default(), 0, 0),
            is_disk_full: false,
            needs_storage: false,
            is_elastic: false,
            is_suspect: broker.suspicion.is_some(),
            relation: Relation::default(),
        }
    }

    /// A broker for any shard of a group with these options.
    pub fn for_group(broker: &'a Broker, options: &'a GroupOptions) -> Candidate<'a> {
        Candidate {
            needs_storage: !options.is_assignment(),
            is_elastic: options.is_elastic,
            ..Candidate::new(broker, &options.rules)
        }
    }

    /// A broker for any shard of a group without rules.
    pub fn without_rules(broker: &'a Broker) -> Candidate<'a> {
        Candidate::new(broker, &NO_RULES)
    }

    /// Ignores a suspicion, for work that a suspect takes if no other broker can.
    pub fn if_need_be(self) -> Candidate<'a> {
        Candidate {
            is_suspect: false,
            ..self
        }
    }

    /// Applies its caps to these counts.
    pub fn holding(self, replicas: u32, leaders: u32) -> Candidate<'a> {
        let spare = Spare::of(self.broker.caps, replicas, leaders);
        Candidate { spare, ..self }
    }

    /// Whether it is in one of the group's preferred zones, or the group has none.
    pub fn is_preferred(&self) -> bool {
        self.rules.prefers(&self.broker.labels)
    }

    /// Whether a leadership on this broker may go only to a preferred zone.
    pub fn keeps_lead_in_zone(&self) -> bool {
        self.broker.keeps_leaders() && self.is_preferred() && self.rules.allows(&self.broker.labels)
    }

    /// The first filter that rejects it.
    #[inline(always)]
    pub fn constraint(&self, duty: Duty) -> Option<Constraint> {
        for Filter(name, forces, rejects) in FILTERS {
            if forces[duty as usize] != Force::Off && rejects(self) {
                return Some(*name);
            }
        }
        None
    }

    /// Whether no filter rejects it.
    pub fn passes(&self, duty: Duty) -> bool {
        self.constraint(duty).is_none()
    }

    /// Whether it passes all filters but those that only wait for the broker to return or to recover.
    pub fn passes_once_back(&self, duty: Duty) -> bool {
        use Constraint::*;
        FILTERS.iter().all(|Filter(name, forces, rejects)| {
            matches!(name, NotServing | Stopping | Maintenance | Suspect)
                || forces[duty as usize] == Force::Off
                || !rejects(self)
        })
    }

    /// The force of the strongest filter that rejects it. Inlined, to skip the filters of other duties.
    #[inline(always)]
    pub(super) fn objection(&self, duty: Duty) -> Force {
        let mut strongest = Force::Off;
        for Filter(_, forces, rejects) in FILTERS {
            match forces[duty as usize] {
                Force::Hard if rejects(self) => return Force::Hard,
                Force::Soft if rejects(self) => strongest = Force::Soft,
                _ => {}
            }
        }
        strongest
    }
}
