//! Fenced writes, which apply only while the sending broker's session is serving. A broker that was fenced without
//! noticing then cannot overwrite its successor's data.

use crate::error::ServiceError;
use http::HeaderMap;
use protocol::placement::internal::v1::Fence;

/// Metadata key and HTTP header for a broker session: `kind/cluster/node/epoch`.
pub const SESSION_METADATA: &str = "placement-session";

/// Returns the session that a write is conditional on, if any.
///
/// # Errors
/// [`ServiceError::Invalid`] if the header is malformed.
pub fn fence(headers: &HeaderMap) -> Result<Option<Fence>, ServiceError> {
    let Some(value) = headers.get(SESSION_METADATA) else {
        return Ok(None);
    };
    let session = value.to_str().ok().and_then(parse);
    let wanted = "placement-session must be kind/cluster/node/epoch";
    session.map(Some).ok_or(ServiceError::Invalid(wanted))
}

/// Parses from both ends, because a cluster name may contain slashes.
fn parse(text: &str) -> Option<Fence> {
    let (kind, rest) = text.split_once('/')?;
    let (rest, epoch) = rest.rsplit_once('/')?;
    let (name, node) = rest.rsplit_once('/')?;
    Some(Fence {
        kind: kind.to_owned(),
        cluster: name.to_owned(),
        node: node.parse().ok()?,
        epoch: epoch.parse().ok()?,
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
