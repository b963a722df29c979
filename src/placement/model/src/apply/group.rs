//! Group commands: creation with shard placement, updates and deletion.

use super::cluster::check_name;
use super::scheduling::check_rules;
use super::settings::GROUP_BOUNDS;
use super::{ApplyResult, Edit};
use crate::command::{GroupChange, NewGroup, Origin, SHARDS_MAX};
use crate::constraints::{self, DomainLimit, Duty, FailureDomain};
use crate::entity::*;
use crate::record::Key;
use crate::reply::{Constraint, Rejection, Reply};
use crate::scaling::Scaling;
use crate::{counted, counted_as};
use mutants::mutant;
use std::cmp::Ordering;
use std::collections::BTreeMap;

/// Maximum replicas per shard.
const REPLICAS_MAX: u8 = 32;

impl Edit<'_> {
    pub(super) fn create_group(&mut self, request: NewGroup) -> ApplyResult {
        match request.origin {
            Origin::Empty => self.add_group(request, None),
            Origin::Recovered(id) => self.recover_group(id, request),
            Origin::Adopted(source) => {
                let policy = request.policy.clone();
                let reply = self.add_group(request.into_single_replica(source)?, None)?;
                if let Reply::Group(id) = reply {
                    self.state.set_policy(id, &policy);
                }
                Ok(reply)
            }
        }
    }

    /// Creates a group under `id`, or else under the next unused one.
    pub(super) fn add_group(&mut self, request: NewGroup, id: Option<GroupId>) -> ApplyResult {
        let NewGroup {
            cluster, shards, ..
        } = request;
        self.cluster(cluster)?;
        let mut group = request.validated(self.revision)?;
        if self.state.group_named(cluster, &group.name).is_some() {
            return Err(Rejection::NameTaken(group.name));
        }
        let assignment = match request.assignment {
            Some(assignment) => {
                self.check_assignment(&group, shards, &assignment)?;
                assignment
            }
            None => self
                .state
                .place_new(&group, 0, shards, request.completes_later)?,
        };
        if id.is_none() {
            self.state.counters.groups = self.next_group()?.0;
        }
        let id = id.unwrap_or(GroupId(self.state.counters.groups));
        group.id = id;
        self.state.insert_group(group);
        let now = self.now;
        let ranges = KeyRange::ALL.parts(if request.options.is_elastic {
            shards
        } else {
            0
        });
        let lineages = ranges.map(|range| Lineage::new(range, now, "the group was created"));
        self.add_shards(id, (0..).zip(assignment), lineages)?;
        Ok(Reply::Group(id))
    }

    pub(super) fn next_group(&self) -> Result<GroupId, Rejection> {
        let next = self.state.counters.groups.checked_add(1);
        next.map(GroupId)
            .ok_or_else(|| Rejection::Limit("no group ids are left".to_owned()))
    }

    pub(super) fn update_group(&mut self, change: GroupChange) -> ApplyResult {
        let id = change.group;
        let old = self.group(id)?.clone();
        let has = u32::try_from(self.state.shards(id).len()).unwrap_or(u32::MAX);
        if change
            .expected
            .is_some_and(|expected| expected != old.policy)
            || change
                .expected_shards
                .is_some_and(|expected| expected != has)
        {
            return Err(Rejection::StalePolicy);
        }
        let settings = old.settings.patched(
            change.expected_settings,
            change.settings,
            GROUP_BOUNDS,
            self.revision,
        )?;
        let policy = change.policy.unwrap_or_else(|| old.policy.clone());
        let mut options = old.options.clone();
        if let Some(rules) = change.rules {
            check_rules(&rules)?;
            options.rules = rules;
        }
        check_policy(&policy, &options)?;
        Scaling::of(&options, &settings)?;
        if options.is_elastic && change.shards.is_some() {
            return Err(Rejection::Invalid(
                "the group is elastic: split or merge its shards instead".to_owned(),
            ));
        }
        let more = match change.shards.unwrap_or(has).checked_sub(has) {
            Some(0) => 0,
            Some(more) => {
                check_shards(more)?;
                more
            }
            None => {
                return Err(Rejection::Invalid(format!(
                    "the group has {} and cannot shrink",
                    counted(has, "shard")
                )));
            }
        };
        let updated = Group {
            policy: policy.clone(),
            options: options.clone(),
            ..old.clone()
        };
        // Without new shards, the update must not fail for lack of capacity.
        let assignment = match change.assignment {
            _ if more == 0 => Vec::new(),
            Some(assignment) => {
                self.check_assignment(&updated, more, &assignment)?;
                assignment
            }
            None => self
                .state
                .place_new(&updated, has, more, change.completes_later)?,
        };
        if settings != old.settings
            && let Some(entry) = self.state.groups.get_mut(&id)
        {
            entry.group.settings = settings;
            self.touched.push(Key::Group(id));
        }
        if options != old.options
            && let Some(entry) = self.state.groups.get_mut(&id)
        {
            entry.group.options = options;
            self.touched.push(Key::Group(id));
            self.layout_changed.insert(old.cluster);
            self.cancel_automatic_plan(old.cluster);
        }
        if policy != old.policy {
            self.state.set_policy(id, &policy);
            self.touched.push(Key::Group(id));
            self.layout_changed.insert(old.cluster);
        }
        match policy.min_isr.cmp(&old.policy.min_isr) {
            Ordering::Less => self.clear_group_elr(id, &policy),
            Ordering::Greater if !mutant!(LeadersAskedUnheard) => self.fence_stale_proposals(id),
            Ordering::Equal | Ordering::Greater => {}
        }
        if more > 0 {
            self.add_shards(id, (has..).zip(assignment), [])?;
            self.update_consumer_groups(id)?;
        }
        Ok(Reply::Done)
    }

    /// After `min_isr` is lowered, clears the eligible leader replicas of shards whose ISR is now large enough.
    fn clear_group_elr(&mut self, id: GroupId, policy: &Policy) {
        let shards = self.state.numbered(id);
        let led =
            shards.filter(|(_, shard)| shard.leader.is_some() && shard.elr().next().is_some());
        let numbers: Vec<u32> = led.map(|(number, _)| number).collect();
        for number in numbers {
            self.edit_shard(ShardId { group: id, number }, |shard| {
                shard.prune_elr(policy)
            });
        }
    }

    /// After `min_isr` is raised, bumps the shard epochs so that ISR proposals based on the old value are rejected. A
    /// leader unaware of the change would commit with fewer replicas while the dropped ones stayed eligible.
    fn fence_stale_proposals(&mut self, id: GroupId) {
        let led = self.state.begin_shard_epochs(id).into_iter();
        self.touched
            .extend(led.map(|number| Key::Shard(ShardId { group: id, number })));
    }

    pub(super) fn delete_group(&mut self, id: GroupId) -> ApplyResult {
        let cluster = self.group(id)?.cluster;
        self.delete_consumption(id)?;
        let running = self
            .state
            .running()
            .filter(|operator| operator.shard.group == id);
        let running: Vec<Operator> = running.cloned().collect();
        for mut operator in running {
            operator.progress = Progress::Obsolete("the group was deleted".to_owned());
            self.store_operator(operator);
        }
        self.touched.extend(
            self.state
                .numbered(id)
                .map(|(number, _)| Key::Shard(ShardId { group: id, number })),
        );
        self.state.remove_group(id);
        self.touched.push(Key::Group(id));
        self.record_deletion(cluster, id);
        self.layout_changed.insert(cluster);
        Ok(Reply::Done)
    }

    /// Adds empty shards, whose replicas start in sync unless their broker is absent.
    pub(super) fn add_shards(
        &mut self,
        group: GroupId,
        assignment: impl IntoIterator<Item = (u32, Vec<BrokerId>)>,
        lineages: impl IntoIterator<Item = Lineage>,
    ) -> ApplyResult {
        let cluster = self.group(group)?.cluster;
        let mut lineages = lineages.into_iter();
        // Watchers receive the shard count and the key ranges with the group.
        self.touched.push(Key::Group(group));
        self.layout_changed.insert(cluster);
        // The revision exceeds every earlier epoch, including those of a deleted group with the same name.
        let epoch = if mutant!(EpochsBeginAgain) {
            1
        } else {
            self.revision
        };
        for (number, nodes) in assignment {
            if nodes.is_empty() {
                self.enforce_caps(cluster)?;
            }
            let first = nodes.first().copied().unwrap_or_default();
            let member = |node| Slot {
                node,
                role: Role::Member,
                sync: if self
                    .state
                    .broker(BrokerKey { cluster, node })
                    .is_some_and(Broker::may_lead)
                {
                    InSync::Yes
                } else {
                    InSync::No
                },
            };
            let leader = self.state.broker(BrokerKey {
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
                lineage: lineages.next().map(Box::new),
            };
            let id = ShardId { group, number };
            self.state.replace_shard(id, shard);
            self.touched.push(Key::Shard(id));
        }
        Ok(Reply::Done)
    }

    fn check_assignment(
        &self,
        group: &Group,
        shards: u32,
        assignment: &[Vec<BrokerId>],
    ) -> Result<(), Rejection> {
        let Group {
            policy, options, ..
        } = group;
        if assignment.len() != usize::try_from(shards).unwrap_or(usize::MAX) {
            return Err(Rejection::Invalid(format!(
                "{} assigned, not {shards}",
                counted_as(assignment.len(), "shard is", "shards are")
            )));
        }
        let limit = DomainLimit::of(self.state, group.cluster, policy, &options.rules);
        let mut loads = BTreeMap::new();
        for (number, nodes) in (0..).zip(assignment) {
            if nodes.len() != usize::from(policy.replicas) {
                let message = format!(
                    "shard {number} has {}, not {}",
                    counted(nodes.len(), "replica"),
                    policy.replicas
                );
                return Err(Rejection::Invalid(message));
            }
            let mut near = BTreeMap::new();
            for (at, node) in nodes.iter().enumerate() {
                let key = BrokerKey {
                    cluster: group.cluster,
                    node: *node,
                };
                let refuse = |constraint| {
                    Err(Rejection::Broker {
                        node: *node,
                        constraint,
                    })
                };
                let Some(target) = self.state.broker(key) else {
                    return refuse(Constraint::Unknown);
                };
                let mut candidate = self.state.candidate(group.cluster, options, target);
                candidate.relation.has_replica = nodes[..at].contains(node);
                // What rules out the broker by itself is reported before what the assignment adds up to.
                candidate = candidate.if_need_be();
                let alone = candidate.constraint(Duty::Replica);
                let replicas = loads
                    .entry(*node)
                    .or_insert(self.state.broker_counts(key).replicas);
                let together = near
                    .entry(FailureDomain::of(target, policy.spread))
                    .or_insert(0);
                candidate.relation.breaks_spread =
                    policy.strictness == Strictness::Strict && *together >= limit.max_replicas;
                if let Some(constraint) =
                    alone.or(candidate.holding(*replicas, 0).constraint(Duty::Replica))
                {
                    return refuse(constraint);
                }
                *replicas += 1;
                *together += 1;
            }
        }
        Ok(())
    }
}

