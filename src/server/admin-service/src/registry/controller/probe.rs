//! One health check of an instance: connects and sends at most one request. It never follows a redirect or reads a
//! response body over HTTP.

use http::{Request, Uri};
use http_body_util::Empty;
use hyper::body::Bytes;
use hyper_util::rt::TokioIo;
use registry::entity::{Check, Probe};
use std::net::SocketAddr;
use std::pin::pin;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use tonic::transport::Endpoint;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

/// Maximum size of an HTTP response head.
const HEAD_BYTES_MAX: usize = 16 * 1024;
/// Maximum size of a gRPC health response.
const HEALTH_BYTES_MAX: usize = 1024;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct CheckResult {
    /// Whether the check passed.
    pub(super) passed: bool,
    /// A description for operators.
    pub(super) detail: String,
}

/// Checks the instance at `address`. The check's timeout starts after the name lookup.
pub(super) async fn run(address: &str, check: &Check) -> CheckResult {
    let resolved = network::lookup(address).await;
    let started = Instant::now();
    let checking = async {
        let resolved = resolved.map_err(|error| format!("connect: {error}"))?;
        let stream = connect(&resolved).await?;
        match &check.probe {
            Probe::Tcp => Ok("accepts connections".to_owned()),
            Probe::Http { path, status } => http_get(stream, address, path, *status).await,
            Probe::Grpc { service } => health(stream, address, service).await,
        }
    };
    let time = Duration::from_millis(check.timeout);
    let result = timeout(time, checking).await;
    let result = result.unwrap_or_else(|_| Err(format!("no answer within {} ms", check.timeout)));
    match result {
        Ok(detail) => CheckResult {
            passed: true,
            detail: format!("{detail}, after {} ms", started.elapsed().as_millis()),
        },
        Err(detail) => CheckResult {
            passed: false,
            detail,
        },
    }
}

async fn connect(addresses: &[SocketAddr]) -> Result<TcpStream, String> {
    let connected = TcpStream::connect(addresses).await;
    connected.map_err(|error| format!("connect: {error}"))
}

async fn http_get(
    stream: TcpStream,
    address: &str,
    path: &str,
    expected: u16,
) -> Result<String, String> {
    let stream = TokioIo::new(stream);
    let mut builder = hyper::client::conn::http1::Builder::new();
    builder.max_buf_size(HEAD_BYTES_MAX);
    let handshake = builder.handshake::<_, Empty<Bytes>>(stream).await;
    let (mut sender, connection) = handshake.map_err(|error| format!("GET {path}: {error}"))?;
    let uri: Uri = path
        .parse()
        .map_err(|error| format!("GET {path}: {error}"))?;
    let request = Request::get(uri)
        .header(http::header::HOST, address)
        .header(http::header::USER_AGENT, "placement-center")
        .header(http::header::CONNECTION, "close")
        .body(Empty::new())
        .map_err(|error| format!("GET {path}: {error}"))?;
    let (connection, response) = (pin!(connection), pin!(sender.send_request(request)));
    let mut response = response;
    let response = tokio::select! {
        biased;
        response = &mut response => response,
        // The connection may finish together with the response.
        _ = connection => response.await,
    };
    let status = response
        .map_err(|error| format!("GET {path}: {error}"))?
        .status()
        .as_u16();
    if status == expected {
        Ok(format!("GET {path}: {status}"))
    } else {
        Err(format!("GET {path}: {status}, not {expected}"))
    }
}

async fn health(stream: TcpStream, address: &str, service: &str) -> Result<String, String> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"));
    let endpoint = endpoint.map_err(|error| format!("health: {error}"))?;
    // Only an optimization: the check works without it.
    let _ = stream.set_nodelay(true);
    let mut stream = Some(TokioIo::new(stream));
    let once =
        tower::service_fn(move |_| std::future::ready(stream.take().ok_or("the connection ended")));
    let channel = endpoint.connect_with_connector(once).await;
    let channel = channel.map_err(|error| format!("connect: {}", chain(&error)))?;
    let mut client = HealthClient::new(channel).max_decoding_message_size(HEALTH_BYTES_MAX);
    let request = HealthCheckRequest {
        service: service.to_owned(),
    };
    let response = client.check(request).await;
    let response =
        response.map_err(|status| format!("health: {:?}: {}", status.code(), status.message()))?;
    match response.into_inner().status() {
        ServingStatus::Serving => Ok("health: SERVING".to_owned()),
        other => Err(format!("health: {}", other.as_str_name())),
    }
}

/// An error and its causes.
fn chain(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(Some(error), |error| error.source());
    causes
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(": ")
}

#[cfg(test)]
mod tests;
