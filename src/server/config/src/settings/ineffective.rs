//! Settings that would be ignored, or read otherwise than they are written. A first start refuses them. A member that
//! has data only warns, so that an upgrade does not stop it.

use super::keys::KEYS;
use super::{Effective, Error, Origin, Settings};
use crate::{Invalid, WRITE_BUFFER_BYTES_MAX};

impl Effective {
    /// Each such key, with the reason and the remedy.
    pub(super) fn ineffective(&self) -> Vec<(&'static str, String)> {
        let node = &self.settings.node;
        let is_given = |name| *self.origin(name) != Origin::Default;
        // The shipped file lists every key with its default.
        let is_changed =
            |name| is_given(name) && text(name, &self.settings) != text(name, &Settings::default());
        let dependents: [(bool, &str, &[&'static str]); _] = [
            (
                node.backup.path.is_none(),
                "no backups are saved without backup.path",
                &["backup.interval_ms", "backup.keep"],
            ),
            (
                node.dns.port == 0,
                "DNS is off without dns.port",
                &["dns.clusters"],
            ),
            (
                node.metrics_port.is_none(),
                "there is no such listener without metrics_port",
                &["metrics_addr"],
            ),
            (
                !node.tls.peer.is_set(),
                "members use no TLS without tls.peer_cert",
                &["tls.peer_name"],
            ),
            (
                node.is_in_set() && !node.is_founded(),
                "the servers of a set choose their ids and find each other by set.members",
                &["node_id", "nodes"],
            ),
        ];
        let mut found = Vec::new();
        for (_, reason, keys) in dependents.into_iter().filter(|(applies, ..)| *applies) {
            let keys = keys.iter().filter(|name| is_changed(name));
            found.extend(keys.map(|name| {
                (
                    *name,
                    format!("it has no effect, because {reason}; leave it out"),
                )
            }));
        }
        if node.storage.write_buffer_bytes > WRITE_BUFFER_BYTES_MAX {
            let reason = format!(
                "it acts as {0}, at which the state is flushed; set at most {0}",
                WRITE_BUFFER_BYTES_MAX >> 20
            );
            found.push(("storage.write_buffer_mib", reason));
        }
        for key in &self.https_keys {
            let (files, needed) = match *key {
                "nodes" | "join" | "set.members" | "advertise_peer" | "peer_addr" => {
                    (&node.tls.peer, "tls.peer_cert")
                }
                "addr" | "advertise_client" | "advertise_http" => (&node.tls.client, "tls.cert"),
                _ => continue,
            };
            if !files.is_set() {
                let reason = format!(
                    "it has an https:// address, but that port is not encrypted: only {needed} turns TLS on; set that, \
                     or leave out the scheme"
                );
                found.push((key, reason));
            }
        }
        found
    }

    /// Refuses the first such setting, unless the data directory exists.
    ///
    /// # Errors
    /// The key, and why it has no effect.
    pub fn check_effective(&self) -> Result<(), Error> {
        match self.ineffective().into_iter().next() {
            Some((key, allowed)) if !self.settings.node.is_founded() => {
                Err(self.located(Invalid {
                    key,
                    value: text(key, &self.settings),
                    allowed,
                }))
            }
            _ => Ok(()),
        }
    }
}

fn text(name: &str, settings: &Settings) -> String {
    let key = KEYS.iter().find(|key| key.name == name);
    key.map(|key| key.text(settings)).unwrap_or_default()
}
