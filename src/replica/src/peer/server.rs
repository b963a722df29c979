//! The peer port: accepts connections, authenticates them, and serves each according to its purpose.

use super::frame::{self, FRAME_BYTES_MAX, JOIN, JOINED, MESSAGES, REQUEST, RESPONSE};
use super::handshake::{self, Hello, Refused};
use super::incoming::Incoming;
use super::link::HANDSHAKE_TIME;
use super::links::Links;
use super::refusals::{Caller, Refusals};
use super::settings::Settings;
use super::{Answer, Host, LOG_TARGET, snapshot};
use crate::accept_errors::accept_failed;
use crate::socket::{Socket, prepare};
use bytes::{Bytes, BytesMut};
use consensus::PeerHandle;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use protocol::placement::internal::v1::peer_hello::Purpose;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use storage::StateStore;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Maximum concurrent requests per member. Further ones wait in the socket.
const REQUESTS_IN_FLIGHT_MAX: usize = 16_384;
/// Maximum concurrent join requests. Membership changes one member at a time.
const JOINING_MAX: usize = 8;
/// Maximum concurrent incoming snapshots. There is only one state to replace.
const SNAPSHOTS_MAX: usize = 1;

pub(super) struct Server {
    pub(super) settings: Arc<Settings>,
    pub(super) host: Arc<dyn Host>,
    pub(super) links: Arc<Links>,
    pub(super) inbox: PeerHandle,
    pub(super) state: StateStore,
    pub(super) members_changes: watch::Receiver<()>,
    pub(super) tasks: TaskTracker,
    pub(super) stop: CancellationToken,
}

/// What connections share.
struct Shared {
    settings: Arc<Settings>,
    host: Arc<dyn Host>,
    links: Arc<Links>,
    inbox: PeerHandle,
    state: StateStore,
    members_changes: watch::Receiver<()>,
    incoming: Arc<Incoming>,
    joining: Semaphore,
    snapshots: Semaphore,
    refusals: Refusals,
}

impl Server {
    /// Accepts connections until stopped.
    pub(super) async fn run(self, listener: TcpListener) {
        let shared = Arc::new(Shared {
            settings: self.settings,
            host: self.host,
            links: self.links,
            inbox: self.inbox,
            state: self.state,
            members_changes: self.members_changes,
            incoming: Arc::default(),
            joining: Semaphore::new(JOINING_MAX),
            snapshots: Semaphore::new(SNAPSHOTS_MAX),
            refusals: Refusals::default(),
        });
        loop {
            let (stream, address) = tokio::select! {
                () = self.stop.cancelled() => return,
                accepted = listener.accept() => match accepted {
                    Ok((stream, address)) => (stream, address.ip()),
                    Err(error) => {
                        accept_failed(LOG_TARGET, &error).await;
                        continue;
                    }
                },
            };
            let (shared, stop) = (Arc::clone(&shared), self.stop.clone());
            self.tasks.spawn(async move {
                tokio::select! {
                    () = stop.cancelled() => {}
                    () = shared.serve(stream, address) => {}
                }
            });
        }
    }
}

impl Shared {
    async fn serve(&self, stream: TcpStream, address: IpAddr) {
        // Subscribe before admission, so that a concurrent membership change triggers another check.
        let mut members_changes = self.members_changes.clone();
        members_changes.mark_unchanged();
        let Some((mut stream, hello, purpose)) = self.authenticate(stream, address).await else {
            return;
        };
        let mut revoked = self.settings.revocation(&stream);
        let ended = tokio::select! {
            ended = self.dispatch(purpose, &mut stream, &hello) => ended,
            () = &mut revoked => {
                return self.refused(self.member(address, hello.from), REVOKED);
            }
            reason = self.admission_revoked(purpose, &hello, &mut members_changes) => {
                return self.refused(self.member(address, hello.from), &reason);
            }
        };
        if let Err(error) = ended {
            log::debug!(target: LOG_TARGET, "a connection of node {}: {error}", hello.from);
        }
    }

    /// Performs the handshake; `None` if the peer is rejected.
    async fn authenticate(
        &self,
        stream: TcpStream,
        address: IpAddr,
    ) -> Option<(Socket, Hello, Purpose)> {
        // At the limit, close the connection at once; the peer retries.
        let _permit = self.incoming.unauthenticated(address)?;
        let greeting = async {
            prepare(&stream, self.settings.dead_after)?;
            let tls = self.settings.tls.as_ref();
            let mut stream = match tls {
                Some(tls) => tls.accept(stream).await?,
                None => Socket::Plain(stream),
            };
            let certificate = stream.certificate().cloned();
            let admit = |hello: &Hello, purpose| {
                if let Some(tls) = tls {
                    tls.check(certificate.as_ref(), hello.from)?;
                }
                match purpose {
                    // A joining server is not a member yet.
                    Purpose::Join => Ok(()),
                    _ => self.host.admit(hello),
                }
            };
            let (hello, purpose, advertised) =
                handshake::accept(&mut stream, &self.settings, admit).await?;
            if purpose == Purpose::Messages && !advertised.is_empty() {
                self.links.advertise(hello.from, advertised);
            }
            Ok((stream, hello, purpose))
        };
        let refused = match timeout(HANDSHAKE_TIME, greeting).await {
            Ok(Ok((stream, hello, purpose))) => {
                // Being allowed to request a join is not admission.
                if purpose != Purpose::Join {
                    self.admitted(self.member(address, hello.from));
                }
                return Some((stream, hello, purpose));
            }
            Ok(Err(refused)) => refused,
            Err(_) => Refused::ByUs("the handshake timed out".to_owned()),
        };
        let (node, cluster, reason) = match refused {
            Refused::Visitor {
                from,
                cluster,
                reason,
            } => (from, cluster, reason),
            refused => (0, 0, refused.to_string()),
        };
        let caller = Caller {
            address,
            node,
            cluster,
        };
        self.refused(caller, &reason);
        None
    }

