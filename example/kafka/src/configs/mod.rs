//! The requests that describe and change the configs of topics, which are a group's settings and policy in the center.

mod table;
mod topic;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};
use kafka_protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, DescribeConfigsRequest, DescribeConfigsResponse,
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse, alter_configs_request,
    alter_configs_response, incremental_alter_configs_request, incremental_alter_configs_response,
};
use placement_broker::client::cluster::{Group, GroupChange};

pub use topic::{Configs, KNOWS_CLEANUP_POLICY, KNOWS_LAGS, rules_of};

use crate::api::check_items;
use crate::items::side_by_side;
use crate::server::Server;
use crate::topics::{Refusal, await_views, check_name, code_and_message, existing, refuse};

/// The `resource_type` of a topic.
const TOPIC_RESOURCE: i8 = 2;
/// The values of `config_source`.
const TOPIC_SOURCE: i8 = 1;
pub const DEFAULT_SOURCE: i8 = 5;
/// The values of `config_operation`.
const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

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
    let described = table::CONFIGS.map(|(name, kind)| {
        // Tools copy only the topic's own values.
        let source = if configs.is_default(name) {
            DEFAULT_SOURCE
        } else {
            TOPIC_SOURCE
        };
        DescribeConfigsResourceResult::default()
            .with_name(name.into())
            .with_value(Some(configs.get(name).into()))
            .with_config_source(source)
            .with_read_only(kind.is_fixed())
    });
    described.into()
}

/// AlterConfigs gives the configs that it does not name their defaults.
pub async fn replace(server: &Server, request: AlterConfigsRequest) -> AlterConfigsResponse {
    let validate_only = request.validate_only;
    let results = side_by_side(
        request.resources,
        |resource| resource.resource_name.clone(),
        |resource| replace_resource(server, resource, validate_only),
    );
    AlterConfigsResponse::default().with_responses(results.await)
}

async fn replace_resource(
    server: &Server,
    resource: alter_configs_request::AlterConfigsResource,
    validate_only: bool,
) -> alter_configs_response::AlterConfigsResourceResponse {
    let edit = |configs: &mut Configs| {
        *configs = Configs::new(configs.policy);
        for config in &resource.configs {
            match &config.value {
                Some(value) => configs.set(&config.name, value)?,
                None => configs.reset(&config.name),
            }
        }
        Ok(())
    };
    let (kind, name) = (resource.resource_type, &resource.resource_name);
    let (code, message) = code_and_message(alter(server, kind, name, validate_only, edit).await);
    alter_configs_response::AlterConfigsResourceResponse::default()
        .with_resource_type(kind)
        .with_resource_name(resource.resource_name)
        .with_error_code(code)
        .with_error_message(message)
}

pub async fn update(
    server: &Server,
    request: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    let validate_only = request.validate_only;
    let results = side_by_side(
        request.resources,
        |resource| resource.resource_name.clone(),
        |resource| update_resource(server, resource, validate_only),
    );
    IncrementalAlterConfigsResponse::default().with_responses(results.await)
}

async fn update_resource(
    server: &Server,
    resource: incremental_alter_configs_request::AlterConfigsResource,
    validate_only: bool,
) -> incremental_alter_configs_response::AlterConfigsResourceResponse {
    let edit = |configs: &mut Configs| {
        for config in &resource.configs {
            let value = config.value.as_deref().unwrap_or_default();
            match config.config_operation {
                SET => configs.set(&config.name, value)?,
                DELETE => configs.reset(&config.name),
                APPEND => configs.append(&config.name, value)?,
                SUBTRACT => configs.subtract(&config.name, value)?,
                _ => return refuse(ResponseError::InvalidRequest, "the operation is unknown"),
            }
        }
        Ok(())
    };
    let (kind, name) = (resource.resource_type, &resource.resource_name);
    let (code, message) = code_and_message(alter(server, kind, name, validate_only, edit).await);
    incremental_alter_configs_response::AlterConfigsResourceResponse::default()
        .with_resource_type(kind)
        .with_resource_name(resource.resource_name)
        .with_error_code(code)
        .with_error_message(message)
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
    let mut new = old.clone();
    edit(&mut new)?;
    new.check(&old, &server.broker.view().layout())?;
    if validate_only || new == old {
        return Ok(());
    }
    let values = new.settings(&settings.values);
    let mut change = GroupChange::new(name).if_version(settings.version);
    if new.policy != old.policy {
        change = change.policy(new.policy);
    }
    for gone in settings
        .values
        .keys()
        .filter(|name| !values.contains_key(*name))
    {
        change = change.remove_setting(gone);
    }
    for (name, value) in &values {
        if settings.values.get(name) != Some(value) {
            change = change.setting(name, value);
        }
    }
    server.center.update_group(&server.cluster, change).await?;
    await_views(server, |layout| {
        let shown = layout.settings.get(&group.id);
        let has_settings = shown.map_or(values.is_empty(), |shown| shown.values == values);
        let shown = layout.groups.get(&group.id);
        shown.is_none_or(|shown| has_settings && shown.policy == Some(new.policy))
    })
    .await;
    Ok(())
}
