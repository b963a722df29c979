//! Both sides of the peer handshake: identification and proof of the cluster token. `grpc` carries its messages.

use super::HandshakeRejection;
use super::dial::Call;
use super::dismissal::Dismissal;
use super::outdated::OutdatedVersion;
use super::proof::{NONCE_BYTES, Proof};
use super::settings::{Settings, random};
use prost::Message;
use protocol::placement::internal::v1::peer_hello::Purpose;
use protocol::placement::internal::v1::{
    PeerHello, PeerHelloAddress, PeerHelloSupport, PeerProvenHello, PeerRefused, PeerWelcome,
};
use std::io;
use std::time::Duration;

/// Why every other call is refused.
pub(super) const NO_MEMBER: &str = "this server has not joined a cluster yet";

/// The version of the peer protocol.
pub(super) const PROTOCOL: u32 = 2;
/// Handshake timeout.
pub(super) const HANDSHAKE_TIME: Duration = Duration::from_secs(5);
/// Maximum message size before authentication, and of a join request.
pub(super) const HANDSHAKE_BYTES_MAX: usize = 4 << 10;

/// How the reason begins with which a member refuses one of another cluster. The text is released.
pub const OTHER_CLUSTER: &str = "this is cluster ";
/// The reason with which a member refuses a peer that has another cluster token. The text is released.
pub(super) const OTHER_TOKEN: &str = "cluster token mismatch";

/// An authenticated peer's identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// The member id.
    pub from: u64,
    /// The id of its data directory.
    pub instance: Vec<u8>,
    /// How often that directory has been started.
    pub incarnation: u64,
    /// The random id of this run.
    pub boot: u64,
}

/// Why a connection failed.
#[derive(Debug, thiserror::Error)]
pub enum Refused {
    /// A network or protocol error.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The peer rejected the connection.
    #[error("refused: {}", .0.reason)]
    ByPeer(PeerRefused),
    /// An authenticated member rejected the connection permanently: this server must shut down.
    #[error("refused: {reason}")]
    Dismissed {
        /// The verified reason.
        dismissal: Dismissal,
        /// The human-readable reason.
        reason: String,
    },
    /// The responding peer has a version that cannot run beside this one.
    #[error("{0}")]
    Outdated(#[from] OutdatedVersion),
    /// This side rejected the responding peer.
    #[error("{0}")]
    ByUs(String),
}

/// The error of a caller that did not authenticate in time.
pub(super) fn timed_out() -> io::Error {
    io::Error::new(io::ErrorKind::TimedOut, "the handshake timed out")
}

/// The connecting side of a handshake.
pub(super) struct Greeting<'a> {
    settings: &'a Settings,
    nonce: [u8; NONCE_BYTES],
    /// The message to send.
    pub(super) proven: PeerProvenHello,
}

impl<'a> Greeting<'a> {
    /// Responds to the accepting side's challenge.
    pub(super) fn new(call: &Call<'a>, challenge: &[u8]) -> io::Result<Greeting<'a>> {
        let settings = &call.local.settings;
        let nonce = random::<NONCE_BYTES>()?;
        let hello = PeerHello {
            protocol_min: PROTOCOL,
            protocol_max: PROTOCOL,
            cluster_id: settings.cluster_id,
            from: settings.node_id,
            to: call.to,
            instance: settings.instance.to_vec().into(),
            incarnation: settings.incarnation,
            boot: settings.boot,
            purpose: call.purpose.into(),
            nonce: nonce.to_vec().into(),
        };
        let peer_address = call.own_address.to_owned();
        let address = PeerHelloAddress { peer_address };
        let support = PeerHelloSupport {
            callback: !call.is_callback,
        };
        let hello = [
            hello.encode_to_vec(),
            address.encode_to_vec(),
            support.encode_to_vec(),
        ]
        .concat();
        let proof = Proof::connecting(challenge, &hello).make(&settings.token);
        let proven = PeerProvenHello {
            hello: hello.into(),
            proof: proof.into(),
        };
        Ok(Greeting {
            settings,
            nonce,
            proven,
        })
    }

    /// Checks that the accepting side knows the token and chose the protocol in use.
    pub(super) fn verify(&self, welcome: &PeerWelcome) -> Result<(), Refused> {
        let proof = Proof::accepting(&self.nonce, &self.proven.hello, welcome.protocol);
        if !proof.holds(&self.settings.token, &welcome.proof) {
            let reason = "the peer does not know the cluster token";
            return Err(Refused::ByUs(reason.to_owned()));
        }
        if welcome.protocol != PROTOCOL {
            let reason = format!(
                "the member chose version {} of the peer protocol on a connection of version {PROTOCOL}",
                welcome.protocol
            );
            return Err(Refused::ByUs(reason));
        }
        Ok(())
    }

    /// Interprets the accepting side's rejection.
    pub(super) fn refused(&self, message: PeerRefused) -> Refused {
        match dismissal(self.settings, &self.nonce, &self.proven.hello, &message) {
            Some(dismissal) => Refused::Dismissed {
                dismissal,
                reason: message.reason,
            },
            None => Refused::ByPeer(message),
        }
    }
}

/// The dismissal in a rejection, if its proof is valid. An unauthenticated peer must not be able to shut a server down.
///
/// One member's notice is enough. Removals, data directories and incarnations are replicated state, so a majority
/// agreed on them. They also stay true: an id is never reused, its directory never changes, and incarnations only
/// increase. A lagging member may not know yet, but cannot be wrong. The exception is a member whose state diverged in
/// a forced recovery; it sends only [`Dismissal::OtherInstance`] to the members that it dropped.
fn dismissal(
    settings: &Settings,
    nonce: &[u8],
    hello: &[u8],
    message: &PeerRefused,
) -> Option<Dismissal> {
    let dismissal = Dismissal::claimed(message)?;
    let proof = Proof::dismissing(dismissal, nonce, hello);
    let holds = proof.holds(&settings.token, &message.proof);
    holds.then_some(dismissal)
}

/// An attempt of a running member, of any cluster, to reach a fellow member at this server's address.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Visit {
    /// The caller's cluster.
    pub cluster_id: u64,
    /// The caller's id.
    pub from: u64,
    /// The id that it expects here.
    pub to: u64,
    /// The caller's advertised address.
    pub address: String,
}