    /// An authenticated caller from this cluster.
    fn member(&self, address: IpAddr, node: u64) -> Caller {
        Caller {
            address,
            node,
            cluster: self.settings.cluster_id,
        }
    }

    fn refused(&self, caller: Caller, reason: &str) {
        if let Some(line) = self.refusals.refused(caller, reason, Instant::now()) {
            log::warn!(target: LOG_TARGET, "{line}");
        }
    }

    fn admitted(&self, caller: Caller) {
        if let Some(line) = self.refusals.admitted(caller) {
            log::info!(target: LOG_TARGET, "{line}");
        }
    }

    /// Serves an authenticated connection.
    async fn dispatch(
        &self,
        purpose: Purpose,
        stream: &mut Socket,
        hello: &Hello,
    ) -> io::Result<()> {
        match purpose {
            Purpose::Messages => {
                let permit = self.incoming.member(hello.from, purpose);
                tokio::select! {
                    ended = self.messages(stream, hello) => ended,
                    () = permit.replaced() => Ok(()),
                }
            }
            Purpose::Requests => {
                let permit = self.incoming.member(hello.from, purpose);
                tokio::select! {
                    ended = self.requests(stream, hello) => ended,
                    () = permit.replaced() => Ok(()),
                }
            }
            Purpose::Join => {
                let permit = self.joining.try_acquire();
                let _permit = permit.map_err(|_| io::Error::other("too many join requests"))?;
                self.join(stream).await
            }
            Purpose::Snapshot => {
                let Ok(_permit) = self.snapshots.try_acquire() else {
                    return snapshot::refuse(stream, "another snapshot is being received").await;
                };
                snapshot::receive(stream, hello.from, &self.state, &self.inbox).await
            }
            // Refused by the handshake.
            Purpose::Unspecified => Ok(()),
        }
    }

    /// Waits until the host no longer admits the member, and returns the reason.
    async fn admission_revoked(
        &self,
        purpose: Purpose,
        hello: &Hello,
        members_changes: &mut watch::Receiver<()>,
    ) -> String {
        if purpose == Purpose::Join {
            // A joining server was never admitted.
            return std::future::pending().await;
        }
        loop {
            if members_changes.changed().await.is_err() {
                // The transport is gone, and this task with it.
                std::future::pending::<()>().await;
            }
            if let Err(unwelcome) = self.host.admit(hello) {
                return unwelcome.reason;
            }
        }
    }

    async fn messages(&self, stream: &mut Socket, hello: &Hello) -> io::Result<()> {
        let mut stream = frame::buffered(stream);
        while let Some(frame) = frame::read(&mut stream, FRAME_BYTES_MAX).await? {
            if frame.kind != MESSAGES {
                return Err(frame::malformed("expected a message frame"));
            }
            let messages = frame::messages(&frame.body, hello.from)?;
            if self.inbox.deliver(messages).await.is_err() {
                return Ok(());
            }
        }
        Ok(())
    }

    async fn requests(&self, stream: &mut Socket, hello: &Hello) -> io::Result<()> {
        let (incoming, mut outgoing) = stream.split();
        let mut incoming = frame::buffered(incoming);
        let mut partial = frame::Partial::default();
        let mut in_flight = FuturesUnordered::new();
        let mut buffer = BytesMut::new();
        loop {
            let has_room = in_flight.len() < REQUESTS_IN_FLIGHT_MAX;
            tokio::select! {
                frame = partial.read(&mut incoming, FRAME_BYTES_MAX), if has_room => {
                    let Some(frame) = frame? else { return Ok(()) };
                    if frame.kind != REQUEST {
                        return Err(frame::malformed("expected a request frame"));
                    }
                    let (number, request) = frame::numbered(frame.body)?;
                    in_flight.push(numbered(number, self.host.request(hello.from, request)));
                }
                Some((number, response)) = in_flight.next() => {
                    frame::put_numbered(&mut buffer, RESPONSE, number, &response);
                    // Send all other ready responses in the same write.
                    while let Some(Some((number, response))) = futures::FutureExt::now_or_never(in_flight.next()) {
                        frame::put_numbered(&mut buffer, RESPONSE, number, &response);
                    }
                    frame::send(&mut outgoing, &buffer).await?;
                    buffer.clear();
                }
            }
        }
    }

    async fn join(&self, stream: &mut Socket) -> io::Result<()> {
        let read = timeout(
            HANDSHAKE_TIME,
            frame::read(stream, frame::HANDSHAKE_BYTES_MAX),
        );
        let frame = read
            .await
            .map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??;
        let Some(frame) = frame.filter(|frame| frame.kind == JOIN) else {
            return Err(frame::malformed("expected a join request"));
        };
        let response = self.host.join(frame.body).await;
        let mut buffer = BytesMut::new();
        frame::put(&mut buffer, JOINED, &response);
        frame::send(stream, &buffer).await
    }
}

/// The reason logged when a connected member's certificate is revoked.
const REVOKED: &str = "its certificate was revoked";

/// Awaits a response. One that exceeds the frame limit would break the connection and all its requests, so it is
/// replaced by an empty one, which the caller treats as an unknown outcome.
async fn numbered(number: u64, response: Answer) -> (u64, Bytes) {
    let response = response.await;
    if response.len() > frame::RESPONSE_BYTES_MAX {
        log::warn!(target: super::LOG_TARGET, "a response of {} bytes exceeds the peer frame limit", response.len());
        return (number, Bytes::new());
    }
    (number, response)
}
