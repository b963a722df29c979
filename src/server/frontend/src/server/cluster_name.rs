//! The syntax of a broker cluster's name, which placement and grants share.

use crate::error::ServiceError;

/// Validates `kind:name`. The cluster need not exist.
pub(crate) fn check_full_name(cluster: &str) -> Result<(), ServiceError> {
    let parts = cluster
        .split_once(':')
        .filter(|(_, name)| name.len() <= state_machine::auth::NAME_BYTES_MAX);
    let (kind, name) = parts.ok_or(ServiceError::Invalid(
        "write the cluster as KIND:NAME, with a name of at most 256 bytes",
    ))?;
    check_cluster(kind, name)
}

pub fn check_cluster(kind: &str, name: &str) -> Result<(), ServiceError> {
    placement_model::entity::Cluster::check_kind(kind).map_err(ServiceError::Invalid)?;
    if name.is_empty() {
        return Err(ServiceError::Invalid("cluster name is required"));
    }
    Ok(())
}
