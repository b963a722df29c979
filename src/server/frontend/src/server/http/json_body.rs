//! Reads a request body that must be JSON.

use super::access::Reauthorizer;
use super::error::ApiError;
use super::layers::{self, Limits};
use axum::body::Bytes;
use axum::extract::Request;
use http::{StatusCode, header};
use serde::de::DeserializeOwned;

/// Reads the body of a request whose content type must be JSON.
pub async fn read(request: Request, limits: &Limits) -> Result<Bytes, ApiError> {
    let declared = media_type(&request).unwrap_or_default();
    if !declared.eq_ignore_ascii_case("application/json") {
        // curl's default is a form, whose body could be anything.
        return Err(ApiError::new(
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            "unsupported_media_type",
            format!("content-type is {declared:?}"),
            "send content-type: application/json",
        ));
    }
    let body = read_authorized(request, limits).await?;
    if count_elements(&body) > limits.elements_max {
        return Err(ApiError::new(
            StatusCode::PAYLOAD_TOO_LARGE,
            "request_too_large",
            format!("the body has more than {} elements", limits.elements_max),
            "split the request, or raise limits.client_memory_mib",
        ));
    }
    Ok(body)
}

/// An upper bound on the elements of arrays and objects, each of which can take a hundred bytes when parsed.
fn count_elements(json: &[u8]) -> usize {
    let mut bytes = json.iter();
    let mut is_in_string = false;
    let mut elements = 0;
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => is_in_string = !is_in_string,
            b',' | b'[' | b'{' if !is_in_string => elements += 1,
            _ => {}
        }
    }
    elements
}

/// Reads the whole body, then checks that the sender is still authorized.
async fn read_authorized(request: Request, limits: &Limits) -> Result<Bytes, ApiError> {
    let reauthorizer = request.extensions().get::<Reauthorizer>().cloned();
    let body = layers::read_body(request.into_body(), limits).await?;
    reauthorizer.map_or(Ok(()), |reauthorizer| reauthorizer.reauthorize())?;
    Ok(body)
}

/// Reads an optional body. A request without a body needs no content type.
pub async fn read_optional(request: Request, limits: &Limits) -> Result<Option<Bytes>, ApiError> {
    if media_type(&request).is_some() {
        return read(request, limits).await.map(Some);
    }
    let body = read_authorized(request, limits).await?;
    if body.is_empty() {
        return Ok(None);
    }
    Err(ApiError::new(
        StatusCode::UNSUPPORTED_MEDIA_TYPE,
        "unsupported_media_type",
        "the body has no content-type",
        "send content-type: application/json, or no body",
    ))
}

/// Parses a body; `hint` shows a valid one.
pub fn parse<T: DeserializeOwned>(body: &[u8], hint: &'static str) -> Result<T, ApiError> {
    serde_json::from_slice(body).map_err(|error| {
        let mut error = error.to_string();
        // The name of a Rust type means nothing to the sender.
        if let Some((problem, rest)) = error.rsplit_once("expected struct ")
            && let Some((_, place)) = rest.split_once(" at line ")
        {
            error = format!("{problem}expected an object, {{...}}, at line {place}");
        }
        ApiError::bad_request(format!("the body is not the expected JSON: {error}"), hint)
    })
}

/// The declared type without its parameters.
fn media_type(request: &Request) -> Option<String> {
    let declared = request.headers().get(header::CONTENT_TYPE)?;
    let declared = declared.to_str().unwrap_or_default();
    Some(
        declared
            .split(';')
            .next()
            .unwrap_or_default()
            .trim()
            .to_owned(),
    )
}
