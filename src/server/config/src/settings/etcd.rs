//! Recognizes etcd's settings, as flags, `ETCD_*` variables or in its configuration file, and names their equivalents.

use super::{Effective, Error, KEYS, Layers, Origin};
use std::fmt::Write;

/// etcd's flags, and what to use instead. The manual has the same table.
pub const EQUIVALENTS: &[(&[&str], &str)] = &[
    (&["name"], "`node_alias`, and a numeric `node_id`"),
    (&["data-dir"], "`data_path`; etcd's data must be imported"),
    (&["wal-dir"], "none: the Raft log is in `data_path`"),
    (&["config-file"], "`--conf`, with a TOML file"),
    (&["listen-client-urls"], "`addr` and `grpc_port`"),
    (&["listen-client-http-urls"], "`addr` and `http_port`"),
    (&["listen-peer-urls"], "`peer_addr` and `peer_port`"),
    (
        &["listen-metrics-urls"],
        "`metrics_addr` and `metrics_port`",
    ),
    (&["advertise-client-urls"], "`advertise_client`"),
    (&["initial-advertise-peer-urls"], "`advertise_peer`"),
    (&["initial-cluster"], "`nodes`, by numeric id"),
    (
        &["initial-cluster-state"],
        "`nodes` for a new cluster, `join` for an existing one",
    ),
    (
        &["initial-cluster-token"],
        "`cluster_name`; `cluster_token` is a secret",
    ),
    (&["discovery", "discovery-srv"], "`nodes` or `join`"),
    (&["cert-file"], "`tls.cert`"),
    (&["key-file"], "`tls.key`"),
    (&["trusted-ca-file", "client-cert-auth"], "`tls.client_ca`"),
    (&["client-crl-file"], "`tls.client_crl`"),
    (&["peer-cert-file"], "`tls.peer_cert`"),
    (&["peer-key-file"], "`tls.peer_key`"),
    (
        &["peer-trusted-ca-file", "peer-client-cert-auth"],
        "`tls.peer_ca`",
    ),
    (&["peer-crl-file"], "`tls.peer_crl`"),
    (
        &["peer-cert-allowed-cn", "peer-cert-allowed-hostname"],
        "`tls.peer_name`",
    ),
    (
        &["auto-tls", "peer-auto-tls"],
        "none: `placement-ctl cert` issues certificates",
    ),
    (&["cors", "host-whitelist"], "`allowed_origins`"),
    (
        &["auth-token"],
        "`auth.jwt_public_key` and `auth.jwt_private_key`",
    ),
    (
        &["auth-token-ttl"],
        "`auth.token_ttl_ms`, in milliseconds instead of seconds",
    ),
    (&["heartbeat-interval"], "`raft.heartbeat_ms`"),
    (&["election-timeout"], "`raft.election_ms`"),
    (
        &["snapshot-count", "snapshot-catchup-entries"],
        "`raft.log_retention_entries`",
    ),
    (
        &["quota-backend-bytes"],
        "`storage.quota_mib`, in MiB instead of bytes",
    ),
    (
        &["auto-compaction-retention", "auto-compaction-mode"],
        "`storage.auto_compaction_period_ms`, where etcd's retention of 1 is an hour, 3600000; for etcd's revision \
         mode, `storage.auto_compaction_revisions`",
    ),
    (
        &["corrupt-check-time", "initial-corrupt-check"],
        "`storage.corruption_check_interval_ms`",
    ),
    (&["max-request-bytes"], "`limits.request_bytes_max`"),
    (&["max-txn-ops"], "`limits.txn_ops_max`"),
    (
        &["max-concurrent-streams"],
        "`limits.concurrent_streams_max`",
    ),
    (
        &["grpc-keepalive-interval", "grpc-keepalive-timeout"],
        "`limits.keepalive_ms`",
    ),
    (
        &["watch-progress-notify-interval"],
        "`limits.watch_progress_interval_ms`",
    ),
    (&["log-level"], "`log.level`"),
    (
        &["log-outputs", "logger"],
        "`log.log_path` and `log.log_config`",
    ),
];

