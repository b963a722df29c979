//! ISR and learner reports from shard leaders, and explicit leadership transfers.

use super::{ApplyResult, Edit};
use crate::command::{IsrReport, ReplicaReport, Session};
use crate::entity::*;
use crate::reply::{Constraint, Rejection};
use mutants::mutant;

impl Edit<'_> {
    /// Checks that a session leads a shard in a leader epoch.
    pub(super) fn check_leader(
        &self,
        leader: Session,
        id: ShardId,
        leader_epoch: u64,
    ) -> Result<(), Rejection> {
        let node = self.session(leader)?;
        if node.liveness != Liveness::Serving {
            return Err(Rejection::NotServing {
                node: node.id,
                liveness: node.liveness,
            });
        }
        let shard = self.shard(id)?;
        if self.group(id.group)?.cluster != leader.node.cluster {
            return Err(Rejection::NotLeader(node.id));
        }
        let current = shard.leader_epoch;
        if leader_epoch > current {
            return Err(Rejection::EpochAhead {
                claimed: leader_epoch,
                current,
            });
        }
        if leader_epoch < current && !mutant!(LeaderEpochUnchecked) {
            return Err(Rejection::StaleLeaderEpoch { current });
        }
        let session = Leader {
            node: node.id,
            epoch: node.epoch,
        };
        if shard.acting_leader() != Some(session) && !mutant!(LeaderEpochUnchecked) {
            return Err(Rejection::NotLeader(node.id));
        }
        Ok(())
    }

    pub(super) fn report_isr(&mut self, report: &IsrReport) -> ApplyResult {
        let id = report.shard;
        self.check_leader(report.leader, id, report.leader_epoch)?;
        let shard = self.check_shard_epoch(id, report.shard_epoch)?;
        let leader = report.leader.node.node;
        let named = |node: BrokerId| {
            report
                .isr
                .iter()
                .filter(|(member, _)| *member == node)
                .count()
        };
        for (node, _) in &report.isr {
            let refuse = |constraint| {
                Err(Rejection::Broker {
                    node: *node,
                    constraint,
                })
            };
            if shard
                .slot(*node)
                .is_none_or(|slot| slot.role == Role::Learner)
            {
                return refuse(Constraint::NoReplica);
            }
            if named(*node) > 1 {
                return Err(Rejection::Invalid(format!("broker {node} is listed twice")));
            }
            if shard.recovering && *node != leader {
                return refuse(Constraint::Recovering);
            }
        }
        if named(leader) == 0 {
            return Err(Rejection::Broker {
                node: leader,
                constraint: Constraint::Leads,
            });
        }
        for (node, epoch) in &report.isr {
            // A stopping broker may stay in the ISR until it is removed, but may not join.
            let joins = shard
                .slot(*node)
                .is_some_and(|slot| slot.sync != InSync::Yes);
            self.check_follower(
                BrokerKey {
                    node: *node,
                    ..report.leader.node
                },
                *epoch,
                joins,
            )?;
        }
        let policy = self.group(id.group)?.policy.clone();
        Ok(self.edit_shard(id, |shard| {
            for slot in &mut shard.slots {
                if report.isr.iter().any(|(node, _)| *node == slot.node) {
                    slot.sync = InSync::Yes;
                } else if slot.sync == InSync::Yes {
                    slot.sync = InSync::Eligible;
                }
            }
            shard.prune_elr(&policy);
        }))
    }

    pub(super) fn replace_isr(&mut self, report: &IsrReport) -> ApplyResult {
        self.report_isr(report)?;
        let mut shard = self.shard(report.shard)?.clone();
        shard.shard_epoch = report.shard_epoch + 1;
        self.state.replace_shard(report.shard, shard);
        self.touched.push(crate::record::Key::Shard(report.shard));
        Ok(self.epochs(report.shard))
    }

    /// Checks that a broker may be in the ISR.
    fn check_follower(
        &self,
        key: BrokerKey,
        epoch: BrokerEpoch,
        joins: bool,
    ) -> Result<(), Rejection> {
        let node = self.broker(key)?;
        let constraint = if node.epoch != epoch && !mutant!(BrokerEpochUnchecked) {
            Constraint::StaleEpoch
        } else if node.liveness != Liveness::Serving && !mutant!(FencedJoins) {
            Constraint::NotServing
        } else if node.stopping && joins {
            Constraint::Stopping
        } else {
            return Ok(());
        };
        Err(Rejection::Broker {
            node: key.node,
            constraint,
        })
    }

    /// Promotes a learner that has caught up: it now counts as a replica and may join the ISR.
    pub(super) fn report_replica(&mut self, report: &ReplicaReport) -> ApplyResult {
        let ReplicaReport {
            leader,
            shard: id,
            leader_epoch,
            replica,
            replica_epoch,
        } = *report;
        self.check_leader(leader, id, leader_epoch)?;
        let cluster = self.group(id.group)?.cluster;
        if self.shard(id)?.slot(replica).is_none() {
            return Err(Rejection::Broker {
                node: replica,
                constraint: Constraint::NoReplica,
            });
        }
        self.check_follower(
            BrokerKey {
                cluster,
                node: replica,
            },
            replica_epoch,
            true,
        )?;
        Ok(self.edit_shard(id, |shard| {
            let mut slots = shard.slots.iter_mut();
            if let Some(slot) =
                slots.find(|slot| slot.node == replica && slot.role == Role::Learner)
            {
                slot.role = Role::Adding;
            }
        }))
    }

    pub(super) fn transfer(
        &mut self,
        id: ShardId,
        to: Option<BrokerId>,
        expected: Option<u64>,
    ) -> ApplyResult {
        let shard = match expected {
            Some(epoch) => self.check_shard_epoch(id, epoch)?,
            None => self.shard(id)?,
        };
        let group = self.group(id.group)?.clone();
        let is_assignment = self.state.options(id.group).is_assignment();
        let violates = is_assignment && self.state.violation(&group, shard).is_some();
        let by_rules = || violates.then(|| self.state.leader_by_rules(&group, shard))?;
        let to = to.or_else(by_rules).unwrap_or(shard.preferred);
        if shard.is_led_by(to) {
            return Ok(self.epochs(id));
        }
        let key = BrokerKey {
            cluster: group.cluster,
            node: to,
        };
        // An administrator may choose a suspect, but no follower could replicate from an unreachable one.
        let is_reachable =
            self.state.broker(key).and_then(Broker::symptom) != Some(Symptom::Unreachable);
        let constraint = self.state.leader_constraint(id.group, shard, key);
        if let Some(constraint) =
            constraint.filter(|constraint| *constraint != Constraint::Suspect || !is_reachable)
        {
            return Err(Rejection::Broker {
                node: to,
                constraint,
            });
        }
        let leader = Leader {
            node: to,
            epoch: self.broker(key)?.epoch,
        };
        Ok(self.edit_shard(id, |shard| {
            if is_assignment {
                shard.set_owner(leader)
            } else {
                shard.set_leader(leader, &group.policy)
            }
        }))
    }
}
