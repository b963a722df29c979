//! Routes that list, show and explain shards, and transfer their leadership.

pub(crate) mod bulk_recovery;
pub(crate) mod explain;
pub(crate) mod recovery;
pub(crate) mod shard_order;

use super::problems::ShardProblem;
use super::service::{Cursor, Selection};
use crate::Versioned;
use crate::http::names::in_cluster;
use crate::http::names::{Named, cluster, shard, shard_parts};
use crate::http::pages::{next_of, next_page};
use crate::http::shared::Shared;
use crate::names::{ClusterName, shard_name};
use axum::Json;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use explain::explain;
use frontend::server::http::ApiError;
use frontend::server::http::condition::{IF_TAG, etag, merge_versions, version_number};
use frontend::server::http::decode::{AFTER, LIMIT, Query};
use frontend::server::http::reference::{Api, Parameter, Values, about};
use frontend::server::http::shared::Changed;
use http::{Uri, header};
use placement_model::entity::{BrokerId, Shard, ShardId};
use placement_model::unlogged::health::{Readiness, ShardState};
use placement_model::unlogged::requests::Resharding;
use rest_types::elastic::{LineageView, Resharded};
use rest_types::shards::ExplanationView;
use rest_types::shards::{ShardView, Shards, Transfer, Transferred};
use shard_order::{Conditions, DESCENDING, Order, SEARCH, SORT};

const HINT_TRANSFER: &str = "send {\"to\": 3}, or no body for the preferred leader; \"expected_shard_epoch\" is an optional precondition";

const HINT_RESHARD: &str = "send {\"parents\": [0], \"children\": 2} to split shard 0";
pub(crate) const GROUP: Parameter =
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
const PROBLEM_NAMES: &[&str] = &[
    "unavailable",
    "under_replicated",
    "crowded",
    "under_min_isr",
    "stalled",
    "failing",
    "starting",
];
/// In the order of their names.
const PROBLEMS: [ShardProblem; PROBLEM_NAMES.len()] = [
    ShardProblem::Unavailable,
    ShardProblem::UnderReplicated,
    ShardProblem::Crowded,
    ShardProblem::UnderMinIsr,
    ShardProblem::Stalled,
    ShardProblem::Reported(ShardState::Failing),
    ShardProblem::Reported(ShardState::Starting),
];
const OFFSETS: Parameter = Parameter::new(
    "offsets",
    Values::Flag,
    "Adds `start_offset` and `end_offset` to the shards whose leaders report them.",
);
const LIST: &[Parameter] = &[
    GROUP, NODE, ONLY, SEARCH, SORT, DESCENDING, OFFSETS, LIMIT, AFTER,
];

pub(crate) fn routes() -> Api<Shared> {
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
        .post(
            "/v1/clusters/{cluster}/groups/{group}/reshard",
            reshard,
            about(
                "reshard",
                "Splits, merges or rolls shards of an elastic group.",
            )
            .takes::<Resharding>(HINT_RESHARD)
            .returns::<Resharded>(200),
        )
        .delete(
            shard,
            delete,
            about("delete_shard", "Deletes a sealed shard with its records.")
                .returns::<Changed>(200),
        )
        .merge(recovery::routes())
        .merge(bulk_recovery::routes())
}

pub(crate) fn shard_view(state: &placement_model::State, id: ShardId, shard: &Shard) -> ShardView {
    ShardView {
        shard: shard_name(state, id),
        leader: shard.acting_leader().map(|leader| leader.node),
        address: state
            .group(id.group)
            .and_then(|group| state.leader_of(group.cluster, id, shard, None).address)
            .map(String::from),
        preferred: shard.preferred,
        replicas: shard.replicas().collect(),
        learners: shard.learners().collect(),
        isr: shard.isr().collect(),
        elr: shard.elr().collect(),
        leader_epoch: shard.leader_epoch,
        shard_epoch: shard.shard_epoch,
        recovering: shard.recovering,
        lineage: shard
            .lineage
            .as_ref()
            .map(|lineage| LineageView::new(id.number, lineage)),
        state: None,
        detail: None,
        restarts: None,
        problem: None,
        start_offset: None,
        end_offset: None,
        follower_lag: None,
        id: Some(id),
    }
}

