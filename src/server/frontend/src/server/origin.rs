//! Protection against cross-site requests and DNS rebinding. A browser sends other sites' requests with its stored
//! credentials, and can reach ports that those sites cannot, above all on localhost. Non-browser clients send none of
//! the headers checked here.

use config::Config;
use http::uri::Authority;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, Uri, header};

const SITE: &str = "sec-fetch-site";
/// Lets a page on a public address reach a private network.
const PRIVATE_NETWORK: HeaderName = HeaderName::from_static("access-control-allow-private-network");
/// How long a browser may cache a preflight response, in seconds.
const PREFLIGHT_MAX_AGE: HeaderValue = HeaderValue::from_static("600");

/// The origins allowed to use this server.
#[derive(Clone, Debug, Default)]
pub struct Origins {
    /// In the form of the `Origin` header.
    allowed: Vec<String>,
    /// Whether every client must use a [trusted host](Origins::is_trusted_host), as on loopback without TLS.
    is_local: bool,
    /// Whether the ports lack TLS, with which the certificate would prove the name.
    is_plain: bool,
}

/// The CORS classification of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cors {
    /// Needs no CORS headers.
    NotNeeded,
    /// A request from an allowed origin.
    Allowed(HeaderValue),
    /// A preflight from an allowed origin. [`Cors::add_cors_headers`] turns any response into a valid reply.
    Preflight(HeaderValue),
}

/// Why a request is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OriginError {
    /// A cross-site write.
    #[error("cross-site write request rejected")]
    Page,
    /// The `Host` is not a name of this server, which indicates DNS rebinding.
    #[error("this server is not known as {0}")]
    Name(String),
}

impl OriginError {
    /// How a legitimate user can fix it.
    pub fn hint(&self) -> &'static str {
        match self {
            OriginError::Page => {
                "use this server's console, or add the page's origin to allowed_origins; a proxy in front of \
                 the server must forward the Host header"
            }
            OriginError::Name(_) => {
                "use localhost or the IP address, or add the origin to allowed_origins"
            }
        }
    }
}

impl Origins {
    /// The origins in a member's configuration.
    pub fn of(config: &Config) -> Origins {
        Origins {
            allowed: config.allowed_origins.clone(),
            is_local: config.addr.is_loopback() && !config.tls.client.is_set(),
            is_plain: !config.tls.client.is_set(),
        }
    }

    /// Checks a request's method and headers. A page that has rebound its name has no login.
    pub(crate) fn check_request(
        &self,
        method: &Method,
        uri: &Uri,
        headers: &HeaderMap,
        needs_login: bool,
    ) -> Result<Cors, OriginError> {
        let host = headers
            .get(header::HOST)
            .and_then(|host| host.to_str().ok());
        let host = host.or_else(|| uri.authority().map(Authority::as_str));
        let is_guarded = self.is_local || self.is_plain && !needs_login && is_browser(headers);
        if let Some(host) = host.filter(|host| is_guarded && !self.is_trusted_host(host)) {
            return Err(OriginError::Name(host.to_owned()));
        }
        let origin = headers.get(header::ORIGIN);
        if let Some(origin) = origin
            && self
                .allowed
                .iter()
                .any(|allowed| allowed.as_bytes() == origin.as_bytes())
        {
            let is_preflight = *method == Method::OPTIONS
                && headers.contains_key(header::ACCESS_CONTROL_REQUEST_METHOD);
            return Ok(if is_preflight {
                Cors::Preflight(origin.clone())
            } else {
                Cors::Allowed(origin.clone())
            });
        }
        // The browser hides the response to a cross-site read from the page.
        let only_reads = [Method::GET, Method::HEAD, Method::OPTIONS].contains(method);
        if only_reads || is_same_origin(headers, host) {
            Ok(Cors::NotNeeded)
        } else {
            Err(OriginError::Page)
        }
    }

    /// Whether a host name is safe from DNS rebinding. A site can point its own names at this machine, making its pages
    /// same-origin with ours. It cannot do that with an IP address or a name without a domain.
    fn is_trusted_host(&self, host: &str) -> bool {
        let Ok(authority) = host.parse::<Authority>() else {
            return false;
        };
        let name = authority.host().trim_end_matches('.');
        let is_allowed = |origin: &String| {
            let authority = origin.split_once("://").map(|(_, authority)| authority);
            let allowed = authority.and_then(|authority| authority.parse::<Authority>().ok());
            allowed.is_some_and(|allowed| allowed.host().eq_ignore_ascii_case(name))
        };
        network::cannot_be_rebound(name) || self.allowed.iter().any(is_allowed)
    }
}

/// Whether a browser has sent the request. A page can suppress or replace most of these headers, but cannot remove
/// `Accept-Language`. Node.js sends that too, but with `Sec-Fetch-Mode`, which browsers never send to a name without
/// TLS.
fn is_browser(headers: &HeaderMap) -> bool {
    let agent = headers
        .get(header::USER_AGENT)
        .and_then(|agent| agent.to_str().ok());
    agent.is_some_and(|agent| agent.starts_with("Mozilla/") && !agent.contains("PowerShell"))
        || [SITE, "origin", "referer"]
            .iter()
            .any(|name| headers.contains_key(*name))
        || headers.contains_key(header::ACCEPT_LANGUAGE) && !headers.contains_key("sec-fetch-mode")
}

/// Whether the request is same-origin or not from a page. Browsers send `Sec-Fetch-Site` over trusted connections, and
/// at least `Origin` over others.
fn is_same_origin(headers: &HeaderMap, host: Option<&str>) -> bool {
    let header_value = |name: &str| {
        let value = headers.get(name)?;
        Some(value.to_str().unwrap_or("?"))
    };
    match (header_value(SITE), header_value("origin")) {
        (Some(site), _) => ["same-origin", "none"].contains(&site),
        // A proxy may have changed Host. The console sends this header; another site's page cannot without a preflight,
        // which only allowed origins pass.
        (None, Some(_)) if header_value("x-requested-with") == Some("XMLHttpRequest") => true,
        (None, Some(origin)) => {
            let authority = origin.split_once("://").map(|(_, authority)| authority);
            authority.is_some() && authority == host
        }
        (None, None) => true,
    }
}

impl Cors {
    /// Whether this is a preflight, whose response needs only the headers from [`Cors::add_cors_headers`].
    pub(crate) fn is_preflight(&self) -> bool {
        matches!(self, Cors::Preflight(_))
    }

    pub(crate) fn add_cors_headers<B>(&self, response: &mut Response<B>) {
        let headers = response.headers_mut();
        let (Cors::Allowed(origin) | Cors::Preflight(origin)) = self else {
            return;
        };
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone());
        headers.append(header::VARY, HeaderValue::from_static("origin"));
        let everything = HeaderValue::from_static("*");
        headers.insert(header::ACCESS_CONTROL_EXPOSE_HEADERS, everything);
        if self.is_preflight() {
            let methods = HeaderValue::from_static("GET, POST, PUT, PATCH, DELETE");
            headers.insert(header::ACCESS_CONTROL_ALLOW_METHODS, methods);
            // The wildcard does not cover `authorization`.
            let named = HeaderValue::from_static("*, authorization");
            headers.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, named);
            headers.insert(header::ACCESS_CONTROL_MAX_AGE, PREFLIGHT_MAX_AGE);
            headers.insert(PRIVATE_NETWORK, HeaderValue::from_static("true"));
        }
    }
}

#[cfg(test)]
mod tests;
