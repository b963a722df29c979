//! Routes for consumer groups.

use crate::http::names::{Named, cluster, in_cluster, named};
use crate::http::pages::{AFTER, next_of};
use crate::http::shared::Shared;
use crate::names::{ClusterName, ConsumerGroupName};
use axum::Json;
use axum::extract::{Request, State};
use frontend::kv::http::{SESSION, SHARD};
use frontend::server::http::ApiError;
use frontend::server::http::decode::{LIMIT, Query};
use frontend::server::http::reference::{Api, Parameter, Values, about};
use frontend::server::http::shared::Changed;
use http::Uri;
use placement_model::ConsumptionChange;
use rest_types::consumers::{
    CommittedOffsets, ConsumerGroupIds, ConsumerGroupView, ConsumerGroups, Eviction, ExactReset,
    MovedOffsets, OffsetReset, OffsetStore,
};

const HINT_RESET: &str = "send {\"to\": {\"offset\": 7}, \"shard\": 0}; `to` can also be \"earliest\", \"latest\" or hold time_ms or skip";
const HINT_EXACT: &str = "send {\"id\": 2, \"offsets\": [{\"shard\": 0, \"offset\": 7}]}";
const HINT_DELETE: &str = "send {\"ids\": [2, 3]}, as the list of consumer groups shows them";
const HINT_EVICT: &str = "send {\"member\": 7}";
const HINT_SETTINGS: &str = "send {\"poll_limit_ms\": 600000, \"expiry_ms\": 0}";
const HINT_STORE: &str =
    "send {\"offsets\": [{\"group\": \"orders\", \"shard\": 0, \"offset\": 7}]}";
const IN_GROUP: Parameter = Parameter::new("group", Values::Text, "Only those in this group.");
const GROUP: Parameter = Parameter::new("group", Values::Text, "Only those that read this group.");
const NAME: Parameter = Parameter::new("name", Values::Text, "Only those of this name.");

type Names = Named<(String, String, String)>;

pub(crate) fn routes() -> Api<Shared> {
    let path = "/v1/clusters/{cluster}/groups/{group}/consumers/{consumer}";
    let offsets = "/v1/clusters/{cluster}/consumers/{consumer}/offsets";
    Api::section("shards")
        .get(
            "/v1/clusters/{cluster}/consumers",
            list,
            about(
                "list_consumer_groups",
                "Lists consumer groups with their lag, oldest first.",
            )
            .query(&[GROUP, NAME, LIMIT, AFTER])
            .returns::<ConsumerGroups>(200),
        )
        .get(
            path,
            one,
            about(
                "get_consumer_group",
                "Shows a consumer group with its offsets.",
            )
            .returns::<ConsumerGroupView>(200),
        )
        .post(
            &format!("{path}/reset"),
            reset,
            about(
                "reset_consumer_group",
                "Moves offsets. Running members go on from there.",
            )
            .takes::<OffsetReset>(HINT_RESET)
            .returns::<MovedOffsets>(200),
        )
        .post(
            &format!("{path}/reset-exactly"),
            reset_exactly,
            about(
                "reset_consumer_group_exactly",
                "Moves each shard to an offset of its own, such as the one that a dry run of a \
                 reset has shown.",
            )
            .takes::<ExactReset>(HINT_EXACT)
            .returns::<Changed>(200),
        )
        .post(
            &format!("{path}/evict"),
            evict,
            about(
                "evict_consumer",
                "Gives a member's shards to the others. It joins again when it polls.",
            )
            .takes::<Eviction>(HINT_EVICT)
            .returns::<Changed>(200),
        )
        .patch(
            path,
            configure,
            about(
                "update_consumer_group",
                "Changes the poll limit or the expiry.",
            )
            .takes::<ConsumptionChange>(HINT_SETTINGS)
            .returns::<Changed>(200),
        )
        .delete(
            path,
            delete,
            about(
                "delete_consumer_group",
                "Deletes a consumer group that has no members.",
            )
            .returns::<Changed>(200),
        )
        .post(
            "/v1/clusters/{cluster}/consumers/{consumer}/delete",
            delete_all,
            about(
                "delete_consumer_groups",
                "Deletes a consumer group in several groups. Nothing is deleted if it has members \
                 in one of them, or no longer has one of the ids.",
            )
            .takes::<ConsumerGroupIds>(HINT_DELETE)
            .returns::<Changed>(200),
        )
        .get(
            offsets,
            get_offsets,
            about(
                "get_offsets",
                "Reads the committed offsets of a consumer group in all groups.",
            )
            .query(&[IN_GROUP])
            .returns::<CommittedOffsets>(200),
        )
        .post(
            offsets,
            store_offsets,
            about(
                "store_offsets",
                "Stores or imports offsets without a membership, all or none. It creates the \
                 consumer group, and is refused while that has members in one of the groups.",
            )
            .headers(&[SESSION, SHARD])
            .takes::<OffsetStore>(HINT_STORE)
            .returns::<Changed>(200),
        )
}

