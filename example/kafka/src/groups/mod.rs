//! Consumer groups. Each belongs to a shard of an internal topic, whose leader coordinates it, and whose state machine
//! keeps its offsets and its members.

mod commits;
mod coordinator;
pub mod feed;
mod group;
mod offset_delete;
mod offsets;
mod requests;

use std::sync::Arc;
use std::time::Instant;

use kafka_protocol::ResponseError;
use placement_broker::client::cluster::{self, NewGroup, Policy};
use placement_broker::{Error, Options, ShardId};

pub use commits::{commit_offsets, fetch_offsets};
pub use coordinator::{Coordinator, STORES_MEMBERS};
pub use group::Caller;
pub use offset_delete::delete_offsets;
pub use requests::{delete, describe, heartbeat, join, leave, list, sync};

use crate::cluster_id;
use crate::server::Server;
use coordinator::Groups;
use group::Group;
use offsets::Offsets;

pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// Fixed, because no state moves between shards.
const OFFSETS_SHARDS: u32 = 6;

/// Adds the internal topic with its state machine and its coordinator.
pub fn configure(options: Options, replicas: u32, coordinator: Arc<Coordinator>) -> Options {
    let policy = Policy {
        replicas,
        ..Policy::default()
    };
    let is_internal = |group: &str| group == OFFSETS_TOPIC;
    let internal = NewGroup::new(OFFSETS_TOPIC, OFFSETS_SHARDS).policy(policy);
    options
        .group(cluster_id::propose(internal))
        .state_machine(is_internal, Offsets::default)
        .while_leading(is_internal, move |broker, shard| {
            Arc::clone(&coordinator).run(broker, shard)
        })
}

pub fn shard_of(server: &Server, group: &str) -> Result<ShardId, ResponseError> {
    let number = cluster::shard_of(group.as_bytes(), OFFSETS_SHARDS).unwrap_or_default();
    server
        .broker
        .shard(OFFSETS_TOPIC, number)
        .map_err(coordinator_error)
}

/// After either, a client looks for the coordinator again.
fn coordinator_error(error: Error) -> ResponseError {
    log::debug!("{error}");
    match error {
        Error::NotLeader(_) => ResponseError::NotCoordinator,
        _ => ResponseError::CoordinatorNotAvailable,
    }
}

/// The groups of a shard that this broker coordinates.
fn groups_of(server: &Server, shard: ShardId) -> Result<Arc<Groups>, ResponseError> {
    if !server.leads(shard) {
        return Err(ResponseError::NotCoordinator);
    }
    let groups = server.coordinator.groups(shard);
    groups.ok_or(ResponseError::CoordinatorLoadInProgress)
}

/// Runs `call` on a group that this broker coordinates.
fn with_group<T>(
    server: &Server,
    name: &str,
    call: impl FnOnce(&mut Group, Instant) -> Result<T, ResponseError>,
) -> Result<T, ResponseError> {
    let groups = groups_of(server, shard_of(server, name)?)?;
    let mut by_name = groups.by_name.lock();
    let group = by_name.entry(name.to_owned()).or_default();
    let result = call(group, Instant::now());
    if group.awaits_store() {
        groups.changed.notify_one();
    }
    result
}
