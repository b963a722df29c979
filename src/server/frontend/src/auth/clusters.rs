//! Grants on clusters of brokers, and closed clusters. Both go by name, so they can precede a cluster and outlast it.

use super::service::AuthService;
use crate::audit::{audit_change, wording};
use crate::error::ServiceError;
use crate::raft::Deadline;
use crate::server::cluster_name::check_full_name;
use placement_model::entity::{BrokerKey, Liveness};
use protocol::placement::internal::v1::ClusterGrant;
use protocol::placement::internal::v1::cluster_auth_change::Change;
use state_machine::auth::{
    CONSUMER_SCOPE, ClusterAccess, NAME_BYTES_MAX, State, access_name, marks,
};

impl AuthService {
    /// Replaces a role's grant on a cluster, or on what follows [`CONSUMER_SCOPE`].
    /// [`ClusterAccess::None`] revokes it.
    pub async fn grant_cluster(
        &self,
        role: String,
        cluster: String,
        access: ClusterAccess,
        deadline: Deadline,
    ) -> Result<(), ServiceError> {
        let what = format!(
            "set the access of role {role:?} to cluster {cluster:?} to {}",
            access_name(access)
        );
        let granting = async {
            let scoped = cluster.split_once(CONSUMER_SCOPE);
            check_full_name(scoped.map_or(&cluster, |(cluster, _)| cluster))?;
            if let Some((_, pattern)) = scoped
                && access != ClusterAccess::None
            {
                if access != ClusterAccess::Consume {
                    return Err(ServiceError::Invalid(
                        "only consume access can be limited to a consumer group",
                    ));
                }
                if !(1..=NAME_BYTES_MAX).contains(&pattern.len())
                    || pattern.contains(char::is_control)
                {
                    return Err(ServiceError::Invalid(
                        "write the name of a consumer group, or a prefix and *",
                    ));
                }
            }
            let grant = ClusterGrant {
                role,
                cluster,
                access: access.into(),
            };
            self.change_cluster(Change::GrantCluster(grant), deadline)
                .await
        };
        audit_change(&what, granting).await
    }

    /// Closes a cluster, or opens it to every user. Closing is refused if it locks out running brokers, unless it
    /// `is_forced`.
    pub async fn set_closed(
        &self,
        cluster: String,
        is_closed: bool,
        is_forced: bool,
        deadline: Deadline,
    ) -> Result<(), ServiceError> {
        let what = format!(
            "{} cluster {cluster:?}",
            if is_closed { "close" } else { "open" }
        );
        let changing = async {
            check_full_name(&cluster)?;
            let users = self.read_users(deadline).await?;
            if !is_closed && users.needs_grant(&cluster) {
                let mark = marks::needs_grant(&cluster);
                self.change_cluster(Change::OpenCluster(mark), deadline)
                    .await?;
            }
            if !is_closed && !self.exists(&cluster) {
                let mark = marks::starts_open(&cluster);
                self.change_cluster(Change::CloseCluster(mark), deadline)
                    .await?;
            }
            if users.is_closed(&cluster) == is_closed {
                return Ok(());
            }
            if is_closed && !is_forced {
                self.raft
                    .published
                    .placement
                    .read(|state| check_closing(state, &users, &cluster))
                    .map_err(|message| ServiceError::Unclear {
                        message,
                        hint: "to close it anyway, use force".to_owned(),
                    })?;
            }
            let change = if is_closed {
                Change::CloseCluster(cluster)
            } else {
                Change::OpenCluster(cluster)
            };
            self.change_cluster(change, deadline).await
        };
        audit_change(&what, changing).await
    }

    fn exists(&self, cluster: &str) -> bool {
        let (kind, name) = cluster.split_once(':').unwrap_or_default();
        self.raft
            .published
            .placement
            .read(|state| state.cluster_named(kind, name).is_some())
    }

    async fn change_cluster(&self, change: Change, deadline: Deadline) -> Result<(), ServiceError> {
        self.propose_everywhere(
            state_machine::machine::encode_cluster_change(change),
            deadline,
        )
        .await
    }
}

/// Says why closing a cluster is probably a mistake.
fn check_closing(state: &placement_model::State, users: &State, name: &str) -> Result<(), String> {
    let Some(cluster) = name
        .split_once(':')
        .and_then(|(kind, name)| state.cluster_named(kind, name))
    else {
        let is_granted = users
            .roles()
            .flat_map(|role| users.grants(role))
            .any(|(granted, _)| granted.split(CONSUMER_SCOPE).next() == Some(name));
        return is_granted.then_some(()).ok_or_else(|| {
            format!("cluster {name:?} neither exists nor has a grant; check the name")
        });
    };
    let running = state
        .brokers(cluster.id)
        .filter(|broker| matches!(broker.liveness, Liveness::Registered | Liveness::Serving));
    let locked_out = running.filter(|broker| {
        let identity = state.broker_identity(BrokerKey {
            cluster: cluster.id,
            node: broker.id,
        });
        let user = identity.and_then(|identity| users.user(&identity.user));
        user.is_none_or(|user| user.access_to(Some(name), true) < ClusterAccess::Broker)
    });
    let locked_out: Vec<u32> = locked_out.map(|broker| broker.id.0).collect();
    if locked_out.is_empty() {
        return Ok(());
    }
    let brokers = wording::value(&locked_out);
    Err(format!(
        "the running brokers {brokers} would be locked out; grant their users broker access"
    ))
}
