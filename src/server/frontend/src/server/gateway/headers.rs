//! Maps HTTP request headers to gRPC metadata.

use crate::raft::fence;
use crate::raft::session::MIN_REVISION_METADATA;
use http::{HeaderMap, HeaderName, HeaderValue, header};

/// Headers that are forwarded unchanged.
const FORWARDED: [HeaderName; 6] = [
    HeaderName::from_static(fence::SESSION_METADATA),
    HeaderName::from_static(fence::SHARD_METADATA),
    HeaderName::from_static("grpc-timeout"),
    MIN_REVISION_METADATA,
    HeaderName::from_static("token"),
    HeaderName::from_static("hasleader"),
];

/// Headers with this prefix are forwarded without it, as in grpc-gateway.
const METADATA_PREFIX: &str = "grpc-metadata-";

/// Names that gRPC or HTTP reserve, and that a client cannot set through the prefix.
const RESERVED: [&str; 4] = ["content-type", "te", "host", "connection"];

/// Builds the headers of the gRPC request. The `authorization` header is also copied to `token`, where gRPC clients put
/// it.
pub(super) fn metadata(headers: &HeaderMap) -> HeaderMap {
    let mut metadata = HeaderMap::new();
    for (name, value) in headers {
        let renamed = name.as_str().strip_prefix(METADATA_PREFIX);
        let name = match renamed {
            Some(name) if is_allowed(name) => HeaderName::try_from(name).ok(),
            Some(_) => None,
            None => FORWARDED.contains(name).then(|| name.clone()),
        };
        if let Some(name) = name {
            metadata.append(name, value.clone());
        }
    }
    if let Some(value) = headers.get(header::AUTHORIZATION) {
        metadata.insert(header::AUTHORIZATION, value.clone());
        if !metadata.contains_key("token") {
            metadata.insert("token", strip_bearer(value));
        }
    }
    metadata.insert(
        header::CONTENT_TYPE,
        HeaderValue::from_static("application/grpc"),
    );
    metadata.insert(header::TE, HeaderValue::from_static("trailers"));
    metadata
}

fn is_allowed(name: &str) -> bool {
    !name.is_empty() && !name.starts_with("grpc-") && !RESERVED.contains(&name)
}

/// Strips the `Bearer` scheme from a token.
fn strip_bearer(value: &HeaderValue) -> HeaderValue {
    let token = value
        .to_str()
        .ok()
        .and_then(|text| text.strip_prefix("Bearer "));
    let token = token.and_then(|token| HeaderValue::try_from(token).ok());
    let mut token = token.unwrap_or_else(|| value.clone());
    token.set_sensitive(true);
    token
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::Request;
    use http::request::Parts;

    fn head(headers: &[(&'static str, &str)]) -> Parts {
        let mut request = Request::new(());
        for (name, value) in headers {
            let value = HeaderValue::try_from(*value).expect("a header");
            request.headers_mut().append(*name, value);
        }
        request.into_parts().0
    }

    #[test]
    fn only_allowed_headers_become_metadata() {
        let metadata = metadata(
            &head(&[
                ("authorization", "Bearer abc"),
                ("grpc-timeout", "1S"),
                ("min-revision", "7"),
                ("grpc-metadata-hasleader", "true"),
                ("grpc-metadata-te", "x"),
                ("grpc-metadata-grpc-encoding", "gzip"),
                ("grpc-metadata-", "x"),
                ("content-type", "text/plain"),
                ("grpc-encoding", "gzip"),
                ("x-other", "x"),
            ])
            .headers,
        );
        let mut names: Vec<(&str, &str)> = metadata
            .iter()
            .map(|(name, value)| (name.as_str(), value.to_str().expect("text")))
            .collect();
        names.sort_unstable();
        assert_eq!(
            names,
            [
                ("authorization", "Bearer abc"),
                ("content-type", "application/grpc"),
                ("grpc-timeout", "1S"),
                ("hasleader", "true"),
                ("min-revision", "7"),
                ("te", "trailers"),
                ("token", "abc"),
            ]
        );
    }
}
