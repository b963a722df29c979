//! Creating, growing and deleting topics, as groups of the center.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse,
    DeleteTopicsRequest, DeleteTopicsResponse, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use placement_broker::Error;
use placement_broker::client::cluster::{
    Group, GroupChange, Layout, NewGroup, Node, NodeState, Policy,
};
use placement_broker::client::{self, Code};

use crate::configs::Configs;
use crate::groups::OFFSETS_TOPIC;
use crate::items::side_by_side;
use crate::metadata::is_live;
use crate::server::Server;

/// As in Kafka.
const NAME_BYTES_MAX: usize = 249;
const PARTITIONS_MAX: i32 = 10_000;
const NO_ASSIGNMENTS: &str = "the center places the replicas; move them with placement-ctl";
/// One Metadata creates at most this many topics. Its client asks again for the others.
const CREATIONS_MAX: usize = 100;
/// How long a change waits until this broker's Metadata shows it.
const VIEW_TIME: Duration = Duration::from_secs(5);

pub struct Refusal(ResponseError, String);

pub fn refuse<T>(error: ResponseError, reason: impl Into<String>) -> Result<T, Refusal> {
    Err(Refusal(error, reason.into()))
}

impl From<client::Error> for Refusal {
    fn from(error: client::Error) -> Refusal {
        let kind = match error.code() {
            Some(Code::NotFound) => ResponseError::UnknownTopicOrPartition,
            Some(Code::InvalidArgument | Code::FailedPrecondition) => ResponseError::InvalidRequest,
            _ => ResponseError::RequestTimedOut,
        };
        Refusal(kind, error.to_string())
    }
}

pub fn code_and_message(result: Result<(), Refusal>) -> (i16, Option<StrBytes>) {
    match result {
        Ok(()) => (0, None),
        Err(Refusal(error, reason)) => (error.code(), Some(reason.into())),
    }
}

pub fn is_valid_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    name.len() <= NAME_BYTES_MAX && name.bytes().all(is_allowed) && !["", ".", ".."].contains(&name)
}

pub fn check_name(name: &str) -> Result<(), Refusal> {
    if !is_valid_name(name) || name == OFFSETS_TOPIC {
        return refuse(
            ResponseError::InvalidTopicException,
            "the name is illegal or reserved",
        );
    }
    Ok(())
}

pub fn existing(server: &Server, name: &str) -> Result<Group, Refusal> {
    // The layout is released first, because `shard` would wait behind an update that waits for this reader.
    let found = server.broker.view().layout().group(name).cloned();
    match found {
        Some(group) => Ok(group),
        None => match server.broker.shard(name, 0) {
            Err(error @ Error::Unavailable(_)) => {
                refuse(ResponseError::RequestTimedOut, error.to_string())
            }
            _ => refuse(
                ResponseError::UnknownTopicOrPartition,
                "this broker knows no such topic",
            ),
        },
    }
}

/// Waits until a client's next request finds a change. That may read either view, and either can be ahead.
pub async fn await_views(server: &Server, mut shows_change: impl FnMut(&Layout) -> bool) {
    let whole = server.broker.cluster_view().await.ok();
    let both = async {
        for mut view in whole.into_iter().chain([server.broker.view()]) {
            let _ = view.wait_for(&mut shows_change).await;
        }
    };
    let _ = tokio::time::timeout(VIEW_TIME, both).await;
}

pub async fn create(server: &Server, request: CreateTopicsRequest) -> CreateTopicsResponse {
    let validate_only = request.validate_only;
    let mut counts = BTreeMap::<TopicName, usize>::new();
    for topic in &request.topics {
        *counts.entry(topic.name.clone()).or_default() += 1;
    }
    let mut topics = Vec::new();
    for topic in request.topics {
        if let Some(count) = counts.remove(&topic.name) {
            topics.push((topic, count));
        }
    }
    let results = side_by_side(
        topics,
        |(topic, _)| topic.name.clone(),
        |(topic, count)| create_topic(server, topic, count, validate_only),
    )
    .await;
    let (mut created, mut refused) = (BTreeSet::new(), Vec::new());
    for result in &results {
        let name = result.name.as_str();
        if result.error_code == 0 && !validate_only {
            created.insert(name.to_owned());
        }
        if result.error_code != 0
            && !validate_only
            && check_name(name).is_ok()
            && existing(server, name).is_err()
        {
            let reason = result.error_message.as_deref().unwrap_or_default();
            log::warn!(
                "the topic {name} is refused, and will not be created on first use: {reason:?}"
            );
            refused.push(name.to_owned());
        }
    }
    server.refused_names.add(refused).await;
    server.refused_names.remove(created).await;
    CreateTopicsResponse::default().with_topics(results)
}

