//! Routes that create, change and delete shard groups.

use super::Shared;
use super::audited;
use super::names::{Named, find_cluster, find_group, named};
use super::{next_page, page, revision};
use crate::audit::audit_change;
use crate::audit::wording;
use crate::error::ServiceError;
use crate::server::http::ApiError;
use crate::server::http::condition::{self, IF_TAG, etag};
use crate::server::http::decode::{AFTER, LIMIT, Query};
use crate::server::http::json_body;
use crate::server::http::reference::{Api, about};
use crate::server::http::shared::Changed;
use axum::Json;
use axum::extract::{Request, State};
use axum::response::IntoResponse;
use http::{StatusCode, Uri};
use scheduler::entity::{
    Domain, Group, GroupId, GroupMode, GroupOptions, NodeId, Policy, Rules, Strictness, Unclean,
    is_default,
};
use scheduler::{GroupChange, NewGroup, Rejection, ShardCounts};
use serde::{Deserialize, Serialize};
use state::placement::{Placed, Scan, count_shards};
use utoipa::ToSchema;
use xxhash_rust::xxh3::xxh3_64;

const HINT_CREATE: &str = "send {\"name\": \"orders\", \"shards\": 12}, optionally with a \"policy\" that overrides the defaults, \
     such as {\"replicas\": 3, \"spread\": \"rack\"}";
const HINT_UPDATE: &str = "send {\"shards\": 24}, {\"policy\": {\"priority\": 5}}, or both; \"expected\" lists values that the \
     current policy must have";
const HINT_RULES: &str = "send {\"require\": [\"tier=ssd\"], \"forbid\": [\"tenant=a\"], \"leader_zones\": [\"eu-1\"]}; \
     omitted lists are empty";
/// Maximum attempts of a change that conflicts with concurrent changes.
const ATTEMPTS_MAX: usize = 16;

pub(super) fn routes() -> Api<Shared> {
    let (groups, group) = (
        "/v1/clusters/{cluster}/groups",
        "/v1/clusters/{cluster}/groups/{group}",
    );
    Api::section("shards")
        .get(
            groups,
            list,
            about("list_groups", "Lists the groups of a cluster by name.")
                .query(&[LIMIT, AFTER])
                .returns::<Groups>(200),
        )
        .post(
            groups,
            create,
            about("create_group", "Creates a group and places its shards.")
                .takes::<Creation>(HINT_CREATE)
                .returns::<Created>(201),
        )
        .get(
            group,
            one,
            about("get_group", "Shows a group.").returns::<GroupView>(200),
        )
        .patch(
            group,
            update,
            about(
                "change_group",
                "Adds shards to a group or changes its policy. Omitted fields are unchanged.",
            )
            .headers(&[IF_TAG])
            .takes::<Update>(HINT_UPDATE)
            .returns::<Changed>(200),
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
            about("delete_group", "Deletes a group with its shards.").returns::<Changed>(200),
        )
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Group)]
struct GroupView {
    name: String,
    id: GroupId,
    /// Number of shards.
    shards: usize,
    policy: Policy,
    /// Absent for replicated logs.
    #[serde(skip_serializing_if = "is_default")]
    #[schema(required = false)]
    mode: GroupMode,
    /// Absent if there are none.
    #[serde(skip_serializing_if = "is_default")]
    #[schema(required = false)]
    rules: Rules,
    /// Shard counts by condition; only in the list of groups.
    #[serde(skip_serializing_if = "Option::is_none")]
    health: Option<ShardCounts>,
}

#[derive(Debug, Serialize, ToSchema)]
struct Groups {
    groups: Vec<GroupView>,
    /// URL of the next page.
    next: Option<String>,
}

impl GroupView {
    fn of(state: &scheduler::State, group: &Group) -> GroupView {
        GroupView {
            name: group.name.clone(),
            id: group.id,
            shards: state.shards(group.id).len(),
            policy: group.policy.clone(),
            mode: state.options(group.id).mode,
            rules: state.options(group.id).rules.clone(),
            health: None,
        }
    }
}

async fn list(
    State(shared): State<Shared>,
    name: Named<String>,
    uri: Uri,
) -> Result<Json<Groups>, ApiError> {
    let query = Query::parse(&uri, &[LIMIT, AFTER])?;
    let limit = query.limit()?;
    let after = query.text(AFTER).unwrap_or_default();
    let (cluster, lapses) = shared.lapses(&named(name)?).await?;
    let placement = shared.service.placement();
    let (groups, down) = placement.read(|state| {
        let groups = state.groups_by_name(cluster, &after).take(limit + 1);
        let views = groups.map(|group| GroupView::of(state, group));
        (views.collect(), lapses.down(state))
    });
    let (mut groups, next) = page(groups, limit, |last| next_page(&uri, &last.name));
    for group in &mut groups {
        let scan = Scan::new(cluster, Some(group.id), None);
        group.health = Some(count_shards(placement, scan, &down));
    }
    Ok(Json(Groups { groups, next }))
}

