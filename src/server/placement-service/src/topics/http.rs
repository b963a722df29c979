//! Routes that create, change and delete shard groups.

use crate::http::names::{Named, cluster, in_cluster};
use crate::http::pages::next_of;
use crate::http::shared::Shared;
use crate::names::ClusterName;
use axum::Json;
use axum::extract::{Request, State};
use axum::response::IntoResponse;
use frontend::error::ServiceError;
use frontend::server::http::ApiError;
use frontend::server::http::condition::{self, IF_TAG, etag};
use frontend::server::http::decode::{AFTER, LIMIT, Query};
use frontend::server::http::reference::{Api, Parameter, Values, about};
use frontend::server::http::shared::Changed;
use http::{StatusCode, Uri};
use placement_model::entity::{Group, GroupMode, Rules};
use placement_model::unlogged::requests::{Creation, Update};
use rest_types::ErrorBody;
use rest_types::groups::{CreatedGroup, GroupPreview, GroupView, Groups};
use rest_types::groups::{GroupNames, GroupResult, GroupResults, NewGroups};
use xxhash_rust::xxh3::xxh3_64;

const HINT_CREATE: &str = "send {\"name\": \"orders\", \"shards\": 12}, optionally with a \"policy\" that overrides the defaults, \
     such as {\"replicas\": 3, \"spread\": \"rack\"}";
const HINT_UPDATE: &str = "send any of {\"shards\": 24, \"policy\": {\"priority\": 5}, \"settings\": {\"retention\": \"7d\"}}; \
     \"expected\" lists values that the current policy must have";
const HINT_CREATE_MANY: &str = "send {\"groups\": [{\"name\": \"orders\", \"shards\": 12}]}";
const HINT_DELETE_MANY: &str = "send {\"names\": [\"orders\"]}";
const HINT_RULES: &str = "send {\"require\": [\"tier=ssd\"], \"forbid\": [\"tenant=a\"], \"leader_zones\": [\"eu-1\"]}; \
     omitted lists are empty";

const DATA: Parameter = Parameter::new(
    "data",
    Values::Flag,
    "Adds the records, the size and the traffic of its shards.",
);
const SIZE: Parameter = Parameter::new(
    "size",
    Values::Flag,
    "Adds the size of one replica of each shard.",
);
const WARNINGS: Parameter = Parameter::new(
    "warnings",
    Values::Flag,
    "Adds warnings of settings that are probably mistakes.",
);
const ID: Parameter = Parameter::new(
    "id",
    Values::Number(0, u32::MAX as u64),
    "Deletes the group only if it has this id. A group that is created again gets another.",
);
const NEW: Parameter = Parameter::new(
    "new",
    Values::Flag,
    "Previews the creation of a replicated group with these values.",
);

pub(crate) fn routes() -> Api<Shared> {
    let (groups, group) = (
        "/v1/clusters/{cluster}/groups",
        "/v1/clusters/{cluster}/groups/{group}",
    );
    Api::section("shards")
        .get(
            groups,
            list,
            about("list_groups", "Lists the groups of a cluster by name.")
                .query(&[LIMIT, AFTER, SIZE])
                .returns::<Groups>(200),
        )
        .post(
            groups,
            create,
            about("create_group", "Creates a group and places its shards.")
                .takes::<Creation>(HINT_CREATE)
                .returns::<CreatedGroup>(201),
        )
        .post(
            "/v1/clusters/{cluster}/create-groups",
            create_many,
            about(
                "create_groups",
                "Creates many groups, with a result for each.",
            )
            .takes::<NewGroups>(HINT_CREATE_MANY)
            .returns::<GroupResults>(200),
        )
        .post(
            "/v1/clusters/{cluster}/delete-groups",
            delete_many,
            about(
                "delete_groups",
                "Deletes many groups, with a result for each.",
            )
            .takes::<GroupNames>(HINT_DELETE_MANY)
            .returns::<GroupResults>(200),
        )
        .get(
            group,
            one,
            about("get_group", "Shows a group.")
                .query(&[DATA, SIZE, WARNINGS])
                .returns::<GroupView>(200),
        )
        .patch(
            group,
            update,
            about(
                "change_group",
                "Adds shards to a group or changes its policy or settings. Omitted fields are \
                 unchanged.",
            )
            .headers(&[IF_TAG])
            .takes::<Update>(HINT_UPDATE)
            .returns::<Changed>(200),
        )
        .post(
            "/v1/clusters/{cluster}/groups/{group}/preview",
            preview,
            about(
                "preview_group_change",
                "Says what a change of a group would mean and harm. It changes nothing.",
            )
            .query(&[NEW])
            .takes::<Update>(HINT_UPDATE)
            .returns::<GroupPreview>(200),
        )
        .put(
            "/v1/clusters/{cluster}/groups/{group}/rules",
            set_rules,
            about(
                "set_rules",
                "Replaces the rules of a group. Shards that violate them are then moved.",
            )
            .takes::<Rules>(HINT_RULES)
            .returns::<Changed>(200),
        )
        .delete(
            group,
            delete,
            about("delete_group", "Deletes a group with its shards.")
                .query(&[ID])
                .returns::<Changed>(200),
        )
}

