//! What DescribeGroups and ListGroups say of a group.

use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};

use super::{Group, Phase};

impl Group {
    pub fn state(&self) -> &'static str {
        match self.phase {
            Phase::Unused | Phase::Empty { .. } => "Empty",
            Phase::Joining { .. } => "PreparingRebalance",
            Phase::Syncing { .. } => "CompletingRebalance",
            Phase::Stable => "Stable",
        }
    }

    pub fn describe(&self) -> DescribedGroup {
        let members = self.members.iter().map(|member| {
            DescribedGroupMember::default()
                .with_member_id(member.request.member_id.clone())
                .with_group_instance_id(member.request.group_instance_id.clone())
                .with_client_id(member.caller.client_id.clone())
                .with_client_host(format!("/{}", member.caller.host).into())
                .with_member_metadata(member.subscription(&self.protocol).unwrap_or_default())
                .with_member_assignment(member.assignment.clone())
        });
        DescribedGroup::default()
            .with_group_state(self.state().into())
            .with_protocol_type(self.protocol_type())
            .with_protocol_data(self.protocol.clone())
            .with_members(members.collect())
    }
}
