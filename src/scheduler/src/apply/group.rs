//! Group commands: creation with shard placement, updates and deletion.

use super::cluster::check_name;
use super::{Answer, Edit};
use crate::command::{GroupChange, NewGroup, SHARDS_MAX};
use crate::entity::*;
use crate::mutation::planted;
use crate::placement::{self, Allowance, Place};
use crate::record::Key;
use crate::reply::{Obstacle, Refusal, Reply};
use std::cmp::Ordering;
use std::collections::BTreeMap;

/// Maximum replicas per shard.
const REPLICAS_MAX: u8 = 32;

impl Edit<'_> {
    /// Creates a group under `id`, or else under the next unused one.
    pub(super) fn create_group(&mut self, wanted: NewGroup, id: Option<GroupId>) -> Answer {
        let NewGroup {
            cluster,
            name,
            policy,
            shards,
            assignment,
        } = wanted;
        let mut group = Group {
            id: GroupId(0),
            cluster,
            name,
            policy,
        };
        self.cluster(cluster)?;
        check_name(&group.name)?;
        check_policy(&group.policy)?;
        check_shards(shards)?;
        if self.state.group_named(cluster, &group.name).is_some() {
            return Err(Refusal::NameTaken(group.name));
        }
        let assignment = match assignment {
            Some(assignment) => {
                self.check_assignment(&group, shards, &assignment)?;
                assignment
            }
            None => placement::place(self.state, cluster, &group.policy, 0, shards)?,
        };
        if id.is_none() {
            let next = self.state.counters.groups.checked_add(1);
            let next = next.ok_or_else(|| Refusal::Limit("groups ever made".to_owned()))?;
            self.state.counters.groups = next;
        }
        let id = id.unwrap_or(GroupId(self.state.counters.groups));
        group.id = id;
        self.state.insert_group(group);
        self.touched.push(Key::Group(id));
        self.relaid.insert(cluster);
        self.add_shards(cluster, id, assignment);
        Ok(Reply::Group(id))
    }

    pub(super) fn update_group(
        &mut self,
        id: GroupId,
        policy: Option<Policy>,
        shards: Option<u32>,
    ) -> Answer {
        let old = self.group(id)?.clone();
        let policy = policy.unwrap_or_else(|| old.policy.clone());
        check_policy(&policy)?;
        let has = u32::try_from(self.state.shards(id).len()).unwrap_or(u32::MAX);
        let more = match shards.unwrap_or(has).checked_sub(has) {
            Some(0) => 0,
            Some(more) => {
                check_shards(more)?;
                more
            }
            None => {
                return Err(Refusal::Invalid(format!(
                    "the group has {has} shards and keeps them"
                )));
            }
        };
        // Without new shards, the update must not fail for lack of capacity.
        let assignment = match more {
            0 => Vec::new(),
            more => placement::place(self.state, old.cluster, &policy, has, more)?,
        };
        if policy != old.policy {
            self.state.set_policy(id, &policy);
            self.touched.push(Key::Group(id));
            self.relaid.insert(old.cluster);
        }
        match policy.min_isr.cmp(&old.policy.min_isr) {
            Ordering::Less => self.clear_group_elr(id, &policy),
            Ordering::Greater if !planted!(LeadersAskedUnheard) => self.fence_stale_proposals(id),
            Ordering::Equal | Ordering::Greater => {}
        }
        if more > 0 {
            // Key routing depends on the shard count, which watchers receive with the group.
            self.touched.push(Key::Group(id));
            self.relaid.insert(old.cluster);
            self.add_shards(old.cluster, id, assignment);
        }
        Ok(Reply::Done)
    }

    pub(super) fn revise_group(&mut self, change: GroupChange) -> Answer {
        let GroupChange {
            group,
            expected,
            policy,
            shards,
            expected_shards,
        } = change;
        let is_same = self.group(group)?.policy == expected;
        let has = u32::try_from(self.state.shards(group).len()).unwrap_or(u32::MAX);
        if !is_same || expected_shards.is_some_and(|expected| expected != has) {
            return Err(Refusal::StalePolicy);
        }
        self.update_group(group, policy, shards)
    }

    /// After `min_isr` is lowered, clears the eligible leader replicas of shards whose ISR is now large enough.
    fn clear_group_elr(&mut self, id: GroupId, policy: &Policy) {
        let shards = (0..).zip(self.state.shards(id));
        let led =
            shards.filter(|(_, shard)| shard.leader.is_some() && shard.elr().next().is_some());
        let numbers: Vec<u32> = led.map(|(number, _)| number).collect();
        for number in numbers {
            self.edit_shard(ShardId { group: id, number }, |shard| shard.clear_group_elr(policy));
        }
    }

    /// After `min_isr` is raised, bumps the shard epochs so that ISR proposals based on the old value are rejected. A
    /// leader unaware of the change would commit with fewer replicas while the dropped ones stayed eligible.
    fn fence_stale_proposals(&mut self, id: GroupId) {
        let led = self.state.begin_shard_epochs(id).into_iter();
        self.touched
            .extend(led.map(|number| Key::Shard(ShardId { group: id, number })));
    }

    pub(super) fn delete_group(&mut self, id: GroupId) -> Answer {
        let cluster = self.group(id)?.cluster;
        let running = self
            .state
            .running()
            .filter(|operator| operator.shard.group == id);
        let running: Vec<Operator> = running.cloned().collect();
        for mut operator in running {
            operator.progress = Progress::Obsolete("the group was deleted".to_owned());
            self.keep(operator);
        }
        let shards = self.state.remove_group(id);
        self.touched
            .extend((0..shards).map(|number| Key::Shard(ShardId { group: id, number })));
        self.touched.push(Key::Group(id));
        self.record_deletion(cluster, id);
        self.relaid.insert(cluster);
        Ok(Reply::Done)
    }

    /// Adds empty shards, whose replicas all start in sync.
    fn add_shards(&mut self, cluster: ClusterId, group: GroupId, assignment: Vec<Vec<NodeId>>) {
        // The revision exceeds every earlier epoch, including those of a deleted group with the same name.
        let epoch = if planted!(EpochsBeginAgain) {
            1
        } else {
            self.revision
        };
        for nodes in assignment {
            let Some(first) = nodes.first().copied() else {
                continue;
            };
            let member = |node| Slot {
                node,
                role: Role::Member,
                sync: InSync::Yes,
            };
            let leader = self.state.node(NodeKey {
                cluster,
                node: first,
            });
            let shard = Shard {
                slots: nodes.into_iter().map(member).collect(),
                leader: leader.map(|node| Leader {
                    node: first,
                    epoch: node.epoch,
                }),
                leader_epoch: epoch,
                shard_epoch: epoch,
                preferred: first,
                recovering: false,
                handover: None,
            };
            let id = self.state.push_shard(group, shard);
            self.touched.extend(id.map(Key::Shard));
        }
    }

    fn check_assignment(
        &self,
        group: &Group,
        shards: u32,
        assignment: &[Vec<NodeId>],
    ) -> Result<(), Refusal> {
        let policy = &group.policy;
        if assignment.len() != usize::try_from(shards).unwrap_or(usize::MAX) {
            return Err(Refusal::Invalid(format!(
                "{} shards are assigned, not {shards}",
                assignment.len()
            )));
        }
        let allowance = Allowance::of(self.state, group.cluster, policy);
        let mut loads = BTreeMap::new();
        for (number, nodes) in (0..).zip(assignment) {
            if nodes.len() != usize::from(policy.replicas) {
                let wanted = format!(
                    "shard {number} has {} copies, not {}",
                    nodes.len(),
                    policy.replicas
                );
                return Err(Refusal::Invalid(wanted));
            }
            let mut near = BTreeMap::new();
            for (at, node) in nodes.iter().enumerate() {
                let key = NodeKey {
                    cluster: group.cluster,
                    node: *node,
                };
                let refuse = |obstacle| {
                    Err(Refusal::Node {
                        node: *node,
                        obstacle,
                    })
                };
                let Some(home) = self.state.node(key) else {
                    return refuse(Obstacle::Unknown);
                };
                if nodes[..at].contains(node) {
                    return refuse(Obstacle::HasCopy);
                }
                if let Some(obstacle) = home.home_obstacle() {
                    return refuse(obstacle);
                }
                let load = loads.entry(*node).or_insert(self.state.tally(key).replicas);
                *load += 1;
                if home.caps.replicas.is_some_and(|cap| *load > cap) {
                    return refuse(Obstacle::ReplicaCap);
                }
                let together = near.entry(Place::of(home, policy.spread)).or_insert(0);
                *together += 1;
                if policy.strictness == Strictness::Strict && *together > allowance.copies {
                    return refuse(Obstacle::Domain);
                }
            }
        }
        Ok(())
    }
}

fn check_policy(policy: &Policy) -> Result<(), Refusal> {
    if !(1..=REPLICAS_MAX).contains(&policy.replicas) {
        return Err(Refusal::Invalid(format!(
            "a shard has 1 to {REPLICAS_MAX} copies"
        )));
    }
    if !(1..=policy.replicas).contains(&policy.min_isr) {
        let wanted = format!(
            "from 1 to {} copies can be asked for a commit",
            policy.replicas
        );
        return Err(Refusal::Invalid(wanted));
    }
    Ok(())
}

fn check_shards(shards: u32) -> Result<(), Refusal> {
    if (1..=SHARDS_MAX).contains(&shards) {
        return Ok(());
    }
    Err(Refusal::Invalid(format!(
        "1 to {SHARDS_MAX} shards are made at a time"
    )))
}
