//! Administrative requests and responses between members. They are JSON, because they are rare and are read in traces.
//! A member replies to an unknown request with an empty body, which the sender reports as an error.

use super::{AddMember, MemberRef, MemberView, MembersView, NodeStatus, RestartCheck};
use bytes::Bytes;
use frontend::audit::AuditEntry;
use frontend::error::admin::AdminError;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Request {
    Status,
    Audit(usize),
    Members,
    Add(AddMember),
    Remove(MemberRef),
    Promote(MemberRef),
    Demote(MemberRef),
    Transfer(Option<MemberRef>),
    Check(MemberRef),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Response {
    Status(NodeStatus),
    Audit(Result<Vec<AuditEntry>, String>),
    Members(MembersView),
    Member(MemberView),
    Leader(u64),
    Check(RestartCheck),
    Done,
    /// The member is not the leader and did nothing.
    NotLeader,
    Error(AdminError),
}

impl Request {
    pub(super) fn encode(&self) -> Bytes {
        serde_json::to_vec(self)
            .expect("plain data serializes to JSON")
            .into()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Request> {
        serde_json::from_slice(bytes).ok()
    }
}

impl Response {
    pub(super) fn encode(&self) -> Bytes {
        serde_json::to_vec(self)
            .expect("plain data serializes to JSON")
            .into()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Response> {
        serde_json::from_slice(bytes).ok()
    }
}

/// Fuzz target: whatever decodes as a request or response must survive a round trip.
pub fn fuzz_admin_messages(bytes: &[u8]) {
    if let Some(request) = Request::decode(bytes) {
        assert!(Request::decode(&request.encode()).is_some());
    }
    if let Some(response) = Response::decode(bytes) {
        assert!(Response::decode(&response.encode()).is_some());
    }
}
