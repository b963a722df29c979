//! The requests of a group's members and of its administrators.

use std::collections::{BTreeMap, HashSet};

use kafka_protocol::ResponseError;
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::describe_groups_response::DescribedGroup;
use kafka_protocol::messages::leave_group_response::MemberResponse;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::{
    DeleteGroupsRequest, DeleteGroupsResponse, DescribeGroupsRequest, DescribeGroupsResponse,
    GroupId, HeartbeatRequest, HeartbeatResponse, JoinGroupRequest, JoinGroupResponse,
    LeaveGroupRequest, LeaveGroupResponse, ListGroupsRequest, ListGroupsResponse, SyncGroupRequest,
    SyncGroupResponse,
};
use kafka_protocol::protocol::StrBytes;
use placement_broker::Error;

use super::commits::{load, store};
use super::group::{Awaited, Caller, Group};
use super::offsets::kept;
use super::{OFFSETS_SHARDS, OFFSETS_TOPIC, Offsets, groups_of, with_group};
use crate::items::side_by_side;
use crate::metadata::has_live_isr;
use crate::server::{Server, code};

/// A group is dropped, with the replies that it owes, when its shard gets another leader.
async fn wait<T>(awaited: Result<Awaited<T>, ResponseError>) -> Result<T, ResponseError> {
    awaited?.await.unwrap_or(Err(ResponseError::NotCoordinator))
}

pub async fn join(server: &Server, request: JoinGroupRequest, caller: Caller) -> JoinGroupResponse {
    let new_id = StrBytes::from(format!(
        "{:.200}-{:x}",
        caller.client_id.as_str(),
        server.new_id()
    ));
    let (name, old_id) = (request.group_id.clone(), request.member_id.clone());
    let awaited = with_group(server, &name, |group, now| {
        group.join(request, caller, new_id.clone(), now)
    });
    wait(awaited).await.unwrap_or_else(|error| {
        let id = if error == ResponseError::MemberIdRequired {
            new_id
        } else {
            old_id
        };
        JoinGroupResponse::default()
            .with_error_code(error.code())
            .with_member_id(id)
    })
}

pub async fn sync(server: &Server, request: SyncGroupRequest) -> SyncGroupResponse {
    let result = wait(with_group(server, &request.group_id, |group, now| {
        group.sync(&request, now)
    }))
    .await;
    SyncGroupResponse::default()
        .with_error_code(code(&result))
        .with_assignment(result.unwrap_or_default())
}

pub fn heartbeat(server: &Server, request: HeartbeatRequest) -> HeartbeatResponse {
    let result = with_group(server, &request.group_id, |group, now| {
        group.heartbeat(
            &request.member_id,
            &request.group_instance_id,
            request.generation_id,
            now,
        )
    });
    HeartbeatResponse::default().with_error_code(code(&result))
}

/// Up to version 2, it names one member, and later a list.
pub fn leave(server: &Server, request: LeaveGroupRequest) -> LeaveGroupResponse {
    let mut response = LeaveGroupResponse::default();
    let result = with_group(server, &request.group_id, |group, now| {
        if request.members.is_empty() {
            return group.leave(&request.member_id, &None, now);
        }
        for member in request.members {
            let left = group.leave(&member.member_id, &member.group_instance_id, now);
            let answer = MemberResponse::default()
                .with_member_id(member.member_id)
                .with_group_instance_id(member.group_instance_id);
            response.members.push(answer.with_error_code(code(&left)));
        }
        Ok(())
    });
    response.with_error_code(code(&result))
}

pub async fn describe(
    server: &Server,
    mut request: DescribeGroupsRequest,
) -> DescribeGroupsResponse {
    // A short request could otherwise have a huge response.
    let mut seen = HashSet::new();
    request.groups.retain(|name| seen.insert(name.clone()));
    let handle = |name: GroupId| describe_group(server, name);
    let described = side_by_side(request.groups, GroupId::clone, handle);
    DescribeGroupsResponse::default().with_groups(described.await)
}

async fn describe_group(server: &Server, name: GroupId) -> DescribedGroup {
    let described = match find(server, &name).await {
        Ok(described) => described,
        Err(ResponseError::GroupIdNotFound) => {
            DescribedGroup::default().with_group_state("Dead".into())
        }
        Err(error) => DescribedGroup::default().with_error_code(error.code()),
    };
    described.with_group_id(name)
}

/// A group exists while it has members or offsets, and for a while after its last member has left.
pub(super) async fn find(server: &Server, name: &str) -> Result<DescribedGroup, ResponseError> {
    let offsets = load(server, name).await?;
    with_group(server, name, |group, _| {
        if kept(&offsets).next().is_none() && !group.exists() {
            return Err(ResponseError::GroupIdNotFound);
        }
        Ok(group.describe())
    })
}

/// Those that this broker coordinates. A client asks every broker.
pub async fn list(server: &Server, request: ListGroupsRequest) -> ListGroupsResponse {
    let response = ListGroupsResponse::default();
    let mut listed = BTreeMap::new();
    let summary = |group: &Group| (group.protocol_type(), group.state());
    for shard in (0..OFFSETS_SHARDS).flat_map(|number| server.broker.shard(OFFSETS_TOPIC, number)) {
        let names = |offsets: &Offsets| {
            let groups = offsets
                .commits
                .iter()
                .filter(|(_, own)| kept(own).next().is_some());
            Vec::from_iter(groups.map(|(name, _)| name.clone()))
        };
        let (names, groups) = match (
            server.broker.query(shard, names).await,
            groups_of(server, shard),
        ) {
            (Ok(names), Ok(groups)) => (names, groups),
            (Err(Error::NotLeader(Some(_))), _) => continue,
            // As in Kafka, the groups of a shard that is down are left out. During an election, the client must retry.
            (Err(Error::NotLeader(None)), _)
                if !has_live_isr(&server.broker.view().layout(), shard) =>
            {
                continue;
            }
            _ => return response.with_error_code(ResponseError::CoordinatorLoadInProgress.code()),
        };
        listed.extend(
            names
                .into_iter()
                .map(|name| (name, summary(&Group::default()))),
        );
        let by_name = groups.by_name.lock();
        let existing = by_name.iter().filter(|(_, group)| group.exists());
        listed.extend(existing.map(|(name, group)| (name.clone(), summary(group))));
    }
    let filter = &request.states_filter;
    listed.retain(|_, (_, state)| {
        filter.is_empty()
            || filter
                .iter()
                .any(|wanted| wanted.eq_ignore_ascii_case(state))
    });
    let groups = listed.into_iter().map(|(name, (protocol_type, state))| {
        ListedGroup::default()
            .with_group_id(GroupId(name.into()))
            .with_protocol_type(protocol_type)
            .with_group_state(state.into())
    });
    response.with_groups(groups.collect())
}

pub async fn delete(server: &Server, request: DeleteGroupsRequest) -> DeleteGroupsResponse {
    let handle = |name: GroupId| delete_group(server, name);
    let results = side_by_side(request.groups_names, GroupId::clone, handle);
    DeleteGroupsResponse::default().with_results(results.await)
}

async fn delete_group(server: &Server, name: GroupId) -> DeletableGroupResult {
    let result = match find(server, &name).await {
        Ok(group) if group.members.is_empty() => {
            let deleted = store(server, &name, Vec::new()).await;
            deleted.and_then(|()| with_group(server, &name, |group, _| group.delete()))
        }
        Ok(_) => Err(ResponseError::NonEmptyGroup),
        Err(error) => Err(error),
    };
    DeletableGroupResult::default()
        .with_group_id(name)
        .with_error_code(code(&result))
}
