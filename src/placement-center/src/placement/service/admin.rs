//! Administrative changes, for gRPC and REST alike. Their names are already resolved to ids.

use super::PlacementService;
use super::planning::check_plan;
use crate::error::ServiceError;
use crate::raft::Deadline;
use scheduler::entity::*;
use scheduler::{Command, Description, GroupChange, NewGroup, Recovery, Reply};
use state::placement::Placed;

type Result<T = Placed> = std::result::Result<T, ServiceError>;

/// A change of one broker.
pub(crate) enum NodeChange {
    /// Replaces the weight, labels and caps that are given.
    Describe(Option<u32>, Option<Labels>, Option<Caps>),
    Cordon(bool),
    Drain(bool),
    /// Starts maintenance for this long; 0 ends it.
    Maintenance(Millis),
    Remove {
        force: bool,
    },
}

/// An operator's decision on a plan.
#[derive(Clone, Copy)]
pub(crate) enum Decision {
    Approve,
    Cancel,
}

impl PlacementService {
    pub(crate) async fn change_limits(
        &self,
        cluster: ClusterId,
        limits: Limits,
        deadline: Deadline,
    ) -> Result {
        self.propose_placement(&Command::SetLimits { cluster, limits }, deadline)
            .await
    }

    pub(crate) async fn change_balance(
        &self,
        cluster: ClusterId,
        balance: Balance,
        deadline: Deadline,
    ) -> Result {
        self.propose_placement(&Command::SetBalance { cluster, balance }, deadline)
            .await
    }

    pub(crate) async fn change_node(
        &self,
        node: NodeKey,
        change: NodeChange,
        deadline: Deadline,
    ) -> Result {
        let command = match change {
            NodeChange::Describe(weight, labels, caps) => Command::DescribeNode(Description {
                node,
                weight,
                labels,
                caps,
            }),
            NodeChange::Cordon(on) => Command::Cordon { node, on },
            NodeChange::Drain(on) => Command::Drain { node, on },
            NodeChange::Maintenance(time) => Command::Maintenance {
                node,
                until: (time > 0).then(|| self.raft.handle.time_ms().saturating_add(time)),
            },
            NodeChange::Remove { force } => Command::Unregister { node, force },
        };
        self.propose_placement(&command, deadline).await
    }

    /// Creates a group; with `recover_id`, from the replicas that brokers still store under that id. Returns its id and
    /// the revision.
    pub(crate) async fn add_group(
        &self,
        group: NewGroup,
        options: GroupOptions,
        recover_id: Option<GroupId>,
        deadline: Deadline,
    ) -> Result<(GroupId, u64)> {
        let has_options = options != GroupOptions::default();
        let command = match recover_id {
            Some(_) if has_options => {
                return Err(ServiceError::Invalid(
                    "a group is recovered without a mode or rules; set its rules afterwards",
                ));
            }
            None if has_options => {
                self.require_scheduling(deadline).await?;
                Command::CreateGroupWithOptions(group, options)
            }
            Some(id) => {
                self.require_identities(deadline).await?;
                Command::RecoverGroup(id, group)
            }
            None => Command::CreateGroup(group),
        };
        let placed = self.propose_placement(&command, deadline).await?;
        match placed.reply {
            Reply::Group(id) => Ok((id, placed.revision)),
            _ => Err(ServiceError::unexpected_reply()),
        }
    }

    pub(crate) async fn revise_group(&self, change: GroupChange, deadline: Deadline) -> Result {
        self.propose_placement(&Command::ReviseGroup(change), deadline)
            .await
    }

    pub(crate) async fn remove_group(&self, group: GroupId, deadline: Deadline) -> Result {
        self.propose_placement(&Command::DeleteGroup { group }, deadline)
            .await
    }

    /// Makes `to`, or else the preferred broker, the shard's leader, if the shard is at the `expected` epoch.
    pub(crate) async fn move_leader(
        &self,
        shard: ShardId,
        to: Option<NodeId>,
        expected: Option<u64>,
        deadline: Deadline,
    ) -> Result {
        let command = Command::TransferLeader {
            shard,
            to,
            expected,
        };
        self.propose_leader_change(shard, &command, deadline).await
    }

    /// Elects a leader outside the ISR.
    pub(crate) async fn elect_unclean(&self, recovery: Recovery, deadline: Deadline) -> Result {
        self.propose_placement(&Command::ApproveUnclean(recovery), deadline)
            .await
    }

    pub(crate) async fn stop_operator(
        &self,
        operator: OperatorId,
        reason: String,
        deadline: Deadline,
    ) -> Result {
        self.propose_placement(&Command::CancelOperator { operator, reason }, deadline)
            .await
    }

    /// Returns the revision of the decision.
    pub(crate) async fn decide_plan(
        &self,
        cluster: ClusterId,
        plan: PlanId,
        decision: Decision,
        deadline: Deadline,
    ) -> Result<u64> {
        self.read_placement(deadline, |state| check_plan(state, cluster, plan))
            .await??;
        let command = match decision {
            Decision::Approve => Command::ApprovePlan { plan },
            Decision::Cancel => Command::CancelPlan { plan },
        };
        Ok(self.propose_placement(&command, deadline).await?.revision)
    }
}
