//! How a hook is run: as a command, as an HTTP request to a local port, or by a driver.

use std::net::IpAddr;
use std::rc::Rc;

use hyper::Uri;
use serde::{Deserialize, Deserializer};

use crate::redis;

/// How to run a hook.
#[derive(Debug)]
pub enum Hook {
    Command(Vec<String>),
    Http(Uri),
    Redis(Rc<redis::Driver>),
}

impl<'de> Deserialize<'de> for Hook {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Hook, D::Error> {
        let hook = match toml::Value::deserialize(deserializer)? {
            toml::Value::String(url) => url.parse().ok().filter(is_local).map(Hook::Http),
            other => other.try_into().ok().map(Hook::Command),
        };
        hook.ok_or_else(|| {
            serde::de::Error::custom(
                "expected a command such as [\"./hook.sh\", \"lead\"], or a loopback URL \
                 such as \"http://127.0.0.1:8080/lead\"",
            )
        })
    }
}

pub(crate) fn host(url: &Uri) -> &str {
    url.host().unwrap_or_default().trim_matches(['[', ']'])
}

fn is_local(url: &Uri) -> bool {
    let is_loopback = host(url).parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    // An invalid port is parsed as none.
    let is_plain = url.port_u16().is_some()
        || url.authority().map(|authority| authority.as_str()) == url.host();
    url.scheme_str() == Some("http") && is_plain && (is_loopback || host(url) == "localhost")
}