fn consumer_group(names: Names) -> Result<ConsumerGroupName, ApiError> {
    let (cluster, group, name) = named(names)?;
    Ok(ConsumerGroupName {
        cluster: ClusterName::Text(cluster),
        group,
        name,
    })
}

async fn list(
    State(shared): State<Shared>,
    name: Named<String>,
    uri: Uri,
    query: Query,
) -> Result<Json<ConsumerGroups>, ApiError> {
    let after = query.number(AFTER)?.unwrap_or(0);
    let groups = shared.services().consumer_groups();
    let page = groups
        .list(
            &cluster(name)?,
            query.text(GROUP).as_deref(),
            query.text(NAME).as_deref(),
            after,
            query.limit()?,
        )
        .await?;
    Ok(Json(ConsumerGroups {
        next: next_of(&page, &uri, |last| last.id.0.to_string()),
        consumers: page.items,
    }))
}

async fn one(
    State(shared): State<Shared>,
    names: Names,
) -> Result<Json<ConsumerGroupView>, ApiError> {
    let name = consumer_group(names)?;
    Ok(Json(shared.services().consumer_groups().get(&name).await?))
}

async fn reset(
    State(shared): State<Shared>,
    names: Names,
    request: Request,
) -> Result<Json<MovedOffsets>, ApiError> {
    let name = consumer_group(names)?;
    let reset = shared.body(request, HINT_RESET).await?;
    let groups = shared.services().consumer_groups();
    Ok(Json(groups.reset(&name, reset).await?))
}

async fn reset_exactly(
    State(shared): State<Shared>,
    names: Names,
    request: Request,
) -> Result<Json<Changed>, ApiError> {
    let name = consumer_group(names)?;
    let reset = shared.body(request, HINT_EXACT).await?;
    let groups = shared.services().consumer_groups();
    Ok(Changed::at(groups.reset_exactly(&name, reset).await?))
}

async fn evict(
    State(shared): State<Shared>,
    names: Names,
    request: Request,
) -> Result<Json<Changed>, ApiError> {
    let name = consumer_group(names)?;
    let Eviction { member } = shared.body(request, HINT_EVICT).await?;
    let groups = shared.services().consumer_groups();
    Ok(Changed::at(groups.evict(&name, member).await?))
}

async fn configure(
    State(shared): State<Shared>,
    names: Names,
    request: Request,
) -> Result<Json<Changed>, ApiError> {
    let name = consumer_group(names)?;
    let change = shared.body(request, HINT_SETTINGS).await?;
    let groups = shared.services().consumer_groups();
    Ok(Changed::at(groups.configure(&name, change).await?))
}

async fn delete(State(shared): State<Shared>, names: Names) -> Result<Json<Changed>, ApiError> {
    let name = consumer_group(names)?;
    Ok(Changed::at(
        shared.services().consumer_groups().delete(&name).await?,
    ))
}

async fn delete_all(
    State(shared): State<Shared>,
    names: Named<(String, String)>,
    request: Request,
) -> Result<Json<Changed>, ApiError> {
    let (cluster, name) = in_cluster(names)?;
    let ConsumerGroupIds { ids } = shared.body(request, HINT_DELETE).await?;
    let groups = shared.services().consumer_groups();
    Ok(Changed::at(groups.delete_all(&cluster, &name, ids).await?))
}

async fn get_offsets(
    State(shared): State<Shared>,
    names: Named<(String, String)>,
    query: Query,
) -> Result<Json<CommittedOffsets>, ApiError> {
    let (cluster, name) = in_cluster(names)?;
    let topic = query.text(IN_GROUP);
    let service = shared.services().offsets();
    let offsets = service.get(&cluster, &name, topic.as_slice()).await?;
    Ok(Json(CommittedOffsets { offsets }))
}

async fn store_offsets(
    State(shared): State<Shared>,
    names: Named<(String, String)>,
    request: Request,
) -> Result<Json<Changed>, ApiError> {
    let (cluster, name) = in_cluster(names)?;
    let store = shared.body(request, HINT_STORE).await?;
    let offsets = shared.services().offsets();
    Ok(Changed::at(offsets.store(&cluster, &name, store).await?))
}
