//! The cluster that the running command has selected, which the commands in its messages must select too.

use parking_lot::Mutex;

static CLUSTER: Mutex<Option<String>> = Mutex::new(None);

/// Call it before each command.
pub fn set(cluster: Option<String>) {
    *CLUSTER.lock() = cluster;
}

/// A message whose commands work on the selected cluster.
pub fn in_message(message: &str) -> String {
    match &*CLUSTER.lock() {
        Some(cluster) => conventions::remedy::in_cluster(message, cluster),
        None => message.to_owned(),
    }
}
