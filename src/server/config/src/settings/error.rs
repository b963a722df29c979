//! Configuration errors. Each message gives the key, the value, what is allowed and where it was set.

use std::io;
use std::path::PathBuf;

use super::Origin;
use thiserror::Error;

/// A configuration error that prevents startup.
#[derive(Debug, Error)]
pub enum Error {
    /// The configuration file cannot be opened or read.
    #[error("cannot read the configuration file {}: {cause}", path.display())]
    Unreadable {
        /// As given by `--conf`.
        path: PathBuf,
        /// The operating system's reason.
        cause: io::Error,
    },
    /// The configuration file holds bytes that are not text.
    #[error("the configuration file {} is not UTF-8 text (byte {offset}); TOML files are UTF-8", path.display())]
    NotUtf8 {
        /// As given by `--conf`.
        path: PathBuf,
        /// Offset of the first invalid byte.
        offset: usize,
    },
    /// The configuration file is far larger than any configuration.
    #[error("the configuration file {} is larger than {limit} bytes; is it the right file?", path.display())]
    TooLarge {
        /// As given by `--conf`.
        path: PathBuf,
        /// The size limit in bytes.
        limit: u64,
    },
    /// The configuration file is not TOML.
    #[error("{}:{line}: not valid TOML: {message}", path.display())]
    Syntax {
        /// As given by `--conf`.
        path: PathBuf,
        /// Counted from 1.
        line: usize,
        /// The parser's message.
        message: String,
    },
    /// Settings of etcd.
    #[error("{problem}. The equivalents are:{equivalents}")]
    Etcd {
        /// Where they were found.
        problem: String,
        /// A line for each.
        equivalents: String,
    },
    /// A key or variable that does not exist.
    #[error("unknown {what} {name}{} ({origin})", nearest_hint(nearest.as_deref()))]
    Unknown {
        /// "key" or "environment variable".
        what: &'static str,
        /// As it was written.
        name: String,
        /// The closest known name.
        nearest: Option<String>,
        /// Where it was written.
        origin: Origin,
    },
    /// An error that can end without a change of the settings, once the machine has its address.
    #[error(transparent)]
    AwaitsNetwork(Box<Error>),
    /// A value of the wrong type or outside its range, or one that contradicts another.
    #[error("{key} = {value} is not allowed: {allowed} ({origin})")]
    Invalid {
        /// Dotted name.
        key: &'static str,
        /// As it was written.
        value: String,
        /// What would be allowed, and why.
        allowed: String,
        /// Where it was set.
        origin: Origin,
    },
}

fn nearest_hint(nearest: Option<&str>) -> String {
    match nearest {
        Some(name) => format!("; did you mean {name}?"),
        None => "; `placement-center --help` lists every key".to_owned(),
    }
}
