//! What the names of the zone mean. Pure.

use config::DnsConfig;
use placement_service::names::ClusterName;
use simple_dns::{Name, RCODE};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Below this label, an IP address is a name for itself, because the target of an SRV record must be a name.
const ADDRESSES: &str = "addr";

pub struct Zone {
    /// In lower case, without the final dot.
    domain: String,
    /// Kind and name.
    clusters: Vec<(String, String)>,
    pub(super) ttl: u32,
}

/// Something in a cluster that has addresses.
#[derive(Debug, PartialEq, Eq)]
pub enum Resource {
    Shard {
        group: String,
        number: u32,
        only_leader: bool,
        listener: Option<String>,
    },
    Service(String),
}

pub(super) enum Meaning {
    Apex,
    /// The name has no records, but names below it may. NXDOMAIN would deny those too (RFC 8020).
    Interior,
    Address(IpAddr),
    Resource(ClusterName, Resource),
}

impl Zone {
    pub fn new(config: &DnsConfig) -> Zone {
        let clusters = config.clusters.iter().filter_map(|it| it.split_once(':'));
        Zone {
            domain: config.domain.trim_end_matches('.').to_ascii_lowercase(),
            clusters: clusters
                .map(|(kind, name)| (kind.to_owned(), name.to_owned()))
                .collect(),
            ttl: config.ttl_seconds,
        }
    }

    pub(super) fn apex(&self) -> Name<'_> {
        Name::new_unchecked(&self.domain)
    }

    pub(super) fn name_of(&self, address: IpAddr) -> Name<'static> {
        let digits = match address {
            IpAddr::V4(it) => format!("{:08x}", it.to_bits()),
            IpAddr::V6(it) => format!("{:032x}", it.to_bits()),
        };
        Name::new_unchecked(&format!("{digits}.{ADDRESSES}.{}", self.domain)).into_owned()
    }

    pub(super) fn meaning(&self, name: &Name<'_>) -> Result<Meaning, RCODE> {
        let labels: Vec<String> = name
            .as_bytes()
            .map(|it| String::from_utf8_lossy(it).to_ascii_lowercase())
            .collect();
        let labels: Vec<&str> = labels.iter().map(String::as_str).collect();
        let domain: Vec<&str> = self.domain.split('.').collect();
        let own = labels.strip_suffix(&domain[..]).ok_or(RCODE::Refused)?;
        self.parse(own).ok_or(RCODE::NameError)
    }

    fn parse(&self, labels: &[&str]) -> Option<Meaning> {
        let (labels, name, kind) = match *labels {
            [] => return Some(Meaning::Apex),
            [digits, ADDRESSES] if let Some(address) = address(digits) => {
                return Some(Meaning::Address(address));
            }
            [kind] => {
                return (kind == ADDRESSES || self.clusters.iter().any(|it| it.0 == kind))
                    .then_some(Meaning::Interior);
            }
            [ref rest @ .., name, kind] => (rest, unescape(&[name])?, kind.to_owned()),
        };
        self.clusters
            .iter()
            .find(|it| it.0 == kind && it.1 == name)?;
        // Clients of SRV records put any service and protocol in front.
        let ([_, "_tcp" | "_udp", labels @ ..] | labels) = labels;
        let (labels, listener) = match *labels {
            [ref rest @ .., listener, "listener"] => (rest, Some(listener.to_owned())),
            _ => (labels, None),
        };
        let resource = match *labels {
            [] | ["leader" | "isr" | "service" | "listener"] | ["_tcp" | "_udp", ..] => {
                return Some(Meaning::Interior);
            }
            [ref service @ .., "service"] if listener.is_none() => {
                Resource::Service(unescape(service)?)
            }
            [number, ref group @ .., role @ ("leader" | "isr")] => match number.parse() {
                Ok(number) if !group.is_empty() => Resource::Shard {
                    group: unescape(group)?,
                    number,
                    only_leader: role == "leader",
                    listener,
                },
                _ => return Some(Meaning::Interior),
            },
            _ => return None,
        };
        Some(Meaning::Resource(
            ClusterName::Full { kind, name },
            resource,
        ))
    }
}

fn address(digits: &str) -> Option<IpAddr> {
    match digits.len() {
        8 => Some(Ipv4Addr::from_bits(u32::from_str_radix(digits, 16).ok()?).into()),
        32 => Some(Ipv6Addr::from_bits(u128::from_str_radix(digits, 16).ok()?).into()),
        _ => None,
    }
}

/// Joins the labels of one name, in which `_` and two hex digits stand for a byte.
fn unescape(labels: &[&str]) -> Option<String> {
    let text = labels.concat();
    let mut parts = text.split('_');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (digits, rest) = part.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(digits, 16).ok()?);
        bytes.extend(rest.as_bytes());
    }
    String::from_utf8(bytes).ok()
}
