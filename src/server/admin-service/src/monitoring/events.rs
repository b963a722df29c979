//! `GET /v1/events`: live cluster events as server-sent events. Meant for display; clients that need every change use
//! watches.
//!
//! The only state per reader is its last revision. A reader that is too slow is notified and disconnected.

use super::Shared;
use axum::extract::State;
use axum::response::IntoResponse;
use axum::response::sse::Event;
use consensus::Status;
use frontend::audit::wording;
use frontend::raft::Caller;
use frontend::server::http::decode::Query;
use frontend::server::http::error::ApiError;
use frontend::server::http::reference::{Api, Parameter, Values, about};
use frontend::server::http::sse::{LAST, event, event_stream};
use futures::{Stream, stream};
use http::{HeaderMap, StatusCode};
use placement_service::names::full_name;
use rest_types::status::EventView;
use serde_json::{Value, json};
use state_machine::auth::ClusterAccess;
use state_machine::placement::Entry;
use state_machine::registry::{RestartChange, RestartStep};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio_util::sync::CancellationToken;

/// Maximum concurrent readers. Each costs a connection and one poll per second.
pub const READERS_MAX: usize = 256;

/// Events read from the journal per batch.
const EVENTS_MAX: usize = 100;

/// How often the membership and the reader's credentials are checked.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

const HINT: &str = "send the id of the last event received, or 0 for all retained events";

const AFTER: Parameter = Parameter::new(
    LAST,
    Values::Number(0, u64::MAX),
    "The id of the last event received; 0 for all retained events. Without it, the stream starts now.",
);

const SINCE: Parameter = Parameter::new(
    "since",
    Values::Number(0, u64::MAX),
    "Send the retained events after this id, or all for 0, and end the stream.",
);

const RESTARTS: Parameter = Parameter::new(
    "restarts",
    Values::Flag,
    "Adds the steps of rolling restarts. They have no id, and a stream that resumes repeats the retained ones.",
);

pub fn routes() -> Api<Shared> {
    let text = "Streams cluster events as server-sent events. The stream stays open.";
    let about = about("follow_events", text)
        .query(&[SINCE, RESTARTS])
        .headers(&[AFTER]);
    let about = about.returns_any(200, "text/event-stream");
    Api::section("clusters").get("/v1/events", events, about)
}

async fn events(
    State(shared): State<Shared>,
    headers: HeaderMap,
    query: Query,
) -> Result<impl IntoResponse, ApiError> {
    let since = query.number(SINCE)?;
    let raft = &shared.raft;
    let newest = raft.published.placement.revision();
    let after = match headers.get(LAST) {
        None => since.unwrap_or(newest),
        Some(last) => {
            let number: Option<u64> = last.to_str().ok().and_then(|last| last.parse().ok());
            let wrong = || ApiError::bad_request(format!("{LAST} is {last:?}"), HINT);
            number.ok_or_else(wrong)?
        }
    };
    if after > newest {
        // The id came from a member that is ahead of this one. Without a leader, use the local state.
        let _ = raft.read_barrier(shared.deadline()).await;
    }
    let slot = Arc::clone(&shared.service.readers).try_acquire_owned();
    let slot = slot.map_err(|_| {
        let message = format!("{READERS_MAX} readers follow the events already");
        let hint = "close a console, or use another member";
        ApiError::new(StatusCode::TOO_MANY_REQUESTS, "overloaded", message, hint)
    })?;
    let last_step = query.flag(RESTARTS)?.then(|| {
        let resumes = since.is_some() || headers.contains_key(LAST);
        let steps = raft.published.registry.restarts.after(0);
        let skipped = steps.last().filter(|_| !resumes);
        skipped.map_or(0, |step| step.number)
    });
    let reader = Reader {
        last_step,
        revisions: shared.raft.published.placement.subscribe(),
        shared,
        caller: Caller::current(),
        after,
        has_begun: false,
        center: None,
        ready: VecDeque::new(),
        is_over: false,
        follows: since.is_none(),
        _slot: slot,
    };
    Ok(event_stream(reader.follow()))
}

/// A leader of the center, or the lack of one, and when this member learned of it.
#[derive(Clone, Copy, Debug)]
pub struct Leadership {
    leader: Option<u64>,
    term: u64,
    since_ms: u64,
}

