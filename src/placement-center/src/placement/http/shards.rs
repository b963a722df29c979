//! Routes that list, show and explain shards, and transfer their leadership.

use super::Shared;
use super::explain::{ExplanationView, explain};
use super::names::{Named, find_group, find_shard, named, shard_name, shard_parts};
use super::shard_problems::{PROBLEM_NAMES, ProblemChecker, ShardProblem};
use super::{audited, next_page, page};
use crate::error::ServiceError;
use crate::server::http::ApiError;
use crate::server::http::condition::{IF_TAG, etag, merge_versions, version_number};
use crate::server::http::decode::{AFTER, LIMIT, Query};
use crate::server::http::json_body;
use crate::server::http::reference::{Api, Parameter, Values, about};
use axum::Json;
use axum::extract::{Request, State};
use axum::response::IntoResponse;
use http::Uri;
use scheduler::Reply;
use scheduler::entity::{ClusterId, GroupId, NodeId, Shard, ShardId};
use serde::{Deserialize, Serialize};
use state::placement::{Placed, Scan};
use utoipa::ToSchema;

const HINT_TRANSFER: &str = "send {\"to\": 3}, or no body for the preferred leader; \"expected_shard_epoch\" is an optional precondition";

pub(super) const GROUP: Parameter =
    Parameter::new("group", Values::Text, "Only shards of this group.");
const NODE: Parameter = Parameter::new(
    "node",
    Values::Number(0, u32::MAX as u64),
    "Only shards with a replica on this broker.",
);
const ONLY: Parameter = Parameter::new(
    "only",
    Values::Word(PROBLEM_NAMES),
    "Only shards with this problem.",
);
const LIST: &[Parameter] = &[GROUP, NODE, ONLY, LIMIT, AFTER];

pub(super) fn routes() -> Api<Shared> {
    let shard = "/v1/clusters/{cluster}/shards/{group}/{number}";
    Api::section("shards")
        .get(
            "/v1/clusters/{cluster}/shards",
            list,
            about(
                "list_shards",
                "Lists shards with their replicas and leaders.",
            )
            .query(LIST)
            .returns::<Shards>(200),
        )
        .get(
            shard,
            one,
            about("get_shard", "Shows a shard.").returns::<ShardView>(200),
        )
        .get(
            "/v1/clusters/{cluster}/shards/{group}/{number}/explain",
            explain,
            about(
                "explain_shard",
                "Explains a shard's placement, broker by broker.",
            )
            .returns::<ExplanationView>(200),
        )
        .post(
            "/v1/clusters/{cluster}/shards/{group}/{number}/leader",
            transfer,
            about(
                "transfer_shard",
                "Transfers a shard's leadership to another replica.",
            )
            .headers(&[IF_TAG])
            .may_take::<Transfer>(HINT_TRANSFER)
            .returns::<Transferred>(200),
        )
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = Shard)]
pub(super) struct ShardView {
    /// Shard name: `group/number`.
    shard: String,
    leader: Option<NodeId>,
    /// The preferred leader.
    preferred: NodeId,
    /// Brokers with a replica.
    replicas: Vec<NodeId>,
    /// Brokers that are building a new replica.
    learners: Vec<NodeId>,
    /// In-sync replicas.
    isr: Vec<NodeId>,
    /// Eligible leader replicas, which may be elected when no in-sync replica is available.
    elr: Vec<NodeId>,
    /// Increases with each change of leader.
    leader_epoch: u64,
    /// Increases with each change.
    shard_epoch: u64,
    /// The leader does not serve yet.
    recovering: bool,
}

#[derive(Debug, Serialize, ToSchema)]
struct Shards {
    shards: Vec<ShardView>,
    /// URL of the next page.
    next: Option<String>,
}

impl ShardView {
    pub(super) fn of(state: &scheduler::State, id: ShardId, shard: &Shard) -> ShardView {
        ShardView {
            shard: shard_name(state, id),
            leader: shard.acting_leader().map(|leader| leader.node),
            preferred: shard.preferred,
            replicas: shard.replicas().collect(),
            learners: shard.learners().collect(),
            isr: shard.isr().collect(),
            elr: shard.elr().collect(),
            leader_epoch: shard.leader_epoch,
            shard_epoch: shard.shard_epoch,
            recovering: shard.recovering,
        }
    }
}

/// The filter of a shard list.
struct Filter {
    group: Option<String>,
    node: Option<NodeId>,
    only: Option<ShardProblem>,
    after: Option<String>,
}

impl Filter {
    fn parse(query: &Query) -> Result<Filter, ApiError> {
        let node = query.number(NODE)?;
        Ok(Filter {
            group: query.text(GROUP),
            node: node.and_then(|node| u32::try_from(node).ok()).map(NodeId),
            only: query.text(ONLY).map(|word| word.parse()).transpose()?,
            after: query.text(AFTER),
        })
    }