impl crate::State {
    /// Chooses the brokers of new shards. If they may wait and do not all fit, they get none, and the checkers assign
    /// those that do.
    pub(crate) fn place_new(
        &self,
        group: &Group,
        first: u32,
        count: u32,
        completes_later: bool,
    ) -> Result<Vec<Vec<BrokerId>>, Rejection> {
        match constraints::place(
            self,
            group.cluster,
            &group.policy,
            &group.options,
            first,
            count,
        ) {
            Err(Rejection::CapsReached(_) | Rejection::TooFewBrokers { .. })
                if self.waits_for_room(group) =>
            {
                Ok(vec![Vec::new(); count as usize])
            }
            Err(rejection) if completes_later && rejection.is_lack_of_brokers() => {
                constraints::place_with_absent(self, group, first, count).ok_or(rejection)
            }
            placed => placed,
        }
    }
}

impl NewGroup {
    /// The group as it would be created at `revision`, but without an id.
    ///
    /// # Errors
    /// When the request is invalid in any cluster.
    pub fn validated(&self, revision: u64) -> Result<Group, Rejection> {
        check_name(&self.name)?;
        check_policy(&self.policy, &self.options)?;
        check_rules(&self.options.rules)?;
        check_shards(self.shards)?;
        let settings =
            Config::default().patched(None, self.setting_changes(), GROUP_BOUNDS, revision)?;
        let most = Scaling::of(&self.options, &settings)?.max_shards;
        if self.options.is_elastic && self.shards as usize > most {
            return Err(Rejection::Invalid(format!(
                "the group can have at most {most} open shards"
            )));
        }
        Ok(Group {
            id: GroupId(0),
            cluster: self.cluster,
            name: self.name.clone(),
            policy: self.policy.clone(),
            options: self.options.clone(),
            settings,
            lost_numbers: (0, 0),
            consumption: None,
        })
    }

