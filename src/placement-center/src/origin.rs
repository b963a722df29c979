//! Keeps pages of other sites from using this server through somebody's browser. A browser sends their requests
//! without asking, with the certificate or the password that it knows, and it reaches ports that the site does not:
//! first of all those of its own machine. Programs send none of the headers that betray a page.

use crate::config::Config;
use http::uri::Authority;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, Uri, header};
use std::net::IpAddr;

const SITE: &str = "sec-fetch-site";
/// Sent before a page of a public address reaches into a private network.
const PRIVATE_NETWORK: HeaderName = HeaderName::from_static("access-control-allow-private-network");
/// How long a browser may remember what it was allowed, in seconds.
const REMEMBERED: HeaderValue = HeaderValue::from_static("600");

/// Whose pages may use this server.
#[derive(Clone, Debug, Default)]
pub struct Origins {
    /// As browsers write them.
    allowed: Vec<String>,
    /// Whether only names count that nobody outside can have made up; see [`Origins::knows`].
    is_local: bool,
}

/// What a request has to do with pages of other sites.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Visit {
    /// Nothing.
    Plain,
    /// It comes from an origin that may.
    Guest(HeaderValue),
    /// A browser asks on behalf of such an origin; [`Visit::sign`] makes any answer the one that it expects.
    Question(HeaderValue),
}

/// Why a request is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Foreign {
    /// The page is not from here.
    #[error("a page of another site asks for a change")]
    Page,
    /// The page says that it is from here, under a name that this server does not have: somebody made the name lead
    /// here after the browser had loaded the page.
    #[error("this server is not known as {0}")]
    Name(String),
}

impl Foreign {
    /// What whoever meant well can do about it.
    pub(crate) fn hint(&self) -> &'static str {
        match self {
            Foreign::Page => {
                "use the console of this server, or name the origin of the page in allowed_origins; a proxy before \
                 the server has to pass the Host header on"
            }
            Foreign::Name(_) => {
                "ask for localhost or the address, or name the origin in allowed_origins"
            }
        }
    }
}

impl Origins {
    /// Those of a node.
    pub(crate) fn of(config: &Config) -> Origins {
        Origins {
            allowed: config.allowed_origins.clone(),
            // With TLS the certificate proves the name. Beyond the loopback, names are the business of the network.
            is_local: config.addr.is_loopback() && !config.tls.client.is_set(),
        }
    }

    /// Judges the head of a request.
    pub(crate) fn judge(
        &self,
        method: &Method,
        uri: &Uri,
        headers: &HeaderMap,
    ) -> Result<Visit, Foreign> {
        let host = headers
            .get(header::HOST)
            .and_then(|host| host.to_str().ok());
        let host = host.or_else(|| uri.authority().map(Authority::as_str));
        if let Some(host) = host.filter(|host| !self.knows(host)) {
            return Err(Foreign::Name(host.to_owned()));
        }
        let origin = headers.get(header::ORIGIN);
        if let Some(origin) = origin
            && self
                .allowed
                .iter()
                .any(|allowed| allowed.as_bytes() == origin.as_bytes())
        {
            let asks = *method == Method::OPTIONS
                && headers.contains_key(header::ACCESS_CONTROL_REQUEST_METHOD);
            return Ok(match asks {
                true => Visit::Question(origin.clone()),
                false => Visit::Guest(origin.clone()),
            });
        }
        // What a page of another site may not see, its browser does not show it.
        let only_reads = [Method::GET, Method::HEAD, Method::OPTIONS].contains(method);
        match only_reads || is_own(headers, host) {
            true => Ok(Visit::Plain),
            false => Err(Foreign::Page),
        }
    }

    /// Whether a browser can have come by this name honestly. A site can make its own names lead to this machine, so
    /// that its pages count as ours. It cannot do that with an address, nor with a name that has no domain.
    fn knows(&self, host: &str) -> bool {
        if !self.is_local {
            return true;
        }
        let Ok(authority) = host.parse::<Authority>() else {
            return false;
        };
        let name = authority.host().trim_end_matches('.');
        let address = name.trim_start_matches('[').trim_end_matches(']');
        let is_allowed = |origin: &String| {
            let authority = origin.split_once("://").map(|(_, authority)| authority);
            let allowed = authority.and_then(|authority| authority.parse::<Authority>().ok());
            allowed.is_some_and(|allowed| allowed.host().eq_ignore_ascii_case(name))
        };
        address.parse::<IpAddr>().is_ok()
            || !name.contains('.')
            || name.to_ascii_lowercase().ends_with(".localhost")
            || self.allowed.iter().any(is_allowed)
    }
}

/// Whether no page asks, or one that came from this server. Browsers say so themselves, over connections that they
/// trust; over others they name at least where the page came from.
fn is_own(headers: &HeaderMap, host: Option<&str>) -> bool {
    let said = |name: &str| {
        let value = headers.get(name)?;
        Some(value.to_str().unwrap_or("?"))
    };
    match (said(SITE), said("origin")) {
        (Some(site), _) => ["same-origin", "none"].contains(&site),
        // A proxy may have changed Host. A page of another site cannot add this header, as the console does: its
        // browser would first ask for permission, which only allowed origins get.
        (None, Some(_)) if said("x-requested-with") == Some("XMLHttpRequest") => true,
        (None, Some(origin)) => {
            let authority = origin.split_once("://").map(|(_, authority)| authority);
            authority.is_some() && authority == host
        }
        (None, None) => true,
    }
}

impl Visit {
    /// Whether the answer is what [`Visit::sign`] adds, and nothing else.
    pub(crate) fn is_question(&self) -> bool {
        matches!(self, Visit::Question(_))
    }

    /// Tells the browser who may see the answer.
    pub(crate) fn sign<B>(&self, response: &mut Response<B>) {
        let headers = response.headers_mut();
        let (Visit::Guest(origin) | Visit::Question(origin)) = self else {
            return;
        };
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone());
        headers.append(header::VARY, HeaderValue::from_static("origin"));
        let everything = HeaderValue::from_static("*");
        headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, everything);
        if self.is_question() {
            let methods = HeaderValue::from_static("GET, POST, PUT, PATCH, DELETE");
            headers.insert(header::ACCESS_CONTROL_ALLOW_METHODS, methods);
            // The star does not stand for this one.
            let named = HeaderValue::from_static("*, authorization");
            headers.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, named);
            headers.insert(header::ACCESS_CONTROL_MAX_AGE, REMEMBERED);
            headers.insert(PRIVATE_NETWORK, HeaderValue::from_static("true"));
        }
    }
}

#[cfg(test)]
mod tests;
