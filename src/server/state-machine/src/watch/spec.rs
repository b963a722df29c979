//! Watch parameters, and the reasons for rejecting them.

use crate::auth;
use crate::kv::Event;
use bytes::Bytes;

/// The keys to watch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Keys {
    /// A single key.
    One(Bytes),
    /// The keys in `start..end` (`None`: unbounded).
    Range {
        /// First key.
        start: Bytes,
        /// Exclusive end.
        end: Option<Bytes>,
    },
}

/// The lowest possible key, used when the key is omitted.
const LOWEST: &[u8] = &[0];

impl Keys {
    /// Parses the wire form. Unlike other requests, a watch may omit the key, which then defaults to the lowest key.
    ///
    /// # Errors
    /// [`Rejection::EmptyRange`].
    pub fn new(key: Bytes, range_end: Bytes) -> Result<Keys, Rejection> {
        let start = if key.is_empty() {
            Bytes::from_static(LOWEST)
        } else {
            key
        };
        match &range_end[..] {
            [] => Ok(Keys::One(start)),
            [0] => Ok(Keys::Range { start, end: None }),
            end if start[..] >= *end => Err(Rejection::EmptyRange),
            _ => Ok(Keys::Range {
                start,
                end: Some(range_end),
            }),
        }
    }

    /// Whether `key` is watched.
    pub fn contain(&self, key: &[u8]) -> bool {
        match self {
            Keys::One(own) => own == key,
            Keys::Range { start, end } => {
                &start[..] <= key && end.as_ref().is_none_or(|end| key < end)
            }
        }
    }

    pub(super) fn bytes(&self) -> usize {
        match self {
            Keys::One(key) => key.len(),
            Keys::Range { start, end } => start.len() + end.as_ref().map_or(0, Bytes::len),
        }
    }
}

/// The parameters of a watcher.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Spec {
    pub keys: Keys,
    /// First revision; 0 means the one after the latest at registration.
    pub start: i64,
    /// Omit puts.
    pub no_put: bool,
    /// Omit deletes.
    pub no_delete: bool,
    /// Include the previous version of each key.
    pub previous: bool,
    /// Send periodic progress notifications while there are no events.
    pub progress: bool,
    /// Allow splitting a batch that is too large for one message.
    pub fragment: bool,
}

impl Spec {
    /// All changes of `keys` from `start` on.
    pub fn new(keys: Keys, start: i64) -> Spec {
        Spec {
            keys,
            start,
            no_put: false,
            no_delete: false,
            previous: false,
            progress: false,
            fragment: false,
        }
    }

    /// Whether both receive the same events of a revision.
    pub(super) fn has_same_events(&self, other: &Spec) -> bool {
        let options = |spec: &Spec| (spec.no_put, spec.no_delete, spec.previous);
        self.keys == other.keys && options(self) == options(other)
    }

    /// Whether the filters pass this kind of change.
    pub(super) fn matches_kind(&self, is_delete: bool) -> bool {
        if is_delete {
            !self.no_delete
        } else {
            !self.no_put
        }
    }

    /// Whether `event` matches the keys and filters.
    pub(super) fn matches(&self, event: &Event) -> bool {
        self.matches_kind(event.is_delete()) && self.keys.contain(event.key())
    }
}

/// Why a watcher was not created. The first three use etcd's messages, which clients match on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    /// The range end is not after its start.
    #[error("mvcc: watcher range is empty")]
    EmptyRange,
    /// The stream already has a watcher with that id.
    #[error("mvcc: duplicate watch ID provided on the WatchStream")]
    DuplicateId,
    /// The start revision is negative.
    #[error("etcdserver: mvcc: required revision has been compacted")]
    NegativeStart,
    /// The stream has reached its watcher limit.
    #[error("too many watchers on this stream: limits.watchers_per_stream_max is {0}")]
    StreamFull(usize),
    /// This member has reached its watcher limit.
    #[error("too many watchers on this node: limits.watchers_max is {0}")]
    NodeFull(usize),
    /// The user lacks, or has lost, read access. The text is how etcd's Go client formats the status.
    #[error("rpc error: code = {} desc = etcdserver: {}", code_name(*.0), .0)]
    Denied(auth::Rejection),
    /// The key and range end exceed the size limit.
    #[error("key and range end of a watcher are too long: limits.watch_key_bytes_max is {0}")]
    KeyTooLong(usize),
}

/// The gRPC code name of an auth error.
fn code_name(rejection: auth::Rejection) -> &'static str {
    match rejection {
        auth::Rejection::UserEmpty | auth::Rejection::OldRevision => "InvalidArgument",
        auth::Rejection::InvalidToken => "Unauthenticated",
        auth::Rejection::Loading => "Unavailable",
        _ => "PermissionDenied",
    }
}
