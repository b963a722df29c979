//! The one ranking of the brokers that the filters leave. `apply` knows no load, so it ranks all of them as idle.

use super::filters::{Candidate, Duty, Force};
use crate::entity::{Broker, Symptom};
use mutants::mutant;
use std::cmp::Ordering;

/// Lower is better, and the first field that differs decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rank {
    /// Why it is suspect.
    pub(crate) symptom: Option<Symptom>,
    /// Only a failover may choose the broker.
    pub is_last_resort: bool,
    /// The shard would take it above a low watermark, which also only a failover may do.
    pub lacks_room: bool,
    /// The broker would lead outside the group's preferred zones.
    pub is_outside_zones: bool,
    /// The highest utilization that the shard would raise.
    pub utilization: u64,
    fill: Fill,
}

/// A count divided by a weight, compared exactly.
#[derive(Clone, Copy, Debug, Eq)]
struct Fill {
    count: u32,
    weight: u32,
}

impl Rank {
    /// `count` is the broker's number of replicas or of leaderships.
    pub fn new(broker: &Broker, utilization: u64, count: u32) -> Rank {
        let weight = broker.weight;
        Rank {
            symptom: broker.symptom(),
            is_last_resort: false,
            lacks_room: false,
            is_outside_zones: false,
            utilization,
            fill: Fill { count, weight },
        }
    }
}

impl Candidate<'_> {
    /// The broker's rank as the next leader or owner, if it leads `leaders` shards now. `None` if not even a failover
    /// may choose it.
    #[inline(always)]
    pub fn rank(&self, duty: Duty, leaders: u32) -> Option<Rank> {
        let objection = self.objection(duty);
        let is_possible = objection != Force::Hard || mutant!(SuccessorUnchecked);
        is_possible.then(|| Rank {
            is_last_resort: objection != Force::Off,
            is_outside_zones: !self.is_preferred(),
            ..Rank::new(self.broker, 0, leaders)
        })
    }
}

impl Ord for Fill {
    fn cmp(&self, other: &Fill) -> Ordering {
        let own = u64::from(self.count) * u64::from(other.weight);
        own.cmp(&(u64::from(other.count) * u64::from(self.weight)))
    }
}

impl PartialOrd for Fill {
    fn partial_cmp(&self, other: &Fill) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Fill {
    fn eq(&self, other: &Fill) -> bool {
        self.cmp(other).is_eq()
    }
}