async fn one(
    State(shared): State<Shared>,
    name: Named<(String, String)>,
    uri: Uri,
) -> Result<impl IntoResponse, ApiError> {
    Query::parse(&uri, &[])?;
    let (cluster, group) = named(name)?;
    let read = |state: &scheduler::State| {
        let cluster = find_cluster(state, &cluster)?.id;
        Ok(GroupView::of(state, find_group(state, cluster, &group)?))
    };
    let group = shared.read_state(read).await?;
    Ok((etag(version(&group)), Json(group)))
}

/// The group's ETag: a hash of its JSON, because a group has no version number.
fn version(group: &GroupView) -> String {
    let text = serde_json::to_vec(group).expect("a group is JSON");
    format!("{:016x}", xxh3_64(&text))
}

/// A partial policy; omitted fields are unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = PolicyChange)]
#[serde(default, deny_unknown_fields)]
struct PolicyPatch {
    #[schema(minimum = 1)]
    replicas: Option<u8>,
    #[schema(minimum = 1)]
    min_isr: Option<u8>,
    spread: Option<Domain>,
    strictness: Option<Strictness>,
    unclean: Option<Unclean>,
    priority: Option<u8>,
}

impl PolicyPatch {
    /// The policy of a new group. `min_isr` defaults to a majority of the replicas.
    fn new_policy(&self) -> Policy {
        let defaults = Policy::default();
        let replicas = self.replicas.unwrap_or(defaults.replicas);
        self.applied_to(&Policy {
            min_isr: replicas / 2 + 1,
            ..defaults
        })
    }

    fn applied_to(&self, policy: &Policy) -> Policy {
        Policy {
            replicas: self.replicas.unwrap_or(policy.replicas),
            min_isr: self.min_isr.unwrap_or(policy.min_isr),
            spread: self.spread.unwrap_or(policy.spread),
            strictness: self.strictness.unwrap_or(policy.strictness),
            unclean: self.unclean.unwrap_or(policy.unclean),
            priority: self.priority.unwrap_or(policy.priority),
        }
    }
}

#[derive(Debug, Deserialize, ToSchema)]
#[schema(as = NewGroup)]
#[serde(deny_unknown_fields)]
struct Creation {
    name: String,
    shards: u32,
    policy: Option<PolicyPatch>,
    /// Default: replicated. The policy of an assignment group has one replica.
    mode: Option<GroupMode>,
    rules: Option<Rules>,
    /// The brokers of each shard, preferred leader first.
    assignment: Option<Vec<Vec<NodeId>>>,
    /// After a restore: the id under which brokers still store the group. Its shards, or those that an existing group
    /// with this id lacks, get leaders once the brokers have reported their logs.
    recover_id: Option<GroupId>,
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = CreatedGroup)]
struct Created {
    name: String,
    id: GroupId,
    revision: u64,
}

async fn create(
    State(shared): State<Shared>,
    cluster: Named<String>,
    request: Request,
) -> Result<(StatusCode, Json<Created>), ApiError> {
    Query::parse(request.uri(), &[])?;
    let cluster = named(cluster)?;
    let body = json_body::read(request, &shared.limits).await?;
    let creation: Creation = json_body::parse(&body, HINT_CREATE)?;
    let what = format!(
        "create group {:?} of {} shards in cluster {cluster:?}",
        creation.name, creation.shards
    );
    let options = GroupOptions {
        mode: creation.mode.unwrap_or_default(),
        rules: creation.rules.unwrap_or_default(),
    };
    let mut policy = creation.policy.unwrap_or_default();
    policy.replicas = policy.replicas.or(options.is_assignment().then_some(1));
    let group = NewGroup {
        cluster: shared.cluster(&cluster).await?,
        name: creation.name.clone(),
        policy: policy.new_policy(),
        shards: creation.shards,
        assignment: creation.assignment,
    };
    let adding = shared
        .service
        .add_group(group, options, creation.recover_id, shared.deadline());
    let (id, revision) = audited(&what, adding).await?;
    let created = Created {
        name: creation.name,
        id,
        revision,
    };
    Ok((StatusCode::CREATED, Json(created)))
}

#[derive(Debug, Deserialize, ToSchema)]
#[schema(as = GroupChange)]
#[serde(deny_unknown_fields)]
struct Update {
    /// New number of shards; it cannot decrease.
    shards: Option<u32>,
    policy: Option<PolicyPatch>,
    /// Precondition: values that the current policy must have.
    expected: Option<PolicyPatch>,
}

