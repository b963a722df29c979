//! The cluster that the running command has selected, which the commands in its messages must select too.

use std::sync::{Mutex, PoisonError};

static CLUSTER: Mutex<Option<String>> = Mutex::new(None);

/// Call it before each command.
pub fn set(cluster: Option<String>) {
    *CLUSTER.lock().unwrap_or_else(PoisonError::into_inner) = cluster;
}

/// A message whose commands work on the selected cluster.
pub fn in_message(message: &str) -> String {
    match &*CLUSTER.lock().unwrap_or_else(PoisonError::into_inner) {
        Some(cluster) => conventions::remedy::in_cluster(message, cluster),
        None => message.to_owned(),
    }
}
