//! A broker belongs to the user that registered it. Only that user and the cluster's administrators act in its name,
//! and the other brokers trust it only while that user may run brokers and its certificate is not revoked.

use crate::Result;
use crate::names::full_name;
use crate::store::Store;
use frontend::error::ServiceError;
use frontend::raft::Caller;
use placement_model::entity::{Broker, BrokerKey, ClusterId, Liveness};
use placement_model::{Session, State};
use state_machine::auth::{self, ClusterAccess};

/// Whether the user with this `name` exists, and may run brokers in `cluster`.
fn may_run_brokers(users: &auth::State, name: &str, cluster: &str) -> bool {
    let user = users.user(name);
    user.is_some_and(|user| users.access(user, cluster) >= ClusterAccess::Broker)
}

/// Whether a broker's peer key depends on its user's access. That of a serving broker does not: its heartbeats are
/// accepted, perhaps under another user, or else it is fenced when its lease ends.
pub fn has_revocable_key(broker: &Broker) -> bool {
    !broker.peer_key.is_empty() && broker.liveness != Liveness::Serving
}

/// Whether the other brokers are to refuse a broker's peer key, because it has lost the access to the cluster.
pub fn is_key_revoked(state: &State, users: &auth::State, key: BrokerKey) -> bool {
    let cluster = state.cluster(key.cluster);
    let Some(cluster) = cluster.filter(|_| state.broker(key).is_some_and(has_revocable_key)) else {
        return false;
    };
    let cluster = full_name(cluster);
    let owner = state.broker_identity(key).map(|identity| &identity.user);
    let owner = owner.filter(|name| users.is_enabled() && !name.is_empty());
    owner.is_some_and(|name| !may_run_brokers(users, name, &cluster))
        || users.is_certificate_revoked(&cluster, key.node.0)
}

impl Store<'_> {
    /// Checks that the caller may act for a registration.
    pub async fn authorize_session(self, session: Session) -> Result<()> {
        if !self.raft.auth().is_enforced() {
            return Ok(());
        }
        let is_admitted = self.local().read(|state| {
            let is_current = state
                .broker(session.node)
                .is_some_and(|broker| broker.epoch >= session.epoch);
            is_current && self.check_user(state, session.node).is_ok()
        });
        // This member may not have applied the registration or a grant yet.
        if !is_admitted && Caller::user().is_some() {
            self.read(|state| self.check_user(state, session.node))
                .await?;
        }
        Ok(())
    }

    /// Records the caller's certificate as that of a broker with a peer key, so that its revocation locks the broker
    /// out. A failure is repeated with the broker's next heartbeat stream.
    pub async fn note_certificate(self, session: Session) {
        let key = session.node;
        let cluster = self.local().read(|state| {
            let broker = state
                .broker(key)
                .filter(|broker| broker.epoch == session.epoch)?;
            state
                .cluster(key.cluster)
                .filter(|_| !broker.peer_key.is_empty())
                .map(full_name)
        });
        let Some((cluster, caller)) = cluster.zip(Caller::current()) else {
            return;
        };
        let id = caller.client.certificate_id.as_deref();
        let noting =
            self.raft
                .note_certificate((&cluster, key.node.0), id, self.briefly().deadline);
        if let Err(error) = Box::pin(noting).await {
            log::warn!(
                "cannot record the certificate of broker {} of {cluster}: {error}",
                key.node
            );
        }
    }

    /// Checks that the caller may register a broker. A broker that is down can come back under another user if it
    /// presents its data directory; one without a directory must have stopped cleanly.
    pub(crate) fn authorize_registration(self, key: BrokerKey, directory: &str) -> Result<()> {
        self.local().read(|state| {
            let is_released = state
                .broker(key)
                .zip(state.broker_identity(key))
                .is_some_and(|(broker, identity)| {
                    let is_down = broker.stopping
                        || broker.liveness == Liveness::Fenced && !directory.is_empty();
                    is_down && identity.directory == directory
                });
            if is_released {
                Ok(())
            } else {
                self.check_user(state, key)
            }
        })
    }

    /// Checks that the caller may give the brokers' existing data to a new group.
    pub(crate) fn authorize_takeover(self, cluster: ClusterId) -> Result<()> {
        let name = self
            .local()
            .read(|state| state.cluster(cluster).map(full_name));
        if Caller::current_access(&name.unwrap_or_default())? < ClusterAccess::Admin {
            return Err(ServiceError::Denied(
                "adopting or recovering data needs admin access".to_owned(),
            ));
        }
        Ok(())
    }

    fn check_user(self, state: &State, key: BrokerKey) -> Result<()> {
        let (Some(user), Some(identity), Some(cluster)) = (
            Caller::user(),
            state.broker_identity(key),
            state.cluster(key.cluster),
        ) else {
            return Ok(());
        };
        if identity.user == user {
            return Ok(());
        }
        let cluster = full_name(cluster);
        let users = self.raft.users()?;
        // The brokers of a user that was deleted or has lost its access are free to be taken over.
        let is_owned = may_run_brokers(&users, &identity.user, &cluster);
        if is_owned && Caller::current_access(&cluster)? < ClusterAccess::Admin {
            return Err(ServiceError::Denied(format!(
                "broker {} of cluster {cluster:?} belongs to user {:?}",
                key.node, identity.user
            )));
        }
        Ok(())
    }
}