    /// The range of shards to scan.
    fn scan(&self, state: &scheduler::State, cluster: ClusterId) -> Result<Scan, ApiError> {
        let group_id = |name: &str| Ok::<GroupId, ApiError>(find_group(state, cluster, name)?.id);
        let after = scan_from(state, cluster, self.after.as_deref())?;
        let group = self.group.as_deref().map(group_id).transpose()?;
        Ok(Scan::new(cluster, group, after))
    }
}

/// The shard that the parameter `after` names.
pub(super) fn scan_from(
    state: &scheduler::State,
    cluster: ClusterId,
    after: Option<&str>,
) -> Result<Option<ShardId>, ApiError> {
    let shard = after.map(|after| {
        let (group, number) = shard_parts(after)?;
        let group = find_group(state, cluster, group)?.id;
        Ok(ShardId { group, number })
    });
    shard.transpose()
}

async fn list(
    State(shared): State<Shared>,
    name: Named<String>,
    uri: Uri,
) -> Result<Json<Shards>, ApiError> {
    let query = Query::parse(&uri, LIST)?;
    let (limit, filter) = (query.limit()?, Filter::parse(&query)?);
    let name = named(name)?;
    let (cluster, lapses) = shared.lapses(&name).await?;
    let placement = shared.service.placement();
    let (scan, down) = placement.read(|state| (filter.scan(state, cluster), lapses.down(state)));
    let mut scan = scan?;
    let mut shards = Vec::new();
    loop {
        let wanted = limit + 1 - shards.len();
        let has_more = placement.read(|state| {
            let mut checker = ProblemChecker::new(state, &down);
            scan.step(state, wanted, |id, shard| {
                let is_wanted = filter.node.is_none_or(|node| shard.slot(node).is_some())
                    && filter
                        .only
                        .is_none_or(|problem| checker.has(id, shard, problem));
                if is_wanted {
                    shards.push(ShardView::of(state, id, shard));
                }
                is_wanted
            })
        });
        if !has_more || shards.len() > limit {
            break;
        }
        // Lets other tasks run, and ends the scan if the client has disconnected.
        tokio::task::yield_now().await;
    }
    let (shards, next) = page(shards, limit, |last| next_page(&uri, &last.shard));
    Ok(Json(Shards { shards, next }))
}

async fn one(
    State(shared): State<Shared>,
    name: Named<(String, String, u32)>,
    uri: Uri,
) -> Result<impl IntoResponse, ApiError> {
    Query::parse(&uri, &[])?;
    let (cluster, group, number) = named(name)?;
    let read = |state: &scheduler::State| {
        let (id, shard) = find_shard(state, &cluster, &group, number)?;
        Ok(ShardView::of(state, id, shard))
    };
    let shard = shared.read_state(read).await?;
    Ok((etag(shard.shard_epoch), Json(shard)))
}

#[derive(Debug, Default, Deserialize, ToSchema)]
#[schema(as = ShardTransfer)]
#[serde(default, deny_unknown_fields)]
struct Transfer {
    /// The new leader; by default the preferred leader.
    to: Option<NodeId>,
    /// Precondition: the current shard epoch.
    expected_shard_epoch: Option<u64>,
}

#[derive(Debug, Serialize, ToSchema)]
#[schema(as = TransferredShard)]
pub(super) struct Transferred {
    pub(super) leader_epoch: u64,
    pub(super) shard_epoch: u64,
    pub(super) revision: u64,
}

impl Transferred {
    /// Converts the reply to a shard leader change.
    pub(super) fn of(placed: &Placed) -> Result<Transferred, ServiceError> {
        match placed.reply {
            Reply::Shard {
                leader_epoch,
                shard_epoch,
            } => Ok(Transferred {
                leader_epoch,
                shard_epoch,
                revision: placed.revision,
            }),
            _ => Err(ServiceError::unexpected_reply()),
        }
    }
}

async fn transfer(
    State(shared): State<Shared>,
    name: Named<(String, String, u32)>,
    request: Request,
) -> Result<Json<Transferred>, ApiError> {
    Query::parse(request.uri(), &[])?;
    let (cluster, group, number) = named(name)?;
    let condition = version_number(request.headers())?;
    let body = json_body::read_optional(request, &shared.limits).await?;
    let body = body.map(|body| json_body::parse::<Transfer>(&body, HINT_TRANSFER));
    let Transfer {
        to,
        expected_shard_epoch,
    } = body.transpose()?.unwrap_or_default();
    let read = |state: &scheduler::State| Ok(find_shard(state, &cluster, &group, number)?.0);
    let shard = shared.read_state(read).await?;
    let expected = merge_versions(condition, expected_shard_epoch)?;
    let target = to.map_or_else(
        || "its preferred node".to_owned(),
        |to| format!("node {to}"),
    );
    let what =
        format!("transfer leadership of shard {group}/{number} of cluster {cluster:?} to {target}");
    let service = &shared.service;
    let placing = service.move_leader(shard, to, expected, shared.deadline());
    let placed = audited(&what, placing).await;
    let placed = placed.map_err(|error| match condition {
        Some(_) => error.of_conditional(),
        None => error,
    })?;
    Ok(Json(Transferred::of(&placed)?))
}
