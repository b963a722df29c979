//! Follows the leaders of many groups for one stream. The work is proportional to the changes, except after a change of
//! a broker, which may concern every group.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use futures::{Stream, StreamExt};
use placement_model::entity::{ClusterId, GroupId, KeyRange, ShardId};
use placement_model::{ShardLeader, State};
use tokio::time::Instant;

use super::following::{CONFIRM_INTERVAL, Changes, PAGE, Position, Update, await_change, confirm};
use super::following::{silent_brokers, table_numbers};
use super::service::check_listener;
use crate::names::ClusterName;
use crate::{Placement, Result};
use frontend::error::ServiceError;

const NAMES_MAX: usize = 100_000;
const NAME_BYTES_MAX: usize = 255;

/// A client's change of the names that it follows.
pub struct Selection {
    pub add: Vec<String>,
    pub remove: Vec<String>,
}

pub struct Subscription {
    cluster: ClusterName,
    listener: Option<String>,
    prefix: Option<String>,
    names: BTreeSet<String>,
    /// The names that need a new table.
    outdated: BTreeSet<String>,
    /// The groups of which the client has a table. The state does not keep the name of a deleted one.
    known: BTreeMap<GroupId, String>,
    /// Filled only when it is empty, so a slow client gets its changes coalesced.
    unsent: VecDeque<Unsent>,
    /// The cluster and the revision from which `unsent` was filled.
    basis: Option<(ClusterId, u64)>,
}

struct Unsent {
    name: String,
    group: GroupId,
    reset: bool,
    shards: u32,
    ranges: Vec<(u32, KeyRange)>,
    numbers: std::vec::IntoIter<u32>,
}

impl Subscription {
    pub fn new(
        cluster: ClusterName,
        listener: Option<String>,
        prefix: Option<String>,
    ) -> Subscription {
        Subscription {
            cluster,
            listener,
            prefix,
            names: BTreeSet::new(),
            outdated: BTreeSet::new(),
            known: BTreeMap::new(),
            unsent: VecDeque::new(),
            basis: None,
        }
    }

    pub fn select(&mut self, selection: Selection) -> Result<()> {
        for name in &selection.remove {
            self.names.remove(name);
        }
        // No group has a longer name. It gets its empty table, and is not kept.
        self.names.extend(
            selection
                .add
                .iter()
                .filter(|name| name.len() <= NAME_BYTES_MAX)
                .cloned(),
        );
        self.outdated.extend(selection.add);
        if self.names.len() > NAMES_MAX {
            return Err(ServiceError::Invalid(
                "a stream follows at most 100000 names",
            ));
        }
        Ok(())
    }

    pub fn is_complete(&self) -> bool {
        self.unsent.is_empty()
    }

