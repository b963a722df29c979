//! Key watches. They fail over between members without skipping or repeating changes.

mod position;

use crate::backoff::Backoff;
use crate::client::{CallOptions, Client};
use crate::kv::{label, native_kv, selector};
use crate::members::MemberCursor;
use crate::retry::{RetryDecision, classify};
use crate::{Error, Item};
use bytes::Bytes;
use position::Position;
use protocol::placement::v1::key_selector::Keys;
use protocol::placement::v1::{WatchRequest, WatchResponse};
use std::time::Duration;
use tokio::time::sleep;
use tonic::{Status, Streaming};

/// What to watch.
#[derive(Clone, Debug, PartialEq)]
#[must_use]
pub struct Watch(WatchRequest);

impl Watch {
    fn new(keys: Keys) -> Watch {
        Watch(WatchRequest {
            keys: Some(selector(keys)),
            ..WatchRequest::default()
        })
    }

    /// One key.
    pub fn key(key: impl Into<Bytes>) -> Watch {
        Watch::new(Keys::Key(key.into()))
    }

    /// All keys that start with `prefix`; every key, if it is empty.
    pub fn prefix(prefix: impl Into<Bytes>) -> Watch {
        Watch::new(Keys::Prefix(prefix.into()))
    }

    /// Reports only the keys that have this label, and with [`Change::Unlabeled`] those that lose it.
    pub fn label(mut self, name: impl Into<String>, value: impl Into<String>) -> Watch {
        self.0.label = Some(label(name, value));
        self
    }

    /// Starts at this revision. By default a watch reports changes made after it was opened.
    pub fn from(mut self, revision: i64) -> Watch {
        self.0.after_revision = (revision > 0).then(|| revision - 1);
        self
    }

    /// Includes each key's previous value, unless that is compacted.
    pub fn with_previous(mut self) -> Watch {
        self.0.with_previous = true;
        self
    }

    /// Reports only puts.
    pub fn only_puts(mut self) -> Watch {
        (self.0.omit_puts, self.0.omit_deletes) = (false, true);
        self
    }

    /// Reports only deletions, and the loss of [`Watch::label`].
    pub fn only_deletes(mut self) -> Watch {
        (self.0.omit_puts, self.0.omit_deletes) = (true, false);
        self
    }

    /// Has the center respond at least this often.
    pub(crate) fn progress_every(mut self, interval: Duration) -> Watch {
        self.0.progress_interval_ms = interval.as_millis() as u32;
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
    /// The key was written without [`Watch::label`], which it had before.
    Unlabeled {
        /// The new state.
        item: Item,
        /// The previous state, with [`Watch::with_previous`].
        previous: Option<Item>,
    },
}

impl Change {
    /// The key that has changed.
    pub fn key(&self) -> &Bytes {
        match self {
            Change::Put { item, .. } | Change::Unlabeled { item, .. } => &item.key,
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
    request: WatchRequest,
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
            position: Position::new(request.after_revision),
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

    /// Whether the changes that [`Watcher::next`] has returned last are keys that have expired or become due.
    pub fn by_deadline(&self) -> bool {
        self.position.by_deadline()
    }

    /// The next event that is buffered.
    pub(crate) fn buffered(&mut self) -> Option<WatchEvent> {
        self.position.next()
    }

    /// Whether the center has not reached the revision after which this watch continues.
    pub(crate) fn is_ahead(&self) -> bool {
        self.position.is_ahead()
    }

    pub(crate) fn has_stream(&self) -> bool {
        self.stream.is_some()
    }

    /// Leaves the member that serves the stream.
    pub(crate) fn leave(&mut self) {
        if let Some((cursor, _)) = self.stream.take() {
            self.client.advance(cursor);
        }
    }

    /// Receives one message, or opens a stream if there is none. Returns whether a message has come. Cancel safe.
    pub(crate) async fn step(&mut self) -> Result<bool, Error> {
        let Some((_, stream)) = &mut self.stream else {
            self.stream = self.open().await?;
            self.position.restart();
            return Ok(false);
        };
        let end = match stream.message().await {
            Ok(Some(message)) => {
                if message.compacted_revision > 0 {
                    self.stream = None;
                }
                self.position.take(message);
                self.backoff.reset();
                return Ok(true);
            }
            Ok(None) => None,
            Err(status) => Some(status),
        };
        self.leave();
        self.pause(end).await.map(|()| false)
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
        let message = WatchRequest {
            after_revision: self.position.after(),
            ..self.request.clone()
        };
        let call = |channel, request| async move { native_kv(channel).watch(request).await };
        match self
            .client
            .call_member(CallOptions::STREAM, message, call)
            .await
        {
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
        let mut position = Position::new(Some(6));
        position.take(position::puts(&[7, 9], 9));
        let mut watcher = Watcher {
            client: client.clone(),
            request: WatchRequest::default(),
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
