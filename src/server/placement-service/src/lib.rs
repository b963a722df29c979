//! The server's side of placement, with one folder for each subject.
//!
//! A subject's `service` looks up names, applies defaults and writes the audit log. Its `grpc` and `http` convert their
//! messages and call the same method. A method that reads takes a `view`, which converts an entity while the state is
//! locked, so nothing is copied twice.

pub mod brokers;
pub mod clusters;
pub mod consumers;
pub mod health;
pub mod load;
pub mod lookup;
pub mod plans;
pub mod shards;
pub mod topics;

mod bulk;
pub mod controller;
pub mod grpc;
pub mod http;
pub mod leader;
pub mod metrics;
pub mod names;
mod plain_text;
pub mod store;
pub mod unresponsive;

use crate::controller::Controller;
use config::PlacementConfig;
use frontend::error::ServiceError;
use frontend::members::formats::Gate;
use frontend::raft::{Deadline, Raft};
use std::sync::Arc;
use tokio::sync::Semaphore;

frontend::grpc_adapter!();
frontend::http_adapter!();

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
    ($($name:ident: $($path:ident)::+ { $($part:ident),* })*) => {
        impl<'a> Services<'a> {$(
            pub fn $name(self) -> $($path)::+<'a> {
                $($path)::+ { $($part: self.$part()),* }
            }
        )*}
    };
}

services! {
    clusters: clusters::service::Clusters { store, leader }
    brokers: brokers::service::Brokers { store, leader }
    registration: brokers::registration::Registration { store, leader, clusters }
    groups: topics::service::Groups { store, leader, load, clusters }
    group_data: topics::data::GroupReports { store, leader, load }
    shards: shards::service::Shards { store, leader, load, elastic }
    readiness: shards::readiness::ShardReports { store, leader }
    consumers: consumers::service::Consumers { store, leader }
    consumer_groups: consumers::groups::ConsumerGroups { store, leader }
    offsets: consumers::offsets::Offsets { store }
    elastic: shards::elastic::Elastic { store, leader }
    lookup: lookup::service::Lookup { store }
    recovery: shards::recovery::Recovery { store, leader }
    moves: plans::moves::Moves { store, load }
    plans: plans::service::Plans { store }
    planner: plans::planning::Planner { store, load, planning }
    load: load::service::Load { store, leader }
    health: health::service::Health { store, leader, load }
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
