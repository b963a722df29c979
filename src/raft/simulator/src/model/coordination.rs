//! Reference model for coordination: the production placement and registry state machines on a private replica that
//! applies every entry once, never crashes and installs no snapshots. After every step it is checked against the
//! registry's invariants and against what clients observed (see `check::coordination`).

use super::Model;
use crate::counters::Count;
use placement_model::entity::Liveness;
use registry::entity::{ClusterId, Entry, EntryKey, Key, Owner, Presence};
use registry::invariants::{Previous, Violation};
use registry::{CommandContext, Event};
use state_machine::placement::PlacementReply;
use state_machine::registry::RegistryReply;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Placement state, registry state and the registry's full event history.
#[derive(Debug, Default)]
pub(crate) struct Coordination {
    clusters: placement_model::State,
    registry: registry::State,
    rules: Previous,
    events: Vec<Event>,
    broken: Vec<Violation>,
    /// Index of the entry that ended each owner.
    ends: BTreeMap<Owner, u64>,
    /// Indexes of all entries that ended an owner.
    endings: BTreeSet<u64>,
    counted: usize,
}

impl Coordination {
    /// The registry after the latest entry.
    pub(crate) fn registry(&self) -> &registry::State {
        &self.registry
    }

    /// Takes the registry violations found since the last call.
    pub(crate) fn take_broken(&mut self) -> Vec<Violation> {
        std::mem::take(&mut self.broken)
    }

    /// Whether an owner had ended by the entry at `index`.
    pub(crate) fn had_ended(&self, owner: Owner, index: u64) -> bool {
        self.ends.get(&owner).is_some_and(|end| *end <= index)
    }

    /// Whether any owner ended in the entries `(after, upto]`.
    pub(crate) fn had_endings(&self, after: u64, upto: u64) -> bool {
        let first = self.endings.range(after + 1..).next();
        first.is_some_and(|first| *first <= upto)
    }

    /// The changes in the revisions `(after, upto]`.
    pub(crate) fn changes(&self, after: u64, upto: u64) -> &[Event] {
        let first = self.events.partition_point(|event| event.revision <= after);
        let end = self.events.partition_point(|event| event.revision <= upto);
        &self.events[first..end.max(first)]
    }

    /// All entries at a revision.
    pub(crate) fn state_at(&self, revision: u64) -> BTreeMap<&EntryKey, &Arc<Entry>> {
        let mut entries = BTreeMap::new();
        for event in self.changes(0, revision) {
            match &event.after {
                Some(after) => entries.insert(&event.entry_key, after),
                None => entries.remove(&event.entry_key),
            };
        }
        entries
    }

    /// Takes the counter increments for the changes since the last call.
    pub(crate) fn take_counts(&mut self) -> Vec<Count> {
        let news = self.events[self.counted..].iter();
        let counts = news.filter_map(counted).collect();
        self.counted = self.events.len();
        counts
    }

    fn end(&mut self, owner: Owner, index: u64) {
        self.ends.insert(owner, index);
        self.endings.insert(index);
    }

    fn record_events(&mut self, events: &[Event], lease_lives: impl Fn(i64) -> bool) {
        if events.is_empty() {
            return;
        }
        let broken = self.rules.advance(&self.registry, events, lease_lives);
        self.broken.extend(broken);
        self.events.extend_from_slice(events);
    }
}

fn counted(event: &Event) -> Option<Count> {
    match (event.before.as_deref(), event.after.as_deref()) {
        (Some(Entry::Claim(before)), Some(Entry::Claim(after))) => {
            let has_passed = !before.holder.is(&after.holder);
            has_passed.then_some(Count::ClaimsTransferred)
        }
        (None, Some(Entry::Claim(_))) => Some(Count::ClaimsAcquired),
        (Some(Entry::Instance(_)), None) => Some(Count::InstancesRemoved),
        (Some(Entry::Instance(before)), Some(Entry::Instance(after))) => {
            (before.health != after.health).then_some(Count::HealthChanges)
        }
        (Some(Entry::Service(before)), Some(Entry::Service(after))) => {
            (before.gathered < after.gathered).then_some(Count::BarriersReached)
        }
        (Some(Entry::Broadcast(_)), Some(Entry::Broadcast(after))) => {
            after.closed.then_some(Count::BroadcastsClosed)
        }
        (Some(Entry::Presence(before)), after) => {
            let is_up = matches!(after, Some(Entry::Presence(after)) if after.up);
            (before.up && !is_up).then_some(Count::BrokersFenced)
        }
        _ => None,
    }
}

impl Model {
    fn index(&self) -> u64 {
        self.revisions_by_index.len() as u64
    }

    /// Applies a registry command.
    pub(super) fn coordinate(&mut self, command: &registry::Command) -> RegistryReply {
        let (index, time) = (self.index(), self.time_ms);
        let leases = &self.leases;
        let lease_lives = |lease| leases.lives(lease);
        let turn = CommandContext {
            index,
            time,
            lease_lives: &lease_lives,
        };
        let own = &mut self.coordination;
        let outcome = own.registry.apply(&turn, command.clone());
        own.record_events(&outcome.events, lease_lives);
        RegistryReply {
            reply: outcome.reply,
            revision: own.registry.revision(),
        }
    }

    /// Applies a placement command. The registry sees broker changes in the same step.
    pub(super) fn apply_placement(&mut self, command: &placement_model::Command) -> PlacementReply {
        let (index, time) = (self.index(), self.time_ms);
        let leases = &self.leases;
        let lease_lives = |lease| leases.lives(lease);
        let turn = CommandContext {
            index,
            time,
            lease_lives: &lease_lives,
        };
        let own = &mut self.coordination;
        let outcome = own.clusters.apply(index, time, command.clone());
        for change in &outcome.changes {
            let placement_model::Key::Broker(key) = change else {
                continue;
            };
            let presence = own.clusters.broker(*key).map(|node| Presence {
                epoch: node.epoch,
                up: node.liveness == Liveness::Serving,
                hidden: node.run.hidden,
            });
            if let Some(old) = own.registry.presence(key.cluster, key.node) {
                let owner = Owner::Node(key.node, old.epoch);
                match presence {
                    Some(new) if new.up && new.epoch == old.epoch => {
                        own.ends.remove(&owner);
                    }
                    _ => own.end(owner, index),
                }
            }
            let events = own
                .registry
                .update_presence(&turn, key.cluster, key.node, presence);
            own.record_events(&events, lease_lives);
        }
        PlacementReply {
            reply: outcome.reply,
            revision: own.clusters.revision(),
        }
    }

    /// Removes everything owned by the ended leases.
    pub(super) fn end_lease_owners(&mut self, ended: &[i64]) {
        let (index, time) = (self.index(), self.time_ms);
        let leases = &self.leases;
        let own = &mut self.coordination;
        for lease in ended {
            own.end(Owner::Lease(*lease), index);
        }
        let turn = CommandContext {
            index,
            time,
            lease_lives: &|_| false,
        };
        let events = own.registry.end_leases(&turn, ended);
        own.record_events(&events, |lease| leases.lives(lease));
    }
}

/// The simulation's only cluster, which is the first one created.
pub(crate) const CLUSTER: ClusterId = ClusterId(1);

/// The registry key of `key` in that cluster.
pub(crate) fn cluster_key(key: Key) -> EntryKey {
    EntryKey {
        cluster: CLUSTER,
        key,
    }
}
