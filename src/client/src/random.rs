//! The crate's only source of system randomness.

use crate::Error;

/// Fills `bytes` with random data.
pub(crate) fn fill(bytes: &mut [u8]) -> Result<(), Error> {
    getrandom::fill(bytes)
        .map_err(|error| Error::Invalid(format!("cannot get random numbers: {error}")))
}

/// A random `u64`.
pub(crate) fn number() -> Result<u64, Error> {
    let mut bytes = [0; 8];
    fill(&mut bytes)?;
    Ok(u64::from_le_bytes(bytes))
}
