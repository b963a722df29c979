//! How the core takes up a layout. A change of a few shards or groups costs the same however many replicas there are,
//! unless one of them loses a peer.

use std::collections::BTreeSet;

use placement_client::cluster::{IsrMember, Layout, Policy, is_assignment_group};

use super::Core;
use super::context::Peer;
use super::key::key;
use super::replica::Replica;
use crate::ShardId;

/// The policy of a shard's group; `None` if the group is unknown, or its shards have no logs.
fn policy(layout: &Layout, id: ShardId) -> Option<Policy> {
    let group = layout.groups.get(&id.group);
    group.filter(|group| !is_assignment_group(group))?.policy
}

impl Core {
    /// Leads, follows and sets aside replicas as the broker's own view says. Report the
    /// [applied revision](Core::applied_revision) whenever that changes.
    pub fn apply(&mut self, layout: &Layout) {
        self.apply_excerpt(layout, None, &[]);
    }

    /// Like [`Core::apply`], for the parts of an [`Excerpt`](placement_client::cluster::Excerpt): a layout that has
    /// only the `changed` shards, or else all. With `changed`, no other groups than the `changed_groups` differ.
    pub(crate) fn apply_excerpt(
        &mut self,
        layout: &Layout,
        changed: Option<&[ShardId]>,
        changed_groups: &[u32],
    ) {
        // After a restore, what this broker knows of a group can also change without the group.
        let is_partial = changed.is_some() && !self.settings.known_groups.follows_restore(layout);
        let groups = is_partial.then_some(changed_groups);
        self.settings_version += 1;
        let reconfigured = self.settings.update(layout, groups);
        self.settings_warning = self.settings.warning(layout);
        self.has_new_groups |=
            layout.revision > 0 && self.settings.known_groups.update(layout, groups);
        let context = &mut self.context;
        let peers = layout.nodes.values().map(|node| (node.id, Peer::of(node)));
        context.peers = peers.collect();
        context.crashes.retain(|member| {
            let peer = context.peers.get(&member.node);
            peer.is_some_and(|peer| peer.is_live_in(member.epoch))
        });
        for &id in layout.shards.keys() {
            if policy(layout, id).is_some() {
                self.replicas
                    .get_or_open(key(id), || Replica::open(id, context));
            }
        }
        let mut update = |replica: &mut Replica| {
            let id = replica.log.id();
            match layout.shards.get(&id).zip(policy(layout, id)) {
                Some((shard, policy)) => {
                    replica.log.configure(&self.settings, context);
                    replica.assign(shard, layout.lineages.get(&id), policy, context);
                }
                None => replica.unassign(context),
            }
        };
        match changed {
            None => self.replicas.values_mut().for_each(update),
            Some(ids) => {
                for id in ids {
                    if let Some(replica) = self.replicas.get_mut(&key(*id)) {
                        update(replica);
                    }
                }
            }
        }
        context.revision = layout.revision;
        let has_lost_peers = std::mem::take(&mut context.has_lost_peers);
        if changed.is_some() {
            for group in reconfigured {
                self.configure_group(group);
            }
        }
        self.find_peers(changed.filter(|_| !has_lost_peers));
        self.configure_copies(layout);
        self.admit_waiting();
    }

    /// Passes the settings of a group to all its replicas.
    pub(super) fn configure_group(&mut self, group: u32) {
        for (_, replica) in self.replicas.range_mut((group, 0)..=(group, u32::MAX)) {
            replica.log.configure(&self.settings, &mut self.context);
        }
    }

    /// The revision to report as applied. It is behind the layout while a deposed leader commits its last appends.
    pub fn applied_revision(&self) -> u64 {
        let held = self.context.resigning.values().min();
        *held.unwrap_or(&self.context.revision)
    }

    /// The brokers that this one follows. In a handover, the layout no longer shows them as leaders.
    pub fn leaders(&self) -> BTreeSet<u32> {
        self.replicas
            .values()
            .filter_map(Replica::followed)
            .collect()
    }

    /// Finds the brokers that this one follows, leads or watches, and the shards with learners. With `changed`, it only
    /// adds those of the changed replicas.
    pub(super) fn find_peers(&mut self, changed: Option<&[ShardId]>) {
        let context = &mut self.context;
        let mut followers = context.contacts.followers();
        let mut neighbors = context.silences.neighbors();
        if changed.is_none() {
            followers.clear();
            neighbors.clear();
            self.followed.clear();
            context.copy_rate.shards.clear();
        }
        let replicas = match changed {
            None => Vec::from_iter(self.replicas.values()),
            Some(ids) => Vec::from_iter(ids.iter().filter_map(|id| self.replicas.get(&key(*id)))),
        };
        for replica in replicas {
            let progress = replica
                .leader()
                .into_iter()
                .flat_map(|leader| leader.followers());
            followers.extend(progress.map(|progress| progress.node()));
            self.followed.extend(replica.followed());
            if replica.is_assigned() && context.silences.limit_ms.is_some() {
                let shard = &replica.assignment.shard;
                neighbors.extend(shard.replicas.iter().chain(&shard.learners));
            }
            if replica.is_assigned() && !replica.assignment.shard.learners.is_empty() {
                context.copy_rate.shards.insert(key(replica.log.id()));
            }
        }
        followers.retain(|node| context.peer(*node).is_live);
        context.contacts.set_followers(followers);
        neighbors.remove(&context.me.node);
        let members = neighbors.into_iter().filter_map(|node| {
            let peer = context.peers.get(&node).filter(|peer| !peer.is_removed)?;
            let epoch = peer.epoch;
            Some(IsrMember { node, epoch })
        });
        context.silences.set_neighbors(members);
    }
}
