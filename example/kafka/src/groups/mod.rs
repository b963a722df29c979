//! Consumer groups. Each belongs to a shard of an internal topic, whose leader keeps the members in memory, and whose
//! state machine keeps the offsets. The members join again when that shard gets a new leader epoch.

mod commits;
mod group;
mod offsets;
mod requests;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kafka_protocol::ResponseError;
use parking_lot::Mutex;
use placement_broker::client::cluster::{self, NewGroup, Policy};
use placement_broker::{Error, ShardId};
use tokio::time::sleep;

pub use commits::{commit_offsets, fetch_offsets};
pub use group::Caller;
pub use offsets::Offsets;
pub use requests::{delete, describe, heartbeat, join, leave, list, sync};

use crate::server::Server;
use group::Group;

pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
/// Fixed, because no state moves between shards.
const OFFSETS_SHARDS: u32 = 6;
const TICK: Duration = Duration::from_millis(100);
const CREATION_PAUSE: Duration = Duration::from_millis(500);

/// The groups that have members, by the leadership in which they formed and by name.
#[derive(Default)]
pub struct Coordinator(Mutex<HashMap<Leadership, HashMap<String, Group>>>);

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Leadership {
    shard: ShardId,
    epoch: u64,
}

fn leadership(server: &Server, shard: ShardId) -> Option<Leadership> {
    let view = server.broker.view();
    let layout = view.layout();
    let known = layout.shards.get(&shard)?;
    (known.leader == server.flags.node).then_some(Leadership {
        shard,
        epoch: known.leader_epoch,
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

/// Runs `call` on a group that this broker coordinates.
fn with_group<T>(
    server: &Server,
    name: &str,
    call: impl FnOnce(&mut Group, Instant) -> Result<T, ResponseError>,
) -> Result<T, ResponseError> {
    let current =
        leadership(server, shard_of(server, name)?).filter(|_| server.broker.is_serving());
    let mut led = server.coordinator.0.lock();
    let groups = led
        .entry(current.ok_or(ResponseError::NotCoordinator)?)
        .or_default();
    call(groups.entry(name.to_owned()).or_default(), Instant::now())
}

/// Runs until the broker stops.
pub async fn maintain(server: Arc<Server>) {
    tokio::select! {
        () = keep_topic(&server) => {}
        () = check_timeouts(&server) => {}
        () = server.broker.stopping() => server.coordinator.0.lock().clear(),
    }
}

/// Creates the internal topic as soon as there are enough brokers. By its first use, one may be down.
async fn keep_topic(server: &Server) {
    let policy = Policy {
        replicas: server.flags.replicas,
        ..Policy::default()
    };
    let mut last_error = None;
    loop {
        let topic = NewGroup::new(OFFSETS_TOPIC, OFFSETS_SHARDS).policy(policy);
        if let Err(error) = server.broker.create_group(topic).await
            && last_error.as_ref() != Some(&error)
        {
            log::warn!("consumer groups wait for {OFFSETS_TOPIC}: {error}");
            last_error = Some(error);
        }
        sleep(CREATION_PAUSE).await;
    }
}

async fn check_timeouts(server: &Server) {
    loop {
        sleep(TICK).await;
        let now = Instant::now();
        server.coordinator.0.lock().retain(|held, groups| {
            groups.values_mut().for_each(|group| group.tick(now));
            groups.retain(|_, group| !group.is_unused());
            leadership(server, held.shard) == Some(*held)
        });
    }
}
