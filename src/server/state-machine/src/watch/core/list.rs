//! Lists watchers and their lag, for operators.

use super::{Core, StreamId, SyncState, Watcher};
use crate::watch::spec::Keys;

/// Maximum number of watchers in one listing.
pub const LISTED_MAX: usize = 1000;

/// Selects a page of watchers.
#[derive(Clone, Copy, Debug, Default)]
pub struct ListRequest {
    /// Start after this stream and watch id.
    pub after: Option<(u64, i64)>,
    /// Maximum number of watchers.
    pub limit: usize,
}

/// A page of watchers, ordered by stream and id, with totals for all watchers.
#[derive(Clone, Debug, Default)]
pub struct WatcherList {
    pub watchers: Vec<WatcherView>,
    /// Whether more watchers follow.
    pub more: bool,
    /// Total number of watchers on this member.
    pub count: usize,
    /// The latest revision.
    pub revision: i64,
    /// The largest lag of any watcher, in revisions.
    pub lag_max: i64,
}

/// One watcher.
#[derive(Clone, Debug)]
pub struct WatcherView {
    /// The number of the watcher's stream on this member.
    pub stream: u64,
    /// The watcher's id in its stream.
    pub watch_id: i64,
    /// The watched keys.
    pub keys: Keys,
    /// The first revision that its client has not consumed.
    pub next: i64,
    /// The watcher's lag behind the latest revision.
    pub lag: i64,
    /// Whether it receives each revision as it is committed.
    pub is_synced: bool,
}

impl Core {
    /// Builds a listing. Scans all watchers.
    pub(crate) fn list_watchers(&self, request: ListRequest) -> WatcherList {
        let limit = request.limit.min(LISTED_MAX);
        let mut list_watchers = WatcherList {
            count: self.watchers.len(),
            revision: self.newest,
            ..WatcherList::default()
        };
        for (id, stream) in &self.streams {
            let waiting = stream.outbox.oldest();
            for (watch_id, watcher) in &stream.watchers {
                let Some(watcher) = self.watchers.get(watcher) else {
                    continue;
                };
                let view = self.view(*id, watcher, waiting);
                list_watchers.lag_max = list_watchers.lag_max.max(view.lag);
                if request
                    .after
                    .is_some_and(|after| (id.0, *watch_id) <= after)
                {
                    continue;
                }
                if list_watchers.watchers.len() < limit {
                    list_watchers.watchers.push(view)
                } else {
                    list_watchers.more = true
                }
            }
        }
        list_watchers
    }

    /// Describes a watcher. `waiting` is the revision of the oldest batch in its stream's outbox.
    fn view(&self, stream: StreamId, watcher: &Watcher, waiting: Option<i64>) -> WatcherView {
        let queued = match watcher.state {
            SyncState::Synced => watcher.next.max(self.distributed + 1),
            _ => watcher.next,
        };
        let next = waiting.map_or(queued, |waiting| {
            queued.min(waiting.max(watcher.spec.start))
        });
        WatcherView {
            stream: stream.0,
            watch_id: watcher.watch_id,
            keys: watcher.spec.keys.clone(),
            next,
            lag: (self.newest + 1 - next).max(0),
            is_synced: watcher.state == SyncState::Synced,
        }
    }
}
