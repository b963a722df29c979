//! etcd's membership RPCs. The rules are behind [`Admin`]; this module converts peer URLs to a member's single address
//! and maps errors to etcd's.

use super::Admin;
use super::formats::Gate;
use super::{AddMember, MemberRef, MemberRole, MemberView};
use crate::members::audit::audited;
use config::Config;
use frontend::audit::audit_change;
use frontend::error::admin::AdminError;
use frontend::error::{Outcome, ServiceError};
use frontend::raft::Deadline;
use frontend::raft::Identity;
use frontend::raft::Raft;
use frontend::raft::not_applied;
use protocol::etcdserverpb::{
    Member, MemberAddRequest, MemberAddResponse, MemberPromoteRequest, MemberPromoteResponse,
    MemberRemoveRequest, MemberRemoveResponse, MemberUpdateRequest, MemberUpdateResponse,
};
use protocol::placement::internal::v1::MemberUpdate;
use state_machine::machine;
use state_machine::members::Updated;
use std::sync::Arc;

/// Lists and changes the members.
pub struct MembersService {
    pub raft: Arc<Raft>,
    pub admin: Arc<dyn Admin>,
    pub gate: Arc<Gate>,
}

impl MembersService {
    pub fn new(raft: Arc<Raft>, admin: Arc<dyn Admin>, config: &Config) -> MembersService {
        let gate = Arc::new(Gate::new(Arc::clone(&raft), Arc::clone(&admin), config));
        MembersService { raft, admin, gate }
    }

    /// Adds a learner with an id chosen by the leader. It is promoted automatically unless the client asked for a
    /// learner.
    pub(super) async fn member_add(
        &self,
        request: MemberAddRequest,
        deadline: Deadline,
    ) -> Result<MemberAddResponse, ServiceError> {
        let peer_address = peer_address(&request.peer_ur_ls)?;
        let what = format!("add a member at {peer_address}");
        let member = AddMember {
            id: 0,
            alias: String::new(),
            peer_address,
            stays_learner: request.is_learner,
        };
        let add = || self.admin.add(member.clone());
        let added = audited(&what, self.retry_while_busy(deadline, add)).await?;
        Ok(MemberAddResponse {
            header: Some(self.raft.header(0)),
            member: Some(to_etcd_member(&self.raft.identity, added)),
            members: self.members_after(deadline).await?,
        })
    }

    /// Removes a member permanently.
    pub(super) async fn member_remove(
        &self,
        request: MemberRemoveRequest,
        deadline: Deadline,
    ) -> Result<MemberRemoveResponse, ServiceError> {
        let what = format!("remove member {}", request.id);
        // A removed member gets no further updates, so when removing itself it reads the list first.
        let known = if request.id == self.raft.identity.node_id {
            Some(self.leader_members(deadline).await?)
        } else {
            None
        };
        let remove = || self.admin.remove(MemberRef::Id(request.id));
        audited(&what, self.retry_while_busy(deadline, remove)).await?;
        let mut members = match known {
            Some(known) => known,
            None => self.members_after(deadline).await?,
        };
        members.retain(|member| member.id != request.id);
        Ok(MemberRemoveResponse {
            header: Some(self.raft.header(0)),
            members,
        })
    }

    /// Promotes a learner to voter.
    pub(super) async fn member_promote(
        &self,
        request: MemberPromoteRequest,
        deadline: Deadline,
    ) -> Result<MemberPromoteResponse, ServiceError> {
        let what = format!("promote member {}", request.id);
        let promote = || self.admin.promote(MemberRef::Id(request.id));
        audited(&what, self.retry_while_busy(deadline, promote)).await?;
        Ok(MemberPromoteResponse {
            header: Some(self.raft.header(0)),
            members: self.members_after(deadline).await?,
        })
    }