fn group_view(state: &placement_model::State, group: &Group) -> GroupView {
    GroupView {
        name: group.name.clone(),
        id: group.id,
        shards: state.fixed_shard_count(group.id) as usize,
        elastic: group.options.is_elastic.then(|| {
            let open = Vec::from_iter(state.ranges(group.id).map(Into::into));
            rest_types::elastic::ElasticShards {
                sealed: state.shards(group.id).len() - open.len(),
                open,
            }
        }),
        policy: group.policy.clone().into(),
        mode: state.options(group.id).mode.into(),
        rules: state.options(group.id).rules.clone(),
        settings: group.settings.values.clone(),
        settings_version: group.settings.version,
        health: None,
        data: None,
        size_bytes: None,
        setting_warnings: Vec::new(),
    }
}

async fn add_sizes(
    shared: &Shared,
    cluster: &ClusterName,
    groups: &mut [GroupView],
) -> Result<(), ServiceError> {
    let with_data = groups
        .iter_mut()
        .filter(|group| group.mode != GroupMode::Assignment);
    let with_data = Vec::from_iter(with_data);
    let ids = with_data.iter().map(|group| group.id).collect();
    let sizes = shared.services().group_data().sizes(cluster, ids).await?;
    for group in with_data {
        group.size_bytes = Some(sizes.get(&group.id).copied().unwrap_or_default());
    }
    Ok(())
}

async fn list(
    State(shared): State<Shared>,
    name: Named<String>,
    uri: Uri,
    query: Query,
) -> Result<Json<Groups>, ApiError> {
    let (limit, wants_size) = (query.limit()?, query.flag(SIZE)?);
    let after = query.text(AFTER).unwrap_or_default();
    let (cluster, groups) = (cluster(name)?, shared.services().groups());
    let (mut page, _) = groups.list(&cluster, &after, limit, group_view).await?;
    let count = groups.counter(&cluster).await?;
    for group in &mut page.items {
        group.health = Some(count(group.id));
    }
    if wants_size {
        add_sizes(&shared, &cluster, &mut page.items).await?;
    }
    Ok(Json(Groups {
        next: next_of(&page, &uri, |last| last.name.clone()),
        groups: page.items,
    }))
}

async fn one(
    State(shared): State<Shared>,
    name: Named<(String, String)>,
    query: Query,
) -> Result<impl IntoResponse, ApiError> {
    let (wants_data, wants_size) = (query.flag(DATA)?, query.flag(SIZE)?);
    let wants_warnings = query.flag(WARNINGS)?;
    let ((cluster, name), groups) = (in_cluster(name)?, shared.services().groups());
    let view = |state: &placement_model::State, group: &Group| {
        let is_own = |name: &str| state.is_own_setting(group.cluster, name);
        let settings = group.settings.values.iter();
        let warnings =
            wants_warnings.then(|| rest_types::setting_warnings::warnings(settings, is_own));
        (group_view(state, group), warnings)
    };
    let ((mut group, warnings), _) = groups.get(&cluster, &name, view).await?;
    let tag = etag(version(&group));
    if wants_data && group.mode != GroupMode::Assignment {
        let reports = shared.services().group_data();
        group.data = Some(reports.get(&cluster, &name).await?);
    }
    if wants_size {
        add_sizes(&shared, &cluster, std::slice::from_mut(&mut group)).await?;
    }
    group.setting_warnings = warnings.unwrap_or_default();
    Ok((tag, Json(group)))
}

/// The group's ETag: a hash of its JSON, because a group has no version number.
fn version(group: &GroupView) -> String {
    let text = serde_json::to_vec(group).expect("a group is JSON");
    format!("{:016x}", xxh3_64(&text))
}

async fn create(
    State(shared): State<Shared>,
    name: Named<String>,
    request: Request,
) -> Result<(StatusCode, Json<CreatedGroup>), ApiError> {
    let cluster = cluster(name)?;
    let creation: Creation = shared.body(request, HINT_CREATE).await?;
    let name = creation.name.clone();
    let ((id, _), revision) = shared
        .services()
        .groups()
        .create(&cluster, creation)
        .await?;
    Ok((
        StatusCode::CREATED,
        Json(CreatedGroup { name, id, revision }),
    ))
}

async fn update(
    State(shared): State<Shared>,
    name: Named<(String, String)>,
    request: Request,
) -> Result<Json<Changed>, ApiError> {
    let (cluster, name) = in_cluster(name)?;
    let tag = condition::version(request.headers())?.map(str::to_owned);
    let update: Update = shared.body(request, HINT_UPDATE).await?;
    if update.shards.is_none() && update.policy.is_none() && update.settings.is_empty() {
        return Err(ApiError::bad_request(
            "the request changes nothing",
            HINT_UPDATE,
        ));
    }
    let precondition = tag.map(|tag| {
        move |state: &placement_model::State, group: &Group| {
            let is_same = tag == version(&group_view(state, group));
            is_same.then_some(()).ok_or_else(condition::changed)
        }
    });
    let updating =
        (shared.services().groups()).update(&cluster, &name, update, precondition, |_, _| ());
    Ok(Changed::at(updating.await?.1))
}

