//! A watch's progress across reconnects. Pure.

use super::{Change, WatchEvent};
use crate::Item;
use protocol::placement::v1::key_event::Kind;
use protocol::placement::v1::{KeyEvent, WatchResponse};
use std::collections::VecDeque;

/// Buffered events, and the revision after which a new stream must resume.
#[derive(Debug, Default)]
pub(super) struct Position {
    /// All changes up to this revision were received; `None` until the center has chosen the start.
    after: Option<i64>,
    /// The center has accepted this watch at least once.
    is_open: bool,
    is_ahead: bool,
    /// The first events of a revision that comes in several messages.
    partial: VecDeque<KeyEvent>,
    /// The events to deliver, each with whether deadlines have caused it.
    ready: VecDeque<(WatchEvent, bool)>,
    by_deadline: bool,
}

impl Position {
    pub(super) fn new(after: Option<i64>) -> Position {
        Position {
            after,
            ..Position::default()
        }
    }

    /// Whether the center has accepted the watch and its start revision is fixed.
    pub(super) fn is_open(&self) -> bool {
        self.is_open
    }

    /// Whether the center was behind this position when the last stream began.
    pub(super) fn is_ahead(&self) -> bool {
        self.is_ahead
    }

    pub(super) fn after(&self) -> Option<i64> {
        self.after
    }

    pub(super) fn revision(&self) -> i64 {
        self.after.unwrap_or(0)
    }

    pub(super) fn next(&mut self) -> Option<WatchEvent> {
        let (event, by_deadline) = self.ready.pop_front()?;
        self.by_deadline = by_deadline;
        Some(event)
    }

    /// Whether deadlines have caused the last event of [`Position::next`].
    pub(super) fn by_deadline(&self) -> bool {
        self.by_deadline
    }

    /// Prepares for a new stream, which sends an incomplete revision again.
    pub(super) fn restart(&mut self) {
        self.partial.clear();
    }

    /// Handles a message.
    pub(super) fn take(&mut self, message: WatchResponse) {
        self.is_open = true;
        if message.newest_revision > 0 {
            self.is_ahead = message.newest_revision < message.revision;
        }
        let (from, until) = (self.revision() + 1, message.compacted_revision);
        if until > 0 {
            if until > from {
                self.ready
                    .push_back((WatchEvent::Compacted { from, until }, false));
                self.after = Some(until - 1);
            }
            return;
        }
        self.after = Some(self.revision().max(message.revision));
        self.partial.extend(message.events);
        while let Some(event) = self
            .partial
            .pop_front_if(|event| revision_of(event) <= message.revision)
        {
            let (revision, by_deadline) = (revision_of(&event), event.by_deadline);
            match self.ready.back_mut() {
                Some((
                    WatchEvent::Changes {
                        revision: last,
                        changes,
                    },
                    _,
                )) if *last == revision => changes.push(change(event)),
                _ => self.ready.push_back((
                    WatchEvent::Changes {
                        revision,
                        changes: vec![change(event)],
                    },
                    by_deadline,
                )),
            }
        }
    }
}

fn revision_of(event: &KeyEvent) -> i64 {
    event.item.as_ref().map_or(0, |item| item.mod_revision)
}

fn change(event: KeyEvent) -> Change {
    let kind = event.kind();
    let (item, previous) = (
        Item::from(event.item.unwrap_or_default()),
        event.previous.map(Item::from),
    );
    match kind {
        Kind::Put => Change::Put { item, previous },
        Kind::Delete => Change::Delete {
            key: item.key,
            previous,
        },
        Kind::Unlabeled => Change::Unlabeled { item, previous },
    }
}

#[cfg(test)]
pub(super) use tests::puts;

#[cfg(test)]
mod tests;
