//! Storage errors. A variant of [`Error`] names the operation, and its source names the cause. Callers match on the few
//! control-flow variants and on the two conditions that need an operator: corruption and a full disk.

use std::io;
use std::path::{Path, PathBuf};

/// Result of a storage operation.
pub type Result<T> = std::result::Result<T, Error>;

/// A storage operation that failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The directory is locked by another process, or already open in this one.
    #[error("data directory {} is in use by another process", path.display())]
    Locked {
        /// The data directory.
        path: PathBuf,
    },
    /// The directory has a format version that this binary does not support.
    #[error("data directory {} has format {found}, this binary reads formats 1 to {supported}", path.display())]
    FormatUnknown {
        /// The data directory.
        path: PathBuf,
        /// The version in its FORMAT file.
        found: String,
        /// The newest version that this binary supports.
        supported: u32,
    },
    /// The path cannot serve as a data directory; nothing in it was changed.
    #[error("cannot use {} as data directory: {problem}", path.display())]
    PathRefused {
        /// The path that was given.
        path: PathBuf,
        /// What is wrong with the path.
        problem: String,
    },
    /// A file operation in the data directory failed.
    #[error("{operation} {}", path.display())]
    File {
        /// The operation, as a verb phrase.
        operation: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// Why it failed.
        #[source]
        source: io::Error,
    },
    /// Opening one of the two databases failed.
    #[error("open the database in {}", path.display())]
    Open {
        /// Directory of the database.
        path: PathBuf,
        /// Why it failed.
        #[source]
        source: EngineError,
    },
    /// Reading failed.
    #[error("read from the database")]
    Get(#[source] EngineError),
    /// An atomic write, or the sync that belongs to it, failed. The database takes no more writes.
    #[error("write to the database")]
    Write(#[source] EngineError),
    /// Making the state durable failed. The database takes no more writes.
    #[error("flush the database")]
    Flush(#[source] EngineError),
    /// Reclaiming disk space failed; no data is lost.
    #[error("reclaim disk space")]
    Reclaim(#[source] EngineError),
    /// Copying the state failed; the state itself is untouched.
    #[error("checkpoint the database to {}", path.display())]
    Checkpoint {
        /// Directory of the copy.
        path: PathBuf,
        /// Why it failed.
        #[source]
        source: EngineError,
    },
    /// Writing the identity to the simulated disk failed.
    #[error("write the identity")]
    SaveIdentity(#[source] EngineError),
    /// Stored data is corrupt.
    #[error("stored data is corrupt: {0}")]
    Corrupt(String),
    /// An earlier write failed, so what is on disk is unknown until the store is opened again.
    #[error("the database refuses writes because an earlier write failed")]
    Poisoned,
    /// Another snapshot is being received.
    #[error("another snapshot is being received")]
    StagingBusy,
    /// The received snapshot is corrupt, or incompatible with this binary.
    #[error("the snapshot is corrupt or incompatible: {0}")]
    BadSnapshot(String),
    /// The log no longer holds the record.
    #[error("log record {requested} was truncated, the first one is {first}")]
    Compacted {
        /// The requested index.
        requested: u64,
        /// Lowest index still held.
        first: u64,
    },
    /// The log does not hold the record yet.
    #[error("log record {requested} is not written, the last one is {last}")]
    Unavailable {
        /// The requested index.
        requested: u64,
        /// Highest index held.
        last: u64,
    },
    /// A log write would leave a hole.
    #[error("log write starts at or holds {found} where {expected} was expected")]
    Gap {
        /// Index that would continue the log.
        expected: u64,
        /// Index that was given.
        found: u64,
    },
}

impl Error {
    /// Whether stored data is corrupt. The member must stop and be repaired from its peers.
    pub fn is_corruption(&self) -> bool {
        matches!(self, Error::Corrupt(_))
            || matches!(self.engine(), Some(EngineError::Corruption(_)))
    }

    /// Whether the disk is full. Freeing space and restarting recovers.
    pub fn is_no_space(&self) -> bool {
        match self {
            Error::File { source, .. } => matches!(
                source.kind(),
                io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
            ),
            other => matches!(other.engine(), Some(EngineError::NoSpace(_))),
        }
    }

    /// Whether the simulated machine lost power during or before this operation.
    pub fn is_power_loss(&self) -> bool {
        matches!(self.engine(), Some(EngineError::PowerLost))
    }

    fn engine(&self) -> Option<&EngineError> {
        match self {
            Error::Get(source)
            | Error::Write(source)
            | Error::Flush(source)
            | Error::Reclaim(source)
            | Error::SaveIdentity(source)
            | Error::Open { source, .. }
            | Error::Checkpoint { source, .. } => Some(source),
            _ => None,
        }
    }
}

/// An error reported by RocksDB or the in-memory engine.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EngineError {
    /// A checksum or an invariant of the files does not hold.
    #[error("corruption: {0}")]
    Corruption(String),
    /// The disk, or the quota on it, is full.
    #[error("no space left: {0}")]
    NoSpace(String),
    /// The operating system reported an error.
    #[error("input or output failed: {0}")]
    Io(String),
    /// Another process holds the database.
    #[error("locked: {0}")]
    Locked(String),
    /// The simulated machine is without power.
    #[error("power was lost")]
    PowerLost,
    /// Anything else.
    #[error("{0}")]
    Other(String),
}

impl From<rocksdb::Error> for EngineError {
    fn from(error: rocksdb::Error) -> Self {
        let kind = error.kind();
        let message = error.into_string();
        // RocksDB's C API drops the sub-code, so a full disk and a held lock are recognized by the message text.
        let mentions = |text: &str| message.contains(text);
        match kind {
            rocksdb::ErrorKind::Corruption => EngineError::Corruption(message),
            _ if mentions("No space left on device") || mentions("Disk quota exceeded") => {
                EngineError::NoSpace(message)
            }
            rocksdb::ErrorKind::IOError if mentions("lock file") || mentions("lock hold by") => {
                EngineError::Locked(message)
            }
            rocksdb::ErrorKind::IOError => EngineError::Io(message),
            _ => EngineError::Other(message),
        }
    }
}

/// Turns an [`std::io::Error`] into ours, naming the operation and the path.
pub(crate) fn file_error(
    operation: &'static str,
    path: &Path,
) -> impl FnOnce(std::io::Error) -> Error {
    let path = path.to_path_buf();
    move |source| Error::File {
        operation,
        path,
        source,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn corruption_and_full_disk_are_distinguished() {
        let corrupt = Error::Get(EngineError::Corruption("block checksum".into()));
        assert!(corrupt.is_corruption() && !corrupt.is_no_space());
        let full = Error::Write(EngineError::NoSpace("wal".into()));
        assert!(full.is_no_space() && !full.is_corruption());
        let full_file = Error::File {
            operation: "write",
            path: "identity".into(),
            source: io::ErrorKind::StorageFull.into(),
        };
        assert!(full_file.is_no_space());
        assert!(Error::Corrupt("record 3".into()).is_corruption());
        assert!(!Error::Poisoned.is_corruption());
    }

    #[test]
    fn display_does_not_repeat_the_source() {
        let error = Error::Write(EngineError::Io("disk on fire".into()));
        assert!(!error.to_string().contains("fire"));
    }
}
