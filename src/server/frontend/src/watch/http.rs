//! `GET /v1/watch`: changes of keys as server-sent events. Uses the same watchers, limits and permissions as gRPC.

use super::WatchService;
use crate::Http;
use crate::error::{Outcome, ServiceError};
use crate::kv::http::PREFIX;
use crate::kv::http::attributes::{LABEL, label};
use crate::kv::http::json::KeyValue;
use crate::kv::native::{change, prefix_range};
use crate::memory::Account;
use crate::raft::Caller;
use crate::server::http::decode::Query;
use crate::server::http::error::ApiError;
use crate::server::http::reference::{Api, Parameter, Values, about};
use crate::server::http::sse::{LAST, error_event, event, event_stream};
use axum::extract::State;
use axum::response::IntoResponse;
use axum::response::sse::Event;
use bytes::Bytes;
use futures::{StreamExt, stream};
use http::{HeaderMap, StatusCode};
use protocol::etcdserverpb::RangeRequest;
use protocol::placement::v1::key_event::Kind;
use rest_types::key::Key;
use serde_json::{Value, json};
use state_machine::auth::AccessRequest;
use state_machine::kv;
use state_machine::watch::{Batch, Keys, Rejection, Spec, Watch, WatchError};
use std::iter;
use std::sync::Arc;

const KEY: Parameter = Parameter::new(
    "key",
    Values::Text,
    "Only this key, percent-encoded. Excludes `prefix`.",
);
const FROM: Parameter = Parameter::new(
    "from",
    Values::Number(0, i64::MAX as u64),
    "The first revision to send; 0, the default, starts with the next change.",
);
const RESUME: Parameter = Parameter::new(
    LAST,
    Values::Number(0, i64::MAX as u64 - 1),
    "Resumes after the event with this id. Overrides `from`.",
);
const QUERY: &[Parameter] = &[KEY, PREFIX, LABEL, FROM];

/// The state of the handlers.
type Shared = Http<WatchService>;

pub fn routes() -> Api<Shared> {
    let text = "Streams the changes of a key, a prefix or all keys as server-sent events. Each is JSON whose field \
                `event` is `created` (first), `put`, `delete`, `unlabeled` (the key has lost `label`) or `error` (last). \
                `by_deadline` is true if the key has expired or become due.";
    let about = about("watch_keys", text).query(QUERY).headers(&[RESUME]);
    let about = about.returns_any(200, "text/event-stream").fails(&[410]);
    Api::section("keys").get("/v1/watch", watch, about)
}

async fn watch(
    State(shared): State<Shared>,
    headers: HeaderMap,
    query: Query,
) -> Result<impl IntoResponse, ApiError> {
    let (key, range_end) = range(&query)?;
    let start = start(&query, &headers)?;
    let label = crate::kv::native::label(label(&query)?)?;
    let keys = Keys::new(key.clone(), range_end).map_err(WatchError::from)?;
    let service = Arc::clone(&shared.service);
    service.raft.authorize(AccessRequest::Watch(&keys))?;
    refuse_compacted(&shared, key, start).await?;
    let watches = Account::watches(&service.watches);
    let watch = watches
        .watch(Spec {
            previous: label.is_some(),
            ..Spec::new(keys.clone(), start)
        })
        .await?;
    // With an id, so that a client that reconnects before the first change misses none.
    let seen = if start == 0 {
        watch.revision()
    } else {
        start - 1
    };
    let created = json!({ "event": "created", "revision": watch.revision() });
    let created = event(Some(seen.cast_unsigned()), &created);
    let watcher = Watcher {
        service,
        caller: Caller::current()
            .ok_or_else(|| ServiceError::internal("the request has no caller"))?,
        keys,
        label,
        watch,
    };
    let changes = stream::unfold(Some(watcher), next_events).flat_map(stream::iter);
    Ok(event_stream(stream::iter([created]).chain(changes).map(Ok)))
}

/// Key and range end.
fn range(query: &Query) -> Result<(Bytes, Bytes), ApiError> {
    let hint = "give ?key= for one key, ?prefix= for several, or neither for all";
    let bytes = |parameter| query.bytes(parameter).map(Bytes::copy_from_slice);
    match (bytes(KEY), bytes(PREFIX)) {
        (None, prefix) => Ok(prefix_range(prefix.unwrap_or_default())),
        (Some(_), Some(_)) => Err(ApiError::bad_request("both key and prefix are given", hint)),
        (Some(key), None) if key.is_empty() => Err(ApiError::bad_request("the key is empty", hint)),
        (Some(key), None) => Ok((key, Bytes::new())),
    }
}

/// The first revision to send; 0 for the next change.
fn start(query: &Query, headers: &HeaderMap) -> Result<i64, ApiError> {
    let from = query.number(FROM)?.unwrap_or(0).cast_signed();
    let Some(last) = headers.get(LAST) else {
        return Ok(from);
    };
    let id = last.to_str().ok().and_then(|id| id.parse::<i64>().ok());
    let next = id.filter(|id| *id >= 0).and_then(|id| id.checked_add(1));
    let hint = "send the id of the last event that was received";
    next.ok_or_else(|| ApiError::bad_request(format!("{LAST} is {last:?}"), hint))
}

