//! HTTP representations of keys and values: JSON, raw bytes and pagination links.

use super::REVISION;
use crate::kv::native::item;
use crate::lease::http::shown;
use crate::server::http::decode::Query;
use crate::server::http::error::ApiError;
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderName, HeaderValue, StatusCode, header};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use protocol::mvccpb;
use protocol::placement::v1::{
    Consistency, CountResponse, Item, Label, ListPrefixRequest, item::Deadline,
};
use rest_types::key::{Key, text};
use serde::Serialize;
use state_machine::kv::Page;
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// The bytes that are percent-encoded in a query.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'~')
    .remove(b'/');

/// 404: there is no such key.
pub(super) fn key_not_found() -> ApiError {
    ApiError::new(
        StatusCode::NOT_FOUND,
        "key_not_found",
        "the key does not exist",
        "keys are listed by /v1/kv?prefix=; a key is one path segment or several, percent-encoded",
    )
}

/// The `revision` parameter; 0 or absent reads the latest.
pub(super) fn revision(query: &Query) -> Result<i64, ApiError> {
    let revision = query.number(REVISION)?.unwrap_or(0);
    Ok(i64::try_from(revision).expect("bounded by i64::MAX above"))
}

/// A key with its value and revisions.
#[derive(Debug, Serialize, ToSchema)]
pub struct KeyValue {
    #[serde(flatten)]
    key: Key,
    /// The value, if it is valid UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    /// The value in base64; omitted with `keys_only`.
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    /// Revision at which the key was created.
    create_revision: i64,
    /// Revision of its last write.
    mod_revision: i64,
    /// Number of writes since it was created.
    version: i64,
    /// The lease that the key is attached to, in hexadecimal; omitted if it has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    lease: Option<String>,
    /// Omitted if it has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    labels: Option<BTreeMap<String, String>>,
    /// When the key is deleted, in milliseconds since the Unix epoch by the center's clock.
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_at_ms: Option<i64>,
    /// When the key gets the label `due=true`, likewise.
    #[serde(skip_serializing_if = "Option::is_none")]
    due_at_ms: Option<i64>,
}

impl KeyValue {
    pub fn of(item: &Item, keys_only: bool) -> KeyValue {
        let value = (!keys_only).then_some(&item.value);
        let (expires_at_ms, due_at_ms) = match item.deadline {
            None => (None, None),
            Some(Deadline::ExpiresAtMs(time)) => (Some(time), None),
            Some(Deadline::DueAtMs(time)) => (None, Some(time)),
        };
        KeyValue {
            key: Key::of(&item.key),
            value: value.and_then(|value| text(value)),
            value_base64: value.map(|value| STANDARD.encode(value)),
            create_revision: item.create_revision,
            mod_revision: item.mod_revision,
            version: item.version,
            lease: (item.lease != 0).then(|| shown(item.lease)),
            labels: (!item.labels.is_empty()).then(|| item.labels.clone()),
            expires_at_ms,
            due_at_ms,
        }
    }

    pub(crate) fn of_stored(stored: mvccpb::KeyValue, keys_only: bool) -> KeyValue {
        KeyValue::of(&item(stored), keys_only)
    }
}

fn lease_of(stored: &mvccpb::KeyValue) -> Option<String> {
    (stored.lease != 0).then(|| shown(stored.lease))
}

/// The raw value, with the key's metadata in headers.
pub(super) fn raw(item: mvccpb::KeyValue) -> Response {
    let headers = [
        (
            header::CONTENT_TYPE,
            HeaderValue::from_static("application/octet-stream"),
        ),
        // Values are untrusted, so a browser must not render them as a page of this server.
        (
            header::X_CONTENT_TYPE_OPTIONS,
            HeaderValue::from_static("nosniff"),
        ),
        (
            HeaderName::from_static("placement-create-revision"),
            HeaderValue::from(item.create_revision),
        ),
        (
            HeaderName::from_static("placement-mod-revision"),
            HeaderValue::from(item.mod_revision),
        ),
        (
            HeaderName::from_static("placement-version"),
            HeaderValue::from(item.version),
        ),
    ];
    let lease = lease_of(&item).map(|id| [("placement-lease", id)]);
    (headers, lease, item.value).into_response()
}

