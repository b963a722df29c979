//! Trailing fields that were added to a stored record after its first release. They come last and are omitted while
//! they have their default value, so older records stay readable and records without them are written as before.

pub(crate) use placement_model::entity::is_default;
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use std::fmt;
use std::marker::PhantomData;

/// Reads the last field of a stored record, or returns its default if the input ends before the field.
///
/// # Errors
/// When the field is present but corrupt or truncated.
pub fn trailing_optional<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de> + Default,
{
    if deserializer.is_human_readable() {
        return T::deserialize(deserializer);
    }
    // In postcard a tuple of one is encoded as its element, and its size hint is absent exactly when no byte is left.
    deserializer.deserialize_tuple(1, Trailing(PhantomData))
}

struct Trailing<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de> + Default> Visitor<'de> for Trailing<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a trailing field or the end of the input")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut rest: A) -> Result<T, A::Error> {
        if rest.size_hint().is_none() {
            return Ok(T::default());
        }
        rest.next_element()?
            .ok_or_else(|| A::Error::invalid_length(0, &self))
    }
}
