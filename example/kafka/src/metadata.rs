//! Metadata and FindCoordinator, from the center's layout. A topic is a group there, and a partition a shard.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::ensure;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{
    BrokerId, FindCoordinatorRequest, FindCoordinatorResponse, MetadataRequest, MetadataResponse,
    TopicName,
};
use placement_broker::ShardId;
use placement_broker::client::cluster::{
    ClusterView, Group, Layout, Node, NodeState, Shard, is_assignment_group,
};
use tokio::time::{Instant, timeout_at};

use crate::api::check_items;
use crate::cluster_id;
use crate::groups::{self, OFFSETS_TOPIC};
use crate::produce::NO_TRANSACTIONS;
use crate::server::Server;
use crate::topics;

/// The `key_type` of FindCoordinator for a consumer group.
const GROUP_KEY: i8 = 0;
/// For this long after a crash or the start of an election, a request waits for the next leaders.
const FAILOVER_TIME: Duration = Duration::from_secs(1);

/// A broker that is cut off would go on naming itself as a leader. Its client asks another if the connection closes.
async fn current_view(server: &Server) -> anyhow::Result<ClusterView> {
    ensure!(
        server.broker.is_serving(),
        "this broker is cut off from the center"
    );
    Ok(server.broker.cluster_view().await?)
}

/// Clients choose a partition by their number, which an elastic group does not have.
fn is_topic(group: &Group) -> bool {
    group.shards > 0 && !is_assignment_group(group)
}

pub fn is_live(node: &Node) -> bool {
    matches!(node.state(), NodeState::Serving | NodeState::Draining)
}

fn live_node(layout: &Layout, id: u32) -> Option<&Node> {
    layout.nodes.get(&id).filter(|node| is_live(node))
}

fn live_broker(layout: &Layout, id: u32) -> Option<MetadataResponseBroker> {
    let node = live_node(layout, id)?;
    let (host, port) = node.addresses.first()?.rsplit_once(':')?;
    let rack = node.labels.as_ref().map(|labels| labels.rack.clone());
    let broker = MetadataResponseBroker::default()
        .with_node_id(BrokerId(id as i32))
        .with_host(host.trim_matches(['[', ']']).to_owned().into())
        .with_port(port.parse().ok()?)
        .with_rack(rack.filter(|rack| !rack.is_empty()).map(Into::into));
    Some(broker)
}

fn leads(layout: &Layout, id: u32) -> bool {
    layout.shards.values().any(|shard| shard.leader == id)
}

/// Whether all shards of a broker that can have another leader have one. In an election, a shard has none for a moment.
fn has_failed_over(layout: &Layout, id: u32) -> bool {
    let mut own = layout
        .shards
        .values()
        .filter(|shard| shard.replicas.contains(&id) && shard.replicas.len() > 1);
    own.all(|shard| ![0, id].contains(&shard.leader))
}

/// A broker that is stopping stays live for a lease after its end, so it is left out once it leads nothing.
fn live_brokers(layout: &Layout) -> Vec<MetadataResponseBroker> {
    let staying = layout
        .nodes
        .values()
        .filter(|node| !node.stopping || leads(layout, node.id));
    let mut brokers = Vec::from_iter(staying.filter_map(|node| live_broker(layout, node.id)));
    brokers.sort_by_key(|broker| broker.node_id);
    brokers
}

/// The brokers to which clients should connect. A silent one stays live for seconds after it has lost its shards, or
/// for good if only its peers cannot reach it.
fn responsive_brokers(layout: &Layout) -> Vec<MetadataResponseBroker> {
    let mut brokers = live_brokers(layout);
    brokers.retain(|broker| {
        let id = broker.node_id.0 as u32;
        !layout.is_silent(id) || leads(layout, id)
    });
    brokers
}

