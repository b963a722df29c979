//! Errors in the files configured under `[tls]`.

use std::io;
use std::path::{Path, PathBuf};

/// Why a file under `[tls]` is unusable. The message names the file and never contains key material.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file cannot be read.
    #[error("cannot read {}: {source}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// A file's content is invalid.
    #[error("{}: {reason}", path.display())]
    Content {
        /// The file.
        path: PathBuf,
        /// What is wrong with the file.
        reason: String,
    },
    /// The member name pattern is invalid.
    #[error("tls.peer_name: {0}")]
    Names(String),
}

impl Error {
    pub(super) fn content(path: &Path, reason: impl ToString) -> Error {
        Error::Content {
            path: path.to_owned(),
            reason: reason.to_string(),
        }
    }
}
