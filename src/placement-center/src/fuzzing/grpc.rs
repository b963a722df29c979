//! Fuzz targets for client headers and for messages between members.

use bytes::Bytes;
use config::ClusterToken;
use frontend::lease::controller;
use frontend::raft::Deadline;
use frontend::raft::fence;
use frontend::raft::session;
use http::{HeaderMap, HeaderName, HeaderValue, header};
use state_machine::auth::Tokens;
use state_machine::placement::decode_peer_message;
use state_machine::placement::messages::{BrokerRequest, BrokerResponse};
use std::time::Duration;

/// The headers that this module tree parses.
const NAMES: [HeaderName; 5] = [
    HeaderName::from_static("token"),
    header::AUTHORIZATION,
    HeaderName::from_static(fence::SESSION_METADATA),
    session::MIN_REVISION_METADATA,
    HeaderName::from_static("grpc-timeout"),
];

/// Parses `bytes` as the value of each of these headers.
pub(crate) fn fuzz_headers(bytes: &[u8]) {
    if let Ok(text) = std::str::from_utf8(bytes) {
        drop(ClusterToken::new(text));
        assert!(
            Tokens::default().find(text).is_none(),
            "found a token that was never issued"
        );
    }
    let Ok(value) = HeaderValue::from_bytes(bytes) else {
        return;
    };
    for name in NAMES {
        let headers = HeaderMap::from_iter([(name, value.clone())]);
        frontend::auth::authenticate::fuzz_credentials(&headers);
        drop(fence::fence(&headers));
        drop(session::min_revision(&headers));
        let longest = Duration::from_secs(60);
        let deadline = Deadline::of_headers(&headers, longest);
        assert!(deadline.at() <= Deadline::after(longest).at());
    }
}

/// Decodes `bytes` as a request or response between members.
pub(crate) fn fuzz_answers(kind: u8, bytes: Bytes) {
    match kind % 4 {
        0 => admin_service::members::fuzz_admin_messages(&bytes),
        1 => drop(decode_peer_message::<BrokerRequest>(&bytes)),
        2 => drop(decode_peer_message::<BrokerResponse>(&bytes)),
        _ => {
            let count = bytes.first().copied().unwrap_or(0);
            drop(controller::decode_response(bytes, usize::from(count)));
        }
    }
}
