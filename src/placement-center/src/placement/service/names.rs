//! Resolves the names in requests to ids.

use super::PlacementService;
use crate::error::ServiceError;
use crate::raft::Deadline;
use protocol::placement::v1::{ClusterName, Session as WireSession};
use scheduler::entity::{ClusterId, Group, NodeId, NodeKey};
use scheduler::{Session, State};

/// Maximum length of a cluster kind, in bytes.
const KIND_BYTES_MAX: usize = 64;

/// Validates a required cluster name.
pub(crate) fn named(cluster: Option<ClusterName>) -> Result<ClusterName, ServiceError> {
    let cluster = cluster.ok_or(ServiceError::Invalid("cluster is required"))?;
    let plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    let length = cluster.kind.len();
    if !(1..=KIND_BYTES_MAX).contains(&length) || !cluster.kind.bytes().all(plain) {
        return Err(ServiceError::Invalid(
            "cluster kind must be 1 to 64 characters of a-z, 0-9 and -",
        ));
    }
    if cluster.name.is_empty() {
        return Err(ServiceError::Invalid("cluster name is required"));
    }
    Ok(cluster)
}

/// The name of a cluster, for the audit log.
pub(crate) fn cluster(name: &Option<ClusterName>) -> &str {
    name.as_ref().map_or("", |name| &name.name)
}

/// Validates a required broker id.
pub(crate) fn node_id(node: u32) -> Result<NodeId, ServiceError> {
    match node {
        0 => Err(ServiceError::Invalid("node ids start at 1")),
        node => Ok(NodeId(node)),
    }
}

/// Converts an optional broker id; 0 is `None`.
pub(crate) fn any_node(node: u32) -> Option<NodeId> {
    (node != 0).then_some(NodeId(node))
}

/// Looks up a group by name.
pub(crate) fn find_group<'a>(
    state: &'a State,
    cluster: ClusterId,
    name: &str,
) -> Result<&'a Group, ServiceError> {
    let group = state.group_named(cluster, name);
    group.ok_or_else(|| ServiceError::NotFound(format!("there is no group {name:?}")))
}

impl PlacementService {
    /// Looks up a cluster id by kind and name. Ids are never reused, so a read barrier is needed only if this member
    /// does not know the cluster.
    ///
    /// # Errors
    /// The cluster does not exist, or the read barrier does not complete in time.
    pub(crate) async fn cluster_id(
        &self,
        kind: &str,
        name: &str,
        deadline: Deadline,
    ) -> Result<ClusterId, ServiceError> {
        let find = |state: &State| state.cluster_named(kind, name).map(|cluster| cluster.id);
        if let Some(id) = self.placement().read(find) {
            return Ok(id);
        }
        let found = self.read_placement(deadline, find).await?;
        found.ok_or_else(|| ServiceError::NotFound(format!("there is no cluster {kind}/{name}")))
    }

    pub(crate) async fn cluster(
        &self,
        cluster: Option<ClusterName>,
        deadline: Deadline,
    ) -> Result<ClusterId, ServiceError> {
        let ClusterName { kind, name } = named(cluster)?;
        self.cluster_id(&kind, &name, deadline).await
    }

    pub(crate) async fn session(
        &self,
        session: Option<WireSession>,
        deadline: Deadline,
    ) -> Result<Session, ServiceError> {
        let session = session.ok_or(ServiceError::Invalid("session is required"))?;
        let node = node_id(session.node)?;
        let cluster = self.cluster(session.cluster, deadline).await?;
        Ok(Session {
            node: NodeKey { cluster, node },
            epoch: session.epoch,
        })
    }
}
