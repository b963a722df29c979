//! The syntax of a broker cluster's name, which placement and grants share.

use crate::error::ServiceError;

/// Maximum length of a cluster kind, in bytes.
const KIND_BYTES_MAX: usize = 64;

/// Validates `kind:name`. The cluster need not exist.
pub(crate) fn check_full_name(cluster: &str) -> Result<(), ServiceError> {
    let parts = cluster
        .split_once(':')
        .filter(|(_, name)| name.len() <= state::auth::NAME_BYTES_MAX);
    let (kind, name) = parts.ok_or(ServiceError::Invalid(
        "write the cluster as KIND:NAME, with a name of at most 256 bytes",
    ))?;
    check_cluster(kind, name)
}

pub(crate) fn check_cluster(kind: &str, name: &str) -> Result<(), ServiceError> {
    let plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    if !(1..=KIND_BYTES_MAX).contains(&kind.len()) || !kind.bytes().all(plain) {
        return Err(ServiceError::Invalid(
            "cluster kind must be 1 to 64 characters of a-z, 0-9 and -",
        ));
    }
    if name.is_empty() {
        return Err(ServiceError::Invalid("cluster name is required"));
    }
    Ok(())
}