impl Visit {
    /// Returns `None` unless the hello opens a link for Raft messages.
    pub(super) fn of(proven: &PeerProvenHello) -> Option<Visit> {
        let hello = PeerHello::decode(proven.hello.clone()).ok()?;
        let address = PeerHelloAddress::decode(proven.hello.clone())
            .ok()?
            .peer_address;
        (hello.purpose() == Purpose::Messages && !address.is_empty()).then_some(Visit {
            cluster_id: hello.cluster_id,
            from: hello.from,
            to: hello.to,
            address,
        })
    }
}

/// A hello that was accepted.
pub(super) struct Accepted {
    pub(super) hello: Hello,
    pub(super) purpose: Purpose,
    /// The peer's advertised address, which may be empty.
    pub(super) advertised: String,
    /// Whether the peer opens connections on request.
    pub(super) calls_back: bool,
    /// The response to send.
    pub(super) welcome: PeerWelcome,
}

/// A hello that was rejected, with the identity that it claims.
pub(super) struct Rejected {
    pub(super) from: u64,
    pub(super) cluster: u64,
    /// Whether it has proved the cluster token.
    pub(super) is_proven: bool,
    /// The response to send.
    pub(super) refusal: PeerRefused,
}

/// Performs the accepting side of the handshake; `admit` makes the final decision.
pub(super) fn accept(
    settings: &Settings,
    challenge: &[u8],
    proven: &PeerProvenHello,
    admit: impl FnOnce(&PeerHello, &Hello) -> Result<(), HandshakeRejection>,
) -> Result<Accepted, Box<Rejected>> {
    // An undecodable hello becomes an empty one, which fails the checks.
    let message = PeerHello::decode(proven.hello.clone()).unwrap_or_default();
    let address = PeerHelloAddress::decode(proven.hello.clone()).unwrap_or_default();
    let support = PeerHelloSupport::decode(proven.hello.clone()).unwrap_or_default();
    let proof = Proof::connecting(challenge, &proven.hello);
    let proven_token = settings
        .token
        .accepted()
        .find(|token| proof.holds(token, &proven.proof));
    let token = proven_token.unwrap_or(&settings.token);
    let checked = if proven_token.is_some() {
        check(settings, &message).map_err(HandshakeRejection::from)
    } else {
        // An unauthenticated peer learns nothing else.
        Err(OTHER_TOKEN.to_owned().into())
    };
    let admitted = checked.and_then(|(hello, purpose)| {
        admit(&message, &hello)?;
        Ok((hello, purpose))
    });
    match admitted {
        Ok((hello, purpose)) => {
            let proof = Proof::accepting(&message.nonce, &proven.hello, PROTOCOL);
            let welcome = PeerWelcome {
                protocol: PROTOCOL,
                proof: proof.make(token).into(),
            };
            Ok(Accepted {
                hello,
                purpose,
                advertised: address.peer_address,
                calls_back: support.callback,
                welcome,
            })
        }
        Err(HandshakeRejection { reason, dismissal }) => {
            let refusal = match dismissal {
                Some(dismissal) => {
                    let proof = Proof::dismissing(dismissal, &message.nonce, &proven.hello);
                    dismissal.refusal(reason, proof.make(token))
                }
                None => PeerRefused {
                    reason,
                    ..PeerRefused::default()
                },
            };
            Err(Box::new(Rejected {
                from: message.from,
                cluster: message.cluster_id,
                is_proven: proven_token.is_some(),
                refusal,
            }))
        }
    }
}

pub(super) fn check(settings: &Settings, message: &PeerHello) -> Result<(Hello, Purpose), String> {
    let (min, max) = (message.protocol_min, message.protocol_max);
    if !(min..=max).contains(&PROTOCOL) {
        return Err(format!(
            "unsupported peer protocol versions {min} to {max}; this connection uses {PROTOCOL}"
        ));
    }
    let purpose = Purpose::try_from(message.purpose).unwrap_or(Purpose::Unspecified);
    if purpose == Purpose::Unspecified {
        return Err(format!("unknown connection purpose {}", message.purpose));
    }
    if purpose != Purpose::Join {
        if settings.node_id == 0 {
            return Err(NO_MEMBER.to_owned());
        }
        if message.cluster_id != settings.cluster_id {
            return Err(format!(
                "{OTHER_CLUSTER}{:016x}, not {:016x}",
                settings.cluster_id, message.cluster_id
            ));
        }
        if message.to != settings.node_id {
            return Err(format!(
                "this is node {}, not {}",
                settings.node_id, message.to
            ));
        }
    }
    if message.from == 0 || message.from == settings.node_id {
        return Err(format!("{} is not the id of another node", message.from));
    }
    let hello = Hello {
        from: message.from,
        instance: message.instance.to_vec(),
        incarnation: message.incarnation,
        boot: message.boot,
    };
    Ok((hello, purpose))
}
