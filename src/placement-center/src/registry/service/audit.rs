//! Audit log descriptions of coordination requests. Names, services and fleet-wide operations are audited; locks,
//! elections and counters change too often.

use crate::audit::wording;
use crate::placement::service::names::cluster;
use protocol::placement::v1::*;

/// A request that may need an audit log entry.
pub(crate) trait Audited {
    /// Describes the change; `None` if it is not audited. Must not contain secrets.
    fn audit_text(&self) -> Option<String> {
        None
    }
}

impl Audited for AcquireRequest {
    fn audit_text(&self) -> Option<String> {
        let cluster = cluster(&self.cluster);
        let is_name = self.kind() == Kind::Name;
        is_name.then(|| format!("take name {:?} of cluster {cluster:?}", self.name))
    }
}

impl Audited for ReleaseRequest {
    fn audit_text(&self) -> Option<String> {
        let cluster = cluster(&self.cluster);
        let is_name = self.kind() == Kind::Name;
        is_name.then(|| format!("give name {:?} of cluster {cluster:?} back", self.name))
    }
}

impl Audited for RegisterInstanceRequest {
    fn audit_text(&self) -> Option<String> {
        let Instance { id, service, .. } = self.instance.as_ref()?;
        let cluster = cluster(&self.cluster);
        Some(format!(
            "register instance {id:?} of service {service:?} of cluster {cluster:?}"
        ))
    }
}

impl Audited for UnregisterInstanceRequest {
    fn audit_text(&self) -> Option<String> {
        let (id, service, cluster) = (&self.id, &self.service, cluster(&self.cluster));
        Some(format!(
            "take instance {id:?} out of service {service:?} of cluster {cluster:?}"
        ))
    }
}

impl Audited for SetServiceRequest {
    fn audit_text(&self) -> Option<String> {
        let (name, cluster) = (&self.name, cluster(&self.cluster));
        Some(format!(
            "set the checks of service {name:?} of cluster {cluster:?}"
        ))
    }
}

impl Audited for PublishRequest {
    fn audit_text(&self) -> Option<String> {
        // The payload may contain secrets.
        let (subject, cluster) = (&self.subject, cluster(&self.cluster));
        Some(format!("publish {subject:?} to cluster {cluster:?}"))
    }
}

impl Audited for StartRestartRequest {
    fn audit_text(&self) -> Option<String> {
        let (nodes, cluster) = (wording::nodes(&self.nodes), cluster(&self.cluster));
        Some(format!(
            "restart {nodes} of cluster {cluster:?}, one after the other"
        ))
    }
}

impl Audited for StopRestartRequest {
    fn audit_text(&self) -> Option<String> {
        let (id, cluster) = (self.id, cluster(&self.cluster));
        Some(format!("stop restart {id} of cluster {cluster:?}"))
    }
}

impl Audited for AddCounterRequest {}
impl Audited for AcknowledgeRequest {}
impl Audited for ListRegistryRequest {}
