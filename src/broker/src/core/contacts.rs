//! Whether a leader still hears from its followers. An idle shard causes no messages, so one shard probes each silent
//! broker on behalf of all.

use std::collections::{BTreeMap, BTreeSet};

use super::pace::{Pace, Wait};
use super::{RETRY_MS, mistake};

/// After this silence, one shard probes a broker.
const PROBE_ONE_MS: u64 = 1_000;
/// After this silence, all its shards do, and so it begins to lag in each.
const PROBE_ALL_MS: u64 = 3_000;
/// After this silence, the link counts as broken. With the default lease, a dead broker is fenced sooner.
const BROKEN_MS: u64 = 8_000;

/// The live brokers that follow a shard of this one.
#[derive(Default)]
pub(super) struct Contacts(BTreeMap<u32, Contact>);

#[derive(Default)]
struct Contact {
    silent_ms: u64,
    is_probed: bool,
    /// Its wall clock, which is 0 until it is heard, and `None` if it does not tell.
    wall_ms: Option<u64>,
    /// `None` until it is heard.
    level: Option<u32>,
    pace: Pace,
}

impl Contacts {
    pub(super) fn followers(&self) -> BTreeSet<u32> {
        self.0.keys().copied().collect()
    }

    pub(super) fn set_followers(&mut self, followers: BTreeSet<u32>) {
        self.0.retain(|node, _| followers.contains(node));
        for node in followers {
            self.0.entry(node).or_insert(Contact {
                wall_ms: Some(0),
                ..Contact::default()
            });
        }
    }

    pub(super) fn tick(&mut self, elapsed_ms: u64) {
        for contact in self.0.values_mut() {
            // A pause of this process is not the follower's silence.
            contact.silent_ms += elapsed_ms.min(RETRY_MS);
        }
    }

    pub(super) fn heard_from(&mut self, node: u32, wall_ms: Option<u64>, level: u32) {
        self.0.entry(node).and_modify(|contact| {
            *contact = Contact {
                wall_ms,
                level: Some(level),
                pace: contact.pace,
                ..Contact::default()
            }
        });
    }

    pub(super) fn silent_ms(&self, node: u32) -> u64 {
        self.0
            .get(&node)
            .map_or(u64::MAX, |contact| contact.silent_ms)
    }

    /// A follower of version 0.5.0 neither stays in a handover nor supplies patches.
    pub(super) fn is_outdated(&self, node: u32) -> bool {
        self.0
            .get(&node)
            .is_some_and(|contact| contact.level == Some(0))
    }

    pub(super) fn note_wait(&mut self, node: u32, wait: Wait, limit_ms: u64) {
        self.0
            .entry(node)
            .and_modify(|contact| contact.pace.note(wait, limit_ms));
    }

    /// Whether a follower keeps taking much longer than the other replicas.
    pub(super) fn is_slow(&self, node: u32, now_ms: u64) -> bool {
        self.0
            .get(&node)
            .is_some_and(|contact| contact.pace.is_slow(now_ms))
    }

    pub(super) fn slow(&self, now_ms: u64) -> impl Iterator<Item = u32> {
        self.0
            .keys()
            .copied()
            .filter(move |node| self.is_slow(*node, now_ms))
    }

    /// The followers' clocks. They are the only second opinion for a leader on the center's machine.
    pub(super) fn clocks(&self) -> impl Iterator<Item = u64> {
        self.0.values().filter_map(|contact| contact.wall_ms)
    }

    /// What those that were heard should show by now.
    pub(super) fn running_clocks(&self) -> impl Iterator<Item = u64> + Clone {
        self.0.values().filter_map(|contact| {
            Some(
                contact
                    .wall_ms
                    .filter(|wall_ms| *wall_ms > 0)?
                    .saturating_add(contact.silent_ms),
            )
        })
    }

    /// Whether the calling shard is to probe this follower.
    pub(super) fn take_probe(&mut self, node: u32) -> bool {
        let Some(contact) = self.0.get_mut(&node).filter(|_| !mistake!(IgnoresSilence)) else {
            return false;
        };
        match contact.silent_ms {
            ..PROBE_ONE_MS => false,
            PROBE_ONE_MS..PROBE_ALL_MS => !std::mem::replace(&mut contact.is_probed, true),
            PROBE_ALL_MS.. => true,
        }
    }

    /// The followers whose link is broken.
    pub(super) fn lost(&self) -> impl Iterator<Item = u32> {
        self.0
            .iter()
            .filter(|(_, contact)| contact.silent_ms >= BROKEN_MS && !mistake!(IgnoresSilence))
            .map(|(node, _)| *node)
    }

    /// Whether the fault is probably this broker's. A single broken link could be the fault of either end.
    pub(super) fn is_isolated(&self) -> bool {
        self.0.len() > 1 && self.lost().count() == self.0.len()
    }
}
