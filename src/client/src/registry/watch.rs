//! Registry watches. They fail over between members without skipping or repeating changes.

use super::{Entry, EntryId, EntryKind, Filter, Registry};
use crate::Error;
use crate::backoff::Backoff;
use crate::client::{CallOptions, RESPONSE_BYTES_MAX};
use crate::members::MemberCursor;
use protocol::codec::Contiguous;
use protocol::placement::v1::registry_event::Event as Wire;
use protocol::placement::v1::{WatchRegistryRequest, WatchRegistryResponse};
use std::collections::VecDeque;
use tokio::time::sleep;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};

const WATCH_PATH: &str = "/placement.v1.CoordinationService/WatchRegistry";

/// An update from a registry watch.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
#[expect(
    clippy::large_enum_variant,
    reason = "values are consumed one at a time"
)]
pub enum Update {
    /// A full snapshot that replaces all earlier state. Sent first, and again if the watch was interrupted for longer
    /// than the center keeps history.
    Everything {
        /// The registry revision of the snapshot.
        revision: u64,
        /// All matching entries.
        entries: Vec<Entry>,
    },
    /// One change.
    Changed {
        /// The revision of the change.
        revision: u64,
        /// The change.
        event: Event,
    },
}

/// A change in a registry.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Event {
    /// The entry was created or updated.
    Set(Entry),
    /// The entry was removed. This includes a claim that no longer has a holder.
    Removed(EntryId),
}

/// A watch of a registry. See [`Registry::watch`].
#[derive(Debug)]
pub struct RegistryWatcher {
    registry: Registry,
    filter: Filter,
    /// See [`Registry::watch_due`].
    only_due: bool,
    stream: Option<(MemberCursor, Streaming<WatchRegistryResponse>)>,
    assembler: Assembler,
    backoff: Backoff,
}

impl Registry {
    /// Watches the registry: a snapshot, then every change exactly once and in order.
    ///
    /// ```no_run
    /// # async fn example(client: placement_client::Client) -> Result<(), placement_client::Error> {
    /// use placement_client::{cluster::cluster, registry::{Filter, Update}};
    ///
    /// let mut watcher = client.registry(cluster("mqtt", "eu")).watch(Filter::default());
    /// loop {
    ///     match watcher.next().await? {
    ///         Update::Everything { entries, .. } => println!("{} entries", entries.len()),
    ///         Update::Changed { revision, event } => println!("{revision}: {event:?}"),
    ///         _ => {}
    ///     }
    /// }
    /// # }
    /// ```
    pub fn watch(&self, filter: Filter) -> RegistryWatcher {
        RegistryWatcher {
            registry: self.clone(),
            filter,
            only_due: false,
            stream: None,
            assembler: Assembler::default(),
            backoff: Backoff::new(self.client.members()),
        }
    }

    /// Watches the broadcasts and restarts that begin to wait for a broker.
    pub(crate) fn watch_due(&self, node: u32) -> RegistryWatcher {
        let kinds = vec![EntryKind::Broadcast.into(), EntryKind::Restart.into()];
        RegistryWatcher {
            only_due: true,
            ..self.watch(Filter {
                kinds,
                node,
                ..Filter::default()
            })
        }
    }
}

/// No generated client sends the current request and decodes the responses into the public types.
async fn open_stream(
    channel: Channel,
    request: Request<WatchRegistryRequest>,
) -> Result<Response<Streaming<WatchRegistryResponse>>, Status> {
    let mut grpc = tonic::client::Grpc::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX);
    grpc.ready()
        .await
        .map_err(|error| Status::unavailable(error.to_string()))?;
    grpc.server_streaming(
        request,
        PathAndQuery::from_static(WATCH_PATH),
        Contiguous::default(),
    )
    .await
}

impl RegistryWatcher {
    /// Waits for the next update, failing over between members without a time limit.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// [`Error::Refused`], also when there is no such cluster.
    pub async fn next(&mut self) -> Result<Update, Error> {
        loop {
            if let Some(update) = self.assembler.ready.pop_front() {
                return Ok(update);
            }
            let Some((cursor, stream)) = &mut self.stream else {
                self.stream = self.open().await?;
                continue;
            };
            let received = tokio::select! {
                received = stream.message() => received,
                // Heartbeats notice a member that hangs seconds before the connection's keep-alive does.
                () = self.registry.client.rotation().passed_over(*cursor), if self.only_due => Ok(None),
            };
            match received {
                Ok(Some(message)) => {
                    self.backoff.reset();
                    self.assembler.push(message);
                }
                Ok(None) | Err(_) => {
                    self.registry.client.advance(*cursor);
                    self.stream = None;
                    self.assembler.interrupted();
                    sleep(self.backoff.next_delay()).await;
                }
            }
        }
    }

