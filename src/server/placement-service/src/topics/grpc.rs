//! The RPCs for shard groups and their rules.

use crate::grpc::translate::{self, cluster_from, policy_from};
use crate::names::any_broker;
use crate::{Result, Services};
use frontend::error::Outcome;
use frontend::error::ServiceError;
use placement_model::State;
use placement_model::entity::{self, BrokerId, PolicyPatch};
use placement_model::unlogged::requests::{Creation, Update};
use protocol::placement::v1::*;

pub(crate) async fn create_group(
    services: Services<'_>,
    request: CreateGroupRequest,
) -> Result<CreateGroupResponse> {
    let mode = match GroupMode::try_from(request.mode) {
        Ok(GroupMode::Replicated) => entity::GroupMode::Replicated,
        Ok(GroupMode::Assignment) => entity::GroupMode::Assignment,
        Err(_) => return Err(ServiceError::Invalid("unknown group mode")),
    };
    let assignment = (request.assignment.into_iter())
        .map(|replicas| replicas.nodes.into_iter().map(BrokerId).collect());
    let creation = Creation {
        name: request.name.clone(),
        shards: request.shards,
        policy: Some(policy_from(request.policy.unwrap_or_default())?),
        mode: Some(mode),
        rules: request.rules.clone().map(rules_from),
        assignment: (assignment.len() > 0).then(|| assignment.collect()),
        recover_id: None,
        elastic: request.elastic,
        adopt_from: any_broker(request.adopt_from),
        settings: request.settings.clone().into_iter().collect(),
    };
    let cluster = cluster_from(request.cluster)?;
    let ((id, policy), revision) = services.groups().create(&cluster, creation).await?;
    let elastic_shards = if request.elastic { request.shards } else { 0 };
    let group = Some(Group {
        name: request.name,
        id: id.0,
        policy: Some(translate::policy(&policy, mode)),
        shards: request.shards - elastic_shards,
        ranges: (0..)
            .zip(entity::KeyRange::ALL.parts(elastic_shards))
            .map(translate::range)
            .collect(),
        mode: Some(request.mode),
        settings_version: Some(if request.settings.is_empty() {
            0
        } else {
            revision
        }),
        settings: request.settings,
        rules: Some(request.rules.unwrap_or_default()),
    });
    Ok(CreateGroupResponse { group, revision })
}

pub(crate) async fn get_group(
    services: Services<'_>,
    request: GetGroupRequest,
) -> Result<GetGroupResponse> {
    let cluster = cluster_from(request.cluster)?;
    let view = |state: &State, group: &_| Some(translate::group(state, group));
    let (group, revision) = services.groups().get(&cluster, &request.name, view).await?;
    Ok(GetGroupResponse { group, revision })
}

pub(crate) async fn list_groups(
    services: Services<'_>,
    request: ListGroupsRequest,
) -> Result<ListGroupsResponse> {
    let limit = translate::limit_from(request.limit)?;
    let cluster = cluster_from(request.cluster)?;
    let listing = (services.groups()).list(&cluster, &request.after, limit, translate::group);
    let (page, revision) = listing.await?;
    Ok(ListGroupsResponse {
        groups: page.items,
        more: page.more,
        revision,
    })
}

pub(crate) async fn update_group(
    services: Services<'_>,
    request: UpdateGroupRequest,
) -> Result<UpdateGroupResponse> {
    let whole = |policy| policy_from(policy).map(|patch| patch.completed());
    if request
        .remove_settings
        .iter()
        .any(|name| request.set_settings.contains_key(name))
    {
        return Err(ServiceError::Invalid("a setting is both set and removed"));
    }
    let removed = request.remove_settings.into_iter().map(|name| (name, None));
    let set = request
        .set_settings
        .into_iter()
        .map(|(name, value)| (name, Some(value)));
    let given = request.policy.map(policy_from).transpose()?;
    let policy = given.clone().map(|patch| patch.completed());
    let update = Update {
        remap_keys: request.remap_keys,
        default_min_isr: policy.as_ref().and_then(|policy| policy.min_isr),
        settings: removed.chain(set).collect(),
        expected_settings_version: request.expected_settings_version,
        shards: request.shards,
        policy: policy.zip(given).map(|(policy, given)| PolicyPatch {
            min_isr: given.min_isr,
            ..policy
        }),
        rules: request.rules.map(rules_from),
        expected: request.expected_policy.map(whole).transpose()?,
    };
    let (cluster, name) = (cluster_from(request.cluster)?, request.name);
    let precondition: Option<fn(&State, &entity::Group) -> Result<()>> = None;
    let updating =
        (services.groups()).update(&cluster, &name, update, precondition, translate::group);
    let (group, revision) = updating.await?;
    Ok(UpdateGroupResponse { group, revision })
}

pub(crate) async fn delete_group(
    services: Services<'_>,
    request: DeleteGroupRequest,
) -> Result<DeleteGroupResponse> {
    let cluster = cluster_from(request.cluster)?;
    let revision = services.groups().delete(&cluster, &request.name).await?;
    Ok(DeleteGroupResponse { revision })
}

pub(crate) async fn create_groups(
    services: Services<'_>,
    request: CreateGroupsRequest,
) -> Result<GroupResults> {
    let cluster = cluster_from(request.cluster.clone())?;
    if request
        .groups
        .iter()
        .any(|group| group.cluster.is_some() && group.cluster != request.cluster)
    {
        return Err(ServiceError::Invalid(
            "a group names another cluster than the request",
        ));
    }
    let create = |mut group: CreateGroupRequest| {
        group.cluster.clone_from(&request.cluster);
        async move { result(group.name.clone(), create_group(services, group).await) }
    };
    let results = services
        .groups()
        .each(
            &cluster,
            request.groups,
            |group| (&group.name, group.shards),
            create,
        )
        .await?;
    Ok(GroupResults { results })
}

pub(crate) async fn delete_groups(
    services: Services<'_>,
    request: DeleteGroupsRequest,
) -> Result<GroupResults> {
    let cluster = &cluster_from(request.cluster)?;
    let delete = |name: String| async move {
        let deleted = services.groups().delete(cluster, &name).await;
        result(
            name,
            deleted.map(|revision| CreateGroupResponse {
                group: None,
                revision,
            }),
        )
    };
    let results = services
        .groups()
        .each(cluster, request.names, |name| (name, 0), delete)
        .await?;
    Ok(GroupResults { results })
}

fn result(name: String, outcome: Result<CreateGroupResponse>) -> GroupResult {
    match outcome.map_err(|error| error.info()) {
        Ok(CreateGroupResponse { group, revision }) => GroupResult {
            name,
            group,
            revision,
            ..GroupResult::default()
        },
        Err(error) => GroupResult {
            name,
            code: error.native_code().into(),
            outcome_unknown: error.outcome != Outcome::NotApplied,
            message: error.message.into_owned(),
            ..GroupResult::default()
        },
    }
}

pub(crate) fn rules_from(rules: Rules) -> entity::Rules {
    entity::Rules {
        require: rules.require,
        forbid: rules.forbid,
        leader_zones: rules.leader_zones,
    }
}
