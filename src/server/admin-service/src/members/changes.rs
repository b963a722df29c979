//! Administrative requests that run on the leader: membership changes, leadership transfer and restart checks. On a
//! follower they return `NotLeader`.

use super::cluster::RETRY_DELAY;
use super::wire::Response;
use super::{AddMember, Cluster, MemberRef, RestartCheck};
use bytes::Bytes;
use consensus::{ChangeError, ChangeRefused, MemberChange, TransferError};
use frontend::error::admin::AdminError;
use futures::future::join_all;
use prost::Message;
use protocol::placement::internal::v1::MembershipContext;
use state_machine::integrity::Alarm;
use state_machine::members::MemberRecord;
use std::collections::BTreeMap;
use tokio::time::{Instant, timeout_at};

/// Maximum lag, in entries, of a voter that counts towards the quorum during another member's restart.
const RESTART_LAG_MAX: u64 = 1000;
/// Ticks without a message after which a voter counts as unresponsive.
const UNRESPONSIVE_TICKS_MAX: u64 = 10;
/// Heartbeat intervals for which a successor may still take over after its transfer has timed out.
const LATE_TRANSFER_HEARTBEATS: u32 = 15;

/// Converts a rejected configuration change to an admin error.
fn admin_error(refused: ChangeRefused) -> AdminError {
    match refused {
        ChangeRefused::Behind(id) => AdminError::Behind(id),
        ChangeRefused::Unknown(id) => AdminError::NotFound(MemberRef::Id(id)),
        ChangeRefused::QuorumAtRisk { .. } | ChangeRefused::LastVoter => {
            AdminError::QuorumAtRisk(refused.to_string())
        }
        other => AdminError::Refused(other.to_string()),
    }
}

/// Repeats `change` while another change is in progress. The caller limits the time.
pub(super) async fn retry_while_busy<T, F>(mut change: impl FnMut() -> F) -> Result<T, AdminError>
where
    F: Future<Output = Result<T, AdminError>>,
{
    loop {
        match change().await {
            Err(AdminError::Busy) => tokio::time::sleep(RETRY_DELAY).await,
            ended => return ended,
        }
    }
}

impl Cluster {
    /// Proposes a membership change and waits until it is applied.
    async fn change(
        &self,
        change: MemberChange,
        context: MembershipContext,
        deadline: Instant,
    ) -> Result<Option<Response>, AdminError> {
        let context = Bytes::from(context.encode_to_vec());
        let changing = self.handle.change_members(vec![change], context);
        match timeout_at(deadline, changing).await {
            Ok(Ok(_)) => Ok(None),
            Ok(Err(ChangeError::Refused(ChangeRefused::NotLeader { .. })))
            | Ok(Err(ChangeError::Superseded { .. })) => Ok(Some(Response::NotLeader)),
            Ok(Err(ChangeError::Refused(ChangeRefused::Leads))) => {
                // The next leader makes the change. After a failed transfer the caller's retry starts another.
                match timeout_at(deadline, self.handle.transfer_leader(None)).await {
                    Ok(Err(error @ TransferError::NoSuccessor)) => Err(AdminError::QuorumAtRisk(
                        format!("the leader cannot transfer leadership: {error}"),
                    )),
                    _ => Ok(Some(Response::NotLeader)),
                }
            }
            Ok(Err(ChangeError::Refused(ChangeRefused::Pending)))
            | Ok(Err(ChangeError::Overloaded)) => Err(AdminError::Busy),
            Ok(Err(ChangeError::Refused(refused))) => Err(admin_error(refused)),
            Ok(Err(error @ (ChangeError::OutcomeUnknown | ChangeError::Stopping))) => {
                Err(AdminError::Unknown(error.to_string()))
            }
            Err(_) => Err(AdminError::Unknown(
                "the membership change timed out".to_owned(),
            )),
        }
    }

