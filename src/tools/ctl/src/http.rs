//! HTTP client of the administration commands: endpoint selection, timeouts and error responses.

mod failover;
pub mod guess;
pub mod pages;
pub mod response;
mod transport;

use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::sync::atomic::AtomicUsize;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use placement_client::Tls;
use placement_client::connection::{Login, tls_config};
use rest_types::ErrorBody;
use rustls::ClientConfig;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::time::Instant;
use ureq::config::Config;
use ureq::http::{Method, Request, Response};
use ureq::{Agent, Body};

use super::Error;
use super::endpoint::{Endpoint, Endpoints};
use super::fence::{self, Fence};
use super::login;
use super::session::connect_time;
use failover::Failure;
use protocol::metadata::OUTCOME_METADATA;

/// Maximum response size, the same as over gRPC.
const BODY_BYTES_MAX: u64 = 256 * 1024 * 1024;

/// The body of a request that has none.
pub const NO_BODY: &() = &();

/// A client of the HTTP API.
#[derive(Clone, Debug)]
pub struct Client {
    /// The value of `--cluster`.
    pub cluster: Option<String>,
    endpoints: Endpoints,
    /// What the endpoints were guessed from; `None` if the user has given them.
    pub origin: Option<Arc<guess::Origin>>,
    /// Deadline shared by all requests, if any.
    deadline: Option<Instant>,
    tls: Option<Arc<ClientConfig>>,
    time: Duration,
    /// Base URL of each endpoint.
    bases: Vec<String>,
    /// The position of the endpoint to try first, once one was chosen.
    preferred: Arc<OnceLock<AtomicUsize>>,
    login: Option<Login>,
    fence: Fence,
}

impl Client {
    /// Creates a client that uses the first healthy endpoint, with `time` as the request timeout.
    pub fn new(
        endpoints: Endpoints,
        trust: Option<&Tls>,
        time: Duration,
        login: Option<Login>,
    ) -> Result<Client, Error> {
        let tls = trust
            .map(tls_config)
            .transpose()
            .map_err(|error| Error::Trust(error.to_string()))?
            .map(Arc::new);
        let bases = endpoints.iter().map(|endpoint| endpoint.uri(trust));
        let bases = bases.collect::<Result<_, _>>().map_err(Error::Trust)?;
        Ok(Client {
            cluster: None,
            endpoints,
            origin: None,
            deadline: None,
            tls,
            time,
            bases,
            preferred: Arc::default(),
            login,
            fence: Fence::new(),
        })
    }

    /// Fences all writes with the values that the agent gives to a program.
    pub fn fenced(mut self) -> Result<Client, Error> {
        self.fence = fence::from_environment()?;
        Ok(self)
    }

    /// Applies one timeout to all of the client's requests together.
    pub fn with_one_timeout(mut self) -> Client {
        self.deadline = Some(Instant::now() + self.time);
        self.preferred();
        self
    }

    /// Whether less than half of the shared timeout is left.
    pub fn is_late(&self) -> bool {
        self.time_left() < self.time / 2
    }

    /// How long the next request may take.
    fn time_left(&self) -> Duration {
        let left = self
            .deadline
            .map(|it| it.saturating_duration_since(Instant::now()));
        // Sockets reject a zero timeout.
        let left = left.map(|left| left.max(Duration::from_millis(1)));
        left.unwrap_or(self.time).min(self.time)
    }

    fn config(&self) -> Config {
        Agent::config_builder()
            .timeout_global(Some(self.time_left()))
            .http_status_as_error(false)
            .max_redirects(0)
            // Ignore proxy variables: members are on the local network.
            .proxy(None)
            .max_idle_connections(0)
            .build()
    }

    /// Sends a GET request.
    pub fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Error> {
        self.request(&Method::GET, path, None)
    }

    /// Fetches a path as text, with the response's `Date` header.
    pub fn text(&self, path: &str) -> Result<(String, Option<SystemTime>), Error> {
        let (_, response) = self.exchange(&Method::GET, path, None)?;
        let date = response.headers().get("date");
        let date = date.and_then(|date| httpdate::parse_http_date(date.to_str().ok()?).ok());
        Ok((response.into_body(), date))
    }

    /// A client for another member's advertised URL, with the same credentials.
    pub fn of_member(&self, url: &str) -> Option<Client> {
        Some(Client {
            endpoints: url.parse().ok()?,
            bases: vec![url.trim_end_matches('/').to_owned()],
            preferred: Arc::default(),
            origin: None,
            ..self.clone()
        })
    }

    /// Sends a POST request.
    pub fn post<T: DeserializeOwned>(&self, path: &str, body: &impl Serialize) -> Result<T, Error> {
        self.request(&Method::POST, path, encoded(body).as_ref())
    }

    /// Sends a PUT request.
    pub fn put<T: DeserializeOwned>(&self, path: &str, body: &impl Serialize) -> Result<T, Error> {
        self.request(&Method::PUT, path, encoded(body).as_ref())
    }

