//! Settings of the DNS listener.

use super::validate::invalid;
use super::{Config, Invalid};
use ipnet::IpNet;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

/// Leaves room for the names below the domain, within the 253 characters of DNS.
const DOMAIN_BYTES_MAX: usize = 128;
const LABEL_BYTES_MAX: usize = 63;

/// Settings of the DNS listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DnsConfig {
    /// Address that it binds.
    pub addr: IpAddr,
    /// UDP and TCP port; 0: no such listener.
    pub port: u16,
    /// The zone that it is authoritative for.
    pub domain: String,
    /// The clusters that it serves, as `kind:name`.
    pub clusters: Vec<String>,
    /// How long resolvers may keep an answer, also a negative one.
    pub ttl_seconds: u32,
    /// How long a member without a leader answers from its last known state.
    pub stale: Duration,
    /// The clients, besides those on loopback, that may get large UDP responses.
    pub trusted_networks: Vec<IpNet>,
}

impl Default for DnsConfig {
    fn default() -> Self {
        DnsConfig {
            addr: Ipv4Addr::LOCALHOST.into(),
            port: 0,
            domain: "placement.internal".to_owned(),
            clusters: Vec::new(),
            ttl_seconds: 1,
            stale: Duration::ZERO,
            trusted_networks: Vec::new(),
        }
    }
}

impl Config {
    pub(super) fn check_dns(&self) -> Result<(), Invalid> {
        let DnsConfig {
            port,
            domain,
            clusters,
            ..
        } = &self.dns;
        let is_plain =
            |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        let is_label =
            |text: &str| (1..=LABEL_BYTES_MAX).contains(&text.len()) && text.bytes().all(is_plain);
        if domain.len() > DOMAIN_BYTES_MAX
            || domain.is_empty()
            || !domain
                .to_ascii_lowercase()
                .split_terminator('.')
                .all(is_label)
        {
            let reason =
                "it must be a DNS name of at most 128 characters, such as placement.internal";
            return Err(invalid("dns.domain", format!("{domain:?}"), reason));
        }
        if *port != 0 && clusters.is_empty() {
            let reason = "DNS has no login, so list the clusters that it may serve, such as [\"redis:cache\"]";
            return Err(invalid("dns.clusters", "[]", reason));
        }
        for cluster in clusters {
            let (kind, name) = cluster.split_once(':').unwrap_or_default();
            let escaped: usize = name
                .bytes()
                .map(|it| if is_plain(it) { 1 } else { 3 })
                .sum();
            if !is_label(kind) || !(1..=LABEL_BYTES_MAX).contains(&escaped) {
                let reason =
                    "write each as KIND:NAME; each part must fit a DNS label of 63 characters";
                return Err(invalid("dns.clusters", format!("{cluster:?}"), reason));
            }
        }
        Ok(())
    }
}