/// Like [`shard_view`], with the shard's problem.
pub(crate) fn diagnosed(
    conditions: &Conditions,
    state: &placement_model::State,
    id: ShardId,
    shard: &Shard,
) -> ShardView {
    ShardView {
        problem: conditions.problem(state, id, shard).map(Into::into),
        ..shard_view(state, id, shard)
    }
}

/// `readiness` must be newer than the view, or a new leader could pass for ready.
pub(crate) fn add_readiness(shard: &mut ShardView, readiness: &Readiness) {
    let worst = shard.id.and_then(|id| readiness.worst(id));
    let is_reported = shard
        .leader
        .is_some_and(|it| readiness.reporting.contains(&it));
    shard.state = worst
        .map(|it| it.state)
        .or(is_reported.then_some(ShardState::Ready))
        .map(Into::into);
    shard.restarts = shard
        .id
        .and_then(|id| readiness.runs.restarts.get(&id).copied());
    shard.detail = worst.map(|report| match report.detail.to_string().as_str() {
        "" => format!("broker {}", report.node),
        detail => format!("broker {}: {detail}", report.node),
    });
}

/// The shards that the parameters of a list select.
pub(crate) fn selection(query: &Query) -> Result<Selection, ApiError> {
    let after = (query.text(AFTER)).map(|text| {
        shard_parts(&text).map(|(group, number)| Cursor::Name(group.to_owned(), number))
    });
    Ok(Selection {
        after: after.transpose()?,
        ..filters(query)?
    })
}

/// The shards that a query selects, without its cursor.
fn filters(query: &Query) -> Result<Selection, ApiError> {
    let problem = query.text(ONLY).map(|word| {
        let known = PROBLEM_NAMES.iter().position(|name| *name == word);
        known.map(|at| PROBLEMS[at]).ok_or_else(|| {
            let hint = format!("only is one of {}", PROBLEM_NAMES.join(", "));
            ApiError::bad_request(format!("parameter only is {word:?}"), hint)
        })
    });
    Ok(Selection {
        group: query.text(GROUP),
        broker: (query.number(NODE)?).and_then(|broker| u32::try_from(broker).ok().map(BrokerId)),
        problem: problem.transpose()?,
        after: None,
    })
}

async fn list(
    State(shared): State<Shared>,
    name: Named<String>,
    uri: Uri,
    query: Query,
) -> Result<Response, ApiError> {
    let (cluster, wants_offsets) = (cluster(name)?, query.flag(OFFSETS)?);
    let mut list = match Order::of(&query)? {
        Some(order) => sorted_page(&shared, &cluster, order, &query, &uri).await?,
        None => {
            let (limit, selection) = (query.limit()?, selection(&query)?);
            let shards = shared.services().shards();
            let (page, _) = shards.list(&cluster, &selection, limit, shard_view).await?;
            Shards {
                next: next_of(&page, &uri, |last| last.shard.clone()),
                shards: page.items,
                total: None,
            }
        }
    };
    let readiness = shared.services().readiness().get(&cluster).await?;
    for shard in &mut list.shards {
        add_readiness(shard, &readiness);
    }
    if wants_offsets {
        add_offsets(&shared, &mut list.shards).await;
    }
    // `Json` writes to a `BytesMut`, whose many small writes take longer than building the page.
    let body = serde_json::to_vec(&list).expect("a page of shards is JSON");
    Ok(([(header::CONTENT_TYPE, "application/json")], body).into_response())
}

