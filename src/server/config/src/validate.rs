//! Validation of the configuration, with additional checks for a new data directory.

use std::collections::BTreeSet;

use storage::DataDir;

use super::address::{check_host_port, is_loopback, is_unspecified};
use super::{
    CORRUPTION_CHECK_INTERVAL_MIN, Config, HEARTBEATS_PER_ELECTION_MIN, Invalid, LimitsConfig,
    NAME_BYTES_MAX, REQUEST_BYTES_LIMIT, WATCH_PROGRESS_INTERVAL_MIN,
};

impl Config {
    /// Checks the constraints that a server relies on, however the configuration was built.
    ///
    /// Port 0 is accepted, because embedding code and tests pass listeners that are already bound.
    ///
    /// # Errors
    /// The first rule that does not hold.
    pub fn validate(&self) -> Result<(), Invalid> {
        check_name("cluster_name", &self.cluster_name)?;
        self.check_set()?;
        check_alias(&self.node_alias)
            .map_err(|allowed| invalid("node_alias", format!("{:?}", self.node_alias), allowed))?;
        self.check_members()?;
        self.check_ports()?;
        self.check_advertised()?;
        self.check_peer_ports()?;
        self.check_origins()?;
        self.check_token()?;
        self.check_tls()?;
        self.check_auth()?;
        self.check_dns()?;
        self.check_raft()?;
        self.check_storage()?;
        self.check_limits()?;
        self.placement.check()
    }

    /// Additional checks for a new data directory, which either bootstraps from `nodes` or joins through `join`.
    /// Afterwards membership is replicated state, and neither key is read again.
    ///
    /// # Errors
    /// The first rule that does not hold.
    pub fn validate_bootstrap(&self) -> Result<(), Invalid> {
        if self.force_new_cluster {
            return Err(invalid(
                "data_path",
                format!("{:?}", self.data_path.display().to_string()),
                "--force-new-cluster needs the data directory of a surviving member; this one is new",
            ));
        }
        if self.join.is_empty() {
            self.check_bootstrap_nodes()?;
            return self.check_bootstrap_ports();
        }
        if !self.nodes.is_empty() {
            return Err(invalid(
                "join",
                self.join_text(),
                "a new node either bootstraps a cluster with others (nodes) or joins one (join): leave one of \
                 them out. If this member has lost its data directory, remove the member, leave out nodes, and join \
                 with a new node_id",
            ));
        }
        let own = self.advertised_as_configured().peer;
        if self.join.contains(&own) {
            return Err(invalid(
                "join",
                self.join_text(),
                format!("{own} is this node itself; name a running member"),
            ));
        }
        self.check_bootstrap_ports()
    }

    /// Checks only the bootstrap settings: the cluster name and the initial members.
    pub fn check_initial_members(&self) -> Result<(), Invalid> {
        check_name("cluster_name", &self.cluster_name)?;
        self.check_members()?;
        self.check_bootstrap_nodes()
    }

    /// Whether the data directory is initialized, so that its stored membership applies.
    pub fn is_founded(&self) -> bool {
        DataDir::is_founded(&self.data_path)
    }

    fn check_bootstrap_nodes(&self) -> Result<(), Invalid> {
        let Some(listed) = self.nodes.get(&self.node_id) else {
            let reason = format!(
                "it must list this node's own id, node_id = {}, for example {{ {} = \"{}:{}\" }}",
                self.node_id, self.node_id, self.peer_addr, self.peer_port
            );
            return Err(invalid("nodes", self.nodes_text(), reason));
        };
        match &self.advertise.peer {
            Some(advertised) if advertised != listed => Err(invalid(
                "advertise_peer",
                format!("{advertised:?}"),
                format!(
                    "nodes lists this node at {listed:?}: the initial members must agree on one address"
                ),
            )),
            _ => Ok(()),
        }
    }

    fn check_members(&self) -> Result<(), Invalid> {
        if self.node_id == 0 {
            let reason = "a member id is 1 or greater (0 means \"no member\")";
            return Err(invalid("node_id", "0", reason));
        }
        let mut addresses = BTreeSet::new();
        for (id, address) in &self.nodes {
            let reject = |reason: &str| {
                Err(invalid(
                    "nodes",
                    format!("{{ {id} = {address:?} }}"),
                    reason,
                ))
            };
            if *id == 0 {
                return reject("a member id is 1 or greater");
            }
            if let Err(reason) = check_reachable(address) {
                return reject(reason);
            }
            if !addresses.insert(address) {
                return reject("every member needs an address of its own");
            }
        }
        let mut addresses = BTreeSet::new();
        for address in &self.join {
            if let Err(reason) = check_reachable(address) {
                return Err(invalid("join", format!("{address:?}"), reason));
            }
            if !addresses.insert(address) {
                return Err(invalid(
                    "join",
                    format!("{address:?}"),
                    "it is listed twice",
                ));
            }
        }
        Ok(())
    }

