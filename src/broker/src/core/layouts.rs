//! How the core takes up a layout. A change of a few shards costs the same however many replicas there are, unless one
//! of them loses a peer.

use std::collections::BTreeMap;

use placement_client::cluster::{Layout, Node, NodeState, Policy, is_assignment_group};

use super::replica::Replica;
use super::{Core, Key, Peer, key};
use crate::ShardId;

impl Peer {
    fn of(node: &Node) -> Peer {
        Peer {
            epoch: node.epoch,
            is_live: matches!(node.state(), NodeState::Serving | NodeState::Draining),
            is_stopping: node.stopping,
        }
    }
}

/// `None` for a shard that has no log.
fn policy(layout: &Layout, id: ShardId) -> Option<Policy> {
    let group = layout.groups.get(&id.group);
    group.filter(|group| !is_assignment_group(group))?.policy
}

impl Core {
    /// Leads, follows and sets aside replicas as the broker's own view says. Report the
    /// [applied revision](Core::applied_revision) whenever that changes.
    pub fn apply(&mut self, layout: &Layout) {
        self.apply_excerpt(layout, None);
    }

    /// Takes the parts of an [`Excerpt`](placement_client::cluster::Excerpt).
    pub(crate) fn apply_excerpt(&mut self, layout: &Layout, changed: Option<&[ShardId]>) {
        self.settings_warning = self.settings.update(layout);
        let shared = &mut self.shared;
        let peers = layout.nodes.values().map(|node| (node.id, Peer::of(node)));
        shared.peers = peers.collect();
        for &id in layout.shards.keys() {
            if policy(layout, id).is_some() {
                self.replicas
                    .entry(key(id))
                    .or_insert_with(|| Replica::open(id, shared));
            }
        }
        let update = |replica: &mut Replica| {
            let id = replica.id;
            match layout.shards.get(&id).zip(policy(layout, id)) {
                Some((shard, policy)) => {
                    replica.configure(&self.settings, shared);
                    replica.assign(shard, layout.lineages.get(&id), policy, shared);
                }
                None => replica.set_aside(shared),
            }
        };
        visit(&mut self.replicas, changed, update);
        shared.revision = layout.revision;
        let has_lost_peers = std::mem::take(&mut shared.has_lost_peers);
        self.find_peers(changed.filter(|_| !has_lost_peers));
        self.configure_copies(layout);
        self.admit_waiting();
    }

    /// Adds the leaders, followers and learners of the `changed` replicas, or else replaces them with those of all.
    fn find_peers(&mut self, changed: Option<&[ShardId]>) {
        let shared = &mut self.shared;
        let mut followers = shared.contacts.followers();
        if changed.is_none() {
            followers.clear();
            self.followed.clear();
            shared.copies.replicas.clear();
        }
        visit(&mut self.replicas, changed, |replica| {
            followers.extend(replica.followers().map(|progress| progress.member.node));
            self.followed.extend(replica.followed());
            if replica.is_assigned && !replica.shard.learners.is_empty() {
                shared.copies.replicas.insert(key(replica.id));
            }
        });
        followers.retain(|node| shared.peer(*node).is_live);
        shared.contacts.set_followers(followers);
    }
}

/// Visits the replicas of these shards, or else all.
fn visit(
    replicas: &mut BTreeMap<Key, Replica>,
    ids: Option<&[ShardId]>,
    mut call: impl FnMut(&mut Replica),
) {
    let Some(ids) = ids else {
        return replicas.values_mut().for_each(call);
    };
    for id in ids {
        replicas.entry(key(*id)).and_modify(&mut call);
    }
}