/// A client that is sent to a dead broker asks again only after a pause, and kafkajs uses up its five retries. So this
/// waits briefly for the shards of the brokers that have just crashed to fail over, and returns all crashed brokers.
async fn await_failovers(server: &Server, view: &ClusterView) -> Vec<BrokerId> {
    // This broker notices a crash before the center does, but only that of a broker with which it shares a shard.
    let neighbors = server.broker.crashed_brokers().await;
    let mut crashed = BTreeSet::from_iter(neighbors.iter().map(|run| (run.node, run.epoch)));
    {
        let layout = view.layout();
        let live = layout.nodes.values().filter(|node| is_live(node));
        let recorded = live.filter(|node| layout.has_crashed(node.id));
        crashed.extend(recorded.map(|node| (node.id, node.epoch)));
    }
    let deadlines = {
        let mut noticed = server.noticed_crashes.lock();
        noticed.retain(|run, _| crashed.contains(run));
        let deadline = |run: &_| *noticed.entry(*run).or_insert_with(Instant::now) + FAILOVER_TIME;
        Vec::from_iter(crashed.iter().map(deadline))
    };
    let mut view = view.clone();
    for ((node, _), deadline) in crashed.iter().zip(deadlines) {
        let failover = view.wait_for(|layout| has_failed_over(layout, *node));
        drop(timeout_at(deadline, failover).await);
    }
    let ids = crashed.iter().map(|(node, _)| BrokerId(*node as i32));
    ids.collect()
}

/// The leader epoch of a shard that has no leader although an in-sync replica is up.
fn election(layout: &Layout, shard: ShardId) -> Option<u64> {
    let known = layout.shards.get(&shard)?;
    (known.leader == 0 && has_live_isr(layout, shard)).then_some(known.leader_epoch)
}

pub fn has_live_isr(layout: &Layout, shard: ShardId) -> bool {
    let mut isr = layout
        .shards
        .get(&shard)
        .into_iter()
        .flat_map(|known| &known.isr);
    isr.any(|id| live_node(layout, *id).is_some())
}

/// Whether an election in one of the `wanted` topics has just begun.
fn is_electing(
    server: &Server,
    layout: &Layout,
    wanted: &BTreeMap<TopicName, ResponseError>,
) -> bool {
    let groups = wanted.keys().filter_map(|name| layout.group(name));
    let shards = groups.flat_map(|group| {
        (0..group.shards).map(|number| ShardId {
            group: group.id,
            number,
        })
    });
    let elections =
        Vec::from_iter(shards.filter_map(|shard| Some((shard, election(layout, shard)?))));
    let mut noticed = server.noticed_elections.lock();
    noticed.retain(|(shard, epoch), _| election(layout, *shard) == Some(*epoch));
    let now = Instant::now();
    let since = |election| *noticed.entry(election).or_insert(now);
    let latest = elections.into_iter().map(since).max();
    latest.is_some_and(|since| now < since + FAILOVER_TIME)
}

