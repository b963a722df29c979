//! `/v1/kv`: the REST API of the key-value store. The handlers translate to the same service that gRPC uses.

pub(crate) mod attributes;
pub mod json;
mod txn;

use super::service::KvService;
use crate::Http;
use crate::error::Outcome;
use crate::lease::http as leases;
use crate::raft::Deadline;
use crate::raft::fence;
use crate::raft::session;
use crate::server::http::condition::{self, IF_MATCH, IF_NONE_MATCH, condition, condition_failed};
use crate::server::http::decode::{AFTER, CONSISTENCY, LIMIT, Query, key_of};
use crate::server::http::error::ApiError;
use crate::server::http::layers;
use crate::server::http::reference::{Api, Parameter, Values, about};
use crate::server::http::shared::Changed;
use attributes::{DUE_AFTER, EXPIRE_AFTER, LABEL, LABELS, NEVER};
use axum::Json;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, Uri};
use json::{KeyValue, Keys};
use protocol::placement::v1::{
    Consistency, CountRequest, DeleteRequest, GetRequest, ListPrefixRequest, PutRequest,
    SetDeadlineRequest,
};
use serde::Serialize;
use utoipa::ToSchema;

/// The path prefix before a key.
const PATH: &str = "/v1/kv/";

pub const RAW: Parameter = Parameter::new("raw", Values::Flag, "Returns only the raw value.");
pub const REVISION: Parameter = Parameter::new(
    "revision",
    Values::Number(0, i64::MAX as u64),
    "Reads at this revision; 0 reads the latest.",
);
pub const PREFIX: Parameter = Parameter::new(
    "prefix",
    Values::Text,
    "Only keys with this prefix, percent-encoded.",
);
pub(super) const KEYS_ONLY: Parameter =
    Parameter::new("keys_only", Values::Flag, "Omits the values.");
const MIN_REVISION: Parameter = Parameter::new(
    "min-revision",
    Values::Number(0, i64::MAX as u64),
    "Waits until this member has applied this revision.",
);
pub const SESSION: Parameter = Parameter::new(
    fence::SESSION_METADATA,
    Values::Pattern("^[^/]+/.+/[0-9]{1,9}/[0-9]{1,18}$"),
    "Fences the write: it applies only while this broker registration is serving. Format: `kind/cluster/node/epoch`.",
);

pub const SHARD: Parameter = Parameter::new(
    fence::SHARD_METADATA,
    Values::Pattern("^[^/]+/[0-9]{1,9}/[0-9]{1,18}$"),
    "With `placement-session`: the broker must also lead this shard. Format: `group/number/leader_epoch`.",
);

const TTL: Parameter = Parameter::new(
    "ttl",
    Values::Number(1, state_machine::lease::TTL_MAX.cast_unsigned()),
    "Attaches the key to a new lease of this many seconds, which other keys can share. Prefer `expire_after`.",
);
const LEASE: Parameter = Parameter::new(
    "lease",
    Values::Pattern("^[0-9a-f]{1,16}$"),
    "Attaches the key to this lease, in hexadecimal. Excludes `ttl`.",
);
const ALL: Parameter = Parameter::new(
    "all",
    Values::Flag,
    "Deletes every key in the store. Excludes `prefix`.",
);

const COUNT: Parameter = Parameter::new(
    "count",
    Values::Flag,
    "Returns only the number of the keys, as `count`.",
);
const ONLY_VALUE: Parameter = Parameter::new(
    "only_value",
    Values::Flag,
    "Replaces only the value of an existing key, which keeps its labels and its deadline or lease.",
);

const GET: &[Parameter] = &[RAW, REVISION, CONSISTENCY];
pub(super) const LIST: &[Parameter] = &[
    PREFIX,
    LIMIT,
    AFTER,
    KEYS_ONLY,
    REVISION,
    CONSISTENCY,
    LABEL,
    COUNT,
];

/// The state of the handlers.
type Shared = Http<KvService>;

