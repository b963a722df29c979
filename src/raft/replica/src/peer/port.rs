//! What the connections to the peer port share: authentication, admission and the log of refusals.

use super::connection::Local;
use super::handshake::NO_MEMBER;
use super::handshake::{self, Hello, Visit};
use super::incoming::{Incoming, Member};
use super::links::Links;
use super::refusals::{Caller, Refusals};
use super::{HandshakeRejection, Host, LOG_TARGET};
use crate::guests::ConnectionPermit;
use consensus::PeerHandle;
use parking_lot::Mutex;
use protocol::placement::internal::v1::peer_hello::Purpose;
use protocol::placement::internal::v1::{PeerHello, PeerProvenHello, PeerRefused, PeerWelcome};
use rustls::pki_types::CertificateDer;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use storage::StateStore;
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Maximum concurrent join requests. Membership changes one member at a time.
const JOINING_MAX: usize = 8;
/// Maximum concurrent incoming snapshots. There is only one state to replace.
const SNAPSHOTS_MAX: usize = 1;

/// The state of the peer port.
pub(super) struct Port {
    pub(super) local: Arc<Local>,
    pub(super) host: Arc<dyn Host>,
    group: Option<Group>,
    /// Notified when a caller may have lost its admission.
    pub(super) members_changed: watch::Sender<()>,
    pub(super) incoming: Arc<Incoming>,
    pub(super) joining: Semaphore,
    pub(super) snapshots: Semaphore,
    pub(super) stop: CancellationToken,
    refusals: Refusals,
}

/// The Raft group behind the port.
pub(super) struct Group {
    pub(super) links: Arc<Links>,
    pub(super) inbox: PeerHandle,
    pub(super) state: StateStore,
}

/// One incoming connection.
pub(super) struct Origin {
    pub(super) address: IpAddr,
    pub(super) certificate: Option<CertificateDer<'static>>,
    /// When it is closed unless it has authenticated.
    pub(super) deadline: Instant,
    /// Counts it against the limit of unauthenticated connections.
    pub(super) permit: Mutex<Option<ConnectionPermit>>,
    /// The member that it last authenticated as; 0 for none.
    pub(super) member: Mutex<u64>,
    /// Cancelled when its certificate is revoked.
    pub(super) revoked: CancellationToken,
}

/// An authenticated caller's exchange for one purpose.
pub(super) struct Session {
    pub(super) hello: Hello,
    pub(super) purpose: Purpose,
    pub(super) address: IpAddr,
    pub(super) revoked: CancellationToken,
    pub(super) members_changes: watch::Receiver<()>,
    /// Whether the caller opens connections on request.
    pub(super) calls_back: bool,
    /// Set if a member may have only one session for this purpose.
    pub(super) slot: Option<Member>,
}

impl Port {
    pub(super) fn new(
        local: Arc<Local>,
        host: Arc<dyn Host>,
        inbox: PeerHandle,
        state: StateStore,
    ) -> Port {
        let port = Port::without_group(local, host);
        let links = Arc::new(Links::new(
            Arc::clone(&port.local),
            inbox.clone(),
            port.stop.clone(),
        ));
        Port {
            group: Some(Group {
                links,
                inbox,
                state,
            }),
            ..port
        }
    }

    pub(super) fn without_group(local: Arc<Local>, host: Arc<dyn Host>) -> Port {
        Port {
            members_changed: local.outdated.found.clone(),
            local,
            host,
            group: None,
            incoming: Arc::default(),
            joining: Semaphore::new(JOINING_MAX),
            snapshots: Semaphore::new(SNAPSHOTS_MAX),
            stop: CancellationToken::new(),
            refusals: Refusals::default(),
        }
    }

    /// Fails on a server that has not joined a cluster yet.
    pub(super) fn group(&self) -> io::Result<&Group> {
        self.group
            .as_ref()
            .ok_or_else(|| io::Error::other(NO_MEMBER))
    }

    /// Decides whether a member may call, or go on with a call.
    pub(super) fn admit(&self, hello: &Hello) -> Result<(), HandshakeRejection> {
        self.host.admit(hello)?;
        let admitted = self.local.outdated.admit(hello.from);
        admitted.map_err(|outdated| outdated.to_string().into())
    }

    /// Verifies a caller's response to `challenge` and decides whether to admit it. `purpose` is that of the RPC.
    pub(super) fn authenticate(
        &self,
        origin: &Origin,
        challenge: &[u8],
        proven: &PeerProvenHello,
        purpose: Purpose,
    ) -> Result<(Session, PeerWelcome), PeerRefused> {
        // Subscribe before admission, so that a concurrent membership change triggers another check.
        let members_changes = self.members_changed.subscribe();
        let settings = &self.local.settings;
        let admit = |message: &PeerHello, hello: &Hello| -> Result<(), HandshakeRejection> {
            if let Some(tls) = &settings.tls {
                tls.check(origin.certificate.as_ref(), hello.from)?;
            }
            if purpose != message.purpose() {
                return Err("the hello is for another RPC".to_owned().into());
            }
            match message.purpose() {
                // A joining server is not a member yet.
                Purpose::Join => Ok(()),
                _ => self.admit(hello),
            }
        };
        let accepted = handshake::accept(settings, challenge, proven, admit);
        if accepted
            .as_ref()
            .err()
            .is_none_or(|rejected| rejected.is_proven)
            && let Some(visit) = Visit::of(proven)
        {
            self.host.visited(visit);
        }
        let accepted = accepted.map_err(|rejected| {
            let caller = Caller {
                address: origin.address,
                node: rejected.from,
                cluster: rejected.cluster,
            };
            self.log_refusal(caller, &rejected.refusal.reason);
            rejected.refusal
        })?;
        let (from, purpose) = (accepted.hello.from, accepted.purpose);
        *origin.permit.lock() = None;
        *origin.member.lock() = from;
        if purpose == Purpose::Messages
            && !accepted.advertised.is_empty()
            && let Some(group) = &self.group
        {
            group.links.advertise(from, accepted.advertised);
        }
        // Being allowed to request a join is not admission.
        if purpose != Purpose::Join
            && let Some(line) = self.refusals.admitted(self.caller(origin.address, from))
        {
            log::info!(target: LOG_TARGET, "{line}");
        }
        let is_exclusive = matches!(
            purpose,
            Purpose::Messages | Purpose::Requests | Purpose::Heartbeats
        );
        let session = Session {
            hello: accepted.hello,
            purpose,
            address: origin.address,
            revoked: origin.revoked.clone(),
            members_changes,
            calls_back: accepted.calls_back,
            slot: is_exclusive.then(|| self.incoming.member(from, purpose)),
        };
        Ok((session, accepted.welcome))
    }

    /// Logs that a connection was refused or closed. `node` is 0 unless the caller has authenticated.
    pub(super) fn refused(&self, address: IpAddr, node: u64, reason: &str) {
        self.log_refusal(self.caller(address, node), reason);
    }

    fn caller(&self, address: IpAddr, node: u64) -> Caller {
        let cluster = match node {
            0 => 0,
            _ => self.local.settings.cluster_id,
        };
        Caller {
            address,
            node,
            cluster,
        }
    }

    fn log_refusal(&self, caller: Caller, reason: &str) {
        if let Some(line) = self.refusals.refused(caller, reason, Instant::now()) {
            log::warn!(target: LOG_TARGET, "{line}");
        }
    }
}
