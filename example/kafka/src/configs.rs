//! The configs of topics, which are a group's retention and policy in the center.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};
use kafka_protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, DescribeConfigsRequest, DescribeConfigsResponse,
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse, alter_configs_response,
    incremental_alter_configs_response,
};
use placement_broker::RetentionLimit;
use placement_broker::client::cluster::{Group, GroupChange, GroupSettings, NewGroup, Policy};

use crate::api::check_items;
use crate::records::{BATCH_BYTES_MAX, FUTURE_MS_MAX};
use crate::server::Server;
use crate::topics::{Refusal, await_view, check_name, code_and_message, existing, refuse};

/// The name of the center's setting.
const RETENTION: &str = "retention";
/// As in Kafka.
const DEFAULT_RETENTION_MS: u64 = 7 * 24 * 3_600_000;
/// The `resource_type` of a topic.
const TOPIC_RESOURCE: i8 = 2;
/// The values of `config_source`.
const TOPIC_SOURCE: i8 = 1;
pub const DEFAULT_SOURCE: i8 = 5;
/// The values of `config_operation`. The others are for lists.
const SET: i8 = 0;
const DELETE: i8 = 1;

/// The configs that cannot have another value.
fn fixed_configs() -> [(&'static str, String); 7] {
    [
        ("cleanup.policy", "delete".to_owned()),
        ("compression.type", "producer".to_owned()),
        ("max.message.bytes", BATCH_BYTES_MAX.to_string()),
        ("message.timestamp.after.max.ms", FUTURE_MS_MAX.to_string()),
        ("message.timestamp.before.max.ms", i64::MAX.to_string()),
        ("message.timestamp.type", "CreateTime".to_owned()),
        ("unclean.leader.election.enable", "false".to_owned()),
    ]
}

/// The configs that can be changed.
#[derive(Clone, Copy)]
pub struct Configs {
    policy: Policy,
    retention: RetentionLimit,
}

impl Configs {
    /// The defaults for a topic with this policy. Its min ISR is a majority of its replicas.
    pub fn new(policy: Policy) -> Configs {
        Configs {
            policy: Policy {
                min_isr: policy.replicas / 2 + 1,
                ..policy
            },
            retention: RetentionLimit {
                age_ms: Some(DEFAULT_RETENTION_MS),
                bytes: None,
            },
        }
    }

    fn of(group: &Group, settings: Option<&GroupSettings>) -> Configs {
        let text = settings.and_then(|settings| settings.values.get(RETENTION));
        Configs {
            policy: group.policy.unwrap_or_default(),
            retention: text
                .and_then(|text| RetentionLimit::parse(text))
                .unwrap_or_default(),
        }
    }

    /// Sets a config, or with `None` its default. A value that would have no effect is refused.
    pub fn set(&mut self, name: &str, value: Option<&str>) -> Result<(), Refusal> {
        let Some(value) = value else {
            let mut defaults = Configs::new(self.policy).entries().into_iter();
            return match defaults.find(|(known, _)| *known == name) {
                Some((_, default)) => self.set(name, Some(&default)),
                None => Ok(()),
            };
        };
        match (name, value.parse::<i64>()) {
            ("retention.ms", Ok(limit @ -1..)) => self.retention.age_ms = limit.try_into().ok(),
            ("retention.bytes", Ok(limit @ -1..)) => self.retention.bytes = limit.try_into().ok(),
            ("min.insync.replicas", Ok(count @ 1..)) if count <= self.policy.replicas.into() => {
                self.policy.min_isr = count as u32
            }
            _ if fixed_configs().contains(&(name, value.to_owned())) => {}
            _ => {
                let fixed = fixed_configs()
                    .into_iter()
                    .find(|(known, _)| *known == name);
                let allowed = match (name, fixed) {
                    (_, Some((_, fixed))) => format!("it is always {fixed}"),
                    ("retention.ms" | "retention.bytes", _) => "use a number, or -1".to_owned(),
                    ("min.insync.replicas", _) => format!("use 1 to {}", self.policy.replicas),
                    _ => "this broker has no such config".to_owned(),
                };
                let reason = format!("{name:.200}={value:.200} is not supported: {allowed}");
                return refuse(ResponseError::InvalidConfig, reason);
            }
        }
        Ok(())
    }

    fn entries(self) -> [(&'static str, String); 3] {
        let text = |limit: Option<u64>| limit.map_or(-1, i128::from).to_string();
        [
            ("retention.ms", text(self.retention.age_ms)),
            ("retention.bytes", text(self.retention.bytes)),
            ("min.insync.replicas", self.policy.min_isr.to_string()),
        ]
    }

    /// The center's setting. Clients spell "forever" as the highest number, which that cannot hold.
    fn retention_setting(self) -> Option<String> {
        let retention = self.retention.representable();
        (retention != RetentionLimit::default()).then(|| retention.to_string())
    }

    pub fn apply_to(self, group: NewGroup) -> NewGroup {
        let group = group.policy(self.policy);
        match self.retention_setting() {
            Some(retention) => group.setting(RETENTION, retention),
            None => group,
        }
    }
}

/// Only topics have configs.
pub fn describe(
    server: &Server,
    request: DescribeConfigsRequest,
) -> anyhow::Result<DescribeConfigsResponse> {
    check_items(request.resources.iter().map(|_| 0))?;
    let mut response = DescribeConfigsResponse::default();
    for resource in request.resources {
        let mut result =
            DescribeConfigsResult::default().with_resource_type(resource.resource_type);
        if resource.resource_type == TOPIC_RESOURCE {
            let found = existing(server, &resource.resource_name)
                .map(|group| result.configs = describe_topic(server, &group));
            (result.error_code, result.error_message) = code_and_message(found);
        }
        if let Some(keys) = resource.configuration_keys.filter(|keys| !keys.is_empty()) {
            result.configs.retain(|config| keys.contains(&config.name));
        }
        response
            .results
            .push(result.with_resource_name(resource.resource_name));
    }
    Ok(response)
}

fn describe_topic(server: &Server, group: &Group) -> Vec<DescribeConfigsResourceResult> {
    let configs = Configs::of(group, server.broker.view().layout().settings.get(&group.id));
    let describe = |(name, value): (&'static str, String), source| {
        DescribeConfigsResourceResult::default()
            .with_name(name.into())
            .with_value(Some(value.into()))
            .with_config_source(source)
    };
    // The center does not know whether a default was chosen on purpose. Tools copy only the other values.
    let defaults = Configs::new(configs.policy).entries();
    let own = configs.entries().map(|entry| {
        let is_default = defaults.contains(&entry);
        describe(
            entry,
            if is_default {
                DEFAULT_SOURCE
            } else {
                TOPIC_SOURCE
            },
        )
    });
    let fixed = fixed_configs().map(|entry| describe(entry, DEFAULT_SOURCE).with_read_only(true));
    own.into_iter().chain(fixed).collect()
}

/// AlterConfigs gives the configs that it does not name their defaults.
pub async fn replace(server: &Server, request: AlterConfigsRequest) -> AlterConfigsResponse {
    let mut response = AlterConfigsResponse::default();
    for resource in request.resources {
        let edit = |configs: &mut Configs| {
            *configs = Configs::new(configs.policy);
            let mut given = resource.configs.iter();
            given.try_for_each(|config| configs.set(&config.name, config.value.as_deref()))
        };
        let (kind, name) = (resource.resource_type, &resource.resource_name);
        let (code, message) =
            code_and_message(alter(server, kind, name, request.validate_only, edit).await);
        response.responses.push(
            alter_configs_response::AlterConfigsResourceResponse::default()
                .with_resource_type(kind)
                .with_resource_name(resource.resource_name)
                .with_error_code(code)
                .with_error_message(message),
        );
    }
    response
}

pub async fn update(
    server: &Server,
    request: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    let mut response = IncrementalAlterConfigsResponse::default();
    for resource in request.resources {
        let edit = |configs: &mut Configs| {
            resource
                .configs
                .iter()
                .try_for_each(|config| match config.config_operation {
                    SET => configs.set(
                        &config.name,
                        Some(config.value.as_deref().unwrap_or_default()),
                    ),
                    DELETE => configs.set(&config.name, None),
                    _ => refuse(ResponseError::InvalidConfig, "no list can be changed"),
                })
        };
        let (kind, name) = (resource.resource_type, &resource.resource_name);
        let (code, message) =
            code_and_message(alter(server, kind, name, request.validate_only, edit).await);
        response.responses.push(
            incremental_alter_configs_response::AlterConfigsResourceResponse::default()
                .with_resource_type(kind)
                .with_resource_name(resource.resource_name)
                .with_error_code(code)
                .with_error_message(message),
        );
    }
    response
}

async fn alter(
    server: &Server,
    resource_type: i8,
    name: &str,
    validate_only: bool,
    edit: impl FnOnce(&mut Configs) -> Result<(), Refusal>,
) -> Result<(), Refusal> {
    if resource_type != TOPIC_RESOURCE {
        return refuse(ResponseError::InvalidRequest, "only topics have configs");
    }
    check_name(name)?;
    let group = existing(server, name)?;
    // The view could lack a change that another broker has just made.
    let settings = server.center.group_settings(&server.cluster, name).await?;
    let old = Configs::of(&group, Some(&settings));
    let mut new = old;
    edit(&mut new)?;
    let retention = new.retention_setting();
    if validate_only || (new.policy, &retention) == (old.policy, &old.retention_setting()) {
        return Ok(());
    }
    let mut change = GroupChange::new(name).if_version(settings.version);
    if new.policy != old.policy {
        change = change.policy(new.policy);
    }
    if retention != old.retention_setting() {
        change = match &retention {
            Some(retention) => change.setting(RETENTION, retention),
            None => change.remove_setting(RETENTION),
        };
    }
    server.center.update_group(&server.cluster, change).await?;
    await_view(server, |layout| {
        layout.groups.get(&group.id).is_none_or(|group| {
            let shown = Configs::of(group, layout.settings.get(&group.id));
            shown.policy == new.policy && shown.retention_setting() == retention
        })
    })
    .await;
    Ok(())
}