async fn preview(
    State(shared): State<Shared>,
    name: Named<(String, String)>,
    query: Query,
    request: Request,
) -> Result<Json<GroupPreview>, ApiError> {
    let ((cluster, name), is_new) = (in_cluster(name)?, query.flag(NEW)?);
    let update: Update = shared.body(request, HINT_UPDATE).await?;
    let groups = shared.services().groups();
    Ok(Json(
        groups.preview(&cluster, &name, &update, is_new).await?,
    ))
}

async fn set_rules(
    State(shared): State<Shared>,
    name: Named<(String, String)>,
    request: Request,
) -> Result<Json<Changed>, ApiError> {
    let (cluster, name) = in_cluster(name)?;
    let rules = shared.body(request, HINT_RULES).await?;
    let groups = shared.services().groups();
    Ok(Changed::at(groups.set_rules(&cluster, &name, rules).await?))
}

async fn delete(
    State(shared): State<Shared>,
    name: Named<(String, String)>,
    query: Query,
) -> Result<Json<Changed>, ApiError> {
    let id = query.number(ID)?;
    let ((cluster, name), groups) = (in_cluster(name)?, shared.services().groups());
    Ok(Changed::at(
        groups.delete_expecting(&cluster, &name, id).await?,
    ))
}

async fn create_many(
    State(shared): State<Shared>,
    name: Named<String>,
    request: Request,
) -> Result<Json<GroupResults>, ApiError> {
    let cluster = &cluster(name)?;
    let new: NewGroups = shared.body(request, HINT_CREATE_MANY).await?;
    let groups = shared.services().groups();
    let create = |group: Creation| async move {
        result(
            group.name.clone(),
            groups.create(cluster, group).await.err(),
        )
    };
    let results = groups
        .each(
            cluster,
            new.groups,
            |group| (&group.name, group.shards),
            create,
        )
        .await?;
    Ok(Json(GroupResults { results }))
}

async fn delete_many(
    State(shared): State<Shared>,
    name: Named<String>,
    request: Request,
) -> Result<Json<GroupResults>, ApiError> {
    let cluster = &cluster(name)?;
    let GroupNames { names } = shared.body(request, HINT_DELETE_MANY).await?;
    let groups = shared.services().groups();
    let delete = |name: String| async move {
        result(name.clone(), groups.delete(cluster, &name).await.err())
    };
    let results = groups
        .each(cluster, names, |name| (name, 0), delete)
        .await?;
    Ok(Json(GroupResults { results }))
}

fn result(name: String, failure: Option<ServiceError>) -> GroupResult {
    let failure = failure.map(|error| error.info());
    GroupResult {
        name,
        outcome: failure
            .as_ref()
            .map_or("applied", |error| error.outcome.as_str())
            .to_owned(),
        error: failure.map(|error| ErrorBody {
            code: error.error_code.to_owned(),
            message: error.message.into_owned(),
            hint: error.hint.to_owned(),
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use placement_model::entity::PolicyPatch;
    use placement_model::entity::{Domain, GroupMode, Policy, Strictness};

    #[test]
    fn policy_is_optional_on_creation() {
        for body in [
            r#"{"name":"a","shards":1}"#,
            r#"{"name":"a","shards":1,"policy":null}"#,
        ] {
            let creation: Creation = serde_json::from_str(body).expect("a group");
            let policy = creation
                .policy
                .unwrap_or_default()
                .new_policy(GroupMode::Replicated);
            assert_eq!(policy, Policy::default(), "{body}");
        }
    }

    #[test]
    fn patch_changes_only_given_fields() {
        let patch: PolicyPatch =
            serde_json::from_str(r#"{"replicas":5,"spread":"zone"}"#).expect("a patch");
        let made = patch.new_policy(GroupMode::Replicated);
        assert_eq!(
            (made.replicas, made.min_isr, made.spread),
            (5, 3, Domain::Zone)
        );
        let patch: PolicyPatch =
            serde_json::from_str(r#"{"strictness":"strict"}"#).expect("a patch");
        let changed = patch.applied_to(&made);
        assert_eq!(
            changed,
            Policy {
                strictness: Strictness::Strict,
                ..made
            }
        );
        for wrong in [
            r#"{"replicas":-1}"#,
            r#"{"replicas":256}"#,
            r#"{"spread":"Rack"}"#,
            r#"{"copies":3}"#,
        ] {
            assert!(
                serde_json::from_str::<PolicyPatch>(wrong).is_err(),
                "{wrong}"
            );
        }
    }
}
