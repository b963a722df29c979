//! The placement services, on domain types. gRPC and REST convert their messages and call the same method, which looks
//! up names, applies defaults and writes the audit log.
//!
//! A method that reads takes a `view`, which converts an entity while the state is locked, so nothing is copied twice.

pub mod brokers;
mod bulk;
mod clashes;
pub mod clusters;
pub mod consumer_groups;
pub mod consumers;
pub mod elastic;
pub mod following;
pub mod group_data;
mod group_updates;
pub mod groups;
pub mod health;
mod ignored_settings;
pub mod leader;
pub mod load;
pub mod lookup;
mod lost_groups;
pub mod moves;
pub mod names;
mod old_owners;
pub(crate) mod ownership;
pub(crate) mod plain_text;
pub mod planning;
pub mod plans;
pub mod readiness;
pub mod recovery;
mod redis_groups;
pub mod registration;
pub(crate) mod shard_counts;
pub mod shard_problems;
pub mod shards;
pub mod store;
pub mod subscription;

use super::controller::Controller;
use config::PlacementConfig;
use frontend::error::ServiceError;
use frontend::members::formats::Gate;
use frontend::raft::{Deadline, Raft};
use std::sync::Arc;
use tokio::sync::Semaphore;

pub type Result<T> = std::result::Result<T, ServiceError>;

/// A result with the revision at which it was read or written.
pub type Versioned<T> = (T, u64);

/// Default weight of a broker.
pub(crate) const WEIGHT: u32 = rest_types::brokers::WEIGHT;

/// What the services of one member are built on.
pub struct Placement {
    pub raft: Arc<Raft>,
    pub gate: Arc<Gate>,
    pub controller: Arc<Controller>,
    pub config: PlacementConfig,
    /// Allows one planner run at a time, since it occupies a whole core.
    pub planning: Arc<Semaphore>,
}

impl Placement {
    /// The services for a request that ends at `deadline`.
    pub fn services(&self, deadline: Deadline) -> Services<'_> {
        Services {
            placement: self,
            deadline,
            is_linearizable: true,
        }
    }
}

/// Builds the services for one request. Each holds the parts that it uses.
#[derive(Clone, Copy)]
pub struct Services<'a> {
    placement: &'a Placement,
    deadline: Deadline,
    is_linearizable: bool,
}

macro_rules! services {
    ($($name:ident: $module:ident::$service:ident { $($part:ident),* })*) => {
        impl<'a> Services<'a> {$(
            pub fn $name(self) -> $module::$service<'a> {
                $module::$service { $($part: self.$part()),* }
            }
        )*}
    };
}

services! {
    clusters: clusters::Clusters { store, leader }
    brokers: brokers::Brokers { store, leader }
    registration: registration::Registration { store, leader, clusters }
    groups: groups::Groups { store, leader, load, clusters }
    group_data: group_data::GroupReports { store, leader, load }
    shards: shards::Shards { store, leader, load, elastic }
    readiness: readiness::ShardReports { store, leader }
    consumers: consumers::Consumers { store, leader }
    consumer_groups: consumer_groups::ConsumerGroups { store, leader }
    elastic: elastic::Elastic { store, leader }
    lookup: lookup::Lookup { store }
    recovery: recovery::Recovery { store, leader }
    moves: moves::Moves { store, load }
    plans: plans::Plans { store }
    planner: planning::Planner { store, load, planning }
    load: load::Load { store, leader }
    health: health::Health { store, leader, load }
}

impl<'a> Services<'a> {
    /// Makes reads skip the read barrier, for a caller that has checked the age of the local state itself.
    pub fn without_barrier(self) -> Services<'a> {
        Services {
            is_linearizable: false,
            ..self
        }
    }

    pub fn store(self) -> store::Store<'a> {
        store::Store {
            raft: &self.placement.raft,
            gate: &self.placement.gate,
            is_linearizable: self.is_linearizable,
            deadline: self.deadline,
        }
    }

    pub fn leader(self) -> leader::Leader<'a> {
        leader::Leader {
            raft: &self.placement.raft,
            controller: &self.placement.controller,
            config: &self.placement.config,
            deadline: self.deadline,
        }
    }

    fn planning(self) -> &'a Arc<Semaphore> {
        &self.placement.planning
    }
}

/// The beginning of a list.
pub struct Page<T> {
    pub items: Vec<T>,
    /// Whether the list goes on.
    pub more: bool,
}

impl<T> Page<T> {
    pub fn of(items: impl IntoIterator<Item = T>, limit: usize) -> Page<T> {
        let mut items = items.into_iter();
        Page {
            items: items.by_ref().take(limit).collect(),
            more: items.next().is_some(),
        }
    }
}
