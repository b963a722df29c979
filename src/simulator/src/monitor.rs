//! A process that follows the registry, at whichever member it reaches, and compares all that it is told with what
//! happened.

use crate::model::{CLUSTER, Coordination};
use crate::rng::Dice;
use crate::watches::Broken;
use crate::world::Run;
use placement_center::coordination::{Follower, Part, Published, Sieve, Told};
use registry::Event;
use registry::entity::{Entry, Key, Place};
use std::collections::BTreeMap;
use std::sync::Arc;

/// What one part tells, in bytes: so little that most changes of an owner take several.
const PART_BYTES: usize = 300;

/// A follower of the registry, and what it was told.
#[derive(Debug)]
pub(crate) struct Monitor {
    pub(crate) dice: Dice,
    wish: Wish,
    pub(crate) at: Option<Run>,
    follower: Option<Follower>,
    /// The last revision that came: it goes on behind it.
    seen: u64,
    /// A state that is on its way.
    anew: Option<BTreeMap<Place, Arc<Entry>>>,
    /// Changes behind `seen`.
    changes: Vec<Event>,
}

/// All of it, or claims alone.
#[derive(Clone, Copy, Debug)]
struct Wish {
    claims_only: bool,
}

impl Wish {
    fn names(self, key: &Key) -> bool {
        !self.claims_only || matches!(key, Key::Claim(..))
    }
}

impl Sieve for Wish {
    fn lets_through(&self, key: &Key, _: &Entry) -> bool {
        self.names(key)
    }

    fn passes(&self, event: &Event) -> bool {
        self.names(&event.place.key)
    }
}

/// What came of a look.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Heard {
    Nothing,
    /// A whole state.
    State,
    Changes(usize),
}

impl Monitor {
    pub(crate) fn new(mut dice: Dice) -> Monitor {
        Monitor {
            wish: Wish {
                claims_only: dice.chance(300),
            },
            dice,
            at: None,
            follower: None,
            seen: 0,
            anew: None,
            changes: Vec::new(),
        }
    }

    /// Whether it knows of everything up to a revision.
    pub(crate) fn has_seen(&self, revision: u64) -> bool {
        self.seen >= revision
    }

    pub(crate) fn connect(&mut self, to: Run) {
        self.at = Some(to);
        self.follower = Some(Follower::new(CLUSTER, self.seen, PART_BYTES));
        (self.anew, self.changes) = (None, Vec::new());
    }

    pub(crate) fn leave(&mut self) {
        (self.at, self.follower) = (None, None);
    }

    /// Takes the next part, and holds it against what happened.
    pub(crate) fn look(
        &mut self,
        published: &Published,
        past: &Coordination,
    ) -> Result<Heard, Broken> {
        let Some(follower) = &mut self.follower else {
            return Ok(Heard::Nothing);
        };
        let part = follower.next(published, &self.wish);
        let part = part.unwrap_or_else(|| follower.progress());
        self.take(part, past)
    }

    fn take(&mut self, part: Part, past: &Coordination) -> Result<Heard, Broken> {
        if part.reset {
            (self.anew, self.changes) = (Some(BTreeMap::new()), Vec::new());
        }
        match (part.told, &mut self.anew) {
            (Told::State(entries), Some(anew)) => anew.extend(entries),
            (Told::Changes(events), _) => self.changes.extend(events),
            (Told::State(_), None) => {
                return Err(broken("a state begins with a reset", String::new()));
            }
        }
        if part.revision == 0 && !part.complete {
            return Ok(Heard::Nothing);
        }
        let wish = self.wish;
        if let Some(anew) = self.anew.take() {
            let mut due = past.state_at(part.revision);
            due.retain(|place, _| wish.names(&place.key));
            self.seen = part.revision;
            let is_due = due.iter().map(|(place, entry)| (*place, *entry));
            if !anew.iter().eq(is_due) {
                let how = format!("{anew:?} at {}, not {due:?}", part.revision);
                return Err(broken("a monitor is told what there is", how));
            }
            return Ok(Heard::State);
        }
        let told: Vec<Event> = self
            .changes
            .extract_if(.., |event| event.revision <= part.revision)
            .collect();
        let due = past.changes(self.seen, part.revision);
        let due = due.iter().filter(|event| wish.names(&event.place.key));
        if !due.clone().eq(&told) {
            let due: Vec<&Event> = due.collect();
            let how = format!("behind {}: {told:?}, not {due:?}", self.seen);
            return Err(broken("a monitor misses nothing", how));
        }
        self.seen = self.seen.max(part.revision);
        Ok(match part.complete {
            true => Heard::Changes(told.len()),
            false => Heard::Nothing,
        })
    }
}

fn broken(rule: &'static str, how: String) -> Broken {
    Broken { rule, how }
}
