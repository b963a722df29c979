//! Peer protocol 1: checksummed frames on TCP, which is all that the first release speaks. It exists for rolling
//! upgrades from that release and for rollbacks to it. Only `negotiation` uses this module.
//!
//! The accepting side sends a challenge, the caller a hello, and the accepting side a welcome or a refusal. The frames
//! that follow depend on the purpose in the hello.

mod codec;
mod frame;
#[cfg(any(test, feature = "fuzzing"))]
pub(super) mod fuzzing;

use super::batch::{self, malformed};
use super::connection::{Connection, Negotiated, Protocol};
use super::dial::Call;
use super::handshake::{self, Greeting, HANDSHAKE_BYTES_MAX, Refused};
use super::port::{Origin, Port, Session};
use super::proof::NONCE_BYTES;
use super::session;
use super::settings::random;
use codec::Codec;
use frame::{CHALLENGE, HELLO, REFUSED, WELCOME};
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use protocol::placement::internal::v1::peer_hello::Purpose;
use protocol::placement::internal::v1::{
    PeerChallenge, PeerHello, PeerHelloSupport, PeerProvenHello, PeerRefused,
};
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::time::{timeout, timeout_at};

/// The reason for refusing a caller that supports gRPC. Callers compare it, so it must not change.
pub(super) const USE_GRPC: &str = "both members support gRPC, so protocol 1 is not allowed";
/// Time for the caller to read the last response and close.
const CLOSE_TIME: Duration = Duration::from_secs(5);

/// Performs the connecting side of the handshake.
pub(super) async fn connect<S>(mut stream: S, call: &Call<'_>) -> Result<Connection, Refused>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    greet(&mut stream, call).await?;
    let negotiated = Negotiated {
        protocol: Protocol::V1,
        version: None,
    };
    let purpose = call.purpose;
    Ok(Connection::new(negotiated, move |outgoing| {
        let (reader, mut writer) = tokio::io::split(stream);
        let writing = async move {
            match Codec::requests(purpose).write(&mut writer, outgoing).await {
                Ok(()) => std::future::pending().await,
                Err(error) => error,
            }
        };
        batch::until(Codec::responses(purpose).read(reader), writing)
    }))
}

async fn greet<S>(stream: &mut S, call: &Call<'_>) -> Result<(), Refused>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let challenge: PeerChallenge = expect(stream, CHALLENGE).await?;
    let greeting = Greeting::new(call, Protocol::V1, &challenge.nonce)?;
    frame::write(stream, HELLO, &greeting.proven).await?;
    match expect(stream, WELCOME).await {
        Ok(welcome) => greeting.verify(&welcome),
        Err(Refused::ByPeer(refusal)) => Err(greeting.refused(refusal)),
        Err(refused) => Err(refused),
    }
}

/// Serves an incoming connection. Fails if it ends before the caller's hello.
pub(super) async fn serve<S>(port: &Port, mut stream: S, origin: &Origin) -> io::Result<()>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let accepted = timeout_at(origin.deadline, accept(port, &mut stream, origin)).await;
    let accepted = accepted.map_err(|_| handshake::timed_out())?;
    let Some(session) = accepted.map_err(io::Error::other)? else {
        return Ok(());
    };
    let purpose = session.purpose;
    let (reader, mut writer) = tokio::io::split(stream);
    let (responses_tx, responses) = batch::channel();
    // Shared with the session, so that the rest can be read after it.
    let requests = Arc::new(Mutex::new(Codec::requests(purpose).read(reader)));
    let shared = || {
        let requests = Arc::clone(&requests);
        stream::poll_fn(move |task| requests.lock().poll_next_unpin(task)).boxed()
    };
    let mut writing = pin!(async {
        Codec::responses(purpose)
            .write(&mut writer, responses)
            .await?;
        writer.shutdown().await
    });
    tokio::select! {
        biased;
        _ = session::run(port, session, shared(), responses_tx) => {}
        _ = &mut writing => return Ok(()),
    }
    let closing = async {
        if writing.await.is_ok() && purpose == Purpose::Snapshot {
            // Closing with unread chunks would reset the connection and lose the response.
            shared().count().await;
        }
    };
    let _ = timeout(CLOSE_TIME, closing).await;
    Ok(())
}

/// Performs the accepting side of the handshake; `None` if the caller was refused.
async fn accept<S>(port: &Port, stream: &mut S, origin: &Origin) -> Result<Option<Session>, Refused>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let nonce = random::<NONCE_BYTES>()?;
    let challenge = PeerChallenge {
        nonce: nonce.to_vec().into(),
    };
    frame::write(stream, CHALLENGE, &challenge).await?;
    let proven: PeerProvenHello = expect(stream, HELLO).await?;
    // Not logged: a transient gRPC failure leads here too. A hello that was altered to avoid this fails its proof.
    let hello: PeerHello = batch::decode(proven.hello.clone())?;
    let support: PeerHelloSupport = batch::decode(proven.hello.clone())?;
    let supports_grpc = support.grpc || hello.protocol_max >= Protocol::Grpc.number();
    if supports_grpc && port.local.supports(Protocol::Grpc) {
        port.has_late_callers.store(true, Relaxed);
        let refusal = PeerRefused {
            reason: USE_GRPC.to_owned(),
            ..PeerRefused::default()
        };
        frame::write(stream, REFUSED, &refusal).await?;
        return Ok(None);
    }
    match port.authenticate(origin, Protocol::V1, &nonce, &proven, None) {
        Ok((session, welcome)) => {
            frame::write(stream, WELCOME, &welcome).await?;
            Ok(Some(session))
        }
        Err(refusal) => {
            frame::write(stream, REFUSED, &refusal).await?;
            Ok(None)
        }
    }
}

async fn expect<S, M>(stream: &mut S, kind: u8) -> Result<M, Refused>
where
    S: AsyncRead + Unpin,
    M: prost::Message + Default,
{
    let frame = frame::read(stream, HANDSHAKE_BYTES_MAX).await?;
    let frame = frame.ok_or_else(|| io::Error::from(io::ErrorKind::UnexpectedEof))?;
    if frame.kind == REFUSED {
        return Err(Refused::ByPeer(batch::decode(frame.body)?));
    }
    if frame.kind != kind {
        return Err(malformed("unexpected frame").into());
    }
    Ok(batch::decode(frame.body)?)
}

#[cfg(test)]
mod tests;
