//! `GET /v1/events`: what happens, as it happens, as server-sent events. For people who look on; programs that need every
//! change have the watches.
//!
//! Nothing is kept for a reader but the revision that it has seen. One that reads too slowly is told so and sent away.

use super::Shared;
use super::decode::Query;
use super::error::ApiError;
use super::reference::{Api, Parameter, Values, about};
use crate::admin::wording;
use crate::auth::Caller;
use crate::placement::Entry;
use axum::extract::State;
use axum::response::IntoResponse;
use axum::response::sse::{Event, KeepAlive, Sse};
use consensus::Status;
use futures::{Stream, stream};
use http::{HeaderMap, StatusCode, Uri};
use serde_json::{Value, json};
use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio_util::sync::CancellationToken;

/// Readers at the same time. They are people with a browser; each costs a connection and a look every second.
pub(super) const READERS_MAX: usize = 256;

/// Events that are taken out of the journal at once.
const EVENTS_MAX: usize = 100;

/// How often the members are looked at, and whether the reader is still a user.
const LOOK: Duration = Duration::from_secs(1);

/// How often a quiet stream says that it is alive: proxies end connections that are silent for a minute.
const SIGN_OF_LIFE: Duration = Duration::from_secs(15);

/// What a browser sends when it comes back.
pub(super) const LAST: &str = "last-event-id";

const HINT: &str = "send the id of the last event that was seen, or 0 for all that are known";

const AFTER: Parameter = Parameter::new(
    LAST,
    Values::Number(0, u64::MAX),
    "The id of the last event that was seen; 0 for all that are known. Without it, the stream begins now.",
);

/// The route.
pub(super) fn routes() -> Api<Shared> {
    let text = "Tells what happens as it happens, as server-sent events. The stream does not end by itself.";
    let about = about("follow_events", text).headers(&[AFTER]);
    let about = about.answers_any(200, "text/event-stream");
    Api::section("clusters").get("/v1/events", events, about)
}

async fn events(
    State(shared): State<Shared>,
    headers: HeaderMap,
    uri: Uri,
) -> Result<impl IntoResponse, ApiError> {
    Query::parse(&uri, &[])?;
    let context = &shared.parts.context;
    let newest = context.placement().revision();
    let after = match headers.get(LAST) {
        None => newest,
        Some(last) => {
            let number: Option<u64> = last.to_str().ok().and_then(|last| last.parse().ok());
            let wrong = || ApiError::bad_request(format!("{LAST} is {last:?}"), HINT);
            let after = number.ok_or_else(wrong)?;
            if after > newest {
                // Seen at a member that was ahead of this one. Without a leader, what is known here has to do.
                let _ = context.read_barrier(shared.deadline()).await;
            }
            after
        }
    };
    let slot = Arc::clone(&shared.readers).try_acquire_owned();
    let slot = slot.map_err(|_| {
        let message = format!("{READERS_MAX} readers follow the events already");
        let hint = "close a console, or ask another member";
        ApiError::new(StatusCode::TOO_MANY_REQUESTS, "overloaded", message, hint)
    })?;
    let reader = Reader {
        revisions: shared.parts.context.placement().subscribe(),
        shared,
        caller: Caller::current(),
        after,
        has_begun: false,
        center: None,
        ready: VecDeque::new(),
        is_over: false,
        _slot: slot,
    };
    Ok(event_stream(reader.follow()))
}

/// A response of server-sent events that proxies neither buffer nor close.
pub(super) fn event_stream(
    events: impl Stream<Item = Result<Event, Infallible>> + Send + 'static,
) -> impl IntoResponse {
    let alive = KeepAlive::new().interval(SIGN_OF_LIFE);
    // Otherwise nginx holds events back until its buffer is full.
    let unbuffered = [("x-accel-buffering", "no")];
    (unbuffered, Sse::new(events).keep_alive(alive))
}

/// A leader of the center, or the lack of one, and when this member learned of it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Leadership {
    leader: Option<u64>,
    term: u64,
    since_ms: u64,
}

/// The current members and leader, and when that leadership began. Records it if it is new.
fn observe(shared: &Shared) -> (Center, u64) {
    let handle = shared.parts.context.handle();
    // Locked first, so that an older status never replaces a newer one.
    let mut known = shared.leadership.lock();
    let center = Center::of(&handle.status());
    let Center { leader, term, .. } = center;
    let same = known.filter(|known| (known.leader, known.term) == (leader, term));
    let since_ms = same.map_or_else(|| handle.time_ms(), |same| same.since_ms);
    *known = Some(Leadership {
        leader,
        term,
        since_ms,
    });
    (center, since_ms)
}

