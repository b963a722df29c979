//! RPCs that register, list, update, shut down and remove brokers.

use super::PlacementService;
use super::admin::NodeChange;
use super::names::{named, node_id};
use super::{identity, translate};
use crate::error::{Outcome, ServiceError};
use crate::raft::Deadline;
use protocol::placement::v1::*;
use scheduler::entity::{ClusterId, Liveness, NodeKey, Run};
use scheduler::{Command, Registration, Rejection, Reply, Session, State};
use std::time::Duration;

/// Default broker weight.
const WEIGHT: u32 = 100;
/// How long a shutdown request waits for the other brokers to apply the handover. The broker retries after that.
const PROPAGATION_WAIT: Duration = Duration::from_secs(2);
/// How often their progress is polled.
const PROPAGATION_POLL_INTERVAL: Duration = Duration::from_millis(100);

impl PlacementService {
    pub(crate) async fn register_node(
        &self,
        request: RegisterNodeRequest,
        user: Option<String>,
        deadline: Deadline,
    ) -> Result<RegisterNodeResponse, ServiceError> {
        let node = node_id(request.node)?;
        let incarnation: [u8; 16] = request.incarnation[..]
            .try_into()
            .map_err(|_| ServiceError::Invalid("incarnation must be 16 bytes"))?;
        let name = named(request.cluster)?;
        let claim = identity::claim(request.directory, user.unwrap_or_default());
        if let Some(claim) = &claim {
            self.check_claim(&name, node, claim, deadline).await?;
        }
        let (cluster, is_new) = self.find_or_create_cluster(name, deadline).await?;
        let cluster_uuid = match is_new || claim.is_some() {
            true => self.ensure_uuid(cluster, deadline).await?,
            false => self
                .placement()
                .read(|it| it.cluster_uuid(cluster).to_owned()),
        };
        let registration = Registration {
            node: NodeKey { cluster, node },
            incarnation: u128::from_be_bytes(incarnation),
            alias: request.alias,
            addresses: request.addresses,
            labels: translate::labels_from(request.labels.unwrap_or_default()),
            weight: match request.weight {
                0 => WEIGHT,
                weight => weight,
            },
            caps: translate::caps_from(request.caps.unwrap_or_default()),
            clean_shutdown_of: (request.clean_shutdown_of != 0)
                .then_some(request.clean_shutdown_of),
            run: Run {
                process_id: request.process_id,
                started: request.started_ms,
                hidden: request.hidden,
                labels: None,
            },
        };
        let command = match claim.filter(|_| !cluster_uuid.is_empty()) {
            Some(claim) => Command::RegisterIdentified(claim.into(), registration),
            None => Command::RegisterNode(registration),
        };
        let placed = self.propose_placement(&command, deadline).await?;
        let Reply::Registered { epoch, liveness } = placed.reply else {
            return Err(ServiceError::unexpected_reply());
        };
        let (lease, heartbeat) = self.heartbeat_times();
        Ok(RegisterNodeResponse {
            epoch,
            state: translate::liveness(liveness).into(),
            revision: epoch,
            lease_ms: lease,
            heartbeat_ms: heartbeat,
            drift_ms: self.brokers.drift_ms,
            cluster_uuid,
        })
    }

    /// Returns a broker's cluster, creating it if necessary, and whether it was created.
    async fn find_or_create_cluster(
        &self,
        ClusterName { kind, name }: ClusterName,
        deadline: Deadline,
    ) -> Result<(ClusterId, bool), ServiceError> {
        match self.cluster_id(&kind, &name, deadline).await {
            Err(ServiceError::NotFound(_)) => {}
            found => return Ok((found?, false)),
        }
        let command = Command::CreateCluster {
            name: name.clone(),
            kind: kind.clone(),
        };
        match self.propose_placement(&command, deadline).await {
            Ok(placed) => match placed.reply {
                Reply::Cluster(id) => Ok((id, true)),
                _ => Err(ServiceError::unexpected_reply()),
            },
            // Another broker created it first.
            Err(ServiceError::Placement(Rejection::NameTaken(_))) => {
                Ok((self.cluster_id(&kind, &name, deadline).await?, false))
            }
            Err(failure) => Err(failure),
        }
    }

    pub(crate) async fn request_shutdown(
        &self,
        request: RequestShutdownRequest,
        deadline: Deadline,
    ) -> Result<RequestShutdownResponse, ServiceError> {
        let session = self.session(request.session, deadline).await?;
        let command = Command::RequestShutdown(session);
        let placed = self.propose_placement(&command, deadline).await?;
        let Reply::Shutdown { leaders, in_sync } = placed.reply else {
            return Err(ServiceError::unexpected_reply());
        };
        let is_free = leaders == 0 && in_sync == 0;
        // The command is applied. If the others' progress cannot be read now, the broker retries.
        let known = self.others_have_applied(session, placed.revision, deadline);
        let may_stop = is_free && known.await.unwrap_or(false);
        self.wait_for_placement(placed.revision, deadline).await?;
        Ok(RequestShutdownResponse {
            may_stop,
            offline_shards: self.placement().read(|it| offline_shards(it, session.node)),
            leaders_left: leaders,
            in_sync_left: in_sync,
        })
    }