    pub(super) async fn add_as_leader(
        &self,
        member: AddMember,
        deadline: Instant,
    ) -> Result<Response, AdminError> {
        self.check_admission()?;
        let refused = |text: String| Err(AdminError::Refused(text));
        let members = self.members();
        if let Err(reason) = config::check_reachable(&member.peer_address) {
            return Err(AdminError::BadAddress(format!(
                "{} is not a valid peer address: {reason}",
                member.peer_address
            )));
        }
        let id = match member.id {
            0 => self.free_id()?,
            id => id,
        };
        if !member.alias.is_empty()
            && let Err(reason) = config::check_alias(&member.alias)
        {
            return refused(format!(
                "{} is not a valid member alias: {reason}",
                member.alias
            ));
        }
        if members.was_removed(id) {
            return refused(format!(
                "id {id} belonged to a removed member; choose another"
            ));
        }
        if let Some(known) = members.get(id) {
            // A retry by the same server after a lost response.
            if known.peer_address == member.peer_address && known.instance.is_empty() {
                return Ok(Response::Member(self.view_of(id)));
            }
            return refused(format!("id {id} belongs to a member; choose another"));
        }
        let same_address = members
            .iter()
            .find(|known| known.peer_address == member.peer_address);
        if let Some(known) = same_address {
            return Err(AdminError::AddressTaken {
                address: member.peer_address,
                id: known.id,
            });
        }
        // An alias is only a convenience, so a duplicate does not prevent a join.
        let alias = match members.named(&member.alias) {
            Some(_) => String::new(),
            None => member.alias,
        };
        let context = MembershipContext {
            added: Some(MemberRecord {
                id,
                alias,
                peer_address: member.peer_address,
                stays_learner: member.stays_learner,
                ..MemberRecord::default()
            }),
            ..MembershipContext::default()
        };
        let change = MemberChange::AddLearner(id);
        let redirect = self.change(change, context, deadline).await?;
        Ok(redirect.unwrap_or_else(|| Response::Member(self.view_of(id))))
    }

    /// One more than the highest member id ever used.
    fn free_id(&self) -> Result<u64, AdminError> {
        let status = self.handle.status();
        let members = self.members();
        let now = status.voters.iter().chain(&status.learners).copied();
        let used = now.chain(members.ids_used()).max().unwrap_or(0);
        // Larger ids overflow the signed integers of some clients.
        if used < i64::MAX as u64 {
            Ok(used + 1)
        } else {
            Err(AdminError::Refused("no member id is left".to_owned()))
        }
    }

    pub(super) async fn remove_as_leader(
        &self,
        member: &MemberRef,
        deadline: Instant,
    ) -> Result<Response, AdminError> {
        let id = self.id_of(member)?;
        let context = MembershipContext {
            removed: id,
            ..MembershipContext::default()
        };
        let redirect = self
            .change(MemberChange::Remove(id), context, deadline)
            .await?;
        Ok(redirect.unwrap_or(Response::Done))
    }

    pub(super) async fn promote_as_leader(
        &self,
        member: &MemberRef,
        deadline: Instant,
    ) -> Result<Response, AdminError> {
        let id = self.id_of(member)?;
        if self.handle.status().voters.contains(&id) {
            return Err(AdminError::NotLearner(id));
        }
        if !self.members().knows_directory_of(id) {
            return Err(AdminError::Behind(id));
        }
        let context = MembershipContext {
            promoted: id,
            ..MembershipContext::default()
        };
        let redirect = self
            .change(MemberChange::AddVoter(id), context, deadline)
            .await?;
        Ok(redirect.unwrap_or_else(|| Response::Member(self.view_of(id))))
    }

    pub(super) async fn demote_as_leader(
        &self,
        member: &MemberRef,
        deadline: Instant,
    ) -> Result<Response, AdminError> {
        let id = self.id_of(member)?;
        let context = MembershipContext {
            demoted: id,
            ..MembershipContext::default()
        };
        let redirect = self
            .change(MemberChange::Demote(id), context, deadline)
            .await?;
        Ok(redirect.unwrap_or_else(|| Response::Member(self.view_of(id))))
    }

