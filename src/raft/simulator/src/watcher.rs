//! A watch client. After losing its connection it resumes where it stopped, possibly on another member. It records what
//! it receives, both per connection and overall.

use crate::watches::{Broken, Delivery, StoreHistory, WatchHistory, WatchOptions, changes, check};
use crate::workload::{Search, key};
use crate::world::Run;
use state_machine::watch::{Cause, Keys, Notice, Rejection, Spec};
use test_random::Random;

/// Idle polls after which it tries another member.
const QUIET_MAX: u32 = 8;

/// A client with one watch at a time, each on its own connection.
#[derive(Debug)]
pub(crate) struct Watcher {
    pub(crate) rng: Random,
    keys: u64,
    /// Connection counter. Notices from earlier connections are ignored.
    pub(crate) session: u64,
    /// The run it last connected to; `None` once the connection is known to be closed.
    pub(crate) at: Option<Run>,
    pub(crate) watch_id: Option<i64>,
    wants_progress: bool,
    /// Everything received since the watch was first started.
    history: WatchHistory,
    /// Everything received on this connection.
    part: WatchHistory,
    /// The first revision not yet seen; 0 until the start revision is known.
    next: i64,
    /// The last header revision on this connection.
    header: i64,
    quiet: u32,
}

/// The kind of a received notice. Its `Debug` output enters the trace hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NoticeKind {
    Created,
    Events(usize),
    Progress,
    /// Revisions it still needed were compacted.
    Compacted,
    /// The watch was cancelled at its own request.
    Canceled,
}

fn broken(rule: &'static str, how: String) -> Broken {
    Broken { rule, how }
}

impl Watcher {
    pub(crate) fn new(keys: u64, rng: Random) -> Watcher {
        Watcher {
            rng,
            keys,
            session: 0,
            at: None,
            watch_id: None,
            wants_progress: false,
            history: WatchHistory::default(),
            part: WatchHistory::default(),
            next: 0,
            header: 0,
            quiet: 0,
        }
    }

    /// Draws new watch options for a store at `revision`.
    pub(crate) fn draw_options(&mut self, revision: i64) {
        let rng = &mut self.rng;
        let first = rng.below(self.keys);
        let range_end = match rng.below(4) {
            0 => Vec::new(),
            1 => key(first + 1 + rng.below(self.keys)).to_vec(),
            _ => vec![0],
        };
        let start = match rng.below(10) {
            0..=3 => 0,
            4..=8 => (revision - i64::try_from(rng.below(60)).unwrap_or(0)).max(1),
            _ => revision + i64::try_from(rng.below(20)).unwrap_or(0),
        };
        let options = WatchOptions {
            key: key(first).to_vec(),
            range_end,
            start,
            no_put: rng.chance(100),
            no_delete: rng.chance(150),
            previous: rng.chance(500),
        };
        self.wants_progress = rng.chance(300);
        self.begin(options);
    }

    /// Starts to watch all changes in the range of a search, whose keys were listed at `revision`.
    pub(crate) fn follow(&mut self, search: &Search, revision: i64) {
        self.begin(WatchOptions {
            key: search.range.key.to_vec(),
            range_end: search.range.range_end.to_vec(),
            start: revision + 1,
            // Only the previous version shows that a key has lost a label.
            previous: search.label.is_some(),
            ..WatchOptions::default()
        });
    }

    fn begin(&mut self, options: WatchOptions) {
        self.next = options.start;
        self.history = WatchHistory {
            options,
            received: Vec::new(),
        };
    }

    /// Whether it has not drawn any watch options yet.
    pub(crate) fn is_new(&self) -> bool {
        self.history.options.key.is_empty()
    }

    /// Whether it has received anything since the watch was first started.
    pub(crate) fn has_received(&self) -> bool {
        !self.history.received.is_empty()
    }

