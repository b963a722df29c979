//! Read errors, including on-disk corruption, which a client can never cause.

use super::Rejection;
use storage::Family;

/// Stored bytes that no version of this program could have written.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
#[error("{reason}, in {}", family.0)]
pub(super) struct Corruption {
    /// The column family of the record.
    pub(super) family: Family,
    /// What is wrong with the record.
    pub(super) reason: &'static str,
}

impl From<Corruption> for storage::Error {
    fn from(corrupt: Corruption) -> Self {
        storage::Error::Corrupt(corrupt.to_string())
    }
}

/// Why a read failed.
#[derive(Debug, thiserror::Error)]
pub enum ReadFailure {
    /// The request is invalid.
    #[error(transparent)]
    Refused(#[from] Rejection),
    /// The response would exceed its memory limit.
    #[error("the response is too large")]
    TooLong,
    /// The storage engine failed or returned corrupt data.
    #[error("read the key-value store")]
    Storage(#[from] storage::Error),
}

impl From<Corruption> for ReadFailure {
    fn from(corrupt: Corruption) -> Self {
        ReadFailure::Storage(corrupt.into())
    }
}