/// Variables without whose equivalent a new member would form the wrong cluster or serve without TLS, and the keys of
/// which one must then be set.
const ESSENTIAL: [(&str, &[&str]); 3] = [
    ("ETCD_INITIAL_CLUSTER", &["nodes", "join"]),
    ("ETCD_CERT_FILE", &["tls.cert"]),
    ("ETCD_PEER_CERT_FILE", &["tls.peer_cert"]),
];

/// What to use instead of an etcd setting, which may be spelled as a flag, a variable or a key.
pub fn equivalent(name: &str) -> Option<&'static str> {
    let name = name
        .trim_start_matches('-')
        .to_lowercase()
        .replace('_', "-");
    let name = name.trim_start_matches("etcd-");
    let name = name.trim_start_matches("experimental-");
    let row = EQUIVALENTS.iter().find(|(flags, _)| flags.contains(&name));
    row.map(|(_, instead)| *instead)
}

/// One line for each of `names` that is a setting of etcd.
fn listed<'a>(names: impl Iterator<Item = &'a str>) -> String {
    names.fold(String::new(), |mut text, name| {
        if let Some(instead) = equivalent(name) {
            let _ = write!(text, "\n  {name}: {instead}");
        }
        text
    })
}

/// Explains an error in a file that is written for etcd, as YAML or as variables.
pub(super) fn explain_file(error: Error, text: &str) -> Error {
    let (path, line) = match &error {
        Error::Syntax { path, line, .. }
        | Error::Unknown {
            origin: Origin::File { path, line },
            ..
        } => (path, *line),
        _ => return error,
    };
    // A mistake in one of our files has one such name at most, and on its own line.
    let name_in = |line: &'_ str| {
        let name = line.split_once([':', '='])?.0.trim().trim_matches('"');
        let is_ours = KEYS.iter().any(|key| key.name == name);
        (!is_ours && equivalent(name).is_some()).then(|| name.to_owned())
    };
    let names: Vec<String> = text.lines().filter_map(name_in).collect();
    let failed = text.lines().nth(line.saturating_sub(1)).and_then(name_in);
    if names.len() < 2 && failed.is_none() {
        return error;
    }
    Error::Etcd {
        problem: format!(
            "{} has settings of etcd, which are not read",
            path.display()
        ),
        equivalents: listed(names.iter().map(String::as_str)),
    }
}

impl Effective {
    /// Notes the `ETCD_*` variables that configure an etcd server.
    ///
    /// # Errors
    /// This is the first start, and ignoring them would create a lone or unencrypted member.
    pub(super) fn check_etcd_variables(&mut self, layers: &Layers) -> Result<(), Error> {
        let variables = layers
            .environment
            .iter()
            .filter(|(_, value)| !value.is_empty());
        let names = variables.filter_map(|(name, _)| name.to_str());
        let mut names: Vec<&str> = names.filter(|name| name.starts_with("ETCD_")).collect();
        names.sort_unstable();
        self.etcd_variables = listed(names.iter().copied());
        let is_unset = |key: &&str| *self.origin(key) == Origin::Default;
        let missing = ESSENTIAL
            .iter()
            .find(|(name, keys)| names.contains(name) && keys.iter().all(is_unset));
        match missing {
            Some((name, keys)) if !self.settings.node.is_founded() => Err(Error::Etcd {
                problem: format!(
                    "{name} is set and {} is not, but etcd's variables are not read; unset them",
                    keys[0]
                ),
                equivalents: self.etcd_variables.clone(),
            }),
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_names_real_keys_and_is_in_the_manual() {
        let manual = include_str!("../../../../../docs/guides/migrating-from-etcd.md");
        for (flags, instead) in EQUIVALENTS {
            let row = format!("| `--{}` | {instead} |", flags.join("`, `--"));
            assert!(manual.contains(&row), "{row}");
            let names = instead.split('`').skip(1).step_by(2);
            for name in names.filter(|name| !name.contains('-')) {
                assert!(KEYS.iter().any(|key| key.name == name), "{name}");
            }
        }
    }
}
