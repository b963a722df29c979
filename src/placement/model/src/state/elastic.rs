//! Queries about elastic groups: the shard of a key, and whether shards can be split or merged.

use super::State;
use crate::constraints::Duty;
use crate::entity::*;
use crate::reply::{Constraint, Missing, Rejection};
use planner::shard_of;
use xxhash_rust::xxh3::xxh3_64;

/// Every broker receives the ranges of a group's open shards after each change.
pub(crate) const OPEN_SHARDS_MAX: u32 = 1_000;
/// The most parents, and the most children, of one change.
const RELATIVES_MAX: usize = 64;

impl State {
    /// The lineage of a shard in an elastic group.
    pub fn lineage(&self, id: ShardId) -> Option<&Lineage> {
        self.shard(id)?.lineage.as_deref()
    }

    /// The numbers of the shards that have replaced a shard.
    pub fn children(&self, id: ShardId) -> &[u32] {
        self.shard_list(id.group)
            .elastic
            .children
            .get(&id.number)
            .map_or(&[], Vec::as_slice)
    }

    /// The replicas and leaders that each broker has of an elastic group.
    pub(crate) fn elastic_loads(
        &self,
        group: GroupId,
    ) -> impl Iterator<Item = (&BrokerId, &super::BrokerCounts)> {
        self.shard_list(group).elastic.loads.iter()
    }

    /// The open and sealing shards of an elastic group, in the order of their ranges.
    pub fn open_shards(&self, group: GroupId) -> impl Iterator<Item = (u32, &Lineage)> {
        let numbers = self.shard_list(group).elastic.open.values();
        numbers.filter_map(move |&number| Some((number, self.lineage(ShardId { group, number })?)))
    }

    /// The numbers and ranges of [`State::open_shards`].
    pub fn ranges(&self, group: GroupId) -> impl Iterator<Item = (u32, KeyRange)> {
        self.open_shards(group)
            .map(|(number, lineage)| (number, lineage.range))
    }

    /// The count from which clients compute the shard of a key. It is 0 for an elastic group, so that they cannot.
    pub fn fixed_shard_count(&self, group: GroupId) -> u32 {
        if self.options(group).is_elastic {
            0
        } else {
            self.shards(group).len() as u32
        }
    }

    /// The number of the shard that has a key now.
    pub fn shard_of(&self, group: GroupId, key: &[u8]) -> Option<u32> {
        shard_of(key, self.fixed_shard_count(group)).or_else(|| {
            Some(
                *self
                    .shard_list(group)
                    .elastic
                    .open
                    .range(..=xxh3_64(key))
                    .next_back()?
                    .1,
            )
        })
    }

    /// The number of a group's next shard. The newest one is never sealed, and so never deleted.
    pub fn next_number(&self, group: GroupId) -> u32 {
        let after_newest = self
            .numbered(group)
            .next_back()
            .map_or(0, |(number, _)| number + 1);
        after_newest.max(self.group(group).map_or(0, |group| group.lost_numbers.1))
    }

    pub(crate) fn elastic_shard(
        &self,
        id: ShardId,
    ) -> Result<(&Group, &Shard, &Lineage), Rejection> {
        let (group, shard) = self
            .group(id.group)
            .zip(self.shard(id))
            .ok_or(Rejection::Unknown(Missing::Shard(id)))?;
        let lineage = shard.lineage.as_ref().ok_or_else(|| {
            Rejection::Invalid(format!(
                "group {} is not elastic, which is chosen when a group is created",
                group.name
            ))
        })?;
        Ok((group, shard, lineage))
    }