/// Creates a topic that its request names `count` times.
async fn create_topic(
    server: &Server,
    topic: CreatableTopic,
    count: usize,
    validate_only: bool,
) -> CreatableTopicResult {
    let planned = match count {
        1 => plan(server, &topic),
        _ => refuse(
            ResponseError::InvalidRequest,
            "the request has this name twice",
        ),
    };
    let (code, message) = code_and_message(match planned {
        Ok((group, _)) if !validate_only => create_group(server, group).await,
        Ok((_, policy)) => check_running_brokers(server, policy),
        Err(refusal) => Err(refusal),
    });
    CreatableTopicResult::default()
        .with_name(topic.name)
        .with_error_code(code)
        .with_error_message(message)
}

/// Creates the `missing` topics, and returns those that it never will, because a client has failed to create them.
pub async fn create_on_first_use(server: &Server, missing: Vec<TopicName>) -> Vec<TopicName> {
    let names = match server.refused_names.all().await {
        Ok(names) => names,
        Err(error) => {
            log::warn!("cannot create topics on first use: {error}");
            return Vec::new();
        }
    };
    let is_refused = |name: &TopicName| names.contains(name.as_str());
    let (refused, mut allowed): (Vec<_>, Vec<_>) = missing.into_iter().partition(is_refused);
    allowed.truncate(CREATIONS_MAX);
    let handle = |name: TopicName| create_with_defaults(server, name);
    side_by_side(allowed, TopicName::clone, handle).await;
    refused
}

async fn create_with_defaults(server: &Server, name: TopicName) {
    let topic = CreatableTopic::default()
        .with_name(name)
        .with_num_partitions(-1)
        .with_replication_factor(-1);
    match async { create_group(server, plan(server, &topic)?.0).await }.await {
        Ok(()) | Err(Refusal(ResponseError::TopicAlreadyExists, _)) => {}
        Err(Refusal(_, reason)) => log::warn!("cannot create the topic {}: {reason}", topic.name.0),
    }
}

async fn create_group(server: &Server, group: NewGroup) -> Result<(), Refusal> {
    match server.broker.create_group(group).await {
        Ok(true) => Ok(()),
        Ok(false) => refuse(ResponseError::TopicAlreadyExists, "the topic exists"),
        Err(Error::Invalid(reason)) => refuse(ResponseError::InvalidRequest, reason),
        Err(error) => refuse(ResponseError::RequestTimedOut, error.to_string()),
    }
}

fn count_brokers(server: &Server, counts: impl Fn(&Node) -> bool) -> usize {
    let view = server.broker.view();
    let layout = view.layout();
    layout.nodes.values().filter(|node| counts(node)).count()
}

/// For `validate_only`: the center refuses new shards while fewer brokers run than their min ISR.
fn check_running_brokers(server: &Server, policy: Policy) -> Result<(), Refusal> {
    let (running, needed) = (count_brokers(server, is_live), policy.min_isr);
    if running < needed as usize {
        let reason =
            format!("new partitions need {needed} running brokers, and there are {running}");
        return refuse(ResponseError::RequestTimedOut, reason);
    }
    Ok(())
}

fn plan(server: &Server, topic: &CreatableTopic) -> Result<(NewGroup, Policy), Refusal> {
    check_name(&topic.name)?;
    if existing(server, &topic.name).is_ok() {
        return refuse(ResponseError::TopicAlreadyExists, "the topic exists");
    }
    if !topic.assignments.is_empty() {
        return refuse(ResponseError::InvalidReplicaAssignment, NO_ASSIGNMENTS);
    }
    let partitions = match topic.num_partitions {
        -1 => server.flags.partitions,
        count @ 1..=PARTITIONS_MAX => count as u32,
        _ => {
            return refuse(
                ResponseError::InvalidPartitions,
                format!("use 1 to {PARTITIONS_MAX}"),
            );
        }
    };
    let replicas = match topic.replication_factor {
        -1 => server.flags.replicas,
        count => count.max(0) as u32,
    };
    // As in Kafka, a broker that is down counts. The center decides whether it gets a replica.
    let brokers = count_brokers(server, |node| node.state() != NodeState::Removed);
    if !(1..=brokers).contains(&(replicas as usize)) {
        let reason = format!("{replicas} replicas do not fit on {brokers} brokers");
        return refuse(ResponseError::InvalidReplicationFactor, reason);
    }
    let mut configs = Configs::new(Policy {
        replicas,
        ..Policy::default()
    });
    let defaults = configs.clone();
    for config in &topic.configs {
        configs.set(&config.name, config.value.as_deref().unwrap_or_default())?;
    }
    configs.check(&defaults, &server.broker.view().layout())?;
    let group = NewGroup::new(topic.name.as_str(), partitions);
    let group = configs.apply_to(group);
    Ok((group, configs.policy))
}