    pub(super) fn setting_changes(&self) -> impl Iterator<Item = (String, Option<String>)> {
        self.settings
            .iter()
            .map(|(name, value)| (name.clone(), Some(value.clone())))
    }

    /// The group with which an adoption begins. The replicas of a new shard all count as in sync, so an empty one could
    /// be elected and erase the data. An adopted shard therefore starts with one replica on `source`, and gets the
    /// others like any group whose replica count is raised.
    ///
    /// # Errors
    /// When the policy or the shard count is invalid.
    fn into_single_replica(self, source: BrokerId) -> Result<NewGroup, Rejection> {
        if self.options.is_elastic {
            return Err(Rejection::Invalid(
                "an elastic group starts empty, and cannot adopt data".to_owned(),
            ));
        }
        check_policy(&self.policy, &self.options)?;
        check_shards(self.shards)?;
        Ok(NewGroup {
            policy: Policy {
                replicas: 1,
                min_isr: 1,
                ..self.policy
            },
            assignment: Some(vec![vec![source]; self.shards as usize]),
            origin: Origin::Empty,
            ..self
        })
    }
}

/// Checks that a policy is valid for a group with these options.
fn check_policy(policy: &Policy, options: &GroupOptions) -> Result<(), Rejection> {
    if options.is_assignment() && options.is_elastic {
        return Err(Rejection::Invalid(
            "elastic groups are for logs, which an assignment group lacks".to_owned(),
        ));
    }
    if options.is_assignment() && policy.replicas != 1 {
        let message = "a shard of an assignment group has one owner, so replicas must be 1";
        return Err(Rejection::Invalid(message.to_owned()));
    }
    if !(1..=REPLICAS_MAX).contains(&policy.replicas) {
        return Err(Rejection::Invalid(format!(
            "replicas must be from 1 to {REPLICAS_MAX}"
        )));
    }
    if !(1..=policy.replicas).contains(&policy.min_isr) {
        let message = format!("min_isr must be from 1 to {}", policy.replicas);
        return Err(Rejection::Invalid(message));
    }
    Ok(())
}

fn check_shards(shards: u32) -> Result<(), Rejection> {
    if (1..=SHARDS_MAX).contains(&shards) {
        return Ok(());
    }
    Err(Rejection::Invalid(format!(
        "1 to {SHARDS_MAX} shards can be created at a time"
    )))
}
