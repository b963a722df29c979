//! Key watches. They fail over between members without skipping or repeating changes.

mod position;

use crate::backoff::Backoff;
use crate::client::{CallOptions, Client, RESPONSE_BYTES_MAX};
use crate::kv::prefix_end;
use crate::members::MemberCursor;
use crate::retry::{RetryDecision, classify};
use crate::{Error, Item};
use bytes::Bytes;
use position::Position;
use protocol::WatchResponse;
use protocol::etcdserverpb::watch_client::WatchClient;
use protocol::etcdserverpb::watch_create_request::FilterType;
use protocol::etcdserverpb::watch_request::RequestUnion;
use protocol::etcdserverpb::{WatchCreateRequest, WatchRequest};
use tokio::time::sleep;
use tokio_stream::{StreamExt, once, pending};
use tonic::{Request, Status, Streaming};

/// What to watch.
#[derive(Clone, Debug, PartialEq)]
#[must_use]
pub struct Watch(WatchCreateRequest);

impl Watch {
    /// One key.
    pub fn key(key: impl Into<Bytes>) -> Watch {
        Watch(WatchCreateRequest {
            key: key.into(),
            // Progress notifications advance the resume point of an idle watch.
            progress_notify: true,
            ..WatchCreateRequest::default()
        })
    }

    /// All keys that start with `prefix`; every key, if it is empty.
    pub fn prefix(prefix: impl Into<Bytes>) -> Watch {
        let prefix = prefix.into();
        let range_end = prefix_end(&prefix);
        let first = if prefix.is_empty() {
            Bytes::from_static(b"\0")
        } else {
            prefix
        };
        let Watch(request) = Watch::key(first);
        Watch(WatchCreateRequest {
            range_end,
            ..request
        })
    }

    /// Starts at this revision. By default a watch reports changes made after it was opened.
    pub fn from(mut self, revision: i64) -> Watch {
        self.0.start_revision = revision;
        self
    }

    /// Includes each key's previous value, unless that is compacted.
    pub fn with_previous(mut self) -> Watch {
        self.0.prev_kv = true;
        self
    }

    /// Reports only puts.
    pub fn only_puts(mut self) -> Watch {
        self.0.filters = vec![FilterType::Nodelete.into()];
        self
    }

    /// Reports only deletions.
    pub fn only_deletes(mut self) -> Watch {
        self.0.filters = vec![FilterType::Noput.into()];
        self
    }
}

/// An event from a watch.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum WatchEvent {
    /// All changes of one revision to the watched keys.
    Changes {
        /// The revision.
        revision: i64,
        /// At least one.
        changes: Vec<Change>,
    },
    /// Revisions `from..until` were compacted before they could be delivered. Read the keys again. The watch resumes at
    /// `until`.
    Compacted {
        /// The first revision that may be missing.
        from: i64,
        /// The first revision that will be delivered.
        until: i64,
    },
}

/// A change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change {
    /// The key was written.
    Put {
        /// The new state.
        item: Item,
        /// The previous state, with [`Watch::with_previous`].
        previous: Option<Item>,
    },
    /// The key was deleted.
    Delete {
        /// The key.
        key: Bytes,
        /// The previous state, with [`Watch::with_previous`].
        previous: Option<Item>,
    },
}

impl Change {
    /// The key that has changed.
    pub fn key(&self) -> &Bytes {
        match self {
            Change::Put { item, .. } => &item.key,
            Change::Delete { key, .. } => key,
        }
    }
}

/// An open watch.
///
/// ```no_run
/// # async fn example(client: placement_client::Client) -> Result<(), placement_client::Error> {
/// use placement_client::{Watch, WatchEvent};
///
/// let mut watcher = client.watch(Watch::prefix("brokers/")).await?;
/// loop {
///     match watcher.next().await? {
///         WatchEvent::Changes { revision, changes } => println!("{revision}: {changes:?}"),
///         WatchEvent::Compacted { until, .. } => println!("read again; resuming at {until}"),
///         _ => {}
///     }
/// }
/// # }
/// ```
#[derive(Debug)]
pub struct Watcher {
    client: Client,
    request: WatchCreateRequest,
    position: Position,
    stream: Option<Stream>,
    backoff: Backoff,
}

/// A response stream and the member that serves it.
type Stream = (MemberCursor, Streaming<WatchResponse>);