    /// Opens a connection and returns the watch to request, resuming where it stopped.
    pub(crate) fn connect(&mut self, to: Run) -> Result<Spec, Rejection> {
        (self.at, self.watch_id, self.header, self.quiet) = (Some(to), None, 0, 0);
        self.session += 1;
        let options = WatchOptions {
            start: self.next,
            ..self.history.options.clone()
        };
        let keys = Keys::new(options.key.clone().into(), options.range_end.clone().into())?;
        let spec = Spec {
            no_put: options.no_put,
            no_delete: options.no_delete,
            previous: options.previous,
            progress: self.wants_progress,
            ..Spec::new(keys, options.start)
        };
        self.part = WatchHistory {
            options,
            received: Vec::new(),
        };
        Ok(spec)
    }

    /// Closes the connection and returns the rules that were violated on it.
    pub(crate) fn disconnect(&mut self, past: &StoreHistory) -> Vec<Broken> {
        self.at = None;
        self.session += 1;
        let part = std::mem::take(&mut self.part);
        match part.options.start {
            // It never learned its start revision.
            0 => Vec::new(),
            _ => check(past, &part),
        }
    }

    /// Checks everything received, across all connections.
    pub(crate) fn check_history(&self, past: &StoreHistory) -> Vec<Broken> {
        match self.history.options.start {
            0 => Vec::new(),
            _ => check(past, &self.history),
        }
    }

    /// The revision up to which it has seen everything.
    pub(crate) fn revision(&self) -> i64 {
        self.next - 1
    }

    /// Whether it has seen everything up to `revision`.
    pub(crate) fn has_seen(&self, revision: i64) -> bool {
        self.next > revision
    }

    /// Counts an idle poll and returns whether it has been idle too long.
    pub(crate) fn is_idle_too_long(&mut self) -> bool {
        self.quiet += 1;
        self.quiet > QUIET_MAX
    }

    pub(crate) fn handle_notice(&mut self, notice: &Notice) -> Result<NoticeKind, Broken> {
        let before = self.next;
        let kind = self.read(notice);
        // Only progress resets the idle count, because a stale member keeps repeating the same revision.
        if self.next > before {
            self.quiet = 0;
        }
        kind
    }

    fn read(&mut self, notice: &Notice) -> Result<NoticeKind, Broken> {
        match notice {
            Notice::Created { watch_id, revision } => {
                self.watch_id = Some(*watch_id);
                self.see_header(*revision)?;
                if self.next == 0 {
                    self.next = revision + 1;
                    self.history.options.start = self.next;
                    self.part.options.start = self.next;
                }
                Ok(NoticeKind::Created)
            }
            Notice::Refused { refusal, .. } => {
                Err(broken("a good watch is taken", refusal.to_string()))
            }
            Notice::Events(batch) => {
                self.see_header(batch.revision)?;
                let events = changes(batch);
                let Some(last) = events.last() else {
                    return Err(broken("a batch holds something", format!("{batch:?}")));
                };
                self.next = self.next.max(last.revision + 1);
                let count = events.len();
                self.record(Delivery::Events(events));
                Ok(NoticeKind::Events(count))
            }
            Notice::Progress { revision, .. } => {
                self.see_header(*revision)?;
                self.next = self.next.max(revision + 1);
                self.record(Delivery::Progress(*revision));
                Ok(NoticeKind::Progress)
            }
            Notice::Canceled { cause, .. } => match cause {
                Cause::Requested { .. } => Ok(NoticeKind::Canceled),
                Cause::Compacted { revision } => {
                    self.record(Delivery::Compacted(*revision));
                    Ok(NoticeKind::Compacted)
                }
                Cause::Unreadable | Cause::Oversized(_) => {
                    Err(broken("the past can be read", format!("{cause:?}")))
                }
            },
        }
    }

    fn record(&mut self, received: Delivery) {
        self.history.received.push(received.clone());
        self.part.received.push(received);
    }

    fn see_header(&mut self, revision: i64) -> Result<(), Broken> {
        if revision < self.header {
            let how = format!("{revision} after {}", self.header);
            return Err(broken("a connection never goes back", how));
        }
        self.header = revision;
        Ok(())
    }

    /// Restarts at the lowest remaining revision, as real clients do.
    pub(crate) fn restart_at(&mut self, compacted: i64) {
        let options = WatchOptions {
            start: compacted,
            ..self.history.options.clone()
        };
        self.begin(options);
    }
}