    /// Takes the updates that have already arrived.
    pub(super) fn buffered(&mut self) -> VecDeque<Update> {
        std::mem::take(&mut self.assembler.ready)
    }

    async fn open(
        &self,
    ) -> Result<Option<(MemberCursor, Streaming<WatchRegistryResponse>)>, Error> {
        let message = WatchRegistryRequest {
            cluster: self.registry.name(),
            filter: Some(self.filter.clone()),
            after_revision: self.assembler.revision,
            only_due: self.only_due,
        };
        let client = &self.registry.client;
        let pending = client.call_member(CallOptions::STREAM, message, open_stream);
        match pending.await {
            Ok(stream) => Ok(Some(stream)),
            Err(error) if error.may_retry() => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// Assembles updates from the messages of successive streams. Pure.
#[derive(Debug, Default)]
struct Assembler {
    /// Everything up to this revision is delivered or in `ready`.
    revision: u64,
    /// An incomplete snapshot.
    snapshot: Option<Vec<Entry>>,
    /// An incomplete batch of changes. If the stream ends first, the next one resends it.
    part: Vec<Update>,
    ready: VecDeque<Update>,
}

impl Assembler {
    fn push(&mut self, message: WatchRegistryResponse) {
        if message.reset {
            self.part.clear();
            self.snapshot = Some(Vec::new());
        }
        for change in message.events {
            let event = match change.event {
                Some(Wire::Set(entry)) => Event::Set(entry),
                Some(Wire::Removed(id)) => Event::Removed(id),
                None => continue,
            };
            match (&mut self.snapshot, event) {
                (Some(entries), Event::Set(entry)) => entries.push(entry),
                // A snapshot contains no removals.
                (Some(_), Event::Removed(_)) => {}
                (None, event) => self.part.push(Update::Changed {
                    revision: change.revision,
                    event,
                }),
            }
        }
        if message.complete {
            let revision = message.revision;
            let snapshot = self.snapshot.take();
            let everything = snapshot.map(|entries| Update::Everything { revision, entries });
            self.ready.extend(everything);
            self.ready.extend(self.part.drain(..));
            self.revision = revision;
        }
    }

    /// Discards incomplete data, which the next stream resends.
    fn interrupted(&mut self) {
        self.snapshot = None;
        self.part.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::placement::v1::{Counter, RegistryEvent, entry};

    fn set(revision: u64, value: i64) -> RegistryEvent {
        RegistryEvent {
            revision,
            event: Some(Wire::Set(counter(value))),
        }
    }

    fn counter(value: i64) -> Entry {
        let name = "c".to_owned();
        Entry {
            entry: Some(entry::Entry::Counter(Counter { name, value })),
        }
    }

    fn message(revision: u64, events: Vec<RegistryEvent>) -> WatchRegistryResponse {
        WatchRegistryResponse {
            revision,
            reset: false,
            complete: true,
            events,
        }
    }

    fn changed(revision: u64, value: i64) -> Update {
        Update::Changed {
            revision,
            event: Event::Set(counter(value)),
        }
    }

    #[test]
    fn delivers_snapshot_whole_and_changes_singly() {
        let mut assembler = Assembler::default();
        let first = WatchRegistryResponse {
            reset: true,
            complete: false,
            ..message(0, vec![set(0, 1)])
        };
        assembler.push(first);
        assert!(assembler.ready.is_empty());
        assembler.push(message(7, vec![set(0, 2)]));
        assembler.push(message(9, vec![set(8, 3), set(9, 4)]));
        let everything = Update::Everything {
            revision: 7,
            entries: vec![counter(1), counter(2)],
        };
        assert_eq!(assembler.ready, [everything, changed(8, 3), changed(9, 4)]);
        assert_eq!(assembler.revision, 9);
    }

    #[test]
    fn interrupted_batch_is_delivered_once() {
        let mut assembler = Assembler {
            revision: 5,
            ..Assembler::default()
        };
        let part = |reset| WatchRegistryResponse {
            reset,
            complete: false,
            ..message(5, vec![set(6, 1)])
        };
        for reset in [true, false] {
            assembler.push(part(reset));
            assembler.interrupted();
            assert_eq!((assembler.revision, assembler.ready.len()), (5, 0));
        }
        assembler.push(part(false));
        assembler.push(message(6, vec![set(6, 2)]));
        assert_eq!(assembler.ready, [changed(6, 1), changed(6, 2)]);
    }
}
