//! Labels and deadlines in REST requests.

use crate::server::http::decode::Query;
use crate::server::http::error::ApiError;
use crate::server::http::reference::{Parameter, Values};
use host::duration::parse_duration;
use protocol::placement::v1::{Label, put_request, set_deadline_request};
use std::collections::BTreeMap;

const PAIR: &str = "^[A-Za-z0-9_./-]{1,64}=";
const DURATION: Values = Values::Pattern("^[0-9]+(ms|s|m|h|d)");

pub(crate) const LABEL: Parameter = Parameter::new(
    "label",
    Values::Pattern(PAIR),
    "Only keys with this label, as `NAME=VALUE`.",
);
pub(super) const LABELS: Parameter = Parameter::new(
    "label",
    Values::List(PAIR),
    "A label of the key, as `NAME=VALUE`. Repeat it for up to 8.",
);
pub(super) const EXPIRE_AFTER: Parameter = Parameter::new(
    "expire_after",
    DURATION,
    "Deletes the key after this time, such as `30s`.",
);
pub(super) const DUE_AFTER: Parameter = Parameter::new(
    "due_after",
    DURATION,
    "Gives the key the label `due=true` after this time, such as `30s`.",
);
pub(super) const NEVER: Parameter = Parameter::new("never", Values::Flag, "Removes the deadline.");

/// The label that selects keys, if any.
pub(crate) fn label(query: &Query) -> Result<Option<Label>, ApiError> {
    query.bytes(LABEL).map(pair).transpose()
}

/// The labels of a put.
pub(super) fn labels(query: &Query) -> Result<BTreeMap<String, String>, ApiError> {
    let mut labels = BTreeMap::new();
    for text in query.all(LABELS) {
        let Label { name, value } = pair(text)?;
        if labels.insert(name.clone(), value).is_some() {
            return Err(ApiError::bad_request(
                format!("the label {name:?} is given twice"),
                "a key has one value for each label",
            ));
        }
    }
    Ok(labels)
}

/// Parses `NAME=VALUE`.
pub(super) fn pair(text: &[u8]) -> Result<Label, ApiError> {
    let parts = str::from_utf8(text)
        .ok()
        .and_then(|text| text.split_once('='));
    let (name, value) = parts.ok_or_else(|| {
        let message = format!(
            "the label {:?} is not NAME=VALUE in UTF-8",
            String::from_utf8_lossy(text)
        );
        ApiError::bad_request(message, "write a label as in label=user=ann")
    })?;
    Ok(Label {
        name: name.to_owned(),
        value: value.to_owned(),
    })
}

/// The deadline of a put, from the texts of `expire_after` and `due_after`.
pub(super) fn deadline(
    expire_after: Option<String>,
    due_after: Option<String>,
) -> Result<Option<put_request::Deadline>, ApiError> {
    Ok(match (expire_after, due_after) {
        (None, None) => None,
        (Some(text), None) => Some(put_request::Deadline::ExpireAfterMs(milliseconds(
            EXPIRE_AFTER,
            &text,
        )?)),
        (None, Some(text)) => Some(put_request::Deadline::DueAfterMs(milliseconds(
            DUE_AFTER, &text,
        )?)),
        (Some(_), Some(_)) => {
            return Err(ApiError::bad_request(
                "both expire_after and due_after are given",
                "a key has one deadline",
            ));
        }
    })
}

/// The deadline that replaces a key's: that of [`deadline`], or none.
pub(super) fn replacement(
    deadline: Option<put_request::Deadline>,
    never: bool,
) -> Result<set_deadline_request::Deadline, ApiError> {
    use set_deadline_request::Deadline::{DueAfterMs, ExpireAfterMs, Never};
    match (deadline, never) {
        (Some(put_request::Deadline::ExpireAfterMs(time)), false) => Ok(ExpireAfterMs(time)),
        (Some(put_request::Deadline::DueAfterMs(time)), false) => Ok(DueAfterMs(time)),
        (None, true) => Ok(Never(true)),
        _ => Err(ApiError::bad_request(
            "exactly one of expire_after, due_after and never is needed",
            "give a time such as expire_after=30s, or never=true",
        )),
    }
}

/// Rounds up, so that no deadline is early. The store refuses a time that is too long.
fn milliseconds(parameter: Parameter, text: &str) -> Result<i64, ApiError> {
    let duration = parse_duration(text).map_err(|error| {
        ApiError::bad_request(
            format!("{} is {text:?}: {error}", parameter.name),
            "give a time from 0s on, with its unit",
        )
    })?;
    Ok(duration
        .as_nanos()
        .div_ceil(1_000_000)
        .try_into()
        .unwrap_or(i64::MAX))
}
