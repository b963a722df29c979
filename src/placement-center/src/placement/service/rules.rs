//! Group modes and rules, for gRPC and REST.

use super::PlacementService;
use super::names::find_group;
use crate::error::ServiceError;
use crate::raft::Deadline;
use protocol::placement::v1 as wire;
use scheduler::entity::{GroupId, GroupMode, GroupOptions, Rules};
use scheduler::{Command, State};
use state::placement::{Placed, SCHEDULING_FEATURE};

impl PlacementService {
    /// Checks that every member can apply the commands of [`SCHEDULING_FEATURE`].
    pub(super) async fn require_scheduling(&self, deadline: Deadline) -> Result<(), ServiceError> {
        match self.placement().read(State::has_scheduling_records) {
            true => Ok(()),
            false => {
                self.members
                    .require_feature(SCHEDULING_FEATURE, deadline)
                    .await
            }
        }
    }

    pub(crate) async fn change_rules(
        &self,
        group: GroupId,
        rules: Rules,
        deadline: Deadline,
    ) -> Result<Placed, ServiceError> {
        self.require_scheduling(deadline).await?;
        self.propose_placement(&Command::SetRules(group, rules), deadline)
            .await
    }

    pub(crate) async fn create_group_with_rules(
        &self,
        request: wire::CreateGroupWithRulesRequest,
        deadline: Deadline,
    ) -> Result<wire::CreateGroupResponse, ServiceError> {
        let mut group = request
            .group
            .ok_or(ServiceError::Invalid("group is required"))?;
        let mode = match wire::GroupMode::try_from(request.mode) {
            Ok(wire::GroupMode::Replicated) => GroupMode::Replicated,
            Ok(wire::GroupMode::Assignment) => {
                let policy = group.policy.get_or_insert_default();
                policy.replicas = policy.replicas.max(1);
                GroupMode::Assignment
            }
            Err(_) => return Err(ServiceError::Invalid("unknown group mode")),
        };
        let rules = rules_from(request.rules);
        self.create_group_with(group, GroupOptions { mode, rules }, deadline)
            .await
    }

    pub(crate) async fn get_rules(
        &self,
        request: wire::GetRulesRequest,
        deadline: Deadline,
    ) -> Result<wire::GetRulesResponse, ServiceError> {
        let cluster = self.cluster(request.cluster, deadline).await?;
        self.read_placement(deadline, |state| {
            let group = find_group(state, cluster, &request.group)?;
            let GroupOptions { mode, rules } = state.options(group.id).clone();
            let mode = match mode {
                GroupMode::Replicated => wire::GroupMode::Replicated,
                GroupMode::Assignment => wire::GroupMode::Assignment,
            };
            Ok(wire::GetRulesResponse {
                mode: mode.into(),
                rules: Some(wire::Rules {
                    require: rules.require,
                    forbid: rules.forbid,
                    leader_zones: rules.leader_zones,
                }),
                revision: state.revision(),
            })
        })
        .await?
    }

    pub(crate) async fn set_rules(
        &self,
        request: wire::SetRulesRequest,
        deadline: Deadline,
    ) -> Result<wire::SetRulesResponse, ServiceError> {
        let cluster = self.cluster(request.cluster, deadline).await?;
        let find = |state: &State| find_group(state, cluster, &request.group).map(|it| it.id);
        let group = self.read_placement(deadline, find).await??;
        let placed = self.change_rules(group, rules_from(request.rules), deadline);
        let revision = placed.await?.revision;
        Ok(wire::SetRulesResponse { revision })
    }
}

pub(super) fn rules_from(rules: Option<wire::Rules>) -> Rules {
    let rules = rules.unwrap_or_default();
    Rules {
        require: rules.require,
        forbid: rules.forbid,
        leader_zones: rules.leader_zones,
    }
}
