//! From the names that clients use to the ids of the model.

use crate::service::{Context, Deadline, Failure};
use protocol::placement::v1::{ClusterName, Session as WireSession};
use scheduler::entity::{ClusterId, Group, NodeId, NodeKey};
use scheduler::{Session, State};

/// Longest kind of a cluster, in bytes.
const KIND_BYTES_MAX: usize = 64;

/// A cluster that was named, and is named well.
pub(in crate::service) fn named(cluster: Option<ClusterName>) -> Result<ClusterName, Failure> {
    let cluster = cluster.ok_or(Failure::Invalid("no cluster is named"))?;
    let plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    let length = cluster.kind.len();
    if !(1..=KIND_BYTES_MAX).contains(&length) || !cluster.kind.bytes().all(plain) {
        return Err(Failure::Invalid(
            "the kind of a cluster has 1 to 64 characters of a-z, 0-9 and -",
        ));
    }
    if cluster.name.is_empty() {
        return Err(Failure::Invalid("a cluster has a name"));
    }
    Ok(cluster)
}

/// The name of a cluster, for the audit log.
pub(in crate::service) fn cluster(name: &Option<ClusterName>) -> &str {
    name.as_ref().map_or("", |name| &name.name)
}

/// The id of a broker that was named.
pub(in crate::service) fn node_id(node: u32) -> Result<NodeId, Failure> {
    match node {
        0 => Err(Failure::Invalid("the numbers of nodes begin with 1")),
        node => Ok(NodeId(node)),
    }
}

/// The id of a broker where none may be named.
pub(in crate::service) fn any_node(node: u32) -> Option<NodeId> {
    (node != 0).then_some(NodeId(node))
}

/// The group of a name.
pub(in crate::service) fn find_group<'a>(
    state: &'a State,
    cluster: ClusterId,
    name: &str,
) -> Result<&'a Group, Failure> {
    let group = state.group_named(cluster, name);
    group.ok_or_else(|| Failure::NotFound(format!("there is no group {name:?}")))
}

impl Context {
    /// The id of a cluster by its kind and name. Ids are never reused, so a member that lags is asked for others' word
    /// only when it does not know the cluster.
    ///
    /// # Errors
    /// When there is none, or when that cannot be found out in time.
    pub async fn cluster_id(
        &self,
        kind: &str,
        name: &str,
        deadline: Deadline,
    ) -> Result<ClusterId, Failure> {
        let find = |state: &State| state.cluster_named(kind, name).map(|cluster| cluster.id);
        if let Some(id) = self.placement().read(find) {
            return Ok(id);
        }
        let found = self.consult(deadline, find).await?;
        found.ok_or_else(|| Failure::NotFound(format!("there is no cluster {kind}/{name}")))
    }

    pub(in crate::service) async fn cluster(
        &self,
        cluster: Option<ClusterName>,
        deadline: Deadline,
    ) -> Result<ClusterId, Failure> {
        let ClusterName { kind, name } = named(cluster)?;
        self.cluster_id(&kind, &name, deadline).await
    }

    pub(in crate::service) async fn session(
        &self,
        session: Option<WireSession>,
        deadline: Deadline,
    ) -> Result<Session, Failure> {
        let session = session.ok_or(Failure::Invalid("no session is named"))?;
        let node = node_id(session.node)?;
        let cluster = self.cluster(session.cluster, deadline).await?;
        Ok(Session {
            node: NodeKey { cluster, node },
            epoch: session.epoch,
        })
    }
}
