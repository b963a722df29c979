//! A gRPC connection to one of several members, with authentication, request timeouts and failover.

mod failover;

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use network::Connector;
use placement_client::Tls;
use placement_client::connection::{self, Login, wants_login};
use protocol::etcdserverpb::auth_client::AuthClient;
use protocol::etcdserverpb::cluster_client::ClusterClient;
use protocol::etcdserverpb::kv_client::KvClient;
use protocol::etcdserverpb::lease_client::LeaseClient;
use protocol::etcdserverpb::maintenance_client::MaintenanceClient;
use protocol::etcdserverpb::watch_client::WatchClient;
use protocol::placement::v1::kv_service_client::KvServiceClient;
use tokio::time::{Instant, timeout};
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};

use super::Error;
use super::endpoint::{Endpoint, Endpoints};
use super::error::innermost;
use failover::Health;
use parking_lot::Mutex;
use protocol::metadata::AUDIT_METADATA;

/// Maximum response size: a full page of the largest values.
const RESPONSE_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Maximum connect timeout when there are several endpoints.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(2);

/// The interval and the timeout of pings. etcd closes a connection that pings more often than every five seconds.
const PING_INTERVAL: Duration = Duration::from_secs(10);

/// The connect timeout for each endpoint.
pub fn connect_time(endpoints: &Endpoints, time: Duration) -> Duration {
    if endpoints.iter().len() > 1 {
        time.min(CONNECT_TIME_MAX)
    } else {
        time
    }
}

fn connector(endpoint: &Endpoint, trust: Option<&Tls>, time: Duration) -> Result<Connector, Error> {
    // Fails for an https endpoint without a CA.
    endpoint.uri(trust).map_err(Error::Trust)?;
    let connector = connection::connector(endpoint.address(), trust, time);
    connector.map_err(|error| Error::Trust(error.to_string()))
}

async fn connect(connector: &Connector) -> Result<Channel, String> {
    let target = connector.endpoint().map_err(|error| error.to_string())?;
    // So that a stream notices a member that hangs.
    let target = target.http2_keep_alive_interval(PING_INTERVAL);
    let target = target.keep_alive_timeout(PING_INTERVAL);
    let connected = target.connect_with_connector(connector.clone()).await;
    connected.map_err(|error| innermost(&error))
}

/// Whether a request writes, in which case a lost response leaves its outcome unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    Read,
    Write,
}

/// A connection to one member at a time. Clones share it, so a failover or a login holds for all of them.
#[derive(Clone, Debug)]
pub struct Session {
    members: Arc<[(Endpoint, Connector)]>,
    current: Arc<Mutex<Current>>,
    time: Duration,
    login: Option<Arc<Login>>,
    /// Sent with every request.
    metadata: MetadataMap,
}

#[derive(Clone, Debug)]
struct Current {
    /// The position in `members`.
    member: usize,
    channel: Channel,
    /// When the recent failovers happened.
    failovers: Vec<Instant>,
}

impl Session {
    /// Connects and logs in: to the first endpoint that has a leader, or else to the first that is reachable.
    pub async fn open(
        endpoints: &Endpoints,
        trust: Option<&Tls>,
        time: Duration,
        login: Option<Login>,
    ) -> Result<Session, Error> {
        let login = login.map(Arc::new);
        let member = |endpoint: &Endpoint| {
            let connector = connector(endpoint, trust, connect_time(endpoints, time))?;
            Ok((endpoint.clone(), connector))
        };
        let members: Arc<[_]> = endpoints.iter().map(member).collect::<Result<_, Error>>()?;
        let (mut failures, mut fallback) = (Vec::new(), None);
        for (member, (endpoint, _)) in members.iter().enumerate() {
            match Session::connect(&members, member, time, login.as_ref()).await {
                Ok(session) if members.len() == 1 => return session.logged_in().await,
                Ok(session) => match session.health().await {
                    Health::Healthy => return session.logged_in().await,
                    Health::NoLeader
                        if fallback
                            .as_ref()
                            .is_none_or(|(it, _)| *it == Health::Silent) =>
                    {
                        fallback = Some((Health::NoLeader, session));
                    }
                    health => fallback = fallback.or(Some((health, session))),
                },
                Err(reason) => failures.push((endpoint, reason)),
            }
        }
        let (_, session) = fallback.ok_or_else(|| Error::unreachable(&failures))?;
        session.logged_in().await
    }

    async fn connect(
        members: &Arc<[(Endpoint, Connector)]>,
        member: usize,
        time: Duration,
        login: Option<&Arc<Login>>,
    ) -> Result<Session, String> {
        let current = Current {
            member,
            channel: connect(&members[member].1).await?,
            failovers: Vec::new(),
        };
        let mut metadata = MetadataMap::new();
        metadata.insert(AUDIT_METADATA, MetadataValue::from_static("true"));
        Ok(Session {
            members: Arc::clone(members),
            current: Arc::new(Mutex::new(current)),
            time,
            login: login.cloned(),
            metadata,
        })
    }

    /// Authenticates all further requests. Succeeds without a token if authentication is disabled.
    async fn logged_in(self) -> Result<Session, Error> {
        if let Some(login) = &self.login {
            self.retrying(async || self.authenticate(login).await)
                .await?;
        }
        Ok(self)
    }