async fn add_offsets(shared: &Shared, shards: &mut [ShardView]) {
    let led = shards.iter().filter(|shard| shard.leader.is_some());
    let led = led.filter_map(|shard| shard.id).collect();
    let extents = shared.services().group_data().extents(led).await;
    for shard in shards {
        let extent = shard.id.and_then(|id| extents.get(&id));
        shard.start_offset = extent.map(|extent| extent.start);
        shard.end_offset = extent.map(|extent| extent.end);
    }
}

async fn sorted_page(
    shared: &Shared,
    cluster: &ClusterName,
    order: Order,
    query: &Query,
    uri: &Uri,
) -> Result<Shards, ApiError> {
    let (limit, selection) = (query.limit()?, filters(query)?);
    let skipped = usize::try_from(query.number(crate::http::pages::AFTER)?.unwrap_or(0))
        .unwrap_or(usize::MAX);
    let conditions = Conditions::read(shared, cluster).await?;
    let all = order
        .shards(shared, cluster, &selection, &conditions)
        .await?;
    let shards = shared.raft.published.placement.read(|state| {
        let page = all.iter().skip(skipped).take(limit);
        let view = |id: &ShardId| Some(diagnosed(&conditions, state, *id, state.shard(*id)?));
        page.filter_map(view).collect()
    });
    let end = skipped.saturating_add(limit);
    Ok(Shards {
        shards,
        next: (end < all.len()).then(|| next_page(uri, &end.to_string())),
        total: Some(all.len()),
    })
}

async fn one(
    State(shared): State<Shared>,
    name: Named<(String, String, u32)>,
) -> Result<impl IntoResponse, ApiError> {
    let name = shard(name)?;
    let (mut shard, _) = shared.services().shards().get(&name, shard_view).await?;
    add_readiness(
        &mut shard,
        &shared.services().readiness().get(&name.cluster).await?,
    );
    if let Some(id) = shard.id {
        let offsets = shared
            .services()
            .readiness()
            .offsets(&name.cluster, id)
            .await?;
        shard.start_offset = offsets.extents.get(&id).map(|extent| extent.start);
        shard.end_offset = offsets.extents.get(&id).map(|extent| extent.end);
        shard.follower_lag = offsets.lags.get(&id).map(|lags| {
            lags.iter()
                .map(|(node, lag)| (node.to_string(), *lag))
                .collect()
        });
    }
    Ok((etag(shard.shard_epoch), Json(shard)))
}

pub(crate) fn transferred(
    ((_, shard), revision): Versioned<(ShardId, Shard)>,
) -> Json<Transferred> {
    Json(Transferred {
        leader: shard.acting_leader().map(|leader| leader.node),
        waits_for: shard.handover.as_ref().map(|handover| handover.from.node),
        leader_epoch: shard.leader_epoch,
        shard_epoch: shard.shard_epoch,
        revision,
    })
}

async fn transfer(
    State(shared): State<Shared>,
    name: Named<(String, String, u32)>,
    request: Request,
) -> Result<Json<Transferred>, ApiError> {
    let (shard, condition) = (shard(name)?, version_number(request.headers())?);
    let wanted: Transfer = shared.optional_body(request, HINT_TRANSFER).await?;
    let expected = merge_versions(condition, wanted.expected_shard_epoch)?;
    let transferring = (shared.services().shards()).transfer_leader(&shard, wanted.to, expected);
    (transferring.await.map(transferred)).map_err(ApiError::conditional(condition))
}

async fn reshard(
    State(shared): State<Shared>,
    name: Named<(String, String)>,
    request: Request,
) -> Result<Json<Resharded>, ApiError> {
    let (cluster, group) = in_cluster(name)?;
    let change = shared.body(request, HINT_RESHARD).await?;
    let (children, revision) = shared
        .services()
        .elastic()
        .reshard(&cluster, &group, change)
        .await?;
    Ok(Json(Resharded { children, revision }))
}

async fn delete(
    State(shared): State<Shared>,
    name: Named<(String, String, u32)>,
) -> Result<Json<Changed>, ApiError> {
    Ok(Changed::at(
        shared.services().elastic().delete(&shard(name)?).await?,
    ))
}