    /// The next updates by group, read linearizably. There are none in a confirmation.
    pub async fn next<T>(
        &mut self,
        placement: &Placement,
        selections: &mut (impl Stream<Item = Result<Selection>> + Unpin),
        view: fn(ShardLeader<'_>) -> T,
    ) -> Result<Vec<(String, Update<T>)>> {
        let end = Instant::now() + CONFIRM_INTERVAL;
        loop {
            let after = self.basis.map_or(0, |(_, revision)| revision);
            if after > 0 && self.is_complete() {
                tokio::select! {
                    () = await_change(placement, after, end) => {}
                    Some(selection) = selections.next() => self.select(selection?)?,
                }
            }
            let cluster = confirm(placement, &self.cluster).await?;
            let updates = placement.raft.published.placement.read_with_changes(
                cluster,
                after,
                |state, subjects| {
                    check_listener(
                        state,
                        cluster,
                        self.listener.as_deref().filter(|_| after == 0),
                    )?;
                    if self.is_complete() {
                        let changes = subjects
                            .filter(|_| self.basis == Some((cluster, after)))
                            .map(|subjects| {
                                Changes::of(state, subjects, |id| self.known.contains_key(&id))
                            });
                        self.refill(state, cluster, changes);
                    }
                    Result::Ok(self.page(state, cluster, view))
                },
            )?;
            if after == 0
                || !updates.is_empty()
                || Instant::now() >= end
                || placement.raft.draining.is_cancelled()
            {
                return Ok(updates);
            }
        }
    }

    fn follows(&self, name: &str) -> bool {
        self.names.contains(name)
            || self
                .prefix
                .as_ref()
                .is_some_and(|prefix| name.starts_with(prefix))
    }

    /// Without the `changes`, every group gets a new table.
    fn refill(&mut self, state: &State, cluster: ClusterId, changes: Option<Changes>) {
        self.basis = Some((cluster, state.revision()));
        let mut changes = changes.unwrap_or_else(|| {
            let mut groups: BTreeSet<GroupId> = self.known.keys().copied().collect();
            self.outdated.extend(self.names.iter().cloned());
            if self.prefix.is_some() {
                groups.extend(state.groups_by_name(cluster, "").map(|group| group.id));
            }
            Changes {
                groups,
                ..Changes::default()
            }
        });
        for id in &changes.groups {
            let name = self
                .known
                .remove(id)
                .or_else(|| Some(state.group(*id)?.name.clone()));
            self.outdated.extend(name.filter(|name| self.follows(name)));
        }
        let touched: Vec<GroupId> = if changes.brokers.is_empty() {
            changes.shards.keys().copied().collect()
        } else {
            self.known.keys().copied().collect()
        };
        for group in touched {
            let numbers = changes.take_numbers(state, group);
            if let Some(name) = self.known.get(&group)
                && !numbers.is_empty()
                && self.follows(name)
                && !self.outdated.contains(name)
            {
                self.unsent.push_back(Unsent {
                    name: name.clone(),
                    group,
                    reset: false,
                    ranges: Vec::new(),
                    shards: state.fixed_shard_count(group),
                    numbers: numbers.into_iter(),
                });
            }
        }
        for name in std::mem::take(&mut self.outdated) {
            let found = state.group_named(cluster, &name).map(|group| group.id);
            self.known.extend(found.map(|group| (group, name.clone())));
            let group = found.unwrap_or_default();
            let shards = state.fixed_shard_count(group);
            self.unsent.push_back(Unsent {
                name,
                group,
                reset: true,
                shards,
                ranges: state.ranges(group).collect(),
                numbers: Vec::from_iter(table_numbers(state, group, 0)).into_iter(),
            });
        }
    }

    fn page<T>(
        &mut self,
        state: &State,
        cluster: ClusterId,
        view: fn(ShardLeader<'_>) -> T,
    ) -> Vec<(String, Update<T>)> {
        let mut updates = Vec::new();
        let mut room = PAGE;
        let silent = LazyCell::new(|| silent_brokers(state, cluster));
        while room > 0
            && let Some(mut unsent) = self.unsent.pop_front()
        {
            let group = unsent.group;
            // It was deleted meanwhile, which the next changes say.
            if unsent.shards > state.fixed_shard_count(group) {
                continue;
            }
            let leaders: Vec<T> = unsent
                .numbers
                .by_ref()
                .take(room)
                .filter_map(|number| {
                    let id = ShardId { group, number };
                    Some(view(state.leader_of(
                        cluster,
                        id,
                        state.shard(id)?,
                        self.listener.as_deref(),
                    )))
                })
                .collect();
            room -= leaders.len().max(1);
            let next = Position {
                after: self.basis.map_or(0, |(_, revision)| revision),
                rest: unsent.numbers.as_slice().first().copied(),
            };
            let update = Update {
                reset: std::mem::take(&mut unsent.reset),
                shards: unsent.shards,
                ranges: std::mem::take(&mut unsent.ranges),
                leaders,
                silent: silent.to_vec(),
                next,
            };
            updates.push((unsent.name.clone(), update));
            if next.rest.is_some() {
                self.unsent.push_front(unsent);
            }
        }
        updates
    }
}