/// The current members and leader, and when that leadership began. Records it if it is new.
fn observe(shared: &Shared) -> (Center, u64) {
    let handle = &shared.raft.handle;
    // Locked first, so that an older status never replaces a newer one.
    let mut known = shared.service.leadership.lock();
    let center = Center::of(&handle.status());
    let Center { leader, term, .. } = center;
    if leader.is_some() {
        *shared.service.frontend.last_led.lock() = Some(tokio::time::Instant::now());
    }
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
/// Never; the `Result` matches the signature of the server's tasks.
pub async fn record_leader_changes(shared: Shared, stop: CancellationToken) -> Result<(), !> {
    let handle = &shared.raft.handle;
    while !stop.is_cancelled() {
        observe(&shared);
        // A new term with the same leader wakes nothing, hence the timeout.
        let changed = tokio::time::timeout(POLL_INTERVAL, handle.leader_changed());
        stop.run_until_cancelled(changed).await;
    }
    Ok(())
}

struct Reader {
    shared: Shared,
    /// The authenticated reader.
    caller: Option<Arc<Caller>>,
    revisions: watch::Receiver<u64>,
    /// Everything up to this revision was sent, or is about to be.
    after: u64,
    /// The number of the last step of a rolling restart that was sent; `None` if the reader wants none.
    last_step: Option<u64>,
    has_begun: bool,
    /// The membership last reported to the reader.
    center: Option<Center>,
    /// Events waiting to be sent.
    ready: VecDeque<Event>,
    /// The stream ends once `ready` is empty.
    is_over: bool,
    /// Whether it waits for further events.
    follows: bool,
    _slot: OwnedSemaphorePermit,
}

/// The center's membership and leader.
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

    /// The events, as kind and text, that describe the changes since `before`.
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
    fn follow(self) -> impl Stream<Item = Result<Event, !>> {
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
            if self.is_over || !self.may_continue() {
                return None;
            }
            self.revisions.mark_unchanged();
            let before = self.after;
            self.gather();
            // A page may hold only events that this reader cannot see.
            if !self.ready.is_empty() || self.after > before {
                continue;
            }
            if !self.follows {
                return None;
            }
            let draining = &self.shared.raft.draining;
            tokio::select! {
                () = draining.cancelled() => return None,
                changed = self.revisions.changed() => changed.ok()?,
                () = tokio::time::sleep(POLL_INTERVAL) => {}
            }
        }
    }

    /// Whether the server is still running and the reader still authorized.
    fn may_continue(&self) -> bool {
        let raft = &self.shared.raft;
        !raft.draining.is_cancelled() && raft.is_still_authorized(self.caller.as_deref())
    }

    fn gather(&mut self) {
        let time_ms = self.shared.raft.handle.time_ms();
        let (center, led_since_ms) = observe(&self.shared);
        for (kind, text) in center.changes(self.center.as_ref()) {
            let time_ms = if kind == "leader" {
                led_since_ms
            } else {
                time_ms
            };
            self.ready.push_back(center_event(time_ms, kind, &text));
        }
        self.center = Some(center);
        let page = self
            .shared
            .raft
            .published
            .placement
            .journal(self.after, EVENTS_MAX);
        if page.has_gap {
            // On reconnecting, the reader gets the retained events and a `missed` notice.
            self.is_over = self.has_begun;
            let (kind, text) = if self.has_begun {
                (
                    "dropped",
                    "this reader was too slow and is disconnected; it may reconnect",
                )
            } else {
                ("missed", "some earlier events are no longer retained")
            };
            self.ready.push_back(center_event(time_ms, kind, text));
        }
        if self.is_over {
            return;
        }
        self.has_begun = true;
        self.after = page.revision;
        for entry in &page.entries {
            if self.may_read(&entry.cluster) {
                let event = event(Some(entry.revision), &to_json(entry));
                self.ready.push_back(event);
            }
        }
        self.gather_restarts();
    }

    fn gather_restarts(&mut self) {
        let Some(last) = self.last_step else {
            return;
        };
        let published = &self.shared.raft.published;
        for step in published.registry.restarts.after(last) {
            self.last_step = Some(step.number);
            let cluster = published
                .placement
                .read(|state| state.cluster(step.cluster).map(full_name));
            if let Some(cluster) = cluster.filter(|cluster| self.may_read(cluster)) {
                self.ready.push_back(restart_event(step, cluster));
            }
        }
    }

    fn may_read(&self, cluster: &str) -> bool {
        self.caller.as_ref().is_some_and(|caller| {
            caller
                .access(cluster)
                .is_ok_and(|access| access >= ClusterAccess::Read)
        })
    }
}

fn restart_event(step: RestartStep, cluster: String) -> Event {
    let (kind, what) = match step.change {
        RestartChange::Begun => ("restart", "has begun".to_owned()),
        RestartChange::Turn(broker) => ("restart", format!("restarts broker {broker}")),
        RestartChange::Done => ("restart", "is done".to_owned()),
        RestartChange::Stopped(None) => ("restart_stopped", "was stopped".to_owned()),
        RestartChange::Stopped(Some(broker)) => (
            "restart_stopped",
            format!("was stopped during the turn of broker {broker}"),
        ),
    };
    let view = EventView {
        time_ms: step.time_ms,
        kind: kind.to_owned(),
        text: format!("rolling restart {} {what}", step.restart),
        cluster: Some(cluster),
        revision: None,
    };
    event(None, &json!(view))
}

fn center_event(time_ms: u64, kind: &str, text: &str) -> Event {
    let view = EventView {
        time_ms,
        kind: kind.to_owned(),
        text: text.to_owned(),
        cluster: None,
        revision: None,
    };
    event(None, &json!(view))
}

fn to_json(entry: &Entry) -> Value {
    json!(EventView {
        time_ms: entry.time_ms,
        kind: entry.kind.to_owned(),
        text: entry.text.clone(),
        cluster: Some(entry.cluster.clone()),
        revision: Some(entry.revision)
    })
}
