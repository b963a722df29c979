//! Routes that locate a key, and follow the leaders of a group.

pub(crate) mod owners;

use super::following::{CONFIRM_INTERVAL, Follower, Position, Update};
use super::service::Located;
use super::subscription::Subscription;
use crate::http::names::{Named, cluster, in_cluster};
use crate::http::shared::Shared;
use crate::names::shard_name;
use axum::Json;
use axum::extract::{Request, State};
use axum::response::IntoResponse;
use axum::response::sse::Event;
use frontend::error::{Outcome, ServiceError};
use frontend::raft::Caller;
use frontend::server::http::ApiError;
use frontend::server::http::decode::Query;
use frontend::server::http::reference::{Api, Parameter, Values, about};
use frontend::server::http::sse::{error_event, event_stream};
use frontend::server::http::timeout_extension::TimeoutExtension;
use futures::{StreamExt, stream};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use placement_model::ShardLeader;
use rest_types::lookup::ManyLeaders;
use rest_types::lookup::{Leader, Leaders, Location, ReplicaAddress};
use std::sync::Arc;
use std::time::Duration;

const KEY: Parameter = Parameter::new(
    "key",
    Values::Text,
    "The key to look up: any bytes, percent-encoded.",
);
const AFTER: Parameter = Parameter::new(
    "after",
    Values::Number(0, u64::MAX),
    "Wait for changes after this revision. The `next` URL of a response sets it.",
);
const REST: Parameter = Parameter::new(
    "rest",
    Values::Number(0, u32::MAX as u64),
    "The shard at which an incomplete response goes on. The `next` URL sets it.",
);
const WAIT: Parameter = Parameter::new(
    "wait_ms",
    Values::Number(0, 600_000),
    "How long to wait for a change. Default: 30000.",
);
const LISTENER: Parameter = Parameter::new(
    "listener",
    Values::Text,
    "Return the addresses that the brokers have registered under this name.",
);
const PREFIX: Parameter = Parameter::new(
    "prefix",
    Values::Text,
    "Follow only the groups whose name begins with this.",
);
const ONCE: Parameter = Parameter::new(
    "once",
    Values::Flag,
    "End the stream when every table has been sent.",
);
const ELASTIC: Parameter = Parameter::new(
    "elastic",
    Values::Flag,
    "The client reads `ranges`. Without this, an elastic group is not found.",
);
const WAIT_MS_DEFAULT: u64 = 30_000;
const POLL: &[Parameter] = &[AFTER, REST, WAIT, LISTENER, ELASTIC];

pub(crate) fn routes() -> Api<Shared> {
    let locating = about(
        "locate_key",
        "Finds a key's shard, with the addresses of its leader and replicas.",
    );
    let polling = about(
        "list_leaders",
        "Lists the leaders of a group. Its `next` URL is a long poll for their changes.",
    );
    let watching = about(
        "watch_leaders",
        "Streams the leaders of a group and their changes as server-sent events.",
    );
    Api::section("shards")
        .get(
            "/v1/clusters/{cluster}/groups/{group}/locate",
            locate,
            locating
                .needs(&[KEY])
                .query(&[LISTENER])
                .returns::<Location>(200),
        )
        .get(
            "/v1/clusters/{cluster}/groups/{group}/leaders",
            poll,
            polling.query(POLL).returns::<Leaders>(200),
        )
        .get(
            "/v1/clusters/{cluster}/groups/{group}/leaders/watch",
            watch,
            watching
                .query(&[LISTENER, ELASTIC])
                .returns_any(200, "text/event-stream"),
        )
        .get(
            "/v1/clusters/{cluster}/leaders/watch",
            watch_many,
            about(
                "follow_leaders",
                "Streams the leaders of many groups as server-sent events.",
            )
            .query(&[PREFIX, LISTENER, ONCE])
            .returns_any(200, "text/event-stream"),
        )
        .merge(owners::routes())
}

fn shard_leader(leader: ShardLeader<'_>) -> Leader {
    Leader {
        number: leader.number,
        leader: leader.broker,
        address: leader.address.map(String::from),
        leader_epoch: leader.epoch,
    }
}

async fn locate(
    State(shared): State<Shared>,
    name: Named<(String, String)>,
    query: Query,
) -> Result<Json<Location>, ApiError> {
    let (cluster, group) = in_cluster(name)?;
    let key = query.bytes(KEY).ok_or_else(|| {
        ApiError::bad_request("parameter key is missing", "send ?key=, percent-encoded")
    })?;
    let view = |found: &Located<'_>| {
        let replicas = found.replicas().map(|it| ReplicaAddress {
            node: it.broker,
            address: it.address.map(String::from),
            in_sync: it.is_in_sync,
        });
        Location {
            shard: shard_name(found.state, found.id),
            leader: shard_leader(found.leader()),
            replicas: replicas.collect(),
            shards: found.state.fixed_shard_count(found.id.group),
            revision: found.state.revision(),
        }
    };
    Ok(Json(
        shared
            .services()
            .lookup()
            .locate(&cluster, &group, listener(&query).as_deref(), key, view)
            .await?
            .0,
    ))
}

