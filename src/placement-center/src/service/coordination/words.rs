//! What the audit log says of requests: of names, groups, services, and whatever concerns a whole fleet. Locks, leads
//! and counters change too often to be written down.

use crate::admin::wording;
use crate::service::placement::names::cluster;
use protocol::placement::v1::*;

/// A request, for the audit log.
pub(super) trait Change {
    /// What it is to change; none: nothing that is written down. No secret may be in it.
    fn words(&self) -> Option<String> {
        None
    }
}

impl Change for AcquireRequest {
    fn words(&self) -> Option<String> {
        let cluster = cluster(&self.cluster);
        let is_name = self.kind() == Kind::Name;
        is_name.then(|| format!("take name {:?} of cluster {cluster:?}", self.name))
    }
}

impl Change for ReleaseRequest {
    fn words(&self) -> Option<String> {
        let cluster = cluster(&self.cluster);
        let is_name = self.kind() == Kind::Name;
        is_name.then(|| format!("give name {:?} of cluster {cluster:?} back", self.name))
    }
}

impl Change for RegisterInstanceRequest {
    fn words(&self) -> Option<String> {
        let Instance { id, service, .. } = self.instance.as_ref()?;
        let cluster = cluster(&self.cluster);
        Some(format!(
            "register instance {id:?} of service {service:?} of cluster {cluster:?}"
        ))
    }
}

impl Change for UnregisterInstanceRequest {
    fn words(&self) -> Option<String> {
        let (id, service, cluster) = (&self.id, &self.service, cluster(&self.cluster));
        Some(format!(
            "take instance {id:?} out of service {service:?} of cluster {cluster:?}"
        ))
    }
}

impl Change for SetServiceRequest {
    fn words(&self) -> Option<String> {
        let (name, cluster) = (&self.name, cluster(&self.cluster));
        Some(format!(
            "set the checks of service {name:?} of cluster {cluster:?}"
        ))
    }
}

impl Change for PublishRequest {
    fn words(&self) -> Option<String> {
        // What it says may be a secret of the brokers.
        let (subject, cluster) = (&self.subject, cluster(&self.cluster));
        Some(format!("publish {subject:?} to cluster {cluster:?}"))
    }
}

impl Change for StartRestartRequest {
    fn words(&self) -> Option<String> {
        let (nodes, cluster) = (wording::nodes(&self.nodes), cluster(&self.cluster));
        Some(format!(
            "restart {nodes} of cluster {cluster:?}, one after the other"
        ))
    }
}

impl Change for StopRestartRequest {
    fn words(&self) -> Option<String> {
        let (id, cluster) = (self.id, cluster(&self.cluster));
        Some(format!("stop restart {id} of cluster {cluster:?}"))
    }
}

impl Change for AddCounterRequest {}
impl Change for AcknowledgeRequest {}
impl Change for ListRegistryRequest {}
