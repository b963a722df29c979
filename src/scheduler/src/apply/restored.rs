//! A state that continues from a backup. Replicas may have moved or fallen behind since, so a leader on record could
//! lack acknowledged records and make its followers truncate them. Shards are therefore led again only after their
//! replicas have reported their logs.

use super::{ApplyResult, Edit};
use crate::command::{GroupChange, NewGroup, Session};
use crate::entity::*;
use crate::record::Key;
use crate::reply::{Rejection, Reply};

impl Edit<'_> {
    /// Clusters in which no broker presents a data directory stay as they are: their brokers may not report logs.
    pub(super) fn mark_restored(&mut self) -> Reply {
        let clusters = self.state.identities.clusters.iter_mut();
        let clusters: Vec<ClusterId> = clusters
            .map(|(id, identity)| {
                identity.restored_at = self.state.counters.revision;
                *id
            })
            .collect();
        for cluster in clusters {
            self.touched.push(Key::ClusterIdentity(cluster));
            let mut nodes = self.state.identities.of(cluster);
            let has_directories = nodes.any(|(_, known)| !known.directory.is_empty());
            drop(nodes);
            if has_directories {
                let shards = self.state.walk(cluster, None).map(|(at, _)| at.shard);
                for id in shards.collect::<Vec<_>>() {
                    self.unverify(id);
                }
            }
        }
        Reply::Done
    }

    fn unverify(&mut self, id: ShardId) {
        if let Some(mut operator) = self.state.operator_of(id).cloned() {
            operator.progress = Progress::Obsolete("the center was restored".to_owned());
            self.store_operator(operator);
        }
        let waits = self
            .state
            .group(id.group)
            .is_some_and(|group| self.state.waits_for_room(group));
        self.edit_shard(
            id,
            if waits {
                Shard::clear_owner
            } else {
                Shard::unverify
            },
        );
    }

    pub(super) fn claim_replicas(&mut self, session: Session, shards: &[ShardId]) -> ApplyResult {
        self.session(session)?;
        let NodeKey { cluster, node } = session.node;
        for id in shards {
            let is_own = self.group(id.group).is_ok_and(|it| it.cluster == cluster);
            let waits = |shard: &Shard| shard.is_unverified() && shard.slot(node).is_none();
            if is_own && self.state.shard(*id).is_some_and(waits) {
                let (role, sync) = (Role::Member, InSync::Unverified);
                self.edit_shard(*id, |shard| shard.slots.push(Slot { node, role, sync }));
            }
        }
        Ok(Reply::Done)
    }

    pub(super) fn recover_group(&mut self, id: GroupId, wanted: NewGroup) -> ApplyResult {
        let cluster = wanted.cluster;
        let invalid = |text: String| Err(Rejection::Invalid(text));
        let identity = self.state.cluster_identity(cluster);
        if identity.is_none_or(|known| known.restored_at == 0) {
            return invalid("the center was not restored, so it has lost no group".to_owned());
        }
        let first = self.state.shards(id).len();
        match self.state.group(id) {
            Some(known) if known.cluster == cluster && known.name == wanted.name => self
                .update_group(GroupChange {
                    group: id,
                    shards: Some(wanted.shards),
                    settings: wanted.setting_changes().collect(),
                    ..GroupChange::default()
                })?,
            Some(known) => return invalid(format!("{} is the id of {:?}", id.0, known.name)),
            None if self.state.was_deleted(cluster, id) => {
                return invalid(format!("group {} was deleted", id.0));
            }
            None if !(1..=self.state.counters.groups).contains(&id.0) => {
                return invalid(format!("no group can have had the id {}", id.0));
            }
            None => self.add_group(wanted, Some(id))?,
        };
        // Not `edit_shard`: no broker has seen these shards, so no handover is needed.
        let added = (0..).zip(self.state.shards(id)).skip(first);
        let added: Vec<_> = added.map(|(number, it)| (number, it.clone())).collect();
        for (number, mut shard) in added {
            shard.unverify();
            self.state
                .replace_shard(ShardId { group: id, number }, shard);
        }
        Ok(Reply::Group(id))
    }
}

impl Shard {
    fn unverify(&mut self) {
        (self.leader, self.recovering) = (None, false);
        for slot in &mut self.slots {
            (slot.role, slot.sync) = (Role::Member, InSync::Unverified);
        }
    }
}
