//! A state that continues from a backup. Replicas may have moved or fallen behind since, so a leader on record could
//! lack acknowledged records and make its followers truncate them. Shards are therefore led again only after their
//! replicas have reported their logs.

use super::{ApplyResult, Edit};
use crate::command::SHARDS_MAX;
use crate::command::{GroupChange, NewGroup, Session};
use crate::entity::*;
use crate::record::Key;
use crate::reply::{Rejection, Reply};

/// More shards than an elastic group creates between two backups.
const SKIPPED_NUMBERS: u32 = 1_000_000;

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
        let elastic = self
            .state
            .groups()
            .filter(|group| group.options.is_elastic && !group.options.is_assignment());
        for group in Vec::from_iter(elastic.map(|group| group.id)) {
            let next = self.state.next_number(group);
            self.set_lost_numbers(group, next, next.saturating_add(SKIPPED_NUMBERS));
            // An end in the backup may be outdated.
            for number in Vec::from_iter(self.state.open_shards(group).map(|(number, _)| number)) {
                self.edit_lineage(ShardId { group, number }, Lineage::reopen);
            }
        }
        Reply::Done
    }

    fn set_lost_numbers(&mut self, group: GroupId, first: u32, end: u32) {
        self.state
            .groups
            .entry(group)
            .and_modify(|entry| entry.group.lost_numbers = (first, end));
        self.touched.push(Key::Group(group));
    }

    /// Brings back the lost shards below the number `end`, sealed. Their ranges are unknown, but reading them by number
    /// keeps the order of every key. The open shards are rolled, so that new records come after them.
    fn recover_elastic(&mut self, group: Group, end: u32) -> ApplyResult {
        const REASON: &str = "the group was recovered after a restore";
        let id = group.id;
        let now = self.now;
        let (first, limit) = group.lost_numbers;
        let most = limit.min(first.saturating_add(SHARDS_MAX));
        if end <= first || end > most {
            return Err(Rejection::Invalid(format!(
                "the lost shards begin at {first}, so the count must be above that, and at most {most}"
            )));
        }
        let (open, mut ranges): (Vec<u32>, Vec<KeyRange>) = self.state.ranges(id).unzip();
        ranges.extend(open.is_empty().then_some(KeyRange::ALL));
        let mut lost =
            self.state
                .place_new(&group, first, end - first + ranges.len() as u32, true)?;
        let new = lost.split_off((end - first) as usize);
        let mut leaves = Vec::new();
        for (number, shard) in self
            .state
            .numbered(id)
            .take_while(|(number, _)| *number < first)
        {
            leaves.retain(|leaf| {
                shard
                    .lineage
                    .iter()
                    .all(|lineage| !lineage.parents.contains(leaf))
            });
            leaves.push(number);
        }
        if self.state.group(id).is_none() {
            self.state.insert_group(group);
        }
        self.set_lost_numbers(id, end, limit);
        for &number in &open {
            self.edit_lineage(ShardId { group: id, number }, |lineage| lineage.seal(now));
        }
        let chain = (first..end).map(|number| Lineage {
            parents: std::mem::replace(&mut leaves, vec![number]),
            phase: Phase::Sealed(now),
            ..Lineage::new(KeyRange::ALL, now, REASON)
        });
        self.add_shards(id, (first..).zip(lost), chain)?;
        self.unverify_added(id, first..end);
        let mut open = open.into_iter();
        let rolled = ranges.into_iter().map(|range| Lineage {
            parents: open.next().into_iter().chain([end - 1]).collect(),
            ..Lineage::new(range, now, REASON)
        });
        self.add_shards(id, (self.state.next_number(id)..).zip(new), rolled)?;
        self.update_consumer_groups(id)?;
        Ok(Reply::Group(id))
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
        let BrokerKey { cluster, node } = session.node;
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
        let added = self.state.next_number(id)..wanted.shards;
        match self.state.group(id) {
            Some(known)
                if known.cluster == cluster
                    && known.name == wanted.name
                    && known.options.is_elastic =>
            {
                return self.recover_elastic(known.clone(), wanted.shards);
            }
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
            None if wanted.options.is_elastic
                && self.state.group_named(cluster, &wanted.name).is_none() =>
            {
                let end = wanted.shards;
                let group = NewGroup {
                    shards: 1,
                    ..wanted
                }
                .validated(self.revision)?;
                return self.recover_elastic(
                    Group {
                        id,
                        lost_numbers: (0, SKIPPED_NUMBERS),
                        ..group
                    },
                    end,
                );
            }
            None => self.add_group(wanted, Some(id))?,
        };
        self.unverify_added(id, added);
        Ok(Reply::Group(id))
    }

    /// Marks added shards as unverified. It bypasses `edit_shard`: no broker has seen them, so no handover is needed.
    fn unverify_added(&mut self, group: GroupId, numbers: std::ops::Range<u32>) {
        for id in numbers.map(|number| ShardId { group, number }) {
            if let Some(mut shard) = self.state.shard(id).cloned() {
                shard.unverify();
                self.state.replace_shard(id, shard);
            }
        }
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
