//! Versioned postcard encoding of registry and other values, for the log, the state and peer messages. Fields and
//! variants are identified by position; golden tests pin the bytes.

use serde::Serialize;
use serde::de::DeserializeOwned;

/// First byte of every encoded value. An incompatible encoding needs a new version.
pub(crate) const V1: u8 = 1;

/// Why a value cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// Written by another version.
    #[error("unknown version {0:?}")]
    Version(Option<u8>),
    #[error("{0}")]
    Corrupt(String),
}

pub fn encode<T: Serialize + ?Sized>(value: &T) -> Vec<u8> {
    encode_in(value, Vec::with_capacity(64))
}

/// Encodes a value and appends it to `bytes`.
pub fn encode_in<T: Serialize + ?Sized>(value: &T, mut bytes: Vec<u8>) -> Vec<u8> {
    bytes.push(V1);
    let encoded = postcard::to_extend(value, bytes);
    encoded.expect("a Vec cannot fill up, and all sequences have a known length")
}

/// Decodes a value.
///
/// # Errors
/// If another version wrote it, or it is corrupt.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    let body = match bytes.split_first() {
        Some((&V1, body)) => body,
        other => return Err(DecodeError::Version(other.map(|(version, _)| *version))),
    };
    let corrupt = |error: postcard::Error| DecodeError::Corrupt(error.to_string());
    let (value, rest) = postcard::take_from_bytes(body).map_err(corrupt)?;
    if rest.is_empty() {
        Ok(value)
    } else {
        Err(DecodeError::Corrupt(format!(
            "{} trailing bytes",
            rest.len()
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use registry::trailing::trailing_optional;

    #[derive(Debug, PartialEq, serde::Deserialize)]
    struct Extended {
        old: u8,
        #[serde(default, deserialize_with = "trailing_optional")]
        new: Option<String>,
    }

    #[test]
    fn trailing_field_defaults_only_at_end_of_input() {
        let new = |bytes: &[u8]| decode::<Extended>(bytes).map(|record| record.new);
        assert_eq!(new(&[V1, 7]), Ok(None));
        assert_eq!(new(&[V1, 7, 1, 1, b'a']), Ok(Some("a".to_owned())));
        // A bad tag, a truncated value, invalid UTF-8.
        for corrupt in [&[V1, 7, 2][..], &[V1, 7, 1], &[V1, 7, 1, 1, 0xff]] {
            assert!(new(corrupt).is_err(), "{corrupt:?}");
        }
    }
}
