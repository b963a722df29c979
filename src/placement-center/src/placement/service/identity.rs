//! The identities of clusters and data directories, and the evidence on which brokers delete replicas.

use super::PlacementService;
use super::recovery::LOGS_MAX;
use super::translate;
use crate::error::ServiceError;
use crate::raft::Deadline;
use protocol::placement::v1::*;
use scheduler::entity::{ClusterId, IdentityClaim, NodeId};
use scheduler::{Command, Rejection, State, StrayAction};
use state::placement::IDENTITY_FEATURE;
use std::time::Duration;

/// How long a request waits for the members' versions before it continues without a cluster UUID.
const VERSIONS_TIMEOUT: Duration = Duration::from_millis(400);

/// Builds a broker's identity claim; `None` if it has neither a data directory nor a login.
pub(super) fn claim(directory: Option<DataDirectory>, user: String) -> Option<IdentityClaim> {
    if directory.is_none() && user.is_empty() {
        return None;
    }
    let directory = directory.unwrap_or_default();
    Some(IdentityClaim {
        directory: directory.id,
        cluster_uuid: directory.cluster_uuid,
        last_epoch: directory.last_epoch,
        has_replicas: directory.has_replicas,
        durable: directory.durable,
        adopt: directory.adopt,
        user,
    })
}

impl PlacementService {
    /// Checks that every member can apply the commands of [`IDENTITY_FEATURE`].
    pub(crate) async fn require_identities(&self, deadline: Deadline) -> Result<(), ServiceError> {
        match self.placement().read(State::has_identities) {
            true => Ok(()),
            false => {
                self.members
                    .require_feature(IDENTITY_FEATURE, deadline)
                    .await
            }
        }
    }

    /// Returns a cluster's UUID, assigning one if every member supports that; otherwise empty.
    pub(super) async fn ensure_uuid(
        &self,
        cluster: ClusterId,
        deadline: Deadline,
    ) -> Result<String, ServiceError> {
        let known = || {
            self.placement()
                .read(|it| it.cluster_uuid(cluster).to_owned())
        };
        let supported = self.require_identities(deadline);
        let supported = deadline
            .no_later_than(VERSIONS_TIMEOUT)
            .within(&self.raft.abort, supported);
        if known().is_empty() && matches!(supported.await, Ok(Ok(()))) {
            let random = replica::peer::random().map_err(|error| ServiceError::internal(error))?;
            let uuid = format!("{:032x}", u128::from_be_bytes(random));
            let command = Command::IdentifyCluster { cluster, uuid };
            let placed = self.propose_placement(&command, deadline).await?;
            self.wait_for_placement(placed.revision, deadline).await?;
        }
        Ok(known())
    }

    /// Refuses a broker whose data belongs elsewhere, before its registration can create a cluster.
    pub(super) async fn check_claim(
        &self,
        ClusterName { kind, name }: &ClusterName,
        node: NodeId,
        claim: &IdentityClaim,
        deadline: Deadline,
    ) -> Result<(), ServiceError> {
        let find = |state: &State| state.cluster_named(kind, name).map(|cluster| cluster.id);
        let cluster = self.read_placement(deadline, find).await?;
        if let Some(cluster) = cluster.filter(|_| !claim.cluster_uuid.is_empty()) {
            // So that a refusal can name the UUID to adopt.
            self.ensure_uuid(cluster, deadline).await?;
        }
        let check = |state: &State| state.check_claim(kind, name, node, claim);
        Ok(self.placement().read(check)?)
    }

    pub(crate) async fn report_strays(
        &self,
        request: ReportStrayReplicasRequest,
        deadline: Deadline,
    ) -> Result<ReportStrayReplicasResponse, ServiceError> {
        if request.logs.len() > LOGS_MAX {
            return Err(ServiceError::Invalid("a report has at most 1000 logs"));
        }
        let session = self.session(request.node, deadline).await?;
        let (mut removed, mut shards) = (Vec::new(), Vec::new());
        let classify = |state: &State| {
            let (presented, known) = (
                &request.cluster_uuid,
                state.cluster_uuid(session.node.cluster),
            );
            // A broker that registered before its cluster had a UUID is known by its epoch.
            let is_registered = state.node(session.node).map(|it| it.epoch) == Some(session.epoch);
            if !is_registered {
                return Err(ServiceError::NotFound(
                    "this registration has ended".to_owned(),
                ));
            }
            if !presented.is_empty() && presented != known {
                let text = format!("the broker belongs to cluster {presented:?}, not to {known:?}");
                return Err(Rejection::IdentityMismatch(text).into());
            }
            for log in &request.logs {
                let id = translate::shard_id_from(log.shard)?;
                match state.classify_stray(session.node, id, log.leader_epoch.max(log.last_epoch)) {
                    StrayAction::Removed => removed.extend(log.shard),
                    StrayAction::Candidate if log.end > 0 => shards.push(id),
                    StrayAction::Candidate | StrayAction::Keep => {}
                }
            }
            Ok(())
        };
        self.read_placement(deadline, classify).await??;
        if !shards.is_empty() {
            // Only a cluster with an identity has unverified shards.
            let command = Command::ClaimReplicas { session, shards };
            self.propose_placement(&command, deadline).await?;
        }
        Ok(ReportStrayReplicasResponse { removed })
    }
}
