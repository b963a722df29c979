//! Adds remedies to the node's startup and runtime errors.

use anyhow::anyhow;
use placement_center::node::{RunError, StartError};

/// Explains a startup error.
pub fn explain_start(error: StartError) -> anyhow::Error {
    if error.is_directory_in_use() {
        let error = anyhow::Error::from(error);
        return anyhow!(
            "cannot start: {error:#}: stop that process, or choose another directory with data_path or --data-path"
        );
    }
    anyhow::Error::from(error).context("cannot start")
}

/// Whether every later start on this data directory will fail too.
pub fn is_final(error: &anyhow::Error) -> bool {
    let at_start = error.downcast_ref().is_some_and(StartError::is_final);
    at_start || error.downcast_ref().is_some_and(RunError::is_final)
}

/// Adds the remedy to an error that corrupt or lost data caused.
pub fn with_remedy(error: anyhow::Error) -> anyhow::Error {
    if !placement_center::node::is_corruption(error.as_ref()) {
        return error;
    }
    anyhow!(
        "{error:#}. The data directory is corrupt. If a majority of the members is intact, replace this one: remove \
         it, and join with a new node_id on an empty data directory. Only otherwise restore a backup"
    )
}
