//! Conditional requests: `If-Match`, `If-None-Match` and entity tags.
//!
//! A condition is never ignored, because the client relies on it to prevent lost updates.

use super::error::ApiError;
use super::reference::{Parameter, Values};
use crate::error::Outcome;
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use std::fmt::Display;

const HINT_CONDITION: &str = "If-Match: <mod_revision> changes the key only at that revision, If-None-Match: * writes it only if it does not exist";

/// Makes a key change conditional on its revision.
pub(crate) const IF_MATCH: Parameter = Parameter::new(
    "if-match",
    Values::Pattern(r#"^([1-9][0-9]{0,17}|"[1-9][0-9]{0,17}")$"#),
    "Changes the key only if this is its `mod_revision`, plain or as an entity tag.",
);

/// Makes a put create-only.
pub const IF_NONE_MATCH: Parameter = Parameter::new(
    "if-none-match",
    Values::Word(&["*"]),
    "Writes the key only if it does not exist.",
);

/// The `expected_mod_revision` in the conditional headers; zero means "does not exist".
pub fn condition(headers: &HeaderMap) -> Result<Option<i64>, ApiError> {
    let wrong = |what: &str| Err(ApiError::bad_request(what.to_owned(), HINT_CONDITION));
    if headers.get_all(header::IF_MATCH).iter().count()
        + headers.get_all(header::IF_NONE_MATCH).iter().count()
        > 1
    {
        return wrong("more than one condition is given");
    }
    if let Some(value) = headers.get(header::IF_NONE_MATCH) {
        return if value.as_bytes().trim_ascii() == b"*" {
            Ok(Some(0))
        } else {
            wrong("If-None-Match takes only *")
        };
    }
    let Some(value) = headers.get(header::IF_MATCH) else {
        return Ok(None);
    };
    match unquoted(value).parse::<i64>() {
        Ok(revision) if revision > 0 => Ok(Some(revision)),
        _ => wrong("If-Match is not a mod_revision"),
    }
}

/// Strips optional quotes, so that an entity tag can be sent back unchanged.
fn unquoted(value: &HeaderValue) -> &str {
    let text = value.to_str().unwrap_or_default().trim();
    let inner = text.strip_prefix('"');
    let inner = inner.and_then(|rest| rest.strip_suffix('"'));
    inner.unwrap_or(text)
}

/// 412: the condition did not hold.
pub(crate) fn condition_failed(expected: i64) -> ApiError {
    let message = match expected {
        0 => "the key exists".to_owned(),
        revision => format!("the key is not at mod_revision {revision}"),
    };
    let hint = "read the key's current mod_revision before retrying";
    ApiError::new(
        StatusCode::PRECONDITION_FAILED,
        "precondition_failed",
        message,
        hint,
    )
    .with_outcome(Outcome::NotApplied)
}

/// Makes a change of any other resource conditional on its entity tag.
pub const IF_TAG: Parameter = Parameter::new(
    "if-match",
    Values::Pattern(r#"^"[0-9a-f]+"$"#),
    "Applies the change only if this is still the entity tag, as returned in the `etag` header.",
);

/// The `ETag` header for a version.
pub fn etag(version: impl Display) -> [(HeaderName, HeaderValue); 1] {
    let tag = HeaderValue::try_from(format!("\"{version}\""));
    [(header::ETAG, tag.expect("a number is a header value"))]
}

/// The version in `If-Match`, as produced by [`etag`].
pub fn version(headers: &HeaderMap) -> Result<Option<&str>, ApiError> {
    let mut given = headers.get_all(header::IF_MATCH).iter();
    let (first, second) = (given.next(), given.next());
    let version = first.map(unquoted);
    let is_wrong = |version: &str| version.is_empty() || version.contains(['*', ',', '"']);
    if second.is_some()
        || version.is_some_and(is_wrong)
        || headers.contains_key(header::IF_NONE_MATCH)
    {
        let message = "the condition is not one entity tag";
        let hint = "send If-Match with the etag header of an earlier response";
        return Err(ApiError::bad_request(message, hint));
    }
    Ok(version)
}

/// Like [`version`], for numeric versions.
pub fn version_number(headers: &HeaderMap) -> Result<Option<u64>, ApiError> {
    // A non-numeric tag was never issued, so it cannot match.
    let parse = |version: &str| version.parse().map_err(|_| changed());
    version(headers)?.map(parse).transpose()
}

/// The expected version, from the header, the body or both.
pub fn merge_versions(header: Option<u64>, body: Option<u64>) -> Result<Option<u64>, ApiError> {
    match (header, body) {
        // Both conditions must hold, which is impossible.
        (Some(header), Some(body)) if header != body => Err(changed()),
        (header, body) => Ok(header.or(body)),
    }
}

/// 412: the resource was changed concurrently.
pub fn changed() -> ApiError {
    let (message, hint) = ("the resource has changed", "read it again before retrying");
    let status = StatusCode::PRECONDITION_FAILED;
    ApiError::new(status, "precondition_failed", message, hint).with_outcome(Outcome::NotApplied)
}

/// Middleware that rejects conditional headers on routes that do not support them.
pub async fn refuse(request: Request, next: Next) -> Response {
    let headers = request.headers();
    if headers.contains_key(header::IF_MATCH) || headers.contains_key(header::IF_NONE_MATCH) {
        let message = "this route does not support conditional requests";
        let hint =
            "omit If-Match and If-None-Match; GET /v1/openapi.json lists the routes that take them";
        let refused = ApiError::bad_request(message, hint).with_outcome(Outcome::NotApplied);
        return refused.into_response();
    }
    next.run(request).await
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&'static str, &'static str)]) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for (name, value) in pairs {
            headers.append(*name, HeaderValue::from_static(value));
        }
        headers
    }

    #[test]
    fn conditions_are_read_from_headers() {
        let cases = [
            (vec![], None),
            (vec![("if-none-match", "*")], Some(0)),
            (vec![("if-match", "17")], Some(17)),
            (vec![("if-match", " \"17\" ")], Some(17)),
        ];
        for (given, expected) in cases {
            assert_eq!(
                condition(&headers(&given)).expect("a good condition"),
                expected,
                "{given:?}"
            );
        }
    }

    #[test]
    fn invalid_conditions_are_rejected() {
        let cases: [&[(&str, &str)]; 9] = [
            &[("if-match", "*")],
            &[("if-match", "")],
            &[("if-match", "0")],
            &[("if-match", "-1")],
            &[("if-match", "\"1")],
            &[("if-match", "9223372036854775808")],
            &[("if-none-match", "17")],
            &[("if-match", "1"), ("if-none-match", "*")],
            &[("if-match", "1"), ("if-match", "2")],
        ];
        for given in cases {
            assert_eq!(
                condition(&headers(given)).expect_err("wrong").code(),
                "bad_request",
                "{given:?}"
            );
        }
    }

    #[test]
    fn version_requires_exactly_one_tag() {
        let cases = [(vec![], None), (vec![("if-match", "\"17\"")], Some(17))];
        for (given, expected) in cases {
            let version = version_number(&headers(&given)).expect("a good condition");
            assert_eq!(version, expected);
        }
        let cases: [(&[(&str, &str)], &str); 6] = [
            (&[("if-match", "*")], "bad_request"),
            (&[("if-match", "\"1\", \"2\"")], "bad_request"),
            (&[("if-match", "1"), ("if-match", "2")], "bad_request"),
            (&[("if-none-match", "*")], "bad_request"),
            (&[("if-match", "\"1")], "bad_request"),
            (&[("if-match", "\"x\"")], "precondition_failed"),
        ];
        for (given, code) in cases {
            let error = version_number(&headers(given)).expect_err("wrong");
            assert_eq!(error.code(), code, "{given:?}");
        }
    }

    #[test]
    fn header_and_body_conditions_must_agree() {
        for (header, body, expected) in [
            (None, None, None),
            (Some(1), None, Some(1)),
            (None, Some(1), Some(1)),
            (Some(1), Some(1), Some(1)),
        ] {
            assert_eq!(
                merge_versions(header, body).expect("no contradiction"),
                expected
            );
        }
        let error = merge_versions(Some(1), Some(2)).expect_err("a contradiction");
        assert_eq!(error.code(), "precondition_failed");
    }
}