    fn check_advertised(&self) -> Result<(), Invalid> {
        let advertise = &self.advertise;
        let configured = [
            ("advertise_peer", &advertise.peer),
            ("advertise_client", &advertise.client),
            ("advertise_http", &advertise.http),
        ];
        for (key, address) in configured {
            if let Some(address) = address
                && let Err(reason) = check_reachable(address)
            {
                return Err(invalid(key, format!("{address:?}"), reason));
            }
        }
        let peer = self.advertised_as_configured().peer;
        if is_unspecified(&peer) {
            let reason = format!(
                "peer_addr = {} is not an address that others can connect to: set the address at which they reach this node, \
                 as \"host:port\"",
                self.peer_addr
            );
            return Err(invalid("advertise_peer", "\"\"", reason));
        }
        Ok(())
    }

    /// Browsers compare origins byte for byte.
    fn check_origins(&self) -> Result<(), Invalid> {
        let reject = self
            .allowed_origins
            .iter()
            .find(|origin| !is_origin(origin));
        match reject {
            None => Ok(()),
            Some(origin) => Err(invalid(
                "allowed_origins",
                format!("{origin:?}"),
                "expected an origin as browsers send it: https://host or https://host:port, in lower case, \
                 without a path and without the default port",
            )),
        }
    }

    /// Without a token, any client of the peer port could join, vote and read everything.
    pub(super) fn check_token(&self) -> Result<(), Invalid> {
        if self.cluster_token.is_required() {
            return Ok(());
        }
        let reason = |subject: String| {
            Err(invalid(
                "cluster_token",
                "\"\"",
                format!(
                    "{subject}, so that others could pose as a member: set cluster_token or cluster_token_file \
                     to the same secret on every member"
                ),
            ))
        };
        if !self.peer_addr.is_loopback() {
            return reason(format!("peer_addr = {} is not loopback", self.peer_addr));
        }
        let several = self.nodes.len() > 1 || !self.join.is_empty() || self.set.members.len() > 1;
        let remote = self
            .nodes
            .values()
            .chain(&self.join)
            .chain(&self.set.members)
            .find(|address| !is_loopback(address));
        match remote {
            Some(address) if several => reason(format!("{address} is not loopback")),
            _ => Ok(()),
        }
    }

    /// The initial members, in the syntax of the configuration file.
    pub fn nodes_text(&self) -> String {
        if self.nodes.is_empty() {
            return "{}".to_owned();
        }
        let members: Vec<String> = self
            .nodes
            .iter()
            .map(|(id, address)| format!("{id} = {address:?}"))
            .collect();
        format!("{{ {} }}", members.join(", "))
    }

    /// The `join` list, in the syntax of the configuration file.
    pub fn join_text(&self) -> String {
        format!("{:?}", self.join)
    }

    fn check_raft(&self) -> Result<(), Invalid> {
        let zero = [
            ("raft.heartbeat_ms", self.raft.heartbeat.is_zero()),
            (
                "raft.snapshot_bytes_per_second",
                self.raft.snapshot_bytes_per_second == 0,
            ),
        ];
        if let Some((key, _)) = zero.iter().find(|(_, zero)| *zero) {
            return Err(invalid(key, "0", "it must be 1 or more"));
        }
        let election_min = self.raft.heartbeat * HEARTBEATS_PER_ELECTION_MIN;
        if self.raft.election < election_min {
            return Err(Invalid {
                key: "raft.election_ms",
                value: self.raft.election.as_millis().to_string(),
                allowed: format!(
                    "it must be at least {HEARTBEATS_PER_ELECTION_MIN} x raft.heartbeat_ms ({}), so {} or more",
                    self.raft.heartbeat.as_millis(),
                    election_min.as_millis()
                ),
            });
        }
        Ok(())
    }

    fn check_storage(&self) -> Result<(), Invalid> {
        let interval = self.storage.corruption_check_interval;
        if interval.is_zero() || interval >= CORRUPTION_CHECK_INTERVAL_MIN {
            return Ok(());
        }
        Err(invalid(
            "storage.corruption_check_interval_ms",
            interval.as_millis().to_string(),
            format!(
                "it must be at least {}, or 0 to disable the check",
                CORRUPTION_CHECK_INTERVAL_MIN.as_millis()
            ),
        ))
    }

    /// Checks the limits that must not be zero.
    fn check_counts(limits: &LimitsConfig) -> Result<(), Invalid> {
        let counts = [
            ("limits.request_bytes_max", limits.request_bytes_max),
            ("limits.range_bytes_max", limits.range_bytes_max),
            ("limits.txn_ops_max", limits.txn_ops_max),
            ("limits.leases_max", limits.leases_max),
            ("limits.proposals_count_max", limits.proposals_count_max),
            ("limits.connections_max", limits.connections_max),
            (
                "limits.connections_per_address_max",
                limits.connections_per_address_max,
            ),
            ("limits.handshakes_max", limits.handshakes_max),
            (
                "limits.concurrent_streams_max",
                limits.concurrent_streams_max as usize,
            ),
            ("limits.pipeline_window", limits.pipeline_window),
            (
                "limits.watchers_per_stream_max",
                limits.watchers_per_stream_max,
            ),
            ("limits.watchers_max", limits.watchers_max),
            ("limits.watch_key_bytes_max", limits.watch_key_bytes_max),
            (
                "limits.keepalive_ms",
                usize::from(!limits.keepalive.is_zero()),
            ),
            (
                "limits.idle_timeout_ms",
                usize::from(!limits.idle_timeout.is_zero()),
            ),
            (
                "limits.request_timeout_ms",
                usize::from(!limits.request_timeout.is_zero()),
            ),
            (
                "limits.shutdown_timeout_ms",
                usize::from(!limits.shutdown_timeout.is_zero()),
            ),
        ];
        match counts.iter().find(|(_, value)| *value == 0) {
            Some((key, _)) => {
                let reason = "it must be 1 or more; nothing could ever be served";
                Err(invalid(key, "0", reason))
            }
            None => Ok(()),
        }
    }