    /// Sends a PATCH request.
    pub fn patch<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &impl Serialize,
    ) -> Result<T, Error> {
        self.request(&Method::PATCH, path, encoded(body).as_ref())
    }

    /// Sends a DELETE request.
    pub fn delete<T: DeserializeOwned>(&self, path: &str) -> Result<T, Error> {
        self.request(&Method::DELETE, path, None)
    }

    /// Sends a request and decodes the JSON response.
    pub fn request<T: DeserializeOwned>(
        &self,
        method: &Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<T, Error> {
        let (endpoint, response) = self.exchange(method, path, body)?;
        let json = serde_json::from_str(response.body()).map_err(|error| error.to_string());
        json.and_then(|json| response::decode(&json))
            .map_err(|reason| Error::UnexpectedResponse {
                endpoint: endpoint.to_string(),
                reason,
            })
    }

    /// Sends a request to the endpoint at `position`.
    fn send(
        &self,
        position: usize,
        method: &Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Response<String>, Failure> {
        let (endpoint, base) = (self.endpoint(position), &self.bases[position]);
        let time = connect_time(&self.endpoints, self.time_left());
        let address = connect(endpoint, time).map_err(Failure::Unreachable)?;
        let agent = transport::agent(self.config(), address, self.tls.clone());
        let failed = |error| Failure::Lost(self.failed(endpoint, method, error));
        let mut request = Request::builder()
            .method(method)
            .uri(format!("{base}{path}"));
        if let Some(login) = &self.login {
            request = request.header("authorization", login::header(login));
        }
        for (name, value) in &self.fence {
            request = request.header(*name, value.as_encoded_bytes());
        }
        let response = match body {
            Some(body) => request
                .header("content-type", "application/json")
                .body(body.to_string())
                .map_err(ureq::Error::from)
                .and_then(|request| agent.run(request)),
            None => request
                .body(())
                .map_err(ureq::Error::from)
                .and_then(|request| agent.run(request)),
        };
        let mut response = response.map_err(failed)?;
        if response.status().is_server_error() {
            return Err(Failure::Unavailable(declined(endpoint, &mut response)));
        }
        if !response.status().is_success() {
            return Err(Failure::Rejected(declined(endpoint, &mut response)));
        }
        let text = read_text(&mut response).map_err(failed)?;
        Ok(response.map(|_| text))
    }

    fn failed(&self, endpoint: &Endpoint, method: &Method, error: ureq::Error) -> Error {
        let endpoint = endpoint.to_string();
        match error {
            ureq::Error::Timeout(_) => Error::Timeout {
                endpoint,
                time: self.time,
                write: method != Method::GET,
            },
            ureq::Error::Other(reason) if reason.is::<transport::Rejected>() => {
                Error::Unreachable {
                    endpoint,
                    reason: reason.to_string(),
                }
            }
            ureq::Error::Protocol(reason) if self.tls.is_none() => Error::UnexpectedResponse {
                endpoint,
                reason: format!("{reason}; if the server requires TLS, give --cacert"),
            },
            other => Error::Http {
                endpoint,
                message: "the connection was lost".to_owned(),
                code: other.to_string(),
                hint: String::new(),
                outcome_unknown: method != Method::GET,
            },
        }
    }
}

fn encoded(body: &impl Serialize) -> Option<Value> {
    Some(json!(body)).filter(|json| !json.is_null())
}

fn connect(endpoint: &Endpoint, time: Duration) -> Result<SocketAddr, String> {
    let addresses = endpoint
        .address()
        .to_socket_addrs()
        .map_err(|error| error.to_string())?;
    let mut reason = "the name has no address".to_owned();
    for address in addresses {
        match TcpStream::connect_timeout(&address, time) {
            Ok(_) => return Ok(address),
            Err(error) if error.kind() == std::io::ErrorKind::ConnectionRefused => {
                reason = "connection refused".to_owned();
            }
            Err(error) if error.kind() == std::io::ErrorKind::TimedOut => {
                reason = format!("no connection within {time:?}");
            }
            Err(error) => reason = error.to_string(),
        }
    }
    Err(reason)
}

/// Reads a response body. ureq's default limit of 10 MiB is below the maximum value size.
fn read_text(response: &mut Response<Body>) -> Result<String, ureq::Error> {
    let body = response.body_mut().with_config().limit(BODY_BYTES_MAX);
    body.lossy_utf8(true).read_to_string()
}

/// Whether an older member would respond so to a request that it does not know.
fn is_too_new(failure: &ErrorBody) -> bool {
    failure.code == "route_not_found"
        || ["unknown field", "unknown variant", "unknown parameter"]
            .iter()
            .any(|text| failure.message.contains(text))
}

fn declined(endpoint: &Endpoint, response: &mut Response<Body>) -> Error {
    let outcome = response.headers().get(OUTCOME_METADATA);
    let outcome_unknown = outcome.is_some_and(|outcome| outcome == "unknown");
    let status = response.status();
    let text = response.body_mut().read_to_string().unwrap_or_default();
    match serde_json::from_str::<ErrorBody>(&text) {
        Ok(failure) => Error::Http {
            endpoint: endpoint.to_string(),
            hint: if is_too_new(&failure) {
                format!(
                    "if the member is older than this placement-ctl, upgrade it; {}",
                    failure.hint
                )
            } else {
                failure.hint
            },
            message: failure.message,
            code: failure.code,
            outcome_unknown,
        },
        Err(_) => Error::UnexpectedResponse {
            endpoint: endpoint.to_string(),
            reason: format!("status {status}"),
        },
    }
}
