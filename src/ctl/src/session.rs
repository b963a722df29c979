//! A gRPC connection to one member, with authentication and request timeouts.

use std::fmt;
use std::future::Future;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use network::Connector;
use protocol::etcdserverpb::AuthenticateRequest;
use protocol::etcdserverpb::auth_client::AuthClient;
use protocol::etcdserverpb::cluster_client::ClusterClient;
use protocol::etcdserverpb::kv_client::KvClient;
use protocol::etcdserverpb::lease_client::LeaseClient;
use protocol::etcdserverpb::maintenance_client::MaintenanceClient;
use protocol::etcdserverpb::watch_client::WatchClient;
use protocol::placement::v1::kv_service_client::KvServiceClient;
use tokio::time::timeout;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

use super::Error;
use super::endpoint::{Endpoint, Endpoints};
use super::error::innermost;
use super::login::Login;
use super::trust::Trust;

/// Maximum response size: a full page of the largest values.
const RESPONSE_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Maximum connect timeout when there are several endpoints.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(2);

/// The connect timeout for each endpoint.
pub fn connect_time(endpoints: &Endpoints, time: Duration) -> Duration {
    if endpoints.iter().len() > 1 {
        time.min(CONNECT_TIME_MAX)
    } else {
        time
    }
}

fn connector(
    endpoint: &Endpoint,
    trust: Option<&Trust>,
    time: Duration,
) -> Result<Connector, Error> {
    // Fails for an https endpoint without a CA.
    endpoint.uri(trust).map_err(Error::Trust)?;
    let connector = Connector::new(endpoint.address(), time);
    let Some(trust) = trust else {
        return Ok(connector);
    };
    let connector = connector.tls(trust.config()?, None);
    connector.map_err(|error| Error::Trust(error.to_string()))
}

async fn connect(connector: &Connector) -> Result<Channel, String> {
    let target = connector.endpoint().map_err(|error| error.to_string())?;
    let connected = target.connect_with_connector(connector.clone()).await;
    connected.map_err(|error| innermost(&error))
}

/// Whether a request writes, in which case a lost response leaves its outcome unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// It reads.
    Read,
    /// It writes.
    Write,
}

/// A connection to one member.
#[derive(Clone, Debug)]
pub struct Session {
    channel: Channel,
    connector: Connector,
    endpoint: Endpoint,
    time: Duration,
    login: Option<Login>,
    /// Shared by clones, so that one login renews it for all of them.
    token: Arc<Mutex<Option<Token>>>,
}

/// An authentication token. `Debug` hides it.
#[derive(Clone)]
struct Token(MetadataValue<Ascii>);

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(hidden)")
    }
}

impl Session {
    /// Connects to the first reachable endpoint.
    pub async fn open(
        endpoints: &Endpoints,
        trust: Option<&Trust>,
        time: Duration,
    ) -> Result<Session, Error> {
        let mut failures = Vec::new();
        for endpoint in endpoints.iter() {
            let connector = connector(endpoint, trust, connect_time(endpoints, time))?;
            match connect(&connector).await {
                Ok(channel) => {
                    return Ok(Session {
                        channel,
                        connector,
                        endpoint: endpoint.clone(),
                        time,
                        login: None,
                        token: Arc::default(),
                    });
                }
                Err(reason) => failures.push((endpoint, reason)),
            }
        }
        Err(Error::unreachable(&failures))
    }

    /// Authenticates all further requests. Succeeds without a token if authentication is disabled.
    pub async fn log_in(&mut self, login: Login) -> Result<(), Error> {
        self.login = Some(login.clone());
        self.authenticate(login).await
    }

    fn token(&self) -> std::sync::MutexGuard<'_, Option<Token>> {
        self.token.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn authenticate(&self, login: Login) -> Result<(), Error> {
        let request = AuthenticateRequest {
            name: login.name,
            password: login.password,
        };
        let mut client = AuthClient::new(self.channel.clone());
        // Without the old token: etcd rejects a login that carries an expired one.
        let mut request = Request::new(request);
        request.set_timeout(self.time);
        let logging_in = client.authenticate(request);
        let token = match self.wait(Effect::Read, logging_in).await {
            Ok(result) => result.token,
            Err(Error::Refused {
                code: Code::FailedPrecondition,
                ..
            }) => return Ok(()),
            Err(error) => return Err(error),
        };
        let token = token.parse().map_err(|_| Error::UnexpectedResponse {
            endpoint: self.endpoint.to_string(),
            reason: "the token is not valid metadata".to_owned(),
        })?;
        *self.token() = Some(Token(token));
        Ok(())
    }

    /// The connected endpoint.
    pub fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// The request timeout.
    pub fn time(&self) -> Duration {
        self.time
    }

    /// The key-value service of etcd.
    pub fn etcd(&self) -> KvClient<Channel> {
        KvClient::new(self.channel.clone()).max_decoding_message_size(RESPONSE_BYTES_MAX)
    }

    /// The lease service.
    pub fn leases(&self) -> LeaseClient<Channel> {
        LeaseClient::new(self.channel.clone()).max_decoding_message_size(RESPONSE_BYTES_MAX)
    }

    /// The watch service.
    pub fn watch(&self) -> WatchClient<Channel> {
        WatchClient::new(self.channel.clone()).max_decoding_message_size(RESPONSE_BYTES_MAX)
    }

    /// The native key-value service.
    pub fn kv(&self) -> KvServiceClient<Channel> {
        KvServiceClient::new(self.channel.clone()).max_decoding_message_size(RESPONSE_BYTES_MAX)
    }

    /// The maintenance service.
    pub fn maintenance(&self) -> MaintenanceClient<Channel> {
        MaintenanceClient::new(self.channel.clone())
    }

    /// The cluster service.
    pub fn cluster(&self) -> ClusterClient<Channel> {
        ClusterClient::new(self.channel.clone())
    }

    /// Builds a request with the token and a deadline.
    pub fn request<T>(&self, message: T) -> Request<T> {
        let mut request = self.streaming_request(message);
        request.set_timeout(self.time);
        request
    }

    /// Builds a request with the token and no deadline, for streams.
    pub fn streaming_request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(Token(token)) = &*self.token() {
            request.metadata_mut().insert("token", token.clone());
        }
        request
    }

    /// Like [`Session::wait`], for commands that outlive a token: if the token is rejected, logs in and retries once.
    pub async fn call<T>(
        &self,
        effect: Effect,
        send: impl AsyncFn() -> Result<Response<T>, Status>,
    ) -> Result<T, Error> {
        match (self.wait(effect, send()).await, &self.login) {
            (Err(Error::Refused { code, message, .. }), Some(login))
                if code == Code::Unauthenticated
                    || message.contains("revision of auth store is old")
                    || message.contains("user name is empty") =>
            {
                self.authenticate(login.clone()).await?;
                self.wait(effect, send()).await
            }
            (result, _) => result,
        }
    }

    /// Awaits a response within the request timeout.
    pub async fn wait<T>(
        &self,
        effect: Effect,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, Error> {
        let write = effect == Effect::Write;
        let endpoint = self.endpoint.to_string();
        let result = timeout(self.time, call).await;
        match result.map(|result| result.map_err(|status| self.connector.explain(status))) {
            Ok(Ok(response)) => Ok(response.into_inner()),
            // tonic also enforces the request's deadline, and reports `Cancelled` if it fires first.
            Ok(Err(status)) if status.code() != Code::Cancelled => {
                Err(Error::from_status(endpoint, &status, write))
            }
            Ok(Err(_)) | Err(_) => Err(Error::Timeout {
                endpoint,
                time: self.time,
                write,
            }),
        }
    }
}
