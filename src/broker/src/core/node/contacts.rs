//! Tracks whether the followers of this broker still respond. An idle shard causes no messages, so one shard probes
//! each unresponsive broker on behalf of all.

use std::collections::{BTreeMap, BTreeSet};

use super::slowness::{Slowness, Stalls, Wait};
use crate::core::timing::RETRY_MS;
use mutants::mutant;

/// One shard probes a follower that has sent nothing for this time.
const PROBE_ONE_MS: u64 = 1_000;
/// All its shards probe a follower that has sent nothing for this time, and so it begins to lag in each.
const PROBE_ALL_MS: u64 = 3_000;
/// The link to a follower that has sent nothing for this time counts as broken. With the default lease, a dead broker
/// is fenced sooner.
const BROKEN_MS: u64 = 8_000;

/// The live brokers that follow a shard of this one.
#[derive(Default)]
pub(crate) struct Contacts(BTreeMap<u32, Contact>);

/// What this broker knows of one follower from its positions in all shards.
#[derive(Default)]
struct Contact {
    /// The time since the follower's last message.
    unresponsive_ms: u64,
    /// A shard has probed the follower since its last message.
    is_probed: bool,
    /// The follower's wall clock: 0 until its first message, and `None` if its messages have no time.
    wall_ms: Option<u64>,
    slowness: Slowness,
    stalls: Stalls,
}

impl Contact {
    fn is_probe_due(&self) -> bool {
        match self.unresponsive_ms {
            ..PROBE_ONE_MS => false,
            PROBE_ONE_MS..PROBE_ALL_MS => !self.is_probed,
            PROBE_ALL_MS.. => true,
        }
    }
}

impl Contacts {
    pub(crate) fn followers(&self) -> BTreeSet<u32> {
        self.0.keys().copied().collect()
    }

    pub(crate) fn set_followers(&mut self, followers: BTreeSet<u32>) {
        self.0.retain(|node, _| followers.contains(node));
        for node in followers {
            self.0.entry(node).or_insert(Contact {
                wall_ms: Some(0),
                ..Contact::default()
            });
        }
    }

    pub(crate) fn tick(&mut self, elapsed_ms: u64, now_ms: u64) {
        for contact in self.0.values_mut() {
            // A pause of this process does not count against the follower.
            contact.unresponsive_ms += elapsed_ms.min(RETRY_MS);
            if elapsed_ms > RETRY_MS {
                contact.stalls.excuse_until(now_ms);
            }
        }
    }

    /// Takes the header of a follower's message.
    pub(crate) fn record_message(&mut self, node: u32, wall_ms: Option<u64>) {
        self.0.entry(node).and_modify(|contact| {
            *contact = Contact {
                wall_ms,
                slowness: contact.slowness,
                stalls: contact.stalls,
                ..Contact::default()
            }
        });
    }

    /// The time since a follower's last message; `u64::MAX` if the broker is no live follower.
    pub(crate) fn unresponsive_ms(&self, node: u32) -> u64 {
        self.0
            .get(&node)
            .map_or(u64::MAX, |contact| contact.unresponsive_ms)
    }

    /// Takes the time that a follower took to acknowledge records, which is long if it exceeds `limit_ms`.
    pub(crate) fn record_wait(&mut self, node: u32, wait: Wait, limit_ms: u64) {
        self.0
            .entry(node)
            .and_modify(|contact| contact.slowness.record(wait, limit_ms));
    }

    /// Takes a time in which a follower alone has not responded, which is a stall if it exceeds `tolerated_ms`.
    pub(crate) fn record_stall(&mut self, node: u32, wait: Wait, tolerated_ms: u64) {
        self.0
            .entry(node)
            .and_modify(|contact| contact.stalls.record(wait, tolerated_ms));
    }

    /// Whether a follower keeps taking much longer than the other replicas, or keeps stalling.
    pub(crate) fn is_slow(&self, node: u32, now_ms: u64) -> bool {
        self.0.get(&node).is_some_and(|contact| {
            contact.slowness.is_slow(now_ms) || contact.stalls.is_slow(now_ms)
        })
    }

    /// The followers that are [slow](Contacts::is_slow).
    pub(crate) fn slow(&self, now_ms: u64) -> impl Iterator<Item = u32> {
        self.0
            .keys()
            .copied()
            .filter(move |node| self.is_slow(*node, now_ms))
    }

    /// The followers' clocks as last sent. A leader on the center's machine has no other second opinion.
    pub(crate) fn clocks(&self) -> impl Iterator<Item = u64> {
        self.0.values().filter_map(|contact| contact.wall_ms)
    }

    /// The times that the clocks of the followers which have sent one should show by now.
    pub(crate) fn running_clocks(&self) -> impl Iterator<Item = u64> + Clone {
        self.0.values().filter_map(|contact| {
            Some(
                contact
                    .wall_ms
                    .filter(|wall_ms| *wall_ms > 0)?
                    .saturating_add(contact.unresponsive_ms),
            )
        })
    }

    /// Whether [`Contacts::take_probe`] would have a shard probe some follower.
    pub(crate) fn is_probe_due(&self) -> bool {
        self.0.values().any(Contact::is_probe_due)
    }

    /// Returns whether the calling shard is to probe a follower. The first caller takes the single probe.
    pub(crate) fn take_probe(&mut self, node: u32) -> bool {
        let Some(contact) = self.0.get_mut(&node).filter(|_| !mutant!(IgnoresSilence)) else {
            return false;
        };
        let is_due = contact.is_probe_due();
        contact.is_probed |= is_due;
        is_due
    }

    /// The followers whose link is broken.
    pub(crate) fn lost(&self) -> impl Iterator<Item = u32> {
        self.0
            .iter()
            .filter(|(_, contact)| contact.unresponsive_ms >= BROKEN_MS && !mutant!(IgnoresSilence))
            .map(|(node, _)| *node)
    }

    /// Whether the links to all followers are broken, which is probably this broker's fault. A single broken link could
    /// be the fault of either end.
    pub(crate) fn is_isolated(&self) -> bool {
        self.0.len() > 1 && self.lost().count() == self.0.len()
    }
}
