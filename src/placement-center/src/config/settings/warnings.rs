//! Warnings about settings that are valid but probably mistaken.

use super::{Effective, spelling};

impl Effective {
    /// One message for each such setting. The log, `--check-config` and `doctor` show them.
    pub fn warnings(&self) -> Vec<String> {
        let node = &self.settings.node;
        let mut warnings = node.address_warnings();
        for key in &self.https_keys {
            let (files, needed) = match *key {
                "nodes" | "join" | "advertise_peer" | "peer_addr" => {
                    (&node.tls.peer, "tls.peer_cert")
                }
                "addr" | "advertise_client" | "advertise_http" => (&node.tls.client, "tls.cert"),
                _ => continue,
            };
            if !files.is_set() {
                warnings.push(format!(
                    "{key} has an https:// address, but that port is not encrypted: only {needed} turns TLS on"
                ));
            }
        }
        let directories = [
            ("data_path", &node.data_path),
            ("log.log_path", &self.settings.log.path),
        ];
        for (key, path) in directories {
            if spelling::is_unexpanded(path) {
                warnings.push(format!(
                    "{key} is not expanded, because ./{} exists in the working directory and is used instead: stop \
                     the node and move that directory to where it belongs",
                    path.display()
                ));
            }
        }
        warnings
    }
}
