//! Both sides of the peer handshake: identification and proof of the cluster token.

use super::HandshakeRejection;
use super::dismissal::Dismissal;
use super::frame::{self, CHALLENGE, HANDSHAKE_BYTES_MAX, HELLO, REFUSED, WELCOME};
use super::proof::{NONCE_BYTES, Proof};
use super::settings::{Settings, random};
use prost::Message;
use protocol::placement::internal::v1::peer_hello::Purpose;
use protocol::placement::internal::v1::{
    PeerChallenge, PeerHello, PeerHelloAddress, PeerProvenHello, PeerRefused, PeerWelcome,
};
use std::io;
use tokio::io::{AsyncRead, AsyncWrite};

/// The peer protocol version of this binary.
pub(super) const PROTOCOL: u32 = 1;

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
    /// This side rejected the responding peer.
    #[error("{0}")]
    ByUs(String),
    /// This side rejected an incoming peer, whose identity may be unverified.
    #[error("node {from}: {reason}")]
    Visitor {
        /// The member id that it claims.
        from: u64,
        /// The cluster id that it claims.
        cluster: u64,
        /// The reason.
        reason: String,
    },
}

/// Performs the connecting side of the handshake. `to` is 0 to accept any member. `own_address` may be empty.
pub(super) async fn connect<S>(
    stream: &mut S,
    settings: &Settings,
    to: u64,
    purpose: Purpose,
    own_address: &str,
) -> Result<(), Refused>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let challenge: PeerChallenge = expect(stream, CHALLENGE).await?;
    let nonce = random::<NONCE_BYTES>()?;
    let hello = PeerHello {
        protocol_min: PROTOCOL,
        protocol_max: PROTOCOL,
        cluster_id: settings.cluster_id,
        from: settings.node_id,
        to,
        instance: settings.instance.to_vec().into(),
        incarnation: settings.incarnation,
        boot: settings.boot,
        purpose: purpose.into(),
        nonce: nonce.to_vec().into(),
    };
    let peer_address = own_address.to_owned();
    let address = PeerHelloAddress { peer_address };
    let hello = [hello.encode_to_vec(), address.encode_to_vec()].concat();
    let proof = Proof::connecting(&challenge.nonce, &hello).make(&settings.token);
    let proven = PeerProvenHello {
        hello: hello.into(),
        proof: proof.into(),
    };
    frame::write(stream, HELLO, &proven).await?;
    let response = expect(stream, WELCOME).await;
    let welcome: PeerWelcome = response.map_err(|refused| match refused {
        Refused::ByPeer(message) => match dismissal(settings, &nonce, &proven.hello, &message) {
            Some(dismissal) => Refused::Dismissed {
                dismissal,
                reason: message.reason,
            },
            None => Refused::ByPeer(message),
        },
        refused => refused,
    })?;
    let proof = Proof::accepting(&nonce, &proven.hello, welcome.protocol);
    if !proof.holds(&settings.token, &welcome.proof) {
        let reason = "the peer does not know the cluster token";
        return Err(Refused::ByUs(reason.to_owned()));
    }
    if welcome.protocol != PROTOCOL {
        let reason = format!(
            "the member chose version {} of the peer protocol, which was not offered",
            welcome.protocol
        );
        return Err(Refused::ByUs(reason));
    }
    Ok(())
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

/// Performs the accepting side of the handshake; `admit` makes the final decision. Also returns the peer's advertised
/// address, which may be empty.
pub(super) async fn accept<S>(
    stream: &mut S,
    settings: &Settings,
    admit: impl FnOnce(&Hello, Purpose) -> Result<(), HandshakeRejection>,
) -> Result<(Hello, Purpose, String), Refused>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let challenge = PeerChallenge {
        nonce: random::<NONCE_BYTES>()?.to_vec().into(),
    };
    frame::write(stream, CHALLENGE, &challenge).await?;
    let proven: PeerProvenHello = expect(stream, HELLO).await?;
    let message: PeerHello = frame::decode(proven.hello.clone())?;
    let address: PeerHelloAddress = frame::decode(proven.hello.clone())?;
    let is_proven =
        Proof::connecting(&challenge.nonce, &proven.hello).holds(&settings.token, &proven.proof);
    let checked = match is_proven {
        true => check(settings, &message).map_err(HandshakeRejection::from),
        // An unauthenticated peer learns nothing else.
        false => Err("cluster token mismatch".to_owned().into()),
    };
    let admitted = checked.and_then(|(hello, purpose)| {
        admit(&hello, purpose)?;
        Ok((hello, purpose, address.peer_address))
    });
    match admitted {
        Ok(accepted) => {
            let proof = Proof::accepting(&message.nonce, &proven.hello, PROTOCOL);
            let welcome = PeerWelcome {
                protocol: PROTOCOL,
                proof: proof.make(&settings.token).into(),
            };
            frame::write(stream, WELCOME, &welcome).await?;
            Ok(accepted)
        }
        Err(HandshakeRejection { reason, dismissal }) => {
            let refused = match dismissal {
                Some(dismissal) => {
                    let proof = Proof::dismissing(dismissal, &message.nonce, &proven.hello);
                    dismissal.refusal(reason.clone(), proof.make(&settings.token))
                }
                None => PeerRefused {
                    reason: reason.clone(),
                    ..PeerRefused::default()
                },
            };
            frame::write(stream, REFUSED, &refused).await?;
            Err(Refused::Visitor {
                from: message.from,
                cluster: message.cluster_id,
                reason,
            })
        }
    }
}

pub(super) fn check(settings: &Settings, message: &PeerHello) -> Result<(Hello, Purpose), String> {
    if message.protocol_min > PROTOCOL || message.protocol_max < PROTOCOL {
        return Err(format!(
            "unsupported peer protocol versions {} to {}; this member supports {PROTOCOL}",
            message.protocol_min, message.protocol_max
        ));
    }
    let purpose = Purpose::try_from(message.purpose).unwrap_or(Purpose::Unspecified);
    if purpose == Purpose::Unspecified {
        return Err(format!("unknown connection purpose {}", message.purpose));
    }
    if purpose != Purpose::Join {
        if message.cluster_id != settings.cluster_id {
            return Err(format!(
                "this is cluster {:016x}, not {:016x}",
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

async fn expect<S, M>(stream: &mut S, kind: u8) -> Result<M, Refused>
where
    S: AsyncRead + Unpin,
    M: prost::Message + Default,
{
    let frame = frame::read(stream, HANDSHAKE_BYTES_MAX).await?;
    let frame = frame.ok_or_else(|| io::Error::from(io::ErrorKind::UnexpectedEof))?;
    if frame.kind == REFUSED {
        let refused: PeerRefused = frame::decode(frame.body)?;
        return Err(Refused::ByPeer(refused));
    }
    if frame.kind != kind {
        return Err(frame::malformed("unexpected frame").into());
    }
    Ok(frame::decode(frame.body)?)
}