    /// Whether all other serving brokers have applied `revision`. Waits briefly for them.
    async fn others_have_applied(
        &self,
        session: Session,
        revision: u64,
        deadline: Deadline,
    ) -> Result<bool, ServiceError> {
        let cluster = session.node.cluster;
        let wait_deadline = deadline.no_later_than(PROPAGATION_WAIT);
        loop {
            let contacts = self.contacts(cluster, deadline).await?;
            let lapses = self.lapses(cluster, deadline).await?;
            let all_applied = self.placement().read(|state| {
                let mut others = state.nodes(cluster).filter(|node| {
                    let serves = node.liveness == Liveness::Serving && !lapses.is_expired(node);
                    node.id != session.node.node && serves
                });
                others.all(|node| {
                    let key = NodeKey {
                        cluster,
                        node: node.id,
                    };
                    let contact = contacts.get(&(key, node.epoch));
                    contact.is_some_and(|contact| contact.heartbeat.applied_revision >= revision)
                })
            });
            if all_applied {
                return Ok(true);
            }
            let pause = tokio::time::sleep(PROPAGATION_POLL_INTERVAL);
            if wait_deadline.within(&self.raft.abort, pause).await.is_err() {
                return Ok(false);
            }
        }
    }

    pub(crate) async fn unregister_node(
        &self,
        request: UnregisterNodeRequest,
        deadline: Deadline,
    ) -> Result<UnregisterNodeResponse, ServiceError> {
        let node = node_id(request.node)?;
        let cluster = self.cluster(request.cluster, deadline).await?;
        let (node, force) = (NodeKey { cluster, node }, request.force);
        let removal = NodeChange::Remove { force };
        let placed = self.change_node(node, removal, deadline).await?;
        Ok(UnregisterNodeResponse {
            revision: placed.revision,
        })
    }

    pub(crate) async fn list_nodes(
        &self,
        request: ListNodesRequest,
        deadline: Deadline,
    ) -> Result<ListNodesResponse, ServiceError> {
        let cluster = self.cluster(request.cluster, deadline).await?;
        let contacts = self.contacts(cluster, deadline).await?;
        let lapses = self.lapses(cluster, deadline).await?;
        self.read_placement(deadline, |state| {
            let nodes = state.nodes(cluster).map(|node| {
                let key = NodeKey {
                    cluster,
                    node: node.id,
                };
                let load = state.node_load(key);
                let mut entry = Node {
                    replicas: load.replicas,
                    leaders: load.leaders,
                    lease_expired: lapses.is_expired(node),
                    fencing_frozen: lapses.is_frozen(node),
                    ..translate::node(node)
                };
                if let Some(contact) = contacts.get(&(key, node.epoch)) {
                    translate::add_contact(&mut entry, contact);
                }
                entry
            });
            ListNodesResponse {
                nodes: nodes.collect(),
                revision: state.revision(),
            }
        })
        .await
    }

    pub(crate) async fn update_node(
        &self,
        request: UpdateNodeRequest,
        deadline: Deadline,
    ) -> Result<UpdateNodeResponse, ServiceError> {
        let node = node_id(request.node)?;
        let is_described =
            request.weight.is_some() || request.labels.is_some() || request.caps.is_some();
        let is_marked = request.cordoned.is_some() || request.draining.is_some();
        if request.maintenance_ms.is_some() && (is_described || is_marked) {
            return Err(ServiceError::Invalid(
                "maintenance cannot be combined with other changes",
            ));
        }
        let cluster = self.cluster(request.cluster, deadline).await?;
        let node = NodeKey { cluster, node };
        let labels = request.labels.map(translate::labels_from);
        let caps = request.caps.map(translate::caps_from);
        // Changes that can be rejected come first, so that a rejection changes nothing.
        let changes = [
            is_described.then_some(NodeChange::Describe(request.weight, labels, caps)),
            request.maintenance_ms.map(NodeChange::Maintenance),
            request.cordoned.map(NodeChange::Cordon),
            request.draining.map(NodeChange::Drain),
        ];
        let mut revision = None;
        for change in changes.into_iter().flatten() {
            let placed = self.change_node(node, change, deadline).await;
            let placed = placed.map_err(|failure| match revision {
                Some(_) => after_partial_update(failure),
                None => failure,
            });
            revision = Some(placed?.revision);
        }
        let revision = revision.ok_or(ServiceError::Invalid("the request changes nothing"))?;
        Ok(UpdateNodeResponse { revision })
    }
}

/// The shards with a replica on a broker that have no leader.
fn offline_shards(state: &State, key: NodeKey) -> u32 {
    let offline = state.leaderless().filter(|id| {
        let is_own = state
            .group(id.group)
            .is_some_and(|it| it.cluster == key.cluster);
        is_own
            && state
                .shard(*id)
                .is_some_and(|it| it.slot(key.node).is_some())
    });
    u32::try_from(offline.count()).unwrap_or(u32::MAX)
}

/// Converts an error after a partial update, which must not be reported as "not applied".
fn after_partial_update(failure: ServiceError) -> ServiceError {
    match failure.info().outcome {
        Outcome::NotApplied => ServiceError::TimedOut(Outcome::Unknown),
        Outcome::Unknown | Outcome::Applied => failure,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partial_update_reports_an_unknown_outcome() {
        let missing = ServiceError::NotFound("there is no node 1".to_owned());
        for failure in [
            ServiceError::NoLeader,
            missing,
            ServiceError::internal("a test"),
        ] {
            assert_eq!(
                after_partial_update(failure).info().outcome,
                Outcome::Unknown
            );
        }
    }
}
