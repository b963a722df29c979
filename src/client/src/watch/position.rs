//! A watch's progress across reconnects. Pure.

use super::{Change, WatchEvent};
use crate::Item;
use crate::retry::wants_login;
use bytes::Bytes;
use prost::Message;
use protocol::WatchResponse;
use protocol::mvccpb::event::EventType;
use protocol::mvccpb::{Event, KeyValue};
use std::collections::VecDeque;

/// Cancel reasons that concern only one member: a disk error, its watcher limit, or a snapshot being installed.
const MEMBER_LOCAL_REASONS: [&str; 3] = [
    "could not be read",
    "too many watchers on this node",
    "users and roles are being read",
];

/// Buffered events, and the revision at which a new stream must resume.
#[derive(Debug)]
pub(super) struct Position {
    /// The first revision not yet received; 0 until the center has confirmed the start.
    first: i64,
    /// The center has accepted this watch at least once.
    is_open: bool,
    ready: VecDeque<WatchEvent>,
}

/// Why a stream ended.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum End {
    /// Resume on a new stream.
    Retry,
    /// The center rejected the watch.
    Refused(String),
}

impl Position {
    pub(super) fn new(start: i64) -> Position {
        Position {
            first: start.max(0),
            is_open: false,
            ready: VecDeque::new(),
        }
    }

    /// Whether the center has accepted the watch and its start revision is fixed.
    pub(super) fn is_open(&self) -> bool {
        self.is_open
    }

    /// The start revision for a new stream.
    pub(super) fn first(&self) -> i64 {
        self.first
    }

    pub(super) fn revision(&self) -> i64 {
        (self.first - 1).max(0)
    }

    pub(super) fn next(&mut self) -> Option<WatchEvent> {
        self.ready.pop_front()
    }

    /// Handles a message.
    pub(super) fn take(&mut self, message: WatchResponse) -> Result<(), End> {
        if message.canceled {
            return Err(self.ended(message));
        }
        self.is_open |= message.created;
        let revision = message.header.map_or(0, |header| header.revision);
        if message.events.is_empty() {
            // A creation response or progress notification: nothing is pending up to its revision. For a watch that
            // starts in the past, the creation response implies no such thing.
            if !message.created || self.first == 0 {
                self.first = self.first.max(revision + 1);
            }
            return Ok(());
        }
        let events = message.events.into_iter().map(Event::decode);
        // The transport does not corrupt messages, so the sender is not a real member.
        let events: Vec<Event> = events.collect::<Result<_, _>>().map_err(|_| End::Retry)?;
        for event in events {
            self.add(event);
        }
        Ok(())
    }

    /// All events of a revision arrive in one message, since fragmentation is not requested. So duplicates have lower
    /// revisions.
    fn add(&mut self, event: Event) {
        let kind = event.r#type();
        let Some(kv) = event.kv else {
            return;
        };
        let revision = kv.mod_revision;
        let change = change(kind, kv, event.prev_kv);
        match self.ready.back_mut() {
            Some(WatchEvent::Changes {
                revision: last,
                changes,
            }) if *last == revision && revision + 1 == self.first => changes.push(change),
            _ if revision >= self.first => {
                self.first = revision + 1;
                self.ready.push_back(WatchEvent::Changes {
                    revision,
                    changes: vec![change],
                });
            }
            _ => {}
        }
    }

    fn ended(&mut self, message: WatchResponse) -> End {
        let until = message.compact_revision;
        if until > 0 {
            if until > self.first {
                let from = self.first;
                self.ready.push_back(WatchEvent::Compacted { from, until });
                self.first = until;
            }
            return End::Retry;
        }
        let reason = message.cancel_reason;
        let is_member_local = MEMBER_LOCAL_REASONS
            .iter()
            .any(|text| reason.contains(text));
        // The next stream logs in again, which may restore access.
        if reason.is_empty() || is_member_local || wants_login(&reason) {
            End::Retry
        } else {
            End::Refused(reason)
        }
    }
}

fn change(kind: EventType, kv: KeyValue, previous: Option<KeyValue>) -> Change {
    let previous = previous.map(Item::from);
    match kind {
        EventType::Put => Change::Put {
            item: kv.into(),
            previous,
        },
        EventType::Delete => {
            let key: Bytes = kv.key;
            Change::Delete { key, previous }
        }
    }
}

#[cfg(test)]
pub(super) use tests::puts;
#[cfg(test)]
mod tests;
