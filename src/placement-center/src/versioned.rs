//! Values as bytes with a version before them, for what the log, the state and other members are given of the pure
//! models. Fields and variants are known by their order: a test of each model holds the bytes.

use serde::Serialize;
use serde::de::DeserializeOwned;

/// First byte of everything written here. Another meaning of the bytes behind it is another version.
const V1: u8 = 1;

/// Bytes that this version did not write.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// Written by another version of this program.
    #[error("version {0:?} is not known, this program writes {V1}")]
    Version(Option<u8>),
    /// Damaged.
    #[error("{0}")]
    Damaged(String),
}

/// Encodes a value of a model.
pub fn encode<T: Serialize + ?Sized>(value: &T) -> Vec<u8> {
    // Room for a record of a shard, of which there are very many at once.
    encode_in(value, Vec::with_capacity(64))
}

/// The same, behind what a buffer holds.
pub fn encode_in<T: Serialize + ?Sized>(value: &T, mut bytes: Vec<u8>) -> Vec<u8> {
    bytes.push(V1);
    let encoded = postcard::to_extend(value, bytes);
    encoded.expect("a vector takes all, and every type of the model has a length")
}

/// Decodes a value of a model.
///
/// # Errors
/// When another version wrote it, or it is damaged.
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    let body = match bytes.split_first() {
        Some((&V1, body)) => body,
        other => return Err(DecodeError::Version(other.map(|(version, _)| *version))),
    };
    let damaged = |error: postcard::Error| DecodeError::Damaged(error.to_string());
    let (value, rest) = postcard::take_from_bytes(body).map_err(damaged)?;
    if rest.is_empty() {
        Ok(value)
    } else {
        Err(DecodeError::Damaged(format!(
            "{} bytes too many",
            rest.len()
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use scheduler::entity::late;

    #[derive(Debug, PartialEq, serde::Deserialize)]
    struct Extended {
        old: u8,
        #[serde(default, deserialize_with = "late")]
        new: Option<String>,
    }

    #[test]
    fn a_trailing_field_defaults_only_at_the_end_of_the_input() {
        let new = |bytes: &[u8]| decode::<Extended>(bytes).map(|record| record.new);
        assert_eq!(new(&[V1, 7]), Ok(None));
        assert_eq!(new(&[V1, 7, 1, 1, b'a']), Ok(Some("a".to_owned())));
        // A bad tag, a truncated value, invalid UTF-8.
        for corrupt in [&[V1, 7, 2][..], &[V1, 7, 1], &[V1, 7, 1, 1, 0xff]] {
            assert!(new(corrupt).is_err(), "{corrupt:?}");
        }
    }
}
