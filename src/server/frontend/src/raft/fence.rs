//! Fenced writes, with which a broker that was deposed without noticing cannot overwrite its successor's data. The
//! fence belongs to the [`Caller`], so it covers every path by which a request can write.

use super::Caller;
use crate::error::ServiceError;
use bytes::Bytes;
use http::{HeaderMap, HeaderName};
use percent_encoding::percent_decode_str;
pub use protocol::metadata::SESSION_METADATA;
pub use protocol::metadata::SHARD_METADATA;
use protocol::placement::internal::v1::{Fence, ShardFence};
use state_machine::machine::fence::{Subject, attach};

static SESSION: HeaderName = HeaderName::from_static(SESSION_METADATA);
static SHARD: HeaderName = HeaderName::from_static(SHARD_METADATA);

/// The error for a request that cannot honor a fence on a shard.
pub const NOT_FOR_ADMINISTRATION: ServiceError = ServiceError::Invalid(
    "placement-shard fences only writes of keys, leases and registry entries, and stores of offsets",
);

/// Whether a request has a header of a fence, valid or not.
pub fn is_requested(headers: &HeaderMap) -> bool {
    headers.contains_key(&SESSION) || headers.contains_key(&SHARD)
}

/// Returns what a request's writes are conditional on, if anything.
///
/// # Errors
/// [`ServiceError::Invalid`] if a header is malformed or repeated with another value.
pub fn fence(headers: &HeaderMap) -> Result<Option<Fence>, ServiceError> {
    if !is_requested(headers) {
        return Ok(None);
    }
    let text = |name: &HeaderName| {
        let mut values = headers.get_all(name).iter();
        let first = values.next()?;
        std::str::from_utf8(first.as_bytes())
            .ok()
            .filter(|_| values.all(|other| other == first))
    };
    let mut fence = text(&SESSION).and_then(parse).ok_or(ServiceError::Invalid(
        "placement-session must be kind/cluster/node/epoch",
    ))?;
    if headers.contains_key(&SHARD) {
        let wanted = ServiceError::Invalid("placement-shard must be group/number/leader_epoch");
        fence.shard = Some(text(&SHARD).and_then(parse_shard).ok_or(wanted)?);
    }
    Ok(Some(fence))
}

/// Attaches the caller's fence, if it has one, to a put, delete or transaction.
pub(crate) fn on_keys(command: Bytes) -> Result<Bytes, ServiceError> {
    match Caller::current().as_ref().map(|caller| &caller.fence) {
        Some(Ok(Some(fence))) => Ok(attach(&command, fence)),
        Some(Err(malformed)) => Err(malformed.clone()),
        Some(Ok(None)) | None => Ok(command),
    }
}

/// Subjects any command to the caller's fence.
pub(super) fn fenced(command: Bytes) -> Result<Bytes, ServiceError> {
    let caller = Caller::current();
    let is_covered = || matches!(Subject::of(&command), Subject::Keys | Subject::OtherData);
    let fence = match caller.as_ref().map(|caller| &caller.fence) {
        Some(Ok(Some(fence))) => fence,
        Some(Err(malformed)) if is_covered() => return Err(malformed.clone()),
        _ => return Ok(command),
    };
    match Subject::of(&command) {
        Subject::Administration if fence.shard.is_some() => Err(NOT_FOR_ADMINISTRATION),
        // A broker that sends its session with every call must be able to register again.
        Subject::Administration | Subject::NewLease => Ok(command),
        Subject::Keys | Subject::OtherData => Ok(attach(&command, fence)),
    }
}

fn parse_shard(text: &str) -> Option<ShardFence> {
    let (rest, leader_epoch) = text.rsplit_once('/')?;
    let (group, number) = rest.rsplit_once('/')?;
    Some(ShardFence {
        group: percent_decode_str(group).decode_utf8().ok()?.into_owned(),
        number: number.parse().ok()?,
        leader_epoch: leader_epoch.parse().ok()?,
    })
}

/// Parses from both ends, because a cluster name may contain slashes.
fn parse(text: &str) -> Option<Fence> {
    let encoded = text.strip_prefix('/');
    let decoded = |part: &str| match encoded {
        Some(_) => Some(percent_decode_str(part).decode_utf8().ok()?.into_owned()),
        None => Some(part.to_owned()),
    };
    let (kind, rest) = encoded.unwrap_or(text).split_once('/')?;
    let (rest, epoch) = rest.rsplit_once('/')?;
    let (name, node) = rest.rsplit_once('/')?;
    Some(Fence {
        kind: decoded(kind)?,
        cluster: decoded(name)?,
        node: node.parse().ok()?,
        epoch: epoch.parse().ok()?,
        shard: None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::HeaderValue;

    fn parse_header(value: &str) -> Result<Option<Fence>, ServiceError> {
        let mut headers = HeaderMap::new();
        let value = HeaderValue::try_from(value).expect("a header");
        headers.insert(SESSION_METADATA, value);
        fence(&headers)
    }

    #[test]
    fn session_header_has_four_parts() {
        assert_eq!(fence(&HeaderMap::new()), Ok(None));
        let found = parse_header("mqtt/eu/west/7/42")
            .expect("valid")
            .expect("given");
        assert_eq!(
            (found.kind.as_str(), found.cluster.as_str()),
            ("mqtt", "eu/west")
        );
        assert_eq!((found.node, found.epoch), (7, 42));
        for wrong in ["", "mqtt", "mqtt/eu/7", "mqtt/eu/7/x", "mqtt/eu/-7/42"] {
            assert!(
                matches!(parse_header(wrong), Err(ServiceError::Invalid(_))),
                "{wrong:?}"
            );
        }
    }
}