    /// The keys of some shards, which must be adjacent.
    ///
    /// # Errors
    /// If they are not, or one of them is not an elastic shard.
    pub fn joint_range(&self, group: GroupId, numbers: &[u32]) -> Result<KeyRange, Rejection> {
        let ranges = numbers
            .iter()
            .map(|&number| Ok(self.elastic_shard(ShardId { group, number })?.2.range));
        let mut ranges = ranges.collect::<Result<Vec<_>, Rejection>>()?;
        ranges.sort_by_key(|range| range.first);
        let is_adjacent =
            ranges.is_sorted_by(|one, next| one.last.checked_add(1) == Some(next.first));
        let (low, high) = ranges
            .first()
            .zip(ranges.last())
            .filter(|_| is_adjacent)
            .ok_or_else(|| {
                Rejection::Invalid(format!(
                    "the key ranges of the shards {numbers:?} are not adjacent"
                ))
            })?;
        Ok(KeyRange {
            first: low.first,
            last: high.last,
        })
    }

    /// Refuses a change that would pause its keys for nothing.
    pub fn check_reshard(&self, id: GroupId, change: &Reshard) -> Result<(), Rejection> {
        let Reshard {
            parents, children, ..
        } = change;
        if ![parents.len(), *children as usize]
            .iter()
            .all(|count| (1..=RELATIVES_MAX).contains(count))
        {
            return Err(Rejection::Invalid(format!(
                "a change has 1 to {RELATIVES_MAX} parents, and 1 to {RELATIVES_MAX} children"
            )));
        }
        for &number in parents {
            let (group, shard, lineage) = self.elastic_shard(ShardId { group: id, number })?;
            let problem = match lineage.phase {
                Phase::Sealed(_) => {
                    return Err(Rejection::Invalid(format!(
                        "shard {}/{number} is sealed already",
                        group.name
                    )));
                }
                Phase::Sealing(..) => "is being sealed already",
                Phase::Open if shard.leader.is_none() => "has no leader",
                Phase::Open if shard.isr().count() < group.policy.min_isr.into() => {
                    "has too few in-sync replicas"
                }
                Phase::Open => continue,
            };
            return Err(Rejection::Waiting(format!(
                "shard {}/{number} {problem}",
                group.name
            )));
        }
        if self.joint_range(id, parents)?.width() < u128::from(*children) {
            return Err(Rejection::Invalid(
                "the key range is too narrow to be split".to_owned(),
            ));
        }
        self.place_children(id, change).map(drop)
    }

    pub(crate) fn place_children(
        &self,
        id: GroupId,
        change: &Reshard,
    ) -> Result<Vec<Vec<BrokerId>>, Rejection> {
        let group = self
            .group(id)
            .ok_or(Rejection::Unknown(Missing::Group(id)))?;
        let first = self.next_number(id);
        let added = change.children as usize;
        let limit = if self.shard_list(id).elastic.open.len() + added
            > OPEN_SHARDS_MAX as usize + change.parents.len()
        {
            format!("{OPEN_SHARDS_MAX} open shards in a group")
        } else if let Err(Rejection::Limit(limit)) = self.check_consumed(id, added) {
            format!("{limit}, or delete sealed shards")
        } else if first.checked_add(change.children + 1).is_none() {
            "no shard numbers are left".to_owned()
        } else {
            return self
                .place_new(group, first, change.children, true)
                .map_err(|rejection| self.with_excluded_broker(group, rejection));
        };
        Err(Rejection::Limit(limit))
    }

    /// Names a broker that can take no child. A fleet that holds the parents is rarely just too small.
    fn with_excluded_broker(&self, group: &Group, rejection: Rejection) -> Rejection {
        if !matches!(
            rejection,
            Rejection::TooFewBrokers { .. } | Rejection::CapsReached(_)
        ) {
            return rejection;
        }
        let excluded = self.broker_entries(group.cluster).find_map(|entry| {
            let constraint = self
                .candidate(group.cluster, &group.options, &entry.node)
                .if_need_be()
                .holding(entry.broker_counts.replicas, entry.broker_counts.leaders)
                .constraint(Duty::Replica)?;
            Some((entry.node.id, constraint))
        });
        match excluded {
            Some((node, constraint @ Constraint::ReplicaCap)) => Rejection::Waiting(format!(
                "{rejection}; broker {node} {constraint}, which sealed shards count towards"
            )),
            Some((node, constraint)) => {
                Rejection::Waiting(format!("{rejection}; broker {node} {constraint}"))
            }
            None => rejection,
        }
    }
}
