//! Reads `PLACEMENT_CENTER_*` variables.
//!
//! A variable that looks like a mistyped key is rejected. Other unknown ones are skipped, because Kubernetes sets
//! PLACEMENT_CENTER_SERVICE_HOST, PLACEMENT_CENTER_PORT and more for a service named placement-center.

use std::ffi::OsString;

use super::keys::SPELLINGS;
use super::raw::Raw;
use super::{Error, Key, Origin};

/// Prefix of all variables.
pub const PREFIX: &str = "PLACEMENT_CENTER_";

/// Prefixes of the service addresses that Kubernetes injects, for example as PLACEMENT_CENTER_HTTP_PORT for a service
/// named placement-center-http. No valid setting starts like that.
const SERVICE_ADDRESSES: [&str; 3] = ["tcp://", "udp://", "sctp://"];

/// Maximum edit distance at which an unknown name counts as a typo.
const TYPING_ERRORS_MAX: usize = 2;

/// Extracts the settings from the variables, in a stable order.
pub fn read(variables: &[(OsString, OsString)]) -> Result<Vec<(&'static Key, Raw, Origin)>, Error> {
    let mut entries = Vec::new();
    let mut variables: Vec<_> = variables.iter().collect();
    variables.sort();
    for (name, value) in variables {
        let Some(name) = name.to_str().filter(|name| name.starts_with(PREFIX)) else {
            continue;
        };
        if is_service_port(name, value) {
            continue;
        }
        let origin = Origin::Environment(name.to_owned());
        match SPELLINGS.iter().find(|key| key.variable() == name) {
            Some(key) => entries.push((key, raw(key, value, &origin)?, origin)),
            None => reject_typo(name, origin)?,
        }
    }
    Ok(entries)
}

fn is_service_port(name: &str, value: &OsString) -> bool {
    let begins = |scheme: &&str| value.as_encoded_bytes().starts_with(scheme.as_bytes());
    name.ends_with("_PORT") && SERVICE_ADDRESSES.iter().any(begins)
}

fn raw(key: &'static Key, value: &OsString, origin: &Origin) -> Result<Raw, Error> {
    value.to_str().map(Raw::word).ok_or_else(|| Error::Invalid {
        key: key.name,
        value: key.shown(&format!("{value:?}")),
        allowed: "expected UTF-8 text".to_owned(),
        origin: origin.clone(),
    })
}

fn reject_typo(name: &str, origin: Origin) -> Result<(), Error> {
    let near = SPELLINGS
        .iter()
        .map(|key| (strsim::damerau_levenshtein(name, &key.variable()), key))
        .filter(|(edits, _)| *edits <= TYPING_ERRORS_MAX)
        .min_by_key(|(edits, _)| *edits);
    match near {
        None => Ok(()),
        Some((_, key)) => Err(Error::Unknown {
            what: "environment variable",
            name: name.to_owned(),
            nearest: Some(key.variable()),
            origin,
        }),
    }
}