pub async fn grow(server: &Server, request: CreatePartitionsRequest) -> CreatePartitionsResponse {
    let validate_only = request.validate_only;
    let results = side_by_side(
        request.topics,
        |topic| topic.name.clone(),
        |topic| grow_topic(server, topic, validate_only),
    );
    CreatePartitionsResponse::default().with_results(results.await)
}

async fn grow_topic(
    server: &Server,
    topic: CreatePartitionsTopic,
    validate_only: bool,
) -> CreatePartitionsTopicResult {
    let (code, message) = code_and_message(match check_growth(server, &topic) {
        Ok(policy) if validate_only => check_running_brokers(server, policy),
        Ok(_) => grow_group(server, &topic.name, topic.count as u32).await,
        Err(refusal) => Err(refusal),
    });
    CreatePartitionsTopicResult::default()
        .with_name(topic.name)
        .with_error_code(code)
        .with_error_message(message)
}

/// Returns the topic's policy.
fn check_growth(server: &Server, topic: &CreatePartitionsTopic) -> Result<Policy, Refusal> {
    check_name(&topic.name)?;
    let group = existing(server, &topic.name)?;
    let least = group.shards as i32 + 1;
    if !(least..=PARTITIONS_MAX).contains(&topic.count) {
        return refuse(
            ResponseError::InvalidPartitions,
            format!("use {least} to {PARTITIONS_MAX}"),
        );
    }
    if topic
        .assignments
        .as_ref()
        .is_some_and(|given| !given.is_empty())
    {
        return refuse(ResponseError::InvalidReplicaAssignment, NO_ASSIGNMENTS);
    }
    Ok(group.policy.unwrap_or_default())
}

async fn grow_group(server: &Server, name: &str, shards: u32) -> Result<(), Refusal> {
    // Kafka adds partitions to compacted topics too.
    let change = GroupChange::new(name).shards(shards).remap_keys();
    let is_away = |node: &Node| !is_live(node) || node.stopping;
    match server.center.update_group(&server.cluster, change).await {
        // The refusal may end when the brokers return.
        Err(error)
            if error.code() == Some(Code::FailedPrecondition)
                && count_brokers(server, is_away) > 0 =>
        {
            return refuse(ResponseError::RequestTimedOut, error.to_string());
        }
        result => result?,
    };
    await_views(server, |layout| {
        layout
            .group(name)
            .is_none_or(|group| group.shards >= shards)
    })
    .await;
    Ok(())
}

pub async fn delete(server: &Server, request: DeleteTopicsRequest) -> DeleteTopicsResponse {
    let handle = |name: TopicName| delete_topic(server, name);
    let results = side_by_side(request.topic_names, TopicName::clone, handle).await;
    let mut deleted = BTreeSet::new();
    for result in &results {
        if let (0, Some(name)) = (result.error_code, &result.name) {
            deleted.insert(name.as_str().to_owned());
        }
    }
    // A creation that has timed out may have succeeded.
    server.refused_names.remove(deleted).await;
    DeleteTopicsResponse::default().with_responses(results)
}

async fn delete_topic(server: &Server, name: TopicName) -> DeletableTopicResult {
    let (code, _) = code_and_message(delete_group(server, &name).await);
    DeletableTopicResult::default()
        .with_name(Some(name))
        .with_error_code(code)
}

async fn delete_group(server: &Server, name: &str) -> Result<(), Refusal> {
    check_name(name)?;
    let id = existing(server, name)?.id;
    server.center.delete_group(&server.cluster, name).await?;
    await_views(server, |layout| !layout.groups.contains_key(&id)).await;
    Ok(())
}