/// Changes the given fields and preserves concurrent changes to the others.
async fn update(
    State(shared): State<Shared>,
    name: Named<(String, String)>,
    request: Request,
) -> Result<Json<Changed>, ApiError> {
    Query::parse(request.uri(), &[])?;
    let (cluster, group) = named(name)?;
    let condition = condition::version(request.headers())?.map(str::to_owned);
    let body = json_body::read(request, &shared.limits).await?;
    let Update {
        shards,
        policy,
        expected,
    } = json_body::parse(&body, HINT_UPDATE)?;
    if shards.is_none() && policy.is_none() {
        return Err(ApiError::bad_request(
            "the request changes nothing",
            HINT_UPDATE,
        ));
    }
    let changes = serde_json::json!({ "shards": shards, "policy": policy });
    let changes = wording::value(&changes);
    let what = format!("change group {group:?} of cluster {cluster:?}: {changes}");
    let read = |state: &scheduler::State| {
        let found = find_group(state, find_cluster(state, &cluster)?.id, &group)?;
        let shown = GroupView::of(state, found);
        let is_other = |tag: &String| *tag != version(&shown);
        if condition.as_ref().is_some_and(is_other) {
            return Err(condition::changed());
        }
        let matches_policy = |patch: &PolicyPatch| patch.applied_to(&found.policy) == found.policy;
        if !expected.as_ref().is_none_or(matches_policy) {
            return Err(ServiceError::from(Rejection::StalePolicy).into());
        }
        Ok(GroupChange {
            group: found.id,
            expected: found.policy.clone(),
            policy: policy.as_ref().map(|patch| patch.applied_to(&found.policy)),
            shards,
            // The ETag also covers the shard count.
            expected_shards: condition
                .as_ref()
                .map(|_| u32::try_from(shown.shards).unwrap_or(u32::MAX)),
        })
    };
    Ok(revision(
        &audit_change(&what, propose_with_retry(&shared, read)).await?,
    ))
}

/// Builds and proposes a change, and retries if the policy changed concurrently.
async fn propose_with_retry(
    shared: &Shared,
    decide: impl Fn(&scheduler::State) -> Result<GroupChange, ApiError>,
) -> Result<Placed, ApiError> {
    let service = &shared.service;
    let mut attempt = 1;
    loop {
        let change = shared.read_state(&decide).await?;
        let placed = service.revise_group(change, shared.deadline()).await;
        let is_stale = matches!(placed, Err(ServiceError::Placement(Rejection::StalePolicy)));
        if !is_stale || attempt == ATTEMPTS_MAX {
            return Ok(placed?);
        }
        attempt += 1;
    }
}

async fn set_rules(
    State(shared): State<Shared>,
    name: Named<(String, String)>,
    request: Request,
) -> Result<Json<Changed>, ApiError> {
    Query::parse(request.uri(), &[])?;
    let (cluster, name) = named(name)?;
    let body = json_body::read(request, &shared.limits).await?;
    let rules: Rules = json_body::parse(&body, HINT_RULES)?;
    let read = |state: &scheduler::State| {
        let cluster = find_cluster(state, &cluster)?.id;
        Ok(find_group(state, cluster, &name)?.id)
    };
    let group = shared.read_state(read).await?;
    let values = wording::value(&rules);
    let what = format!("set the rules of group {name:?} of cluster {cluster:?} to {values}");
    let changing = shared.service.change_rules(group, rules, shared.deadline());
    Ok(revision(&audited(&what, changing).await?))
}

async fn delete(
    State(shared): State<Shared>,
    name: Named<(String, String)>,
    uri: Uri,
) -> Result<Json<Changed>, ApiError> {
    Query::parse(&uri, &[])?;
    let (cluster, name) = named(name)?;
    let read = |state: &scheduler::State| {
        let cluster = find_cluster(state, &cluster)?.id;
        Ok(find_group(state, cluster, &name)?.id)
    };
    let group = shared.read_state(read).await?;
    let what = format!("delete group {name:?} of cluster {cluster:?}");
    let removing = shared.service.remove_group(group, shared.deadline());
    Ok(revision(&audited(&what, removing).await?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn policy_is_optional_on_creation() {
        for body in [
            r#"{"name":"a","shards":1}"#,
            r#"{"name":"a","shards":1,"policy":null}"#,
        ] {
            let creation: Creation = serde_json::from_str(body).expect("a group");
            let policy = creation.policy.unwrap_or_default().new_policy();
            assert_eq!(policy, Policy::default(), "{body}");
        }
    }

    #[test]
    fn patch_changes_only_given_fields() {
        let patch: PolicyPatch =
            serde_json::from_str(r#"{"replicas":5,"spread":"zone"}"#).expect("a patch");
        let made = patch.new_policy();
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
