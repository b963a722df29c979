//! How the core takes up a layout. A change of a few shards costs the same however many replicas there are, unless one
//! of them loses a peer.

use std::collections::BTreeMap;

use placement_client::cluster::{Layout, Policy, is_assignment_group};

use super::replica::Replica;
use super::{Core, Key, Peer, key};
use crate::ShardId;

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
        let context = &mut self.context;
        let peers = layout.nodes.values().map(|node| (node.id, Peer::of(node)));
        context.peers = peers.collect();
        for &id in layout.shards.keys() {
            if policy(layout, id).is_some() {
                self.replicas
                    .entry(key(id))
                    .or_insert_with(|| Replica::open(id, context));
            }
        }
        let update = |replica: &mut Replica| {
            let id = replica.id;
            match layout.shards.get(&id).zip(policy(layout, id)) {
                Some((shard, policy)) => {
                    replica.configure(&self.settings, context);
                    replica.assign(shard, layout.lineages.get(&id), policy, context);
                }
                None => replica.set_aside(context),
            }
        };
        visit(&mut self.replicas, changed, update);
        context.revision = layout.revision;
        let has_lost_peers = std::mem::take(&mut context.has_lost_peers);
        self.find_peers(changed.filter(|_| !has_lost_peers));
        self.configure_copies(layout);
        self.admit_waiting();
    }

    /// Adds the leaders, followers and learners of the `changed` replicas, or else replaces them with those of all.
    fn find_peers(&mut self, changed: Option<&[ShardId]>) {
        let context = &mut self.context;
        let mut followers = context.contacts.followers();
        if changed.is_none() {
            followers.clear();
            self.followed.clear();
            context.copy_rate.shards.clear();
        }
        visit(&mut self.replicas, changed, |replica| {
            followers.extend(replica.followers().map(|progress| progress.member.node));
            self.followed.extend(replica.followed());
            if replica.is_assigned && !replica.assignment.shard.learners.is_empty() {
                context.copy_rate.shards.insert(key(replica.id));
            }
        });
        followers.retain(|node| context.peer(*node).is_live);
        context.contacts.set_followers(followers);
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
