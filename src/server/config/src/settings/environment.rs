//! Reads `PLACEMENT_CENTER_*` variables.
//!
//! An unknown one is rejected, apart from those that Kubernetes sets for a service whose name begins with
//! placement-center, such as PLACEMENT_CENTER_SERVICE_HOST and PLACEMENT_CENTER_PORT.

use std::ffi::OsString;

use super::keys::SPELLINGS;
use super::raw::Raw;
use super::{Error, Key, Origin};

/// Prefix of all variables.
pub const PREFIX: &str = "PLACEMENT_CENTER_";

/// An unknown name gets a suggestion if at most one in this many characters after the prefix differs.
const SUGGESTION_EDITS_SHARE: usize = 2;

/// Extracts the settings from the variables, in a stable order.
pub fn read(variables: &[(OsString, OsString)]) -> Result<Vec<(&'static Key, Raw, Origin)>, Error> {
    let mut entries = Vec::new();
    let mut variables: Vec<_> = variables.iter().collect();
    variables.sort();
    for (name, value) in variables {
        let Some(name) = name
            .to_str()
            .filter(|name| name.to_ascii_uppercase().starts_with(PREFIX))
        else {
            continue;
        };
        if host::kubernetes::is_service_variable(name, value) {
            continue;
        }
        let origin = Origin::Environment(name.to_owned());
        match SPELLINGS.iter().find(|key| key.variable() == name) {
            Some(key) => entries.push((key, raw(key, value, &origin)?, origin)),
            None => return Err(unknown(name, origin)),
        }
    }
    Ok(entries)
}

fn raw(key: &'static Key, value: &OsString, origin: &Origin) -> Result<Raw, Error> {
    value.to_str().map(Raw::word).ok_or_else(|| Error::Invalid {
        key: key.name,
        value: key.shown(&format!("{value:?}")),
        allowed: "expected UTF-8 text".to_owned(),
        origin: origin.clone(),
    })
}

fn unknown(name: &str, origin: Origin) -> Error {
    let capitals = name.to_ascii_uppercase();
    let nearest = SPELLINGS
        .iter()
        .map(|key| (strsim::damerau_levenshtein(&capitals, &key.variable()), key))
        .filter(|(edits, _)| *edits <= (name.len() - PREFIX.len()) / SUGGESTION_EDITS_SHARE)
        .min_by_key(|(edits, _)| *edits);
    Error::Unknown {
        what: "environment variable",
        name: name.to_owned(),
        nearest: nearest.map(|(_, key)| key.variable()),
        origin,
    }
}
