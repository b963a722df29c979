//! What waits to be sent on each link, and in which order it fills a message.

use std::collections::BTreeSet;

use placement_client::cluster::IsrMember;

use super::message::entry_bytes;
use super::repair::{PATCH_BYTES, PatchTask};
use super::{Core, Envelope, Key, Link, MESSAGE_BYTES, Message, Shared, key};
use crate::ShardId;

/// The replicas that may have something to say on a link. The messages are built only when they can be sent.
#[derive(Default)]
pub(super) struct Outbox {
    /// Commits may be waiting for these. They take turns.
    urgent: BTreeSet<Key>,
    last: Key,
    catching_up: BTreeSet<Key>,
    pub(super) patches: BTreeSet<(Key, PatchTask)>,
}

impl Outbox {
    fn is_empty(&self) -> bool {
        self.urgent.is_empty() && self.catching_up.is_empty() && self.patches.is_empty()
    }

    fn pop(&mut self) -> Option<Key> {
        let later = self
            .urgent
            .range(self.last..)
            .find(|key| **key != self.last);
        let Some(next) = later.or(self.urgent.first()) else {
            return self.catching_up.pop_first();
        };
        self.last = *next;
        self.urgent.take(&self.last)
    }
}

impl Shared {
    pub(super) fn queue(&mut self, link: Link, id: ShardId, is_urgent: bool) {
        let outbox = self.outboxes.entry(link).or_default();
        if is_urgent {
            outbox.urgent.insert(key(id))
        } else {
            outbox.catching_up.insert(key(id))
        };
    }
}

impl Core {
    /// The links that may have a message.
    pub fn ready_links(&self) -> impl Iterator<Item = Link> {
        let ready = self
            .shared
            .outboxes
            .iter()
            .filter(|(_, outbox)| !outbox.is_empty());
        ready.map(|(link, _)| *link)
    }

    /// The next message of a link. Ask only when it can be sent: until then, a slow peer costs no memory.
    pub fn take_message(&mut self, link: Link) -> Option<Message> {
        let shared = &mut self.shared;
        let (Link::ToLeader(node) | Link::ToFollower(node)) = link;
        let mut envelope = Envelope {
            to: IsrMember {
                node,
                epoch: shared.peer(node).epoch,
            },
            wall_ms: shared.wall_ms,
            ..Envelope::default()
        };
        let mut bytes = 0;
        while bytes < PATCH_BYTES
            && let Some((key, task)) = shared.outboxes.get_mut(&link)?.patches.pop_first()
        {
            let Some(replica) = self.replicas.get_mut(&key) else {
                continue;
            };
            for patch in replica.build_patches(task, shared) {
                bytes += entry_bytes(&patch.records);
                envelope.patches.push(patch);
            }
        }
        while bytes < MESSAGE_BYTES
            && let Some(key) = shared.outboxes.get_mut(&link)?.pop()
        {
            let Some(replica) = self.replicas.get_mut(&key) else {
                continue;
            };
            if let Link::ToLeader(_) = link {
                envelope
                    .positions
                    .extend(replica.next_position(node, shared));
            } else if let Some(mut update) = replica.next_update(envelope.to, shared) {
                update.retention = self.limits.dissent(update.shard.group);
                bytes += entry_bytes(&update.records);
                envelope.updates.push(update);
            }
        }
        (envelope.positions.len() + envelope.updates.len() + envelope.patches.len() > 0)
            .then_some(Message(envelope))
    }
}
