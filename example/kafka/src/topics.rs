//! Creating, growing, deleting and describing topics, as groups of the center.

use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::delete_topics_response::DeletableTopicResult;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};
use kafka_protocol::messages::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse,
    DeleteTopicsRequest, DeleteTopicsResponse, DescribeConfigsRequest, DescribeConfigsResponse,
    TopicName,
};
use kafka_protocol::protocol::StrBytes;
use placement_broker::client::cluster::{Group, GroupChange, Layout, NewGroup, Policy};
use placement_broker::client::{self, Code};
use placement_broker::{Error, RetentionLimit};

use crate::groups::OFFSETS_TOPIC;
use crate::metadata::live_brokers;
use crate::records::BATCH_BYTES_MAX;
use crate::server::Server;

/// Both as in Kafka.
const NAME_BYTES_MAX: usize = 249;
const RETENTION_MS: u64 = 7 * 24 * 3_600_000;
const PARTITIONS_MAX: i32 = 10_000;
/// The configs that cannot have another value.
const FIXED_CONFIGS: [(&str, &str); 3] = [
    ("cleanup.policy", "delete"),
    ("compression.type", "producer"),
    ("message.timestamp.type", "CreateTime"),
];
/// The `resource_type` and the `config_source` of a topic in DescribeConfigs.
const TOPIC_RESOURCE: i8 = 2;
const TOPIC_SOURCE: i8 = 1;
const NO_ASSIGNMENTS: &str = "the center places the replicas; move them with placement-ctl";
/// How long a change waits until this broker's Metadata shows it.
const VIEW_TIME: Duration = Duration::from_secs(5);

struct Refusal(ResponseError, String);

fn refuse<T>(error: ResponseError, reason: impl Into<String>) -> Result<T, Refusal> {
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

fn code_and_message(result: Result<(), Refusal>) -> (i16, Option<StrBytes>) {
    match result {
        Ok(()) => (0, None),
        Err(Refusal(error, reason)) => (error.code(), Some(reason.into())),
    }
}

pub fn is_valid_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    name.len() <= NAME_BYTES_MAX && name.bytes().all(is_allowed) && !["", ".", ".."].contains(&name)
}

fn check_name(name: &str) -> Result<(), Refusal> {
    if !is_valid_name(name) || name == OFFSETS_TOPIC {
        return refuse(
            ResponseError::InvalidTopicException,
            "the name is illegal or reserved",
        );
    }
    Ok(())
}

fn existing(server: &Server, name: &str) -> Result<Group, Refusal> {
    match server.broker.view().layout().group(name) {
        Some(group) => Ok(group.clone()),
        None => refuse(
            ResponseError::UnknownTopicOrPartition,
            "there is no such topic",
        ),
    }
}

async fn await_view(server: &Server, shows_change: impl FnMut(&Layout) -> bool) {
    if let Ok(mut view) = server.broker.cluster_view().await {
        let _ = tokio::time::timeout(VIEW_TIME, view.wait_for(shows_change)).await;
    }
}

pub async fn create(server: &Server, request: CreateTopicsRequest) -> CreateTopicsResponse {
    let mut response = CreateTopicsResponse::default();
    for topic in request.topics {
        let (code, message) = code_and_message(match plan(server, &topic) {
            Ok(group) if !request.validate_only => create_group(server, group).await,
            checked => checked.map(drop),
        });
        let result = CreatableTopicResult::default().with_name(topic.name);
        response
            .topics
            .push(result.with_error_code(code).with_error_message(message));
    }
    response
}

