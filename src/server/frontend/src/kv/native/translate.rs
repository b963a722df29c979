//! Converts native reads to the store's, and their results to native responses. No waiting, no I/O.

use crate::error::ServiceError;
use crate::kv::grpc::range_stream::successor;
use bytes::Bytes;
use protocol::etcdserverpb::{RangeRequest, RangeResponse, ResponseHeader};
use protocol::mvccpb::KeyValue;
use protocol::placement::v1::key_selector::Keys;
use protocol::placement::v1::{
    self as native, Consistency, ExistsRequest, ExistsResponse, GetRequest, GetResponse, Item,
    KeySelector, ListPrefixRequest, ListPrefixResponse, SearchRequest,
};
use state_machine::kv::{self, Action, Attributes, Label, PageRequest, prefix_end};

/// Default keys per page.
const PAGE_KEYS_DEFAULT: u32 = 1000;
/// Maximum keys per page.
const PAGE_KEYS_MAX: u32 = 10_000;
/// A page ends with the key that brings it to this size. Even with a maximum-size last value, it stays within the 4 MiB
/// that clients accept.
const PAGE_BYTES_MAX: usize = 2 * 1024 * 1024;

/// Builds the range request for a `Get`.
pub(super) fn get_range(request: GetRequest) -> Result<RangeRequest, ServiceError> {
    let range = RangeRequest {
        serializable: is_serializable(request.consistency)?,
        key: request.key,
        revision: checked_revision(request.revision)?,
        with_attributes: true,
        ..RangeRequest::default()
    };
    kv::check_range(&range)?;
    Ok(range)
}

/// Builds the range request for an `Exists`.
pub(super) fn exists_range(request: ExistsRequest) -> Result<RangeRequest, ServiceError> {
    let serializable = is_serializable(request.consistency)?;
    let range = RangeRequest {
        serializable,
        key: request.key,
        count_only: true,
        ..RangeRequest::default()
    };
    kv::check_range(&range)?;
    Ok(range)
}

/// Builds the response to a `Get`.
pub(super) fn get_response(mut range: RangeResponse) -> GetResponse {
    GetResponse {
        revision: revision(range.header),
        item: range.kvs.pop().map(item),
    }
}

/// Builds the response to an `Exists`.
pub(super) fn exists_response(range: RangeResponse) -> ExistsResponse {
    ExistsResponse {
        revision: revision(range.header),
        exists: range.count > 0,
    }
}

/// Builds the page request for a `ListPrefix`. Also returns whether the read is serializable.
pub(super) fn list_page(request: ListPrefixRequest) -> Result<(PageRequest, bool), ServiceError> {
    let serializable = is_serializable(request.consistency)?;
    let limit = match request.limit {
        0 => PAGE_KEYS_DEFAULT,
        limit @ 1..=PAGE_KEYS_MAX => limit,
        _ => return Err(ServiceError::Invalid("limit exceeds 10000")),
    };
    if !request.after_key.is_empty() && !request.after_key.starts_with(&request.prefix) {
        return Err(ServiceError::Invalid(
            "after_key does not start with prefix",
        ));
    }
    let key = match (request.after_key.is_empty(), request.prefix.is_empty()) {
        (false, _) => successor(&request.after_key),
        (true, false) => request.prefix.clone(),
        // The smallest key; the store rejects an empty one.
        (true, true) => Bytes::from_static(b"\0"),
    };
    let page = PageRequest {
        key,
        range_end: prefix_end(&request.prefix),
        revision: checked_revision(request.revision)?,
        keys_max: usize::try_from(limit).unwrap_or(usize::MAX),
        bytes_max: PAGE_BYTES_MAX,
        keys_only: request.keys_only,
        with_attributes: true,
        label: None,
    };
    Ok((page, serializable))
}

/// Splits a `Search` into the listing that it narrows, and its label.
pub(super) fn search(request: SearchRequest) -> Result<(ListPrefixRequest, Label), ServiceError> {
    let label = label(request.label)?.ok_or(ServiceError::Invalid("a search needs a label"))?;
    let list = ListPrefixRequest {
        prefix: request.prefix,
        limit: request.limit,
        after_key: request.after_key,
        consistency: request.consistency,
        revision: 0,
        keys_only: request.keys_only,
    };
    Ok((list, label))
}

/// Checks a label, if there is one.
pub(crate) fn label(label: Option<native::Label>) -> Result<Option<Label>, ServiceError> {
    Ok(label
        .map(|label| Label::new(&label.name, &label.value))
        .transpose()?)
}