pub fn routes() -> Api<Shared> {
    let path = "/v1/kv/{*key}";
    Api::section("keys")
        .get(
            "/v1/kv",
            list,
            about(
                "list_keys",
                "Lists keys with their values, in byte order. With `label`, each page reads the \
                 latest revision.",
            )
            .query(LIST)
            .headers(&[MIN_REVISION])
            .returns::<Keys>(200)
            .fails(&[410]),
        )
        .delete(
            "/v1/kv",
            delete_prefix,
            about(
                "delete_keys",
                "Deletes all keys with a prefix, atomically. An empty prefix is refused; `all` \
                 deletes every key.",
            )
            .needs_one_of(&[PREFIX, ALL])
            .headers(&[SESSION, SHARD])
            .returns::<DeletedKeys>(200),
        )
        .get(
            path,
            get,
            about(
                "get_key",
                "Reads a key. The `etag` header can be sent back in `if-match`.",
            )
            .query(GET)
            .headers(&[MIN_REVISION])
            .returns::<KeyValue>(200)
            .returns_any(200, "application/octet-stream")
            .fails(&[410]),
        )
        .put(
            path,
            put,
            about(
                "put_key",
                "Writes a key. The body is the value. The key loses the labels, the deadline and \
                 the lease that the request does not give.",
            )
            .query(&[EXPIRE_AFTER, DUE_AFTER, LABELS, ONLY_VALUE, TTL, LEASE])
            .headers(&[IF_MATCH, IF_NONE_MATCH, SESSION, SHARD])
            .takes_bytes("The raw value.")
            .returns::<WrittenKey>(200)
            .fails(&[507]),
        )
        .patch(
            path,
            set_deadline,
            about(
                "set_deadline",
                "Replaces only the deadline of a key, and takes the label `due` off. Works \
                 above the quota.",
            )
            .needs_one_of(&[NEVER, EXPIRE_AFTER, DUE_AFTER])
            .headers(&[IF_MATCH, SESSION, SHARD])
            .returns::<Changed>(200),
        )
        .post(
            "/v1/txn",
            txn::run,
            about(
                "run_txn",
                "Checks conditions, and runs one of two lists of operations, atomically.",
            )
            .headers(&[SESSION, SHARD])
            .takes::<txn::Transaction>(txn::HINT)
            .returns::<txn::TxnOutcome>(200)
            .fails(&[404, 507]),
        )
        .delete(
            path,
            delete,
            about(
                "delete_key",
                "Deletes a key. Returns 404 if it does not exist; a client that retries a \
                 delete should treat that as success.",
            )
            .headers(&[IF_MATCH, SESSION, SHARD])
            .returns::<Changed>(200),
        )
}

#[derive(Debug, Serialize, ToSchema)]
struct WrittenKey {
    /// Revision of the change.
    revision: u64,
    /// The lease that the key is attached to, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    lease: Option<String>,
}

#[derive(Debug, Serialize, ToSchema)]
struct DeletedKeys {
    /// Revision of the store after the request.
    revision: u64,
    /// Number of keys that were deleted; may be 0.
    deleted: u64,
}

impl Shared {
    /// Waits until this member has applied the client's `min-revision`, if any.
    async fn reached(&self, headers: &HeaderMap, deadline: Deadline) -> Result<(), ApiError> {
        if let Some(revision) = session::min_revision(headers)? {
            self.raft.reached(revision, deadline).await?;
        }
        Ok(())
    }
}

async fn get(
    State(shared): State<Shared>,
    headers: HeaderMap,
    uri: Uri,
    query: Query,
) -> Result<Response, ApiError> {
    let request = GetRequest {
        key: key_of(&uri, PATH)?.into(),
        consistency: consistency(&query)?.into(),
        revision: json::revision(&query)?,
    };
    let raw = query.flag(RAW)?;
    let deadline = shared.deadline();
    shared.reached(&headers, deadline).await?;
    let mut found = shared.service.get_key(request, deadline).await?;
    let item = found.kvs.pop().ok_or_else(json::key_not_found)?;
    let tag = condition::etag(item.mod_revision);
    Ok(if raw {
        (tag, json::raw(item)).into_response()
    } else {
        (tag, Json(KeyValue::of_stored(item, false))).into_response()
    })
}

async fn put(
    State(shared): State<Shared>,
    headers: HeaderMap,
    query: Query,
    request: Request,
) -> Result<Json<WrittenKey>, ApiError> {
    let (ttl, lease) = expiry(&query)?;
    let key = key_of(request.uri(), PATH)?.into();
    let expected_mod_revision = condition(&headers)?;
    let value = layers::read_body(request.into_body(), &shared.limits).await?;
    let mut request = PutRequest {
        key,
        value,
        expected_mod_revision,
        labels: attributes::labels(&query)?,
        deadline: attributes::deadline(query.text(EXPIRE_AFTER), query.text(DUE_AFTER))?,
        lease: 0,
        only_value: query.flag(ONLY_VALUE)?,
    };
    let (service, deadline) = (&shared.service, shared.deadline());
    let granted = match ttl {
        Some(ttl) => Some(
            leases::new_lease(&shared.service.leases, ttl, deadline)
                .await?
                .id,
        ),
        None => None,
    };
    let lease = granted.or(lease);
    request.lease = lease.unwrap_or(0);
    let set = service.put_key(request, deadline).await;
    let is_unused = match &set {
        Ok(set) => !set.written,
        Err(failure) => failure.info().outcome == Outcome::NotApplied,
    };
    if let Some(id) = granted.filter(|_| is_unused) {
        // If this fails too, the lease expires.
        let _ = service.leases.lease_revoke(id, deadline).await;
    }
    let set = set?;
    match expected_mod_revision {
        Some(expected) if !set.written => Err(condition_failed(expected)),
        _ => Ok(Json(WrittenKey {
            revision: set.revision.cast_unsigned(),
            lease: lease.map(leases::shown),
        })),
    }
}

