//! A process that watches the registry through any member it reaches, and checks everything it receives against the
//! model.

use crate::model::{CLUSTER, Coordination};
use crate::watches::Broken;
use crate::world::Run;
use registry::Event;
use registry::entity::{Entry, EntryKey, Key};
use state_machine::registry::{Follower, Part, Payload, RegistryFilter, RegistryReader};
use std::collections::BTreeMap;
use std::sync::Arc;
use test_random::Random;

/// Size limit of one part. So small that most changes of an owner span several parts.
const PART_BYTES: usize = 300;

/// A registry watcher and what it has received.
#[derive(Debug)]
pub(crate) struct Monitor {
    pub(crate) rng: Random,
    filter: MonitorFilter,
    pub(crate) at: Option<Run>,
    follower: Option<Follower>,
    /// The last complete revision received. It resumes after this one.
    seen: u64,
    /// A partially received snapshot.
    snapshot: Option<BTreeMap<EntryKey, Arc<Entry>>>,
    /// Received changes after `seen`.
    changes: Vec<Event>,
}

/// Selects all entries, or only claims.
#[derive(Clone, Copy, Debug)]
struct MonitorFilter {
    claims_only: bool,
}

impl MonitorFilter {
    fn selects(self, key: &Key) -> bool {
        !self.claims_only || matches!(key, Key::Claim(..))
    }
}

impl RegistryFilter for MonitorFilter {
    fn matches_entry(&self, key: &Key, _: &Entry) -> bool {
        self.selects(key)
    }

    fn matches_event(&self, event: &Event) -> bool {
        self.selects(&event.entry_key.key)
    }
}

/// The result of one poll.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PollResult {
    Nothing,
    /// A complete snapshot.
    State,
    Changes(usize),
}

impl Monitor {
    pub(crate) fn new(mut rng: Random) -> Monitor {
        Monitor {
            filter: MonitorFilter {
                claims_only: rng.chance(300),
            },
            rng,
            at: None,
            follower: None,
            seen: 0,
            snapshot: None,
            changes: Vec::new(),
        }
    }

    /// Whether it has received everything up to `revision`.
    pub(crate) fn has_seen(&self, revision: u64) -> bool {
        self.seen >= revision
    }

    pub(crate) fn connect(&mut self, to: Run) {
        self.at = Some(to);
        self.follower = Some(Follower::new(CLUSTER, self.seen, PART_BYTES));
        (self.snapshot, self.changes) = (None, Vec::new());
    }

    pub(crate) fn leave(&mut self) {
        (self.at, self.follower) = (None, None);
    }

    /// Fetches the next part and checks it against the model.
    pub(crate) fn poll(
        &mut self,
        published: &RegistryReader,
        past: &Coordination,
    ) -> Result<PollResult, Broken> {
        let Some(follower) = &mut self.follower else {
            return Ok(PollResult::Nothing);
        };
        let part = follower.next(published, &self.filter);
        let part = part.unwrap_or_else(|| follower.progress());
        self.take(part, past)
    }

    fn take(&mut self, part: Part, past: &Coordination) -> Result<PollResult, Broken> {
        if part.reset {
            (self.snapshot, self.changes) = (Some(BTreeMap::new()), Vec::new());
        }
        match (part.told, &mut self.snapshot) {
            (Payload::State(entries), Some(snapshot)) => snapshot.extend(entries),
            (Payload::Changes(events), _) => self.changes.extend(events),
            (Payload::State(_), None) => {
                return Err(broken("a snapshot starts with a reset", String::new()));
            }
        }
        if part.revision == 0 && !part.complete {
            return Ok(PollResult::Nothing);
        }
        let filter = self.filter;
        if let Some(snapshot) = self.snapshot.take() {
            let mut expected = past.state_at(part.revision);
            expected.retain(|place, _| filter.selects(&place.key));
            self.seen = part.revision;
            let expected_entries = expected.iter().map(|(place, entry)| (*place, *entry));
            if !snapshot.iter().eq(expected_entries) {
                let how = format!("{snapshot:?} at {}, not {expected:?}", part.revision);
                return Err(broken("a monitor's snapshot matches the model", how));
            }
            return Ok(PollResult::State);
        }
        let received: Vec<Event> = self
            .changes
            .extract_if(.., |event| event.revision <= part.revision)
            .collect();
        let expected = past.changes(self.seen, part.revision);
        let expected = expected
            .iter()
            .filter(|event| filter.selects(&event.entry_key.key));
        if !expected.clone().eq(&received) {
            let expected: Vec<&Event> = expected.collect();
            let how = format!("after {}: {received:?}, not {expected:?}", self.seen);
            return Err(broken("a monitor misses nothing", how));
        }
        self.seen = self.seen.max(part.revision);
        Ok(if part.complete {
            PollResult::Changes(received.len())
        } else {
            PollResult::Nothing
        })
    }
}

fn broken(rule: &'static str, how: String) -> Broken {
    Broken { rule, how }
}