pub async fn describe(
    server: &Server,
    request: MetadataRequest,
    version: i16,
) -> anyhow::Result<MetadataResponse> {
    let view = current_view(server).await?;
    let deadline = Instant::now() + FAILOVER_TIME;
    let dead = await_failovers(server, &view).await;
    // Each with its error in case it does not exist.
    let mut wanted = BTreeMap::new();
    if let Some(named) = request
        .topics
        .filter(|named| version > 0 || !named.is_empty())
    {
        check_items(named.iter().map(|_| 0))?;
        let may_create = request.allow_auto_topic_creation && !server.flags.no_auto_create;
        let mut missing = Vec::new();
        for name in named.into_iter().filter_map(|topic| topic.name) {
            let is_missing = view.layout().group(&name).is_none();
            let error = if !topics::is_valid_name(&name) {
                ResponseError::InvalidTopicException
            } else if is_missing && may_create {
                missing.push(name.clone());
                ResponseError::LeaderNotAvailable
            } else {
                server.unknown_topic(&name, ResponseError::LeaderNotAvailable)
            };
            wanted.insert(name, error);
        }
        if !missing.is_empty() {
            for refused in topics::create_on_first_use(server, missing).await {
                wanted.insert(refused, ResponseError::UnknownTopicOrPartition);
            }
        }
    } else {
        for group in view
            .layout()
            .groups
            .values()
            .filter(|group| is_topic(group))
        {
            wanted.insert(
                TopicName(group.name.clone().into()),
                ResponseError::UnknownTopicOrPartition,
            );
        }
    }
    // Kafka changes a leader in one step, while a shard has none for a moment even in a transfer. librdkafka takes such
    // a partition for unknown when it looks up offsets, which ends Quix Streams.
    let mut watched = view.clone();
    let elected = watched.wait_for(|layout| !is_electing(server, layout, &wanted));
    let elected = timeout_at(deadline, elected).await;
    let layout = elected
        .ok()
        .and_then(Result::ok)
        .unwrap_or_else(|| view.layout());
    let reachable = layout.nodes.keys().copied();
    let reachable = BTreeSet::from_iter(reachable.filter(|id| live_broker(&layout, *id).is_some()));
    let topics = wanted.into_iter().map(|(name, error)| {
        let topic = match layout.group(&name).filter(|group| is_topic(group)) {
            Some(group) => describe_topic(&layout, group, &reachable),
            None => MetadataResponseTopic::default().with_error_code(error.code()),
        };
        topic.with_name(Some(name))
    });
    let mut brokers = responsive_brokers(&layout);
    brokers.retain(|broker| {
        !dead.contains(&broker.node_id) || leads(&layout, broker.node_id.0 as u32)
    });
    // Any broker serves the requests that clients send to the controller.
    let mut ids = brokers.iter().map(|broker| broker.node_id);
    let controller = ids.find(|id| !dead.contains(id) && !layout.is_silent(id.0 as u32));
    Ok(MetadataResponse::default()
        .with_cluster_id(cluster_id::find(&layout, &server.flags.cluster).map(Into::into))
        .with_controller_id(controller.unwrap_or(BrokerId(server.flags.broker.node() as i32)))
        .with_brokers(brokers)
        .with_topics(topics.collect()))
}

/// Without leader epochs, with which clients would call OffsetForLeaderEpoch. Only a `reachable` broker is named as a
/// leader.
fn describe_topic(
    layout: &Layout,
    group: &Group,
    reachable: &BTreeSet<u32>,
) -> MetadataResponseTopic {
    let ids = |nodes: &[u32]| nodes.iter().map(|node| BrokerId(*node as i32)).collect();
    let unknown = Shard::default();
    let partitions = (0..group.shards).map(|number| {
        let id = ShardId {
            group: group.id,
            number,
        };
        let shard = layout.shards.get(&id).unwrap_or(&unknown);
        let mut offline = shard.replicas.clone();
        offline.retain(|id| live_node(layout, *id).is_none());
        let partition = MetadataResponsePartition::default()
            .with_partition_index(number as i32)
            .with_replica_nodes(ids(&shard.replicas))
            .with_offline_replicas(ids(&offline))
            .with_isr_nodes(ids(&shard.isr));
        if reachable.contains(&shard.leader) {
            return partition.with_leader_id(BrokerId(shard.leader as i32));
        }
        partition
            .with_leader_id(BrokerId(-1))
            .with_error_code(ResponseError::LeaderNotAvailable.code())
    });
    MetadataResponseTopic::default()
        .with_is_internal(group.name == OFFSETS_TOPIC)
        .with_partitions(partitions.collect())
}

pub async fn find_coordinator(
    server: &Server,
    request: FindCoordinatorRequest,
) -> anyhow::Result<FindCoordinatorResponse> {
    let response = FindCoordinatorResponse::default().with_node_id(BrokerId(-1));
    if request.key_type != GROUP_KEY {
        let id = request.key.as_str();
        log::warn!(
            "a client asks for transactions, which this broker lacks, with the id {id:.200?}"
        );
        return Ok(response
            .with_error_code(NO_TRANSACTIONS.code())
            .with_error_message(Some("this broker has no transactions".into())));
    }
    let view = current_view(server).await?;
    await_failovers(server, &view).await;
    let shard = groups::shard_of(server, &request.key).ok();
    let layout = view.layout();
    Ok(
        match shard.and_then(|shard| live_broker(&layout, layout.shards.get(&shard)?.leader)) {
            Some(leader) => response
                .with_node_id(leader.node_id)
                .with_host(leader.host)
                .with_port(leader.port),
            None => response.with_error_code(ResponseError::CoordinatorNotAvailable.code()),
        },
    )
}