    pub(super) async fn transfer_as_leader(
        &self,
        to: Option<&MemberRef>,
        deadline: Instant,
    ) -> Result<Response, AdminError> {
        let to = to.map(|member| self.id_of(member)).transpose()?;
        if to == Some(self.node_id) {
            return Ok(Response::Leader(self.node_id));
        }
        match timeout_at(deadline, self.handle.transfer_leader(to)).await {
            Ok(Ok(leader)) => Ok(Response::Leader(leader)),
            Ok(Err(TransferError::NotLeader { .. })) => Ok(Response::NotLeader),
            Ok(Err(TransferError::CannotLead(id))) => Err(AdminError::CannotLead(id)),
            Ok(Err(TransferError::TimedOut(id))) if self.leads_soon(id, deadline).await => {
                Ok(Response::Leader(id))
            }
            Ok(Err(error)) => Err(AdminError::Refused(error.to_string())),
            Err(_) => Err(AdminError::Unknown(
                "the leadership transfer timed out".to_owned(),
            )),
        }
    }

    /// Whether a member takes over after its transfer has timed out, as it does behind a slow link.
    async fn leads_soon(&self, id: u64, deadline: Instant) -> bool {
        let leading = async {
            while self.handle.status().leader != Some(id) {
                tokio::time::sleep(RETRY_DELAY).await;
            }
        };
        let soon = Instant::now() + self.heartbeat * LATE_TRANSFER_HEARTBEATS;
        timeout_at(deadline.min(soon), leading).await.is_ok()
    }

    /// The voters other than `except` that answer a request now, each with its stall if it has one.
    async fn answering_voters(&self, except: u64) -> BTreeMap<u64, Option<String>> {
        let mut voters = self.handle.status().voters.clone();
        voters.retain(|voter| *voter != except);
        let answers = voters
            .into_iter()
            .map(|voter| async move { Some((voter, self.status_of(voter).await.ok()?.stall)) });
        join_all(answers).await.into_iter().flatten().collect()
    }

    /// Checks that an up-to-date quorum remains while a member is down.
    pub(super) async fn check_as_leader(
        &self,
        member: &MemberRef,
    ) -> Result<RestartCheck, AdminError> {
        let id = self.id_of(member)?;
        // A member that has just stopped has not been silent for long enough to be missed.
        let answering = self.answering_voters(id).await;
        let status = self.handle.status();
        let mut reasons = Vec::new();
        let mut healthy = 0;
        for voter in status.voters.iter().filter(|voter| **voter != id) {
            let progress = status.progress.iter().find(|peer| peer.node_id == *voter);
            let is_unresponsive = progress.is_none_or(|peer| {
                peer.silent_ticks
                    .is_none_or(|ticks| ticks > UNRESPONSIVE_TICKS_MAX)
            });
            let lag = progress.map_or(0, |peer| status.last_index.saturating_sub(peer.matched));
            if *voter != self.node_id && (is_unresponsive || !answering.contains_key(voter)) {
                reasons.push(format!("member {voter} is unresponsive"));
            } else if let Some(Some(stall)) = answering.get(voter) {
                reasons.push(format!("member {voter} is stuck: {stall}"));
            } else if self.published.integrity.is_active(Alarm::corrupt(*voter)) {
                reasons.push(format!("member {voter} is corrupt"));
            } else if lag > RESTART_LAG_MAX {
                reasons.push(format!("member {voter} lags by {lag} entries"));
            } else if progress.is_some_and(|peer| peer.needs_snapshot(status.first_index)) {
                reasons.push(format!("member {voter} needs a snapshot"));
            } else {
                healthy += 1;
            }
        }
        let quorum = status.voters.len() / 2 + 1;
        let votes = status.voters.contains(&id);
        let may_restart = !votes || healthy >= quorum;
        if !may_restart {
            reasons.push(format!(
                "without member {id}, {healthy} of {} voters would be left, and {quorum} are \
                 needed",
                status.voters.len()
            ));
        }
        if !status.outgoing.is_empty() {
            reasons.push("a membership change is in progress".to_owned());
        }
        Ok(RestartCheck {
            member: id,
            may_restart: may_restart && status.outgoing.is_empty(),
            reasons,
        })
    }
}