    fn current(&self) -> parking_lot::MutexGuard<'_, Current> {
        self.current.lock()
    }

    fn channel(&self) -> Channel {
        self.current().channel.clone()
    }

    fn member(&self) -> &(Endpoint, Connector) {
        &self.members[self.current().member]
    }

    async fn authenticate(&self, login: &Login) -> Result<(), Error> {
        let mut client = self.auth();
        // Without the old token: etcd rejects a login that carries an expired one.
        let mut request = Request::new(login.request());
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
            endpoint: self.endpoint().to_string(),
            reason: "the token is not valid metadata".to_owned(),
        })?;
        login.renew(Some(token));
        Ok(())
    }

    /// Fences all further writes with the values that the agent gives to a program.
    pub fn fence(&mut self) -> Result<(), Error> {
        for (name, value) in crate::fence::from_environment()? {
            self.metadata.insert(name, value);
        }
        Ok(())
    }

    /// The connected endpoint.
    pub fn endpoint(&self) -> &Endpoint {
        &self.member().0
    }

    /// Whether several endpoints were given.
    pub fn has_other_members(&self) -> bool {
        self.members.len() > 1
    }

    /// The request timeout.
    pub fn time(&self) -> Duration {
        self.time
    }

    /// The key-value service of etcd.
    pub fn etcd(&self) -> KvClient<Channel> {
        KvClient::new(self.channel()).max_decoding_message_size(RESPONSE_BYTES_MAX)
    }

    /// The lease service.
    pub fn leases(&self) -> LeaseClient<Channel> {
        LeaseClient::new(self.channel()).max_decoding_message_size(RESPONSE_BYTES_MAX)
    }

    /// The watch service.
    pub fn watch(&self) -> WatchClient<Channel> {
        WatchClient::new(self.channel()).max_decoding_message_size(RESPONSE_BYTES_MAX)
    }

    /// The native key-value service.
    pub fn kv(&self) -> KvServiceClient<Channel> {
        KvServiceClient::new(self.channel()).max_decoding_message_size(RESPONSE_BYTES_MAX)
    }

    /// The maintenance service.
    pub fn maintenance(&self) -> MaintenanceClient<Channel> {
        MaintenanceClient::new(self.channel())
    }

    /// The service of users and roles.
    pub fn auth(&self) -> AuthClient<Channel> {
        AuthClient::new(self.channel())
    }

    /// The cluster service.
    pub fn cluster(&self) -> ClusterClient<Channel> {
        ClusterClient::new(self.channel())
    }

    /// Builds a request with the token and a deadline.
    pub fn request<T>(&self, message: T) -> Request<T> {
        let mut request = self.streaming_request(message);
        request.set_timeout(self.time);
        request
    }

    /// Like [`Session::request`], for a load that would fill the audit log.
    pub fn unaudited_request<T>(&self, message: T) -> Request<T> {
        let mut request = self.request(message);
        request.metadata_mut().remove(AUDIT_METADATA);
        request
    }

    /// Builds a request with the token and no deadline, for streams.
    pub fn streaming_request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::from_parts(self.metadata.clone(), Default::default(), message);
        if let Some(login) = &self.login {
            login.authorize(request.metadata_mut());
        }
        request
    }

    /// Like [`Session::streaming_request`]. A member without a leader rejects the request or ends the stream, instead
    /// of serving old data.
    pub fn request_with_leader<T>(&self, message: T) -> Request<T> {
        let mut request = self.streaming_request(message);
        let required = MetadataValue::from_static("true");
        request.metadata_mut().insert("hasleader", required);
        request
    }

    /// Like [`Session::wait`], and goes on with another member if this one fails; see [`Session::fail_over`].
    pub async fn call<T>(
        &self,
        effect: Effect,
        send: impl AsyncFn() -> Result<Response<T>, Status>,
    ) -> Result<T, Error> {
        self.retrying(async || self.call_member(effect, &send).await)
            .await
    }

    /// If the token is rejected, logs in and retries once.
    async fn call_member<T>(
        &self,
        effect: Effect,
        send: impl AsyncFn() -> Result<Response<T>, Status>,
    ) -> Result<T, Error> {
        match (self.wait(effect, send()).await, &self.login) {
            (Err(Error::Refused { code, message, .. }), Some(login))
                if code == Code::Unauthenticated || wants_login(&message) =>
            {
                self.authenticate(login).await?;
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
        let (endpoint, connector) = self.member();
        let endpoint = endpoint.to_string();
        let result = timeout(self.time, call).await;
        match result.map(|result| result.map_err(|status| connector.explain(status))) {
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

/// A center's gRPC endpoints, and what a connection to it needs.
#[derive(Clone, Debug)]
pub struct Grpc {
    pub endpoints: Endpoints,
    pub(crate) trust: Option<Tls>,
    pub(crate) login: Option<Login>,
    pub(crate) time: Duration,
}

impl Grpc {
    /// Connects to the first healthy one of some `endpoints`, and logs in.
    pub async fn open(&self, endpoints: &Endpoints) -> Result<Session, Error> {
        Session::open(
            endpoints,
            self.trust.as_ref(),
            self.time,
            self.login.clone(),
        )
        .await
    }
}
