//! A client that watches: whatever becomes of its connection, it goes on where it stopped, at another member if need
//! be, and writes down what it was told, as a whole and by each connection.

use crate::rng::Dice;
use crate::watches::{Broken, Past, Told, Watched, Wish, changes, check};
use crate::workload::key;
use crate::world::Run;
use placement_center::watch::{Cause, Keys, Notice, Refusal, Spec};

/// Looks without news after which it tries another member.
const QUIET_MAX: u32 = 8;

/// One watcher at a time, each on a connection of its own.
#[derive(Debug)]
pub(crate) struct Watcher {
    pub(crate) dice: Dice,
    keys: u64,
    /// Counts connections; what arrives of an earlier one is not heard.
    pub(crate) session: u64,
    /// Who was asked last; `None` when the connection is known to have ended.
    pub(crate) at: Option<Run>,
    pub(crate) watch_id: Option<i64>,
    wants_progress: bool,
    /// Everything since the wish was made.
    story: Watched,
    /// Everything of this connection.
    part: Watched,
    /// The first revision that it has not seen; 0 before it knows where it begins.
    next: i64,
    /// Revision of the last header of this connection.
    header: i64,
    quiet: u32,
}

/// What a notice was.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Heard {
    Created,
    Events(usize),
    Progress,
    /// What it had yet to see is compacted.
    Compacted,
    /// It ended because it asked for that.
    Canceled,
}

fn broken(rule: &'static str, how: String) -> Broken {
    Broken { rule, how }
}

impl Watcher {
    pub(crate) fn new(keys: u64, dice: Dice) -> Watcher {
        Watcher {
            dice,
            keys,
            session: 0,
            at: None,
            watch_id: None,
            wants_progress: false,
            story: Watched::default(),
            part: Watched::default(),
            next: 0,
            header: 0,
            quiet: 0,
        }
    }

    /// Draws new wishes, of a store that is at `revision`.
    pub(crate) fn wish(&mut self, revision: i64) {
        let dice = &mut self.dice;
        let first = dice.below(self.keys);
        let range_end = match dice.below(4) {
            0 => Vec::new(),
            1 => key(first + 1 + dice.below(self.keys)).to_vec(),
            _ => vec![0],
        };
        let start = match dice.below(10) {
            0..=3 => 0,
            4..=8 => (revision - i64::try_from(dice.below(60)).unwrap_or(0)).max(1),
            _ => revision + i64::try_from(dice.below(20)).unwrap_or(0),
        };
        let wish = Wish {
            key: key(first).to_vec(),
            range_end,
            start,
            no_put: dice.chance(100),
            no_delete: dice.chance(150),
            previous: dice.chance(500),
        };
        self.wants_progress = dice.chance(300);
        self.begin(wish);
    }

    fn begin(&mut self, wish: Wish) {
        self.next = wish.start;
        self.story = Watched {
            wish,
            told: Vec::new(),
        };
    }

    /// Whether it has yet to make its first wish.
    pub(crate) fn is_new(&self) -> bool {
        self.story.wish.key.is_empty()
    }

    /// Whether anybody has told it anything since it made its wish.
    pub(crate) fn has_heard(&self) -> bool {
        !self.story.told.is_empty()
    }

    /// Begins a connection: what to ask for, from where it stopped.
    pub(crate) fn connect(&mut self, to: Run) -> Result<Spec, Refusal> {
        (self.at, self.watch_id, self.header, self.quiet) = (Some(to), None, 0, 0);
        self.session += 1;
        let wish = Wish {
            start: self.next,
            ..self.story.wish.clone()
        };
        let keys = Keys::new(wish.key.clone().into(), wish.range_end.clone().into())?;
        let spec = Spec {
            no_put: wish.no_put,
            no_delete: wish.no_delete,
            previous: wish.previous,
            progress: self.wants_progress,
            ..Spec::new(keys, wish.start)
        };
        self.part = Watched {
            wish,
            told: Vec::new(),
        };
        Ok(spec)
    }

    /// Ends a connection; which rules it broke.
    pub(crate) fn disconnect(&mut self, past: &Past) -> Vec<Broken> {
        self.at = None;
        self.session += 1;
        let part = std::mem::take(&mut self.part);
        match part.wish.start {
            // It never heard where it began.
            0 => Vec::new(),
            _ => check(past, &part),
        }
    }

    /// Which rules all that it was told has broken, whoever told it.
    pub(crate) fn judge(&self, past: &Past) -> Vec<Broken> {
        match self.story.wish.start {
            0 => Vec::new(),
            _ => check(past, &self.story),
        }
    }

    /// Whether it has seen everything up to `revision`.
    pub(crate) fn has_seen(&self, revision: i64) -> bool {
        self.next > revision
    }

    /// Whether it has heard nothing for long; asked at each of its looks.
    pub(crate) fn is_bored(&mut self) -> bool {
        self.quiet += 1;
        self.quiet > QUIET_MAX
    }

    /// Takes what it is told.
    pub(crate) fn heed(&mut self, notice: &Notice) -> Result<Heard, Broken> {
        let before = self.next;
        let heard = self.read(notice);
        // To hear again what it knows is no news: a member that was left behind says nothing else.
        if self.next > before {
            self.quiet = 0;
        }
        heard
    }

    fn read(&mut self, notice: &Notice) -> Result<Heard, Broken> {
        match notice {
            Notice::Created { watch_id, revision } => {
                self.watch_id = Some(*watch_id);
                self.see_header(*revision)?;
                if self.next == 0 {
                    self.next = revision + 1;
                    self.story.wish.start = self.next;
                    self.part.wish.start = self.next;
                }
                Ok(Heard::Created)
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
                self.write_down(Told::Events(events));
                Ok(Heard::Events(count))
            }
            Notice::Progress { revision, .. } => {
                self.see_header(*revision)?;
                self.next = self.next.max(revision + 1);
                self.write_down(Told::Progress(*revision));
                Ok(Heard::Progress)
            }
            Notice::Canceled { cause, .. } => match cause {
                Cause::Asked { .. } => Ok(Heard::Canceled),
                Cause::Compacted { revision } => {
                    self.write_down(Told::Compacted(*revision));
                    Ok(Heard::Compacted)
                }
                Cause::Unreadable => Err(broken("the past can be read", format!("{cause:?}"))),
            },
        }
    }

    fn write_down(&mut self, told: Told) {
        self.story.told.push(told.clone());
        self.part.told.push(told);
    }

    fn see_header(&mut self, revision: i64) -> Result<(), Broken> {
        if revision < self.header {
            let how = format!("{revision} after {}", self.header);
            return Err(broken("a connection never goes back", how));
        }
        self.header = revision;
        Ok(())
    }

    /// Goes on at the lowest revision that is left, as clients do.
    pub(crate) fn begin_behind(&mut self, compacted: i64) {
        let wish = Wish {
            start: compacted,
            ..self.story.wish.clone()
        };
        self.begin(wish);
    }
}