/// A page of keys, in byte order.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Keys {
    /// Revision at which the page was read.
    revision: i64,
    items: Vec<KeyValue>,
    /// Whether more keys follow.
    more: bool,
    /// URL of the next page, which is at the same revision unless there is a label.
    next: Option<String>,
    /// With `count`, the number of the keys. `items` is then empty.
    #[serde(skip_serializing_if = "Option::is_none")]
    count: Option<u64>,
}

impl Keys {
    /// One page, with the link to the next one.
    pub(super) fn page(page: Page, request: &ListPrefixRequest, label: Option<&Label>) -> Keys {
        let last = page.kvs.last().filter(|_| page.more);
        let next = last.map(|last| next_page(request, label, &last.key, page.read_at));
        let view = |stored| KeyValue::of_stored(stored, request.keys_only);
        Keys {
            revision: page.read_at,
            items: page.kvs.into_iter().map(view).collect(),
            more: page.more,
            next,
            count: None,
        }
    }

    pub(super) fn counted(counted: CountResponse) -> Keys {
        Keys {
            revision: counted.revision,
            items: Vec::new(),
            more: false,
            next: None,
            count: Some(counted.count),
        }
    }
}

/// The URL that continues the request after a key: by its label, or at the same revision.
fn next_page(
    request: &ListPrefixRequest,
    label: Option<&Label>,
    after: &[u8],
    revision: i64,
) -> String {
    let escape = |bytes| percent_encode(bytes, ESCAPED);
    let (prefix, after) = (escape(&request.prefix), escape(after));
    let selection = match label {
        Some(label) => format!("label={}={}", label.name, escape(label.value.as_bytes())),
        None => format!("revision={revision}"),
    };
    let (limit, keys_only) = (request.limit, request.keys_only);
    let consistency = match request.consistency() {
        Consistency::Serializable => "&consistency=serializable",
        Consistency::Linearizable => "",
    };
    format!(
        "/v1/kv?prefix={prefix}&limit={limit}&after={after}&keys_only={keys_only}&{selection}{consistency}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::http::{KEYS_ONLY, LIST, PREFIX};
    use crate::server::http::decode::AFTER;
    use serde_json::{Value, json};

    fn to_json(item: &mvccpb::KeyValue, keys_only: bool) -> Value {
        json!(KeyValue::of_stored(item.clone(), keys_only))
    }

    fn sample(key: &[u8], value: &[u8]) -> mvccpb::KeyValue {
        mvccpb::KeyValue {
            key: key.to_vec().into(),
            value: value.to_vec().into(),
            create_revision: 2,
            mod_revision: 5,
            version: 3,
            lease: 0,
            attributes: None,
        }
    }

    #[test]
    fn non_utf8_is_returned_only_as_base64() {
        let json = to_json(&sample(b"k", b"\xff\0"), false);
        assert_eq!(json["key"], "k");
        assert!(json.get("value").is_none());
        assert_eq!(json["value_base64"], "/wA=");
        assert_eq!(
            (
                &json["create_revision"],
                &json["mod_revision"],
                &json["version"]
            ),
            (&json!(2), &json!(5), &json!(3))
        );
        assert!(
            to_json(&sample(b"k", b"v"), true)
                .get("value_base64")
                .is_none()
        );
    }

    #[test]
    fn next_link_encodes_any_key() {
        let items = vec![sample(b"a", b""), sample(b"a&b=\xff+", b"")];
        let page = |more| Page {
            read_at: 9,
            kvs: items.clone(),
            more,
        };
        let request = ListPrefixRequest {
            prefix: "a".into(),
            limit: 2,
            keys_only: true,
            consistency: Consistency::Serializable.into(),
            ..ListPrefixRequest::default()
        };
        let next = Keys::page(page(true), &request, None).next.expect("a link");
        let query = Query::parse(&next.parse().expect("a URI"), LIST);
        let query = query.expect("our own link");
        assert_eq!(query.bytes(AFTER), Some(&b"a&b=\xff+"[..]));
        assert_eq!(query.bytes(PREFIX), Some(&b"a"[..]));
        assert_eq!(revision(&query).expect("a number"), 9);
        assert!(query.flag(KEYS_ONLY).expect("a flag"));
        assert!(query.serializable().expect("a word"));
        assert_eq!(Keys::page(page(false), &request, None).next, None);
    }
}
