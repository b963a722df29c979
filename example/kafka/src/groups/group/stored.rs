//! A group as its coordinator stores it, so that the next coordinator goes on with the same members.

use std::net::Ipv4Addr;
use std::time::Instant;

use bytes::Bytes;
use kafka_protocol::messages::JoinGroupRequest;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;

use super::{Caller, Group, Member, Phase};

/// A stable or an empty group.
#[derive(Clone, prost::Message)]
pub struct StoredGroup {
    #[prost(string, tag = "1")]
    pub name: String,
    /// With 0, the group is forgotten.
    #[prost(int32, tag = "2")]
    pub generation: i32,
    #[prost(string, tag = "3")]
    protocol_type: String,
    #[prost(string, tag = "4")]
    protocol: String,
    #[prost(message, repeated, tag = "5")]
    members: Vec<StoredMember>,
}

#[derive(Clone, prost::Message)]
struct StoredMember {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(string, optional, tag = "2")]
    instance: Option<String>,
    #[prost(string, tag = "3")]
    client_id: String,
    #[prost(string, tag = "4")]
    host: String,
    #[prost(int32, tag = "5")]
    session_ms: i32,
    #[prost(int32, tag = "6")]
    rebalance_ms: i32,
    #[prost(message, repeated, tag = "7")]
    subscriptions: Vec<Subscription>,
    #[prost(bytes = "bytes", tag = "8")]
    assignment: Bytes,
}

#[derive(Clone, prost::Message)]
struct Subscription {
    #[prost(string, tag = "1")]
    protocol: String,
    #[prost(bytes = "bytes", tag = "2")]
    metadata: Bytes,
}

/// A state that has yet to be stored.
pub(super) struct Unstored {
    group: StoredGroup,
    /// The members wait for the first attempt to store it.
    is_awaited: bool,
}

impl Group {
    pub(super) fn begin_store(&mut self) {
        self.revision += 1;
        self.unstored = Some(Unstored {
            group: self.to_stored(),
            is_awaited: true,
        });
    }

    pub fn awaits_store(&self) -> bool {
        self.unstored
            .as_ref()
            .is_some_and(|unstored| unstored.is_awaited)
    }

    /// The state that has yet to be stored, with its revision.
    pub fn unstored(&self) -> Option<(u64, StoredGroup)> {
        Some((self.revision, self.unstored.as_ref()?.group.clone()))
    }

    /// Takes the end of an attempt to store a revision. Unless that `is_done`, it stays for another one.
    pub fn end_store(&mut self, revision: u64, is_done: bool) {
        if revision == self.revision {
            let rest = self.unstored.take().filter(|_| !is_done);
            self.unstored = rest.map(|unstored| Unstored {
                is_awaited: false,
                ..unstored
            });
            self.answer_members();
        }
    }

    /// The group without its name.
    fn to_stored(&self) -> StoredGroup {
        let members = self.members.iter().map(|member| {
            let request = &member.request;
            let subscriptions = request.protocols.iter().map(|offered| Subscription {
                protocol: offered.name.to_string(),
                metadata: offered.metadata.clone(),
            });
            StoredMember {
                id: request.member_id.to_string(),
                instance: request.group_instance_id.as_deref().map(str::to_owned),
                client_id: member.caller.client_id.to_string(),
                host: member.caller.host.to_string(),
                session_ms: request.session_timeout_ms,
                rebalance_ms: request.rebalance_timeout_ms,
                subscriptions: subscriptions.collect(),
                assignment: member.assignment.clone(),
            }
        });
        StoredGroup {
            name: String::new(),
            generation: self.generation,
            protocol_type: self.protocol_type().to_string(),
            protocol: self.protocol.to_string(),
            members: members.collect(),
        }
    }

    /// Each member's session begins anew.
    pub fn from_stored(stored: StoredGroup, now: Instant) -> Group {
        let members = Vec::from_iter(stored.members.into_iter().map(|member| {
            let protocols = member.subscriptions.into_iter().map(|subscription| {
                JoinGroupRequestProtocol::default()
                    .with_name(subscription.protocol.into())
                    .with_metadata(subscription.metadata)
            });
            let request = JoinGroupRequest::default()
                .with_member_id(member.id.into())
                .with_group_instance_id(member.instance.map(Into::into))
                .with_session_timeout_ms(member.session_ms)
                .with_rebalance_timeout_ms(member.rebalance_ms)
                .with_protocol_type(stored.protocol_type.clone().into())
                .with_protocols(protocols.collect());
            let caller = Caller {
                client_id: member.client_id.into(),
                host: member.host.parse().unwrap_or(Ipv4Addr::UNSPECIFIED.into()),
                version: 0,
            };
            Member {
                assignment: member.assignment,
                ..Member::new(request, caller, now)
            }
        }));
        Group {
            phase: if members.is_empty() {
                Phase::Empty { since: now }
            } else {
                Phase::Stable
            },
            generation: stored.generation,
            protocol_type: Some(stored.protocol_type.into()),
            protocol: stored.protocol.into(),
            members,
            ..Group::default()
        }
    }
}