/// Key and range end of the selected keys.
pub(super) fn selected(selector: Option<KeySelector>) -> Result<(Bytes, Bytes), ServiceError> {
    match selector.and_then(|selector| selector.keys) {
        Some(Keys::Key(key)) if key.is_empty() => Err(kv::Rejection::EmptyKey.into()),
        Some(Keys::Key(key)) => Ok((key, Bytes::new())),
        Some(Keys::Prefix(prefix)) => Ok(prefix_range(prefix)),
        None => Err(ServiceError::Invalid("neither a key nor a prefix is given")),
    }
}

/// Builds the response to a `ListPrefix`.
pub(super) fn list_response(page: kv::Page) -> ListPrefixResponse {
    ListPrefixResponse {
        // Later pages are pinned to this, so report the revision read and not the latest.
        revision: page.read_at,
        items: page.kvs.into_iter().map(item).collect(),
        more: page.more,
    }
}

/// Key and range end of all keys that start with `prefix`.
pub fn prefix_range(prefix: Bytes) -> (Bytes, Bytes) {
    let end = prefix_end(&prefix);
    if prefix.is_empty() {
        (Bytes::from_static(b"\0"), end)
    } else {
        (prefix, end)
    }
}

pub fn item(kv: KeyValue) -> Item {
    let attributes = Attributes::of(&kv);
    let deadline = attributes.deadline().map(|deadline| match deadline.action {
        Action::Expire => native::item::Deadline::ExpiresAtMs(deadline.time_ms.cast_signed()),
        Action::BecomeDue => native::item::Deadline::DueAtMs(deadline.time_ms.cast_signed()),
    });
    Item {
        labels: attributes.pairs().collect(),
        deadline,
        key: kv.key,
        value: kv.value,
        create_revision: kv.create_revision,
        mod_revision: kv.mod_revision,
        version: kv.version,
        lease: kv.lease,
    }
}

pub(super) fn is_serializable(consistency: i32) -> Result<bool, ServiceError> {
    match Consistency::try_from(consistency) {
        Ok(Consistency::Linearizable) => Ok(false),
        Ok(Consistency::Serializable) => Ok(true),
        Err(_) => Err(ServiceError::Invalid("unknown consistency")),
    }
}

fn checked_revision(revision: i64) -> Result<i64, ServiceError> {
    if revision < 0 {
        Err(ServiceError::Invalid("revision is negative"))
    } else {
        Ok(revision)
    }
}

pub(super) fn revision(header: Option<ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefix_end_follows_all_keys_of_the_prefix() {
        let cases: [(&[u8], &[u8]); 5] = [
            (b"a", b"b"),
            (b"a\xff", b"b"),
            (b"\xff\xff", b"\0"),
            (b"", b"\0"),
            (b"a\0", b"a\x01"),
        ];
        for (prefix, end) in cases {
            assert_eq!(prefix_end(prefix), end, "{prefix:?}");
        }
    }

    #[test]
    fn listing_resumes_after_the_last_key_within_its_prefix() {
        let list = |prefix: &'static str, after_key: &'static str, limit| ListPrefixRequest {
            prefix: prefix.into(),
            after_key: after_key.into(),
            limit,
            ..ListPrefixRequest::default()
        };
        let (page, serializable) = list_page(list("a/", "", 0)).expect("valid");
        assert_eq!(
            (page.key.as_ref(), page.range_end.as_ref(), page.keys_max),
            (&b"a/"[..], &b"a0"[..], 1000)
        );
        assert!(!serializable);
        let (page, _) = list_page(list("a/", "a/x", 10_000)).expect("valid");
        assert_eq!(
            (page.key.as_ref(), page.range_end.as_ref()),
            (&b"a/x\0"[..], &b"a0"[..])
        );
        let (page, _) = list_page(list("", "", 1)).expect("valid");
        assert_eq!(
            (page.key.as_ref(), page.range_end.as_ref()),
            (&b"\0"[..], &b"\0"[..])
        );
        assert_eq!(
            list_page(list("a/", "b", 1)).unwrap_err(),
            ServiceError::Invalid("after_key does not start with prefix")
        );
        assert_eq!(
            list_page(list("a/", "", 10_001)).unwrap_err(),
            ServiceError::Invalid("limit exceeds 10000")
        );
    }

    #[test]
    fn invalid_fields_are_rejected() {
        let get = |key: &'static str, consistency, revision| {
            get_range(GetRequest {
                key: key.into(),
                consistency,
                revision,
            })
        };
        assert!(get("k", 0, 0).is_ok_and(|range| !range.serializable));
        assert!(get("k", 1, 3).is_ok_and(|range| range.serializable && range.revision == 3));
        assert_eq!(
            get("k", 2, 0),
            Err(ServiceError::Invalid("unknown consistency"))
        );
        assert_eq!(
            get("k", 0, -1),
            Err(ServiceError::Invalid("revision is negative"))
        );
        assert_eq!(
            get("", 0, 0),
            Err(ServiceError::Refused(kv::Rejection::EmptyKey))
        );
    }
}