pub async fn create_on_first_use(server: &Server, name: TopicName) {
    let topic = CreatableTopic::default()
        .with_name(name)
        .with_num_partitions(-1)
        .with_replication_factor(-1);
    match async { create_group(server, plan(server, &topic)?).await }.await {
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

fn plan(server: &Server, topic: &CreatableTopic) -> Result<NewGroup, Refusal> {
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
    let brokers = live_brokers(&server.broker.view().layout()).len();
    if !(1..=brokers).contains(&(replicas as usize)) {
        let reason = format!("{replicas} replicas do not fit on {brokers} live brokers");
        return refuse(ResponseError::InvalidReplicationFactor, reason);
    }
    configure(
        NewGroup::new(topic.name.as_str(), partitions),
        replicas,
        topic,
    )
}

/// A config that would have no effect is refused.
fn configure(group: NewGroup, replicas: u32, topic: &CreatableTopic) -> Result<NewGroup, Refusal> {
    let mut policy = Policy {
        replicas,
        ..Policy::default()
    };
    let mut retention = RetentionLimit {
        age_ms: Some(RETENTION_MS),
        bytes: None,
    };
    for config in &topic.configs {
        let (name, value) = (
            config.name.as_str(),
            config.value.as_deref().unwrap_or_default(),
        );
        match (name, value.parse::<i64>()) {
            ("retention.ms", Ok(limit @ -1..)) => retention.age_ms = limit.try_into().ok(),
            ("retention.bytes", Ok(limit @ -1..)) => retention.bytes = limit.try_into().ok(),
            ("min.insync.replicas", Ok(count @ 1..)) if count <= replicas.into() => {
                policy.min_isr = count as u32
            }
            _ if FIXED_CONFIGS.contains(&(name, value)) => {}
            _ => {
                return refuse(
                    ResponseError::InvalidConfig,
                    format!("{name}={value} is not supported"),
                );
            }
        }
    }
    let group = group.policy(policy);
    // Clients spell "forever" as the highest number, which the setting cannot hold.
    let retention = retention.representable();
    if retention == RetentionLimit::default() {
        return Ok(group);
    }
    Ok(group.setting("retention", retention.to_string()))
}

pub async fn grow(server: &Server, request: CreatePartitionsRequest) -> CreatePartitionsResponse {
    let mut response = CreatePartitionsResponse::default();
    for topic in request.topics {
        let (code, message) = code_and_message(match check_growth(server, &topic) {
            Ok(()) if !request.validate_only => {
                grow_group(server, &topic.name, topic.count as u32).await
            }
            checked => checked,
        });
        let result = CreatePartitionsTopicResult::default().with_name(topic.name);
        response
            .results
            .push(result.with_error_code(code).with_error_message(message));
    }
    response
}

fn check_growth(server: &Server, topic: &CreatePartitionsTopic) -> Result<(), Refusal> {
    check_name(&topic.name)?;
    let least = existing(server, &topic.name)?.shards as i32 + 1;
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
    Ok(())
}

async fn grow_group(server: &Server, name: &str, shards: u32) -> Result<(), Refusal> {
    let change = GroupChange::new(name).shards(shards);
    server.center.update_group(&server.cluster, change).await?;
    await_view(server, |layout| {
        layout
            .group(name)
            .is_none_or(|group| group.shards >= shards)
    })
    .await;
    Ok(())
}

pub async fn delete(server: &Server, request: DeleteTopicsRequest) -> DeleteTopicsResponse {
    let mut response = DeleteTopicsResponse::default();
    for name in request.topic_names {
        let (code, _) = code_and_message(delete_group(server, &name).await);
        let result = DeletableTopicResult::default().with_name(Some(name));
        response.responses.push(result.with_error_code(code));
    }
    response
}

async fn delete_group(server: &Server, name: &str) -> Result<(), Refusal> {
    check_name(name)?;
    let id = existing(server, name)?.id;
    server.center.delete_group(&server.cluster, name).await?;
    await_view(server, |layout| !layout.groups.contains_key(&id)).await;
    Ok(())
}

/// Only topics have configs.
pub fn describe_configs(
    server: &Server,
    request: DescribeConfigsRequest,
) -> DescribeConfigsResponse {
    let mut response = DescribeConfigsResponse::default();
    for resource in request.resources {
        let mut result =
            DescribeConfigsResult::default().with_resource_type(resource.resource_type);
        if resource.resource_type == TOPIC_RESOURCE {
            let found = existing(server, &resource.resource_name)
                .map(|group| result.configs = configs(server, &group));
            (result.error_code, result.error_message) = code_and_message(found);
        }
        if let Some(keys) = resource.configuration_keys.filter(|keys| !keys.is_empty()) {
            result.configs.retain(|config| keys.contains(&config.name));
        }
        response
            .results
            .push(result.with_resource_name(resource.resource_name));
    }
    response
}

fn configs(server: &Server, group: &Group) -> Vec<DescribeConfigsResourceResult> {
    let settings = server
        .broker
        .view()
        .layout()
        .settings
        .get(&group.id)
        .cloned();
    let retention = settings
        .and_then(|settings| RetentionLimit::parse(settings.values.get("retention")?))
        .unwrap_or_default();
    let text = |limit: Option<u64>| limit.map_or(-1, i128::from).to_string();
    let own = [
        ("retention.ms", text(retention.age_ms)),
        ("retention.bytes", text(retention.bytes)),
        (
            "min.insync.replicas",
            group.policy.unwrap_or_default().min_isr.to_string(),
        ),
        ("max.message.bytes", BATCH_BYTES_MAX.to_string()),
    ];
    let fixed = FIXED_CONFIGS.map(|(name, value)| (name, value.to_owned()));
    let described = own.into_iter().chain(fixed).map(|(name, value)| {
        DescribeConfigsResourceResult::default()
            .with_name(name.into())
            .with_value(Some(value.into()))
            .with_config_source(TOPIC_SOURCE)
            .with_read_only(true)
    });
    described.collect()
}
