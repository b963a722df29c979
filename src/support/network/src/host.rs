//! Protection of loopback servers against DNS rebinding.

use std::net::IpAddr;

/// Whether no website can have this host, taken from a `Host` header without its port: an IP address, a single label,
/// or a name below `localhost`.
pub fn cannot_be_rebound(host: &str) -> bool {
    let name = host.trim_end_matches('.');
    name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
        || !name.contains('.')
        || name.to_ascii_lowercase().ends_with(".localhost")
}
