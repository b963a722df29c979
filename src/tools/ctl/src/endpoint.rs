//! Member addresses: comma-separated `host:port`, each with an optional `http://` or `https://`.

use std::env;
use std::fmt;
use std::str::FromStr;

use placement_client::Tls;
use placement_client::connection::Address;

/// Environment variable for the gRPC endpoints, used if no flag or profile gives them.
pub const VARIABLE: &str = "PLACEMENT_CTL_ENDPOINT";
/// Environment variable for the HTTP endpoints.
pub const HTTP_VARIABLE: &str = "PLACEMENT_CTL_HTTP_ENDPOINT";

/// Offset of the HTTP port from the gRPC port, in the defaults and in config/cluster.
const HTTP_PORT_DISTANCE: u16 = 100;

/// Maximum number of endpoints.
const ENDPOINTS_MAX: usize = 100;

const DEFAULT: &str = "127.0.0.1:8871";

/// A validated `host:port`, and whether it uses TLS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    address: String,
    encrypted: bool,
}

/// One endpoint or more, in the order in which they are tried.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoints(Vec<Endpoint>);

impl Endpoints {
    /// The default endpoint.
    pub fn localhost() -> Endpoints {
        Endpoints(vec![Endpoint {
            address: DEFAULT.to_owned(),
            encrypted: false,
        }])
    }

    /// A list with a single endpoint.
    pub fn one(endpoint: &Endpoint) -> Endpoints {
        Endpoints(vec![endpoint.clone()])
    }

    /// Iterates in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Endpoint> {
        self.0.iter()
    }

    /// The conventional HTTP endpoints of the same members.
    pub fn http(&self) -> Endpoints {
        Endpoints(self.iter().map(Endpoint::http).collect())
    }
}

/// The value of an environment variable, unless it is unset or empty.
pub fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|text| !text.is_empty())
}

impl FromStr for Endpoints {
    type Err = String;

    fn from_str(text: &str) -> Result<Endpoints, String> {
        let endpoints: Vec<Endpoint> = text
            .split(',')
            .map(|endpoint| endpoint.trim().parse())
            .collect::<Result<_, _>>()?;
        if endpoints.len() > ENDPOINTS_MAX {
            return Err(format!("expected at most {ENDPOINTS_MAX} endpoints"));
        }
        Ok(Endpoints(endpoints))
    }
}

impl Endpoint {
    /// `host:port`.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// See [`Endpoints::http`]. A port that would overflow is left unchanged.
    fn http(&self) -> Endpoint {
        let raised = self.address.rsplit_once(':').and_then(|(host, port)| {
            let port: u16 = port.parse().ok()?;
            Some(format!("{host}:{}", port.checked_add(HTTP_PORT_DISTANCE)?))
        });
        Endpoint {
            address: raised.unwrap_or_else(|| self.address.clone()),
            encrypted: self.encrypted,
        }
    }

    /// The URI of the endpoint. A configured CA implies TLS, whatever the scheme.
    ///
    /// # Errors
    /// The scheme is `https` and no CA is configured.
    pub fn uri(&self, trust: Option<&Tls>) -> Result<String, String> {
        match (trust, self.encrypted) {
            (Some(_), _) => Ok(format!("https://{}", self.address)),
            (None, false) => Ok(format!("http://{}", self.address)),
            (None, true) => {
                Err("https requires the server's CA certificate: pass --cacert FILE".to_owned())
            }
        }
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.address)
    }
}

impl FromStr for Endpoint {
    type Err = String;

    fn from_str(text: &str) -> Result<Endpoint, String> {
        let encrypted = text.starts_with("https://");
        // The client would ignore credentials in a URL.
        let parsed = Address::parse(text, encrypted)
            .ok()
            .filter(|_| !text.contains('@'));
        let parsed =
            parsed.ok_or_else(|| format!("expected HOST:PORT such as {DEFAULT} or [::1]:8871"))?;
        Ok(Endpoint {
            address: parsed.host_and_port().to_owned(),
            encrypted,
        })
    }
}