fn leaders_view(update: Update<Leader>, next: Option<String>) -> Leaders {
    Leaders {
        reset: update.reset,
        complete: update.next.rest.is_none(),
        shards: update.shards,
        ranges: update.ranges.into_iter().map(Into::into).collect(),
        leaders: update.leaders,
        revision: update.next.after,
        next,
    }
}

async fn poll(
    State(shared): State<Shared>,
    name: Named<(String, String)>,
    query: Query,
    request: Request,
) -> Result<Json<Leaders>, ApiError> {
    let (uri, extension) = (request.uri().clone(), TimeoutExtension::of(&request));
    let (cluster, group) = in_cluster(name)?;
    let position = Position {
        after: query.number(AFTER)?.unwrap_or(0),
        rest: query.number(REST)?.and_then(|it| it.try_into().ok()),
    };
    let wait_ms = query.number(WAIT)?.unwrap_or(WAIT_MS_DEFAULT);
    let wait = extension.grant(Duration::from_millis(wait_ms));
    let mut follower = Follower {
        cluster,
        group,
        listener: listener(&query),
        position,
        reads_ranges: query.flag(ELASTIC)?,
    };
    let update = follower.next(&shared.service, wait, shard_leader).await?;
    let rest = update
        .next
        .rest
        .map(|it| format!("&rest={it}"))
        .unwrap_or_default();
    let listener = follower
        .listener
        .map(|name| format!("&listener={}", utf8_percent_encode(&name, NON_ALPHANUMERIC)))
        .unwrap_or_default();
    let elastic = if follower.reads_ranges {
        "&elastic"
    } else {
        ""
    };
    let next = format!(
        "{}?after={}{rest}{listener}{elastic}&wait_ms={wait_ms}",
        uri.path(),
        update.next.after
    );
    Ok(Json(leaders_view(update, Some(next))))
}

async fn watch(
    State(shared): State<Shared>,
    name: Named<(String, String)>,
    query: Query,
) -> Result<impl IntoResponse, ApiError> {
    let (cluster, group) = in_cluster(name)?;
    events(
        shared,
        Followed::One(Follower {
            cluster,
            group,
            listener: listener(&query),
            position: Position::default(),
            reads_ranges: query.flag(ELASTIC)?,
        }),
        false,
    )
    .await
}

async fn watch_many(
    State(shared): State<Shared>,
    name: Named<String>,
    query: Query,
) -> Result<impl IntoResponse, ApiError> {
    let prefix = query.text(PREFIX).unwrap_or_default();
    events(
        shared,
        Followed::Many(Subscription::new(
            cluster(name)?,
            listener(&query),
            Some(prefix),
        )),
        query.flag(ONCE)?,
    )
    .await
}

fn listener(query: &Query) -> Option<String> {
    query.text(LISTENER).filter(|name| !name.is_empty())
}

enum Followed {
    One(Follower),
    Many(Subscription),
}

async fn events(
    shared: Shared,
    mut followed: Followed,
    is_once: bool,
) -> Result<impl IntoResponse, ApiError> {
    let caller =
        Caller::current().ok_or_else(|| ServiceError::internal("the request has no caller"))?;
    let first = next_event(&shared, &mut followed).await?;
    let later = stream::unfold(Some((shared, caller, followed)), move |watch| async move {
        let (shared, caller, mut followed) = watch?;
        if is_once
            && matches!(&followed, Followed::Many(subscription) if subscription.is_complete())
        {
            return None;
        }
        Some(
            match Arc::clone(&caller)
                .serve(next_event(&shared, &mut followed))
                .await
            {
                Ok(event) => (event, Some((shared, caller, followed))),
                Err(error) => (error_event(&error.into()), None),
            },
        )
    });
    Ok(event_stream(stream::iter([first]).chain(later).map(Ok)))
}

async fn next_event(shared: &Shared, followed: &mut Followed) -> Result<Event, ServiceError> {
    if shared.service.raft.draining.is_cancelled() {
        return Err(ServiceError::Stopping(Outcome::NotApplied));
    }
    let event = match followed {
        Followed::One(follower) => {
            let update = follower
                .next(&shared.service, CONFIRM_INTERVAL, shard_leader)
                .await?;
            Event::default().json_data(leaders_view(update, None))
        }
        Followed::Many(subscription) => {
            let updates = subscription
                .next(&shared.service, &mut stream::empty(), shard_leader)
                .await?;
            let groups = updates
                .into_iter()
                .map(|(name, update)| (name, leaders_view(update, None)))
                .collect();
            Event::default().json_data(ManyLeaders {
                groups,
                complete: subscription.is_complete(),
            })
        }
    };
    event.map_err(ServiceError::internal)
}
