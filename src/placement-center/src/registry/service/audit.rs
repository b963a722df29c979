//! Audit log descriptions of coordination requests. Names, services and fleet-wide operations are audited; locks,
//! elections and counters change too often. A description must not contain secrets.

use crate::audit::wording;
use crate::placement::service::names::cluster;
use protocol::placement::v1::*;

pub(crate) fn acquire(request: &AcquireRequest) -> Option<String> {
    let cluster = cluster(&request.cluster);
    let is_name = request.kind() == Kind::Name;
    is_name.then(|| format!("take name {:?} of cluster {cluster:?}", request.name))
}

pub(crate) fn release(request: &ReleaseRequest) -> Option<String> {
    let cluster = cluster(&request.cluster);
    let is_name = request.kind() == Kind::Name;
    is_name.then(|| format!("give name {:?} of cluster {cluster:?} back", request.name))
}

pub(crate) fn register_instance(request: &RegisterInstanceRequest) -> Option<String> {
    let Instance { id, service, .. } = request.instance.as_ref()?;
    let cluster = cluster(&request.cluster);
    Some(format!(
        "register instance {id:?} of service {service:?} of cluster {cluster:?}"
    ))
}

pub(crate) fn unregister_instance(request: &UnregisterInstanceRequest) -> String {
    let (id, service, cluster) = (&request.id, &request.service, cluster(&request.cluster));
    format!("take instance {id:?} out of service {service:?} of cluster {cluster:?}")
}

pub(crate) fn set_service(request: &SetServiceRequest) -> String {
    let (name, cluster) = (&request.name, cluster(&request.cluster));
    format!("set the checks of service {name:?} of cluster {cluster:?}")
}

pub(crate) fn publish(request: &PublishRequest) -> String {
    // The payload may contain secrets.
    let (subject, cluster) = (&request.subject, cluster(&request.cluster));
    format!("publish {subject:?} to cluster {cluster:?}")
}

pub(crate) fn start_restart(request: &StartRestartRequest) -> String {
    let (nodes, cluster) = (wording::nodes(&request.nodes), cluster(&request.cluster));
    format!("restart {nodes} of cluster {cluster:?}, one after the other")
}

pub(crate) fn stop_restart(request: &StopRestartRequest) -> String {
    let (id, cluster) = (request.id, cluster(&request.cluster));
    format!("stop restart {id} of cluster {cluster:?}")
}
