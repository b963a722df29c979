//! RPCs that create, read, update and delete shard groups.

use super::PlacementService;
use super::names::find_group;
use super::translate;
use crate::error::ServiceError;
use crate::raft::Deadline;
use protocol::placement::v1::*;
use scheduler::entity::{GroupId, GroupOptions, NodeId};
use scheduler::{Command, GroupChange, NewGroup};

/// Default page size.
const PAGE: usize = 1_000;
const PAGE_MAX: usize = 10_000;

/// Validates a requested page size; 0 selects the default.
pub(super) fn page(limit: u32) -> Result<usize, ServiceError> {
    match usize::try_from(limit) {
        Ok(0) => Ok(PAGE),
        Ok(limit) if limit <= PAGE_MAX => Ok(limit),
        _ => Err(ServiceError::Invalid("limit must be at most 10000")),
    }
}

impl PlacementService {
    pub(crate) async fn create_group(
        &self,
        request: CreateGroupRequest,
        deadline: Deadline,
    ) -> Result<CreateGroupResponse, ServiceError> {
        self.create_group_with(request, GroupOptions::default(), deadline)
            .await
    }

    pub(super) async fn create_group_with(
        &self,
        request: CreateGroupRequest,
        options: GroupOptions,
        deadline: Deadline,
    ) -> Result<CreateGroupResponse, ServiceError> {
        let policy = translate::policy_from(request.policy.as_ref())?;
        let mode = options.mode;
        let cluster = self.cluster(request.cluster, deadline).await?;
        let assignment = request
            .assignment
            .into_iter()
            .map(|copies| copies.nodes.into_iter().map(NodeId).collect());
        let assignment: Vec<Vec<NodeId>> = assignment.collect();
        let group = NewGroup {
            cluster,
            name: request.name.clone(),
            policy: policy.clone(),
            shards: request.shards,
            assignment: (!assignment.is_empty()).then_some(assignment),
        };
        let (id, revision) = self.add_group(group, options, None, deadline).await?;
        Ok(CreateGroupResponse {
            group: Some(Group {
                name: request.name,
                id: id.0,
                policy: Some(translate::policy(&policy, mode)),
                shards: request.shards,
            }),
            revision,
        })
    }

    pub(crate) async fn get_group(
        &self,
        request: GetGroupRequest,
        deadline: Deadline,
    ) -> Result<GetGroupResponse, ServiceError> {
        let cluster = self.cluster(request.cluster, deadline).await?;
        self.read_placement(deadline, |state| {
            let group = find_group(state, cluster, &request.name)?;
            Ok(GetGroupResponse {
                group: Some(translate::group(state, group)),
                revision: state.revision(),
            })
        })
        .await?
    }

    pub(crate) async fn list_groups(
        &self,
        request: ListGroupsRequest,
        deadline: Deadline,
    ) -> Result<ListGroupsResponse, ServiceError> {
        let limit = page(request.limit)?;
        let cluster = self.cluster(request.cluster, deadline).await?;
        self.read_placement(deadline, |state| {
            let following = state.groups_by_name(cluster, &request.after);
            let mut groups: Vec<_> = following
                .take(limit + 1)
                .map(|group| translate::group(state, group))
                .collect();
            let more = groups.len() > limit;
            groups.truncate(limit);
            ListGroupsResponse {
                groups,
                more,
                revision: state.revision(),
            }
        })
        .await
    }

    pub(crate) async fn update_group(
        &self,
        request: UpdateGroupRequest,
        deadline: Deadline,
    ) -> Result<UpdateGroupResponse, ServiceError> {
        let policy = match &request.policy {
            None => None,
            policy => Some(translate::policy_from(policy.as_ref())?),
        };
        let cluster = self.cluster(request.cluster, deadline).await?;
        let id = self
            .read_placement(deadline, |state| {
                find_group(state, cluster, &request.name).map(|group| group.id)
            })
            .await??;
        let shards = request.shards;
        let placed = match &request.expected_policy {
            None => {
                let command = Command::UpdateGroup {
                    group: id,
                    policy,
                    shards,
                };
                self.propose_placement(&command, deadline).await?
            }
            expected => {
                let change = GroupChange {
                    group: id,
                    expected: translate::policy_from(expected.as_ref())?,
                    policy,
                    shards,
                    expected_shards: None,
                };
                self.revise_group(change, deadline).await?
            }
        };
        let revision = placed.revision;
        self.wait_for_placement(revision, deadline).await?;
        let group = self.placement().read(|state| {
            let group = state.group(id)?;
            Some(translate::group(state, group))
        });
        Ok(UpdateGroupResponse { group, revision })
    }

    pub(crate) async fn delete_group(
        &self,
        request: DeleteGroupRequest,
        deadline: Deadline,
    ) -> Result<DeleteGroupResponse, ServiceError> {
        let cluster = self.cluster(request.cluster, deadline).await?;
        let group: GroupId = self
            .read_placement(deadline, |state| {
                find_group(state, cluster, &request.name).map(|group| group.id)
            })
            .await??;
        let placed = self.remove_group(group, deadline).await?;
        Ok(DeleteGroupResponse {
            revision: placed.revision,
        })
    }
}