/// Records when the leader changes, for readers that connect later.
///
/// # Errors
/// Never: the type is what a task of the node returns.
pub(crate) async fn record_leader_changes(
    shared: Shared,
    stop: CancellationToken,
) -> Result<(), Infallible> {
    let handle = shared.parts.context.handle();
    while !stop.is_cancelled() {
        observe(&shared);
        // A new term with the same leader wakes nothing, hence the timeout.
        let changed = tokio::time::timeout(LOOK, handle.leader_changed());
        stop.run_until_cancelled(changed).await;
    }
    Ok(())
}

struct Reader {
    shared: Shared,
    /// On whose behalf.
    caller: Option<Arc<Caller>>,
    revisions: watch::Receiver<u64>,
    /// Everything up to this revision was sent, or is about to be.
    after: u64,
    has_begun: bool,
    /// What was last said of the center.
    center: Option<Center>,
    /// Events on their way.
    ready: VecDeque<Event>,
    /// The stream ends behind them.
    is_over: bool,
    _slot: OwnedSemaphorePermit,
}

/// Who makes up the center.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Center {
    leader: Option<u64>,
    term: u64,
    voters: Vec<u64>,
    learners: Vec<u64>,
}

impl Center {
    fn of(status: &Status) -> Center {
        Center {
            leader: status.leader,
            term: status.term,
            voters: status.voters.to_vec(),
            learners: status.learners.to_vec(),
        }
    }

    /// What has become of it, each with the kind of event.
    fn changes(&self, before: Option<&Center>) -> Vec<(&'static str, String)> {
        let mut changes = Vec::new();
        if before.map(|before| (before.leader, before.term)) != Some((self.leader, self.term)) {
            changes.push((
                "leader",
                match self.leader {
                    Some(leader) => {
                        format!("member {leader} leads the center in term {}", self.term)
                    }
                    None => format!("the center has no leader in term {}", self.term),
                },
            ));
        }
        let members = |center: &Center| (center.voters.clone(), center.learners.clone());
        if before.is_some_and(|before| members(before) != members(self)) {
            let text = format!(
                "the center has the voters {} and the learners {}",
                wording::value(&self.voters),
                wording::value(&self.learners)
            );
            changes.push(("members", text));
        }
        changes
    }
}

impl Reader {
    fn follow(self) -> impl Stream<Item = Result<Event, Infallible>> {
        stream::unfold(self, async |mut reader| {
            let event = reader.next().await?;
            Some((Ok(event), reader))
        })
    }

    /// The next event; `None` when the stream is over.
    async fn next(&mut self) -> Option<Event> {
        loop {
            if let Some(event) = self.ready.pop_front() {
                return Some(event);
            }
            if self.is_over || !self.may_go_on() {
                return None;
            }
            self.revisions.mark_unchanged();
            self.gather();
            if !self.ready.is_empty() {
                continue;
            }
            let draining = self.shared.parts.context.draining();
            tokio::select! {
                () = draining.cancelled() => return None,
                changed = self.revisions.changed() => changed.ok()?,
                () = tokio::time::sleep(LOOK) => {}
            }
        }
    }

    /// Whether the node goes on and the reader is still a user.
    fn may_go_on(&self) -> bool {
        let context = &self.shared.parts.context;
        !context.draining().is_cancelled() && context.still_admits(self.caller.as_deref())
    }

    fn gather(&mut self) {
        let parts = &self.shared.parts;
        let time_ms = parts.context.handle().time_ms();
        let (center, led_since_ms) = observe(&self.shared);
        for (kind, text) in center.changes(self.center.as_ref()) {
            let time_ms = if kind == "leader" {
                led_since_ms
            } else {
                time_ms
            };
            let told = json!({ "time_ms": time_ms, "kind": kind, "text": text });
            self.ready.push_back(event(None, &told));
        }
        self.center = Some(center);
        let page = parts.context.placement().journal(self.after, EVENTS_MAX);
        if page.is_torn {
            // Who comes back is told what is known by then, and that some is missing.
            self.is_over = self.has_begun;
            let (kind, text) = match self.has_begun {
                true => (
                    "dropped",
                    "this reader was too slow and is sent away; it may come back",
                ),
                false => (
                    "missed",
                    "some of what happened before is not known any more",
                ),
            };
            let told = json!({ "time_ms": time_ms, "kind": kind, "text": text });
            self.ready.push_back(event(None, &told));
        }
        if self.is_over {
            return;
        }
        self.has_begun = true;
        self.after = page.revision;
        let entries = page.entries.iter();
        let events = entries.map(|entry| event(Some(entry.revision), &shape(entry)));
        self.ready.extend(events);
    }
}

fn shape(entry: &Entry) -> Value {
    json!({
        "time_ms": entry.time_ms,
        "kind": entry.kind,
        "text": entry.text,
        "cluster": entry.cluster,
        "revision": entry.revision,
    })
}

/// With a number, a reader that comes back goes on behind it.
pub(super) fn event(number: Option<u64>, told: &Value) -> Event {
    let event = Event::default();
    let event = match number {
        Some(number) => event.id(number.to_string()),
        None => event,
    };
    event.data(told.to_string())
}