    fn check_limits(&self) -> Result<(), Invalid> {
        let limits = &self.limits;
        Config::check_counts(limits)?;
        if limits.watch_progress_interval < WATCH_PROGRESS_INTERVAL_MIN {
            return Err(invalid(
                "limits.watch_progress_interval_ms",
                limits.watch_progress_interval.as_millis().to_string(),
                format!(
                    "it must be at least {}: a shorter interval would only waste CPU",
                    WATCH_PROGRESS_INTERVAL_MIN.as_millis()
                ),
            ));
        }
        if limits.request_bytes_max > REQUEST_BYTES_LIMIT {
            return Err(invalid(
                "limits.request_bytes_max",
                limits.request_bytes_max.to_string(),
                format!("it must be at most {REQUEST_BYTES_LIMIT}"),
            ));
        }
        if limits.range_bytes_max < limits.request_bytes_max {
            return Err(invalid(
                "limits.range_bytes_max",
                limits.range_bytes_max.to_string(),
                format!(
                    "it must be at least limits.request_bytes_max ({}), or the largest value could never be read",
                    limits.request_bytes_max
                ),
            ));
        }
        if limits.client_memory_bytes < limits.client_memory_bytes_min() {
            return Err(invalid(
                "limits.client_memory_mib",
                (limits.client_memory_bytes >> 20).to_string(),
                format!(
                    "it must be at least {}, or the largest value could not be written and read",
                    limits.client_memory_bytes_min().div_ceil(1 << 20)
                ),
            ));
        }
        if self.raft.peer_queue_bytes < limits.request_bytes_max {
            return Err(invalid(
                "raft.peer_queue_bytes",
                self.raft.peer_queue_bytes.to_string(),
                format!(
                    "it must be at least limits.request_bytes_max ({}), or the largest request could never be \
                     sent to a member",
                    limits.request_bytes_max
                ),
            ));
        }
        if limits.proposals_bytes_max < limits.request_bytes_max {
            return Err(Invalid {
                key: "limits.proposals_bytes_max",
                value: limits.proposals_bytes_max.to_string(),
                allowed: format!(
                    "it must be at least limits.request_bytes_max ({}), or the largest request could never be proposed",
                    limits.request_bytes_max
                ),
            });
        }
        Ok(())
    }
}

fn check_name(key: &'static str, name: &str) -> Result<(), Invalid> {
    name_allowed(name).map_err(|allowed| invalid(key, format!("{name:?}"), allowed))
}

fn name_allowed(name: &str) -> Result<(), String> {
    let printable = name.chars().all(|c| !c.is_control() && !c.is_whitespace());
    if !name.is_empty() && name.len() <= NAME_BYTES_MAX && printable {
        return Ok(());
    }
    Err(format!(
        "expected 1 to {NAME_BYTES_MAX} bytes without spaces or control characters"
    ))
}

/// Checks a member alias. A number is rejected, because it would be parsed as an id.
///
/// # Errors
/// What is allowed.
pub fn check_alias(alias: &str) -> Result<(), String> {
    if alias.parse::<u64>().is_ok() {
        return Err("a number names a member by its id; expected another name".to_owned());
    }
    name_allowed(alias)
}

/// Checks a peer address: `host:port`, and not a wildcard.
///
/// # Errors
/// What is allowed.
pub fn check_reachable(address: &str) -> Result<(), &'static str> {
    check_host_port(address)?;
    if is_unspecified(address) {
        return Err("a wildcard cannot be connected to: use a specific address");
    }
    Ok(())
}

pub(super) fn invalid(
    key: &'static str,
    value: impl Into<String>,
    allowed: impl Into<String>,
) -> Invalid {
    Invalid {
        key,
        value: value.into(),
        allowed: allowed.into(),
    }
}

/// Whether the text is an origin as a browser would send it.
fn is_origin(text: &str) -> bool {
    let Some((scheme, authority)) = text.split_once("://") else {
        return false;
    };
    let default_port = match scheme {
        "http" => ":80",
        "https" => ":443",
        _ => return false,
    };
    let named = authority.parse::<http::uri::Authority>();
    named.is_ok_and(|named| !named.host().is_empty() && named.as_str() == authority)
        && !authority.ends_with(default_port)
        && !authority.contains(['@', '*'])
        && !authority.contains(|c: char| c.is_ascii_uppercase())
}