impl Client {
    /// Opens a watch. Every change made after this returns is delivered.
    ///
    /// # Errors
    /// [`Error::Refused`] and [`Error::Unavailable`].
    pub async fn watch(&self, Watch(request): Watch) -> Result<Watcher, Error> {
        let mut watcher = Watcher {
            client: self.clone(),
            position: Position::new(request.start_revision),
            request,
            stream: None,
            backoff: Backoff::new(self.members()),
        };
        let opening = async {
            while !watcher.position.is_open() {
                watcher.step().await?;
            }
            Ok(())
        };
        // Twice the deadline, so that an attempt's more specific error comes first.
        let opened = tokio::time::timeout(2 * self.deadline(), opening).await;
        opened.unwrap_or_else(|_| {
            Err(Error::Unavailable {
                message: "timed out opening the watch".to_owned(),
                leader: None,
            })
        })?;
        Ok(watcher)
    }
}

impl Watcher {
    /// Waits for the next event, failing over between members without a time limit.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// [`Error::Refused`] if the keys may no longer be watched. The next call retries.
    pub async fn next(&mut self) -> Result<WatchEvent, Error> {
        loop {
            if let Some(event) = self.position.next() {
                if let WatchEvent::Changes { revision, .. } = &event {
                    // Later reads must include this change.
                    self.client.saw(*revision);
                }
                return Ok(event);
            }
            self.step().await?;
        }
    }

    /// All changes up to this revision have been delivered or are buffered.
    pub fn revision(&self) -> i64 {
        self.position.revision()
    }

    /// Receives one message, or opens a stream if there is none.
    async fn step(&mut self) -> Result<(), Error> {
        let Some((cursor, stream)) = &mut self.stream else {
            self.stream = self.open().await?;
            return Ok(());
        };
        let end = match stream.message().await {
            Ok(Some(message)) => match self.position.take(message) {
                Ok(()) => {
                    self.backoff.reset();
                    return Ok(());
                }
                Err(position::End::Refused(reason)) => {
                    self.stream = None;
                    return Err(Error::Refused {
                        code: tonic::Code::FailedPrecondition,
                        message: reason,
                    });
                }
                Err(position::End::Retry) => None,
            },
            Ok(None) => None,
            Err(status) => Some(status),
        };
        self.client.advance(*cursor);
        self.stream = None;
        self.pause(end).await
    }

    async fn pause(&mut self, end: Option<Status>) -> Result<(), Error> {
        if let Some(status) = end.filter(|status| classify(status) == RetryDecision::Refused) {
            return Err(Error::Refused {
                code: status.code(),
                message: status.message().to_owned(),
            });
        }
        sleep(self.backoff.next_delay()).await;
        Ok(())
    }

    /// Opens a stream that resumes where the last one ended; `None` if no member is available.
    async fn open(&self) -> Result<Option<Stream>, Error> {
        let create = WatchCreateRequest {
            start_revision: self.position.first(),
            ..self.request.clone()
        };
        let message = WatchRequest {
            request_union: Some(RequestUnion::CreateRequest(create)),
        };
        let call = |channel, request: Request<WatchRequest>| async move {
            // Keep the request stream open while responses are read.
            let requests = request.map(|create| once(create).chain(pending()));
            let client = WatchClient::new(channel);
            let mut client = client.max_decoding_message_size(RESPONSE_BYTES_MAX);
            client.watch(requests).await
        };
        // A lagging member would start with changes that this client has already seen.
        let options = CallOptions::STREAM.since(self.client.seen());
        match self.client.call_member(options, message, call).await {
            Ok(stream) => Ok(Some(stream)),
            Err(error) if error.may_retry() && self.position.is_open() => Ok(None),
            Err(error) => Err(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn reads_are_at_least_as_new_as_watch_events() {
        let client = Client::new(["127.0.0.1:1"]).expect("valid");
        let mut position = Position::new(7);
        position.take(position::puts(&[7, 9])).expect("served");
        let mut watcher = Watcher {
            client: client.clone(),
            request: WatchCreateRequest::default(),
            position,
            stream: None,
            backoff: Backoff::new(1),
        };
        for revision in [7, 9] {
            assert!(client.seen() < revision, "not delivered yet");
            watcher.next().await.expect("it is ready");
            assert_eq!(client.seen(), revision);
        }
    }
}
