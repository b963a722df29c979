//! `WatchRegistry`: a snapshot of the registry, then every change, once and in order.
//!
//! A watcher pulls changes whenever its connection can send, so a slow one delays no others. One that falls too far
//! behind gets a new snapshot.

use super::translate;
use crate::registry::service::filter::Filter;
use frontend::error::ServiceError;
use frontend::server::grpc::call::Call;
use frontend::server::grpc::feed::{Source, feed};
use frontend::server::grpc::streaming::Streamed;
use protocol::placement::v1::{RegistryEvent, WatchRegistryResponse, registry_event};
use registry::Event;
use registry::entity::{BrokerId, ClusterId, Entry, Key};
use state_machine::registry::{Follower, Part, Payload, RegistryFilter, RegistryReader};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// Approximate size limit of a message.
const MESSAGE_BYTES: usize = 256 * 1024;
/// Delay before a progress message after changes that the filter excludes, so that one message covers many.
const PROGRESS_PAUSE: Duration = Duration::from_millis(20);

/// The pause of a watch without progress messages. Every broker has one, and a busy lock must not keep waking them all.
const QUIET_PAUSE: Duration = Duration::from_millis(200);

struct Watcher {
    registry: Arc<RegistryReader>,
    revisions: watch::Receiver<u64>,
    filter: WatchFilter,
    follower: Follower,
}

struct WatchFilter {
    entries: Filter,
    /// The broker that gets only the broadcasts and restarts that begin to wait for it.
    only_due: Option<BrokerId>,
}

impl WatchFilter {
    /// `None` if it does not matter whether the entry is due.
    fn is_due(&self, key: &Key, entry: Option<&Entry>) -> Option<bool> {
        let broker = self
            .only_due
            .filter(|_| matches!(key, Key::Broadcast(_) | Key::Restart(_)))?;
        Some(entry.is_some_and(|entry| entry.waits_for(broker)))
    }
}

impl RegistryFilter for WatchFilter {
    fn matches_entry(&self, key: &Key, entry: &Entry) -> bool {
        self.is_due(key, Some(entry)) != Some(false) && self.entries.matches_entry(key, entry)
    }

    fn matches_event(&self, event: &Event) -> bool {
        let key = &event.entry_key.key;
        self.is_due(key, event.before.as_deref()) != Some(true)
            && self.is_due(key, event.after.as_deref()) != Some(false)
            && self.entries.matches_event(event)
    }
}

/// Opens a stream of the matching changes after revision `after`.
pub(super) fn watch(
    registry: Arc<RegistryReader>,
    call: Call,
    cluster: ClusterId,
    filter: Filter,
    after: u64,
    only_due: bool,
) -> tonic::Response<Streamed<WatchRegistryResponse>> {
    let watcher = Watcher {
        revisions: registry.subscribe(),
        registry,
        filter: WatchFilter {
            only_due: filter.broker.filter(|_| only_due),
            entries: filter,
        },
        follower: Follower::new(cluster, after, MESSAGE_BYTES),
    };
    feed(call, watcher)
}

impl Source for Watcher {
    type Message = WatchRegistryResponse;

    async fn message(&mut self) -> Result<Option<WatchRegistryResponse>, ServiceError> {
        let (mut known, mut has_paused) = (self.follower.known(), false);
        loop {
            self.revisions.mark_unchanged();
            if let Some(part) = self.follower.next(&self.registry, &self.filter) {
                return Ok(Some(message(part)));
            }
            if self.follower.known() == known {
                if self.revisions.changed().await.is_err() {
                    return Ok(None);
                }
            } else if self.filter.only_due.is_some() {
                known = self.follower.known();
                if known >= Some(self.registry.revision()) {
                    tokio::time::sleep(QUIET_PAUSE).await;
                }
            } else if has_paused {
                return Ok(Some(message(self.follower.progress())));
            } else {
                tokio::time::sleep(PROGRESS_PAUSE).await;
                has_paused = true;
            }
        }
    }
}

fn message(part: Part) -> WatchRegistryResponse {
    let events = match &part.told {
        Payload::State(entries) => entries
            .iter()
            .map(|(place, entry)| RegistryEvent {
                revision: 0,
                event: Some(registry_event::Event::Set(translate::entry(
                    &place.key, entry,
                ))),
            })
            .collect(),
        Payload::Changes(events) => events.iter().map(translate::event).collect(),
    };
    WatchRegistryResponse {
        revision: part.revision,
        reset: part.reset,
        complete: part.complete,
        events,
    }
}