async fn set_deadline(
    State(shared): State<Shared>,
    headers: HeaderMap,
    uri: Uri,
    query: Query,
) -> Result<Json<Changed>, ApiError> {
    let deadline = attributes::deadline(query.text(EXPIRE_AFTER), query.text(DUE_AFTER))?;
    let expected_mod_revision = condition(&headers)?;
    let request = SetDeadlineRequest {
        key: key_of(&uri, PATH)?.into(),
        expected_mod_revision,
        deadline: Some(attributes::replacement(deadline, query.flag(NEVER)?)?),
    };
    let set = shared
        .service
        .move_deadline(request, shared.deadline())
        .await?;
    match expected_mod_revision {
        _ if set.written => Ok(Changed::at(set.revision.cast_unsigned())),
        Some(expected) => Err(condition_failed(expected)),
        None => Err(json::key_not_found()),
    }
}

/// The TTL or the existing lease of a put.
fn expiry(query: &Query) -> Result<(Option<u64>, Option<i64>), ApiError> {
    let lease = query
        .text(LEASE)
        .map(|id| leases::parsed(&id))
        .transpose()?;
    let hint = "give ?ttl=SECONDS for a new lease, or ?lease=ID of POST /v1/leases";
    match (query.number(TTL)?, lease) {
        (Some(_), Some(_)) => Err(ApiError::bad_request("both ttl and lease are given", hint)),
        // The store would treat 0 as no lease, and the key would never expire.
        (_, Some(0)) => Err(ApiError::bad_request("the lease is 0", hint)),
        expiry => Ok(expiry),
    }
}

async fn delete_prefix(
    State(shared): State<Shared>,
    query: Query,
) -> Result<Json<DeletedKeys>, ApiError> {
    let prefix = query.bytes(PREFIX).unwrap_or_default().to_vec();
    if prefix.is_empty() != query.flag(ALL)? {
        let message = if prefix.is_empty() {
            "the prefix is missing or empty, which would delete every key"
        } else {
            "both prefix and all are given"
        };
        let hint = "give a ?prefix= that is not empty, or ?all=true to delete every key";
        return Err(ApiError::bad_request(message, hint));
    }
    let response = shared
        .service
        .delete_prefix(prefix.into(), shared.deadline())
        .await?;
    let revision = response.header.map_or(0, |header| header.revision);
    Ok(Json(DeletedKeys {
        revision: revision.cast_unsigned(),
        deleted: response.deleted.cast_unsigned(),
    }))
}

/// Returns 404 for a missing key, so that the caller learns whether this request deleted it.
async fn delete(
    State(shared): State<Shared>,
    headers: HeaderMap,
    uri: Uri,
) -> Result<Json<Changed>, ApiError> {
    let key = key_of(&uri, PATH)?.into();
    let expected_mod_revision = condition(&headers)?;
    if expected_mod_revision == Some(0) {
        return Err(ApiError::bad_request(
            "If-None-Match makes no sense on a delete",
            "use If-Match: <mod_revision>",
        ));
    }
    let request = DeleteRequest {
        key,
        expected_mod_revision,
    };
    let deleted = shared
        .service
        .delete_key(request, shared.deadline())
        .await?;
    match expected_mod_revision {
        _ if deleted.deleted => Ok(Changed::at(deleted.revision.cast_unsigned())),
        Some(expected) => Err(condition_failed(expected)),
        None => Err(json::key_not_found()),
    }
}

async fn list(
    State(shared): State<Shared>,
    headers: HeaderMap,
    query: Query,
) -> Result<Json<Keys>, ApiError> {
    let bytes = |parameter| query.bytes(parameter).unwrap_or_default().to_vec();
    let request = ListPrefixRequest {
        prefix: bytes(PREFIX).into(),
        limit: u32::try_from(query.limit()?).expect("a page is short"),
        after_key: bytes(AFTER).into(),
        consistency: consistency(&query)?.into(),
        revision: json::revision(&query)?,
        keys_only: query.flag(KEYS_ONLY)?,
    };
    let (label, counts) = (attributes::label(&query)?, query.flag(COUNT)?);
    if (label.is_some() || counts) && request.revision != 0 {
        return Err(ApiError::bad_request(
            "a search or a count reads only the latest revision",
            "omit revision",
        ));
    }
    if counts && !request.after_key.is_empty() {
        return Err(ApiError::bad_request("a count has no pages", "omit after"));
    }
    let deadline = shared.deadline();
    shared.reached(&headers, deadline).await?;
    if counts {
        let request = CountRequest {
            prefix: request.prefix,
            label,
            consistency: request.consistency,
        };
        return Ok(Json(Keys::counted(
            shared.service.count_keys(request, deadline).await?,
        )));
    }
    let checked = super::native::label(label.clone())?;
    let page = shared
        .service
        .list(request.clone(), checked, deadline)
        .await?;
    Ok(Json(Keys::page(page, &request, label.as_ref())))
}

/// Rejects `/v1/kv/`, which names no key, for every method.
pub async fn no_key(uri: Uri) -> ApiError {
    key_of(&uri, PATH).map_or_else(|error| error, |_| json::key_not_found())
}

fn consistency(query: &Query) -> Result<Consistency, ApiError> {
    Ok(if query.serializable()? {
        Consistency::Serializable
    } else {
        Consistency::Linearizable
    })
}