/// Fails while a status can still be sent: browsers reconnect for ever after an error inside the stream.
async fn refuse_compacted(shared: &Shared, key: Bytes, revision: i64) -> Result<(), ServiceError> {
    let probe = RangeRequest {
        key,
        revision,
        count_only: true,
        serializable: true,
        ..RangeRequest::default()
    };
    match shared.service.kv.range(probe, shared.deadline()).await {
        Err(compacted @ ServiceError::Refused(kv::Rejection::Compacted)) => Err(compacted),
        // A future revision can be watched, and the watch reports other failures itself.
        _ => Ok(()),
    }
}

struct Watcher {
    service: Arc<WatchService>,
    caller: Arc<Caller>,
    keys: Keys,
    label: Option<kv::Label>,
    watch: Watch,
}

impl Watcher {
    async fn next_batch(&mut self) -> Result<Batch, ApiError> {
        let service = &self.service;
        let permitted = async {
            let batch = self.watch.next().await?;
            // Users are unknown while a snapshot is installed.
            service.raft.auth().known().await;
            // The user may have lost the permission since the stream began.
            service.raft.authorize(AccessRequest::Watch(&self.keys))?;
            service.raft.check_integrity()?;
            Ok(batch)
        };
        tokio::select! {
            biased;
            () = service.raft.draining.cancelled() => Err(WatchError::Stopping.into()),
            batch = Arc::clone(&self.caller).serve(permitted) => batch,
            () = service.raft.leader_lost() => Err(ServiceError::NoLeader.into()),
        }
    }
}

type Events = Box<dyn Iterator<Item = Event> + Send>;

/// The events of the next batch, or the error that ends the stream.
async fn next_events(watcher: Option<Watcher>) -> Option<(Events, Option<Watcher>)> {
    let mut watcher = watcher?;
    let batch = watcher.next_batch().await;
    Some(
        match batch.and_then(|batch| events(&batch, watcher.label.as_ref())) {
            Ok(events) => (events, Some(watcher)),
            Err(error) => (Box::new(iter::once(error_event(&error))), None),
        },
    )
}

/// Prints each event only when it is sent, because JSON is several times larger. Only the last event of a revision has
/// an id, so a client that resumes never skips part of a transaction.
fn events(batch: &Batch, label: Option<&kv::Label>) -> Result<Events, ApiError> {
    let mut changes = Vec::new();
    for event in batch.events() {
        changes.extend(change::kind(event, label)?.map(|kind| Change {
            kind,
            revision: event.revision(),
            by_deadline: event.is_by_deadline(),
            key: event.key().clone(),
            version: event.version(),
        }));
    }
    let charge =
        Account::current().map(|account| account.hold(changes.iter().map(Change::bytes).sum()));
    let mut changes = changes.into_iter().peekable();
    Ok(Box::new(iter::from_fn(move || {
        let _until_all_are_taken = &charge;
        let change = changes.next()?;
        let is_last = changes
            .peek()
            .is_none_or(|next| next.revision != change.revision);
        Some(event(
            is_last.then_some(change.revision.cast_unsigned()),
            &change.into_json(),
        ))
    })))
}

/// An event that waits for the client.
struct Change {
    kind: Kind,
    revision: i64,
    by_deadline: bool,
    key: Bytes,
    /// `None` for a deletion.
    version: Option<protocol::mvccpb::KeyValue>,
}

impl Change {
    fn bytes(&self) -> usize {
        size_of::<Change>()
            + self.key.len()
            + self
                .version
                .as_ref()
                .map_or(0, |version| version.value.len())
    }

    fn into_json(self) -> Value {
        let mut data = match self.version {
            Some(version) => json!(KeyValue::of_stored(version, false)),
            None => json!(Key::of(&self.key)),
        };
        data["event"] = json!(match self.kind {
            Kind::Put => "put",
            Kind::Delete => "delete",
            Kind::Unlabeled => "unlabeled",
        });
        data["revision"] = self.revision.into();
        if self.by_deadline {
            data["by_deadline"] = true.into();
        }
        data
    }
}

impl From<WatchError> for ApiError {
    fn from(error: WatchError) -> ApiError {
        let message = error.to_string();
        match error {
            WatchError::Refused(Rejection::NodeFull(_) | Rejection::StreamFull(_)) => {
                let hint = "close other watches, or use another member";
                ApiError::new(StatusCode::TOO_MANY_REQUESTS, "overloaded", message, hint)
            }
            WatchError::Refused(_) => ApiError::bad_request(message, "watch another key or prefix"),
            WatchError::Compacted(_) => ServiceError::Refused(kv::Rejection::Compacted).into(),
            WatchError::Oversized(_) => {
                let hint = "list the keys, and watch from the revision after that of the list";
                ApiError::new(
                    StatusCode::PAYLOAD_TOO_LARGE,
                    "answer_too_long",
                    message,
                    hint,
                )
            }
            WatchError::Unreadable => ServiceError::Store.into(),
            WatchError::Stopping => ServiceError::Stopping(Outcome::NotApplied).into(),
        }
    }
}