    /// Changes a member's peer address.
    pub(super) async fn member_update(
        &self,
        request: MemberUpdateRequest,
        deadline: Deadline,
    ) -> Result<MemberUpdateResponse, ServiceError> {
        let address = peer_address(&request.peer_ur_ls)?;
        let what = format!("member {} is reached at {address}", request.id);
        let update = machine::encode_update_member(MemberUpdate {
            id: request.id,
            peer_address: address.clone(),
        });
        let updating = async {
            let refused = match self.raft.propose(update, deadline).await? {
                Updated::Done => return Ok::<_, ServiceError>(()),
                Updated::NoSuchMember => AdminError::NotFound(MemberRef::Id(request.id)),
                Updated::AddressTaken => AdminError::AddressTaken { address, id: 0 },
                Updated::BadAddress | Updated::Unspecified => AdminError::BadAddress(address),
            };
            Err(refused.into())
        };
        audit_change(&what, updating).await?;
        Ok(MemberUpdateResponse {
            header: Some(self.raft.header(0)),
            members: self.members_after(deadline).await?,
        })
    }

    /// Runs `change`, retrying while another change is in progress: etcd clients expect changes to wait for each other.
    async fn retry_while_busy<T, F>(
        &self,
        deadline: Deadline,
        change: impl FnMut() -> F,
    ) -> Result<T, AdminError>
    where
        F: Future<Output = Result<T, AdminError>>,
    {
        let changing = super::changes::retry_while_busy(change);
        let changed = deadline.within(&self.raft.abort, changing).await;
        changed.unwrap_or_else(|_| Err(AdminError::Unknown("timed out".to_owned())))
    }

    /// Lists the members after a change. The change is already applied, so a failure must not be reported as "not
    /// applied".
    async fn members_after(&self, deadline: Deadline) -> Result<Vec<Member>, ServiceError> {
        let members = self.leader_members(deadline).await;
        members.map_err(|_| ServiceError::TimedOut(Outcome::Unknown))
    }

    /// Lists the members as the leader sees them; this member may not have the latest change yet.
    async fn leader_members(&self, deadline: Deadline) -> Result<Vec<Member>, ServiceError> {
        let view = deadline
            .within(&self.raft.abort, self.admin.members())
            .await;
        let view = view.map_err(not_applied)??;
        Ok(view
            .members
            .into_iter()
            .map(|view| to_etcd_member(&self.raft.identity, view))
            .collect())
    }
}

/// Extracts the address from a member's peer URL. Exactly one URL is supported.
fn peer_address(urls: &[String]) -> Result<String, ServiceError> {
    let invalid = |why: &str| ServiceError::Admin(AdminError::BadAddress(why.to_owned()));
    let [url] = urls else {
        return Err(invalid("a member must have exactly one peer URL"));
    };
    let schemes = ["http://", "https://"];
    let address = schemes.iter().find_map(|scheme| url.strip_prefix(scheme));
    let address =
        address.ok_or_else(|| invalid("a peer URL must start with http:// or https://"))?;
    config::check_reachable(address).map_err(invalid)?;
    Ok(address.to_owned())
}

fn to_etcd_member(identity: &Identity, view: MemberView) -> Member {
    Member {
        id: view.id,
        name: view.alias,
        peer_ur_ls: vec![identity.peer_url(&view.peer_address)],
        client_ur_ls: view.client_urls,
        is_learner: view.role == MemberRole::Learner,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[test]
    fn peer_url_must_be_a_single_host_and_port() {
        let read = |urls: &[&str]| {
            let urls: Vec<String> = urls.iter().map(|url| (*url).to_owned()).collect();
            peer_address(&urls)
        };
        assert_eq!(read(&["http://a:1"]).expect("good"), "a:1");
        assert_eq!(read(&["https://[::1]:2380"]).expect("good"), "[::1]:2380");
        let wrong: [&[&str]; 10] = [
            &[],
            &["http://a:1", "http://b:1"],
            &["a:1"],
            &["unix://a:1"],
            &["http://a"],
            &["http://a:1/path"],
            &["http://a:99999"],
            &["http://"],
            &["http://0.0.0.0:1"],
            &[""],
        ];
        for urls in wrong {
            let refused = read(urls).expect_err(&format!("{urls:?}"));
            assert_matches!(refused, ServiceError::Admin(AdminError::BadAddress(_)));
        }
    }
}
