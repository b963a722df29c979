//! The gRPC part of the peer fuzz target.

use super::client::{self, Http2};
use super::{StandardServices, checksum, connect, metadata, serve};
use crate::peer::dial::Call;
use crate::peer::fuzzing::{origin, pieces};
use crate::peer::port::Port;
use crate::peer::{batch, handshake};
use bytes::{BufMut, Bytes};
use futures::{StreamExt, stream};
use protocol::placement::internal::v1::peer_hello::Purpose;
use protocol::placement::internal::v1::{PeerHello, SnapshotTaken};
use protocol::placement::peer::v1::peer_client::PeerClient;
use protocol::placement::peer::v1::{Batch, ChallengeRequest};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use tokio::io::{AsyncWriteExt, DuplexStream, duplex};
use tokio::sync::OnceCell;
use tonic::Request;
use tonic::metadata::MetadataValue;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const EMPTY_SETTINGS: [u8; 9] = [0, 0, 0, 4, 0, 0, 0, 0, 0];
/// Holds everything that either side sends.
const PIPE_BYTES: usize = 1 << 20;
/// How often the connection's tasks run after each write.
const TURNS: usize = 8;
/// Maximum pieces used as HTTP/2 frames, and as hellos.
const FRAMES_MAX: usize = 32;
const HELLOS_MAX: usize = 4;
const ADDRESS: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 1);

/// Feeds the input to both sides of an in-memory connection and to the decoders. Unless it is raw, each piece is an
/// HTTP/2 frame's type, flags, stream and payload. Without its first byte, each is also a hello and a batch.
pub(in crate::peer) async fn run(port: &Arc<Port>, is_raw: bool, input: &[u8]) {
    static STANDARD: OnceCell<StandardServices> = OnceCell::const_new();
    let standard = STANDARD.get_or_init(StandardServices::new).await;
    let frames = if is_raw {
        vec![input.to_vec()]
    } else {
        pieces(input).filter_map(frame).take(FRAMES_MAX).collect()
    };
    let (near, far) = duplex(PIPE_BYTES);
    let start = [PREFACE, &EMPTY_SETTINGS].concat();
    let _ = tokio::join!(
        serve(port, standard, near, origin()),
        feed(far, &start, &frames)
    );

    let (near, far) = duplex(PIPE_BYTES);
    let call = Call::new(&port.local, 2, Purpose::Messages);
    let (connected, ()) = tokio::join!(
        connect(near, ADDRESS, &call),
        feed(far, &EMPTY_SETTINGS, &frames)
    );
    assert!(connected.is_err(), "authenticated without the token");

    let bodies = || pieces(input).filter_map(|piece| piece.get(1..));
    let (near, far) = duplex(PIPE_BYTES);
    tokio::select! {
        _ = serve(port, standard, near, origin()) => {}
        () = present_hellos(port, far, bodies().take(HELLOS_MAX)) => {}
    }
    bodies().for_each(|body| decode(port, Bytes::copy_from_slice(body)));
}

fn frame(piece: &[u8]) -> Option<Vec<u8>> {
    let ([kind, flags, stream], payload) = piece.split_first_chunk()?;
    let mut frame = Vec::new();
    frame.put_uint(payload.len() as u64, 3);
    frame.put_slice(&[*kind, *flags, 0, 0, 0, *stream]);
    frame.put_slice(payload);
    Some(frame)
}

/// Writes frames one at a time, lets the other side react to each, and closes.
async fn feed(mut pipe: DuplexStream, start: &[u8], frames: &[Vec<u8>]) {
    for bytes in std::iter::once(start).chain(frames.iter().map(Vec::as_slice)) {
        if pipe.write_all(bytes).await.is_err() {
            return;
        }
        for _ in 0..TURNS {
            tokio::task::yield_now().await;
        }
    }
}

/// Makes well-formed calls, each with a fresh challenge and an arbitrary hello.
async fn present_hellos(port: &Port, pipe: DuplexStream, hellos: impl Iterator<Item = &[u8]>) {
    let http2 = Http2::open(pipe, &port.local).await.expect("an open pipe");
    let mut client = PeerClient::with_origin(http2, client::origin(ADDRESS, &port.local));
    let purposes = [
        Purpose::Messages,
        Purpose::Requests,
        Purpose::Snapshot,
        Purpose::Join,
    ];
    for (hello, purpose) in hellos.zip(purposes) {
        // Oversized hellos close the connection.
        let Ok(challenge) = client.challenge(ChallengeRequest {}).await else {
            return;
        };
        let mut request = Request::new(stream::empty().boxed());
        let nonce = MetadataValue::from_bytes(&challenge.get_ref().nonce);
        let headers = request.metadata_mut();
        headers.insert_bin(metadata::CHALLENGE, nonce);
        headers.insert_bin(metadata::HELLO, MetadataValue::from_bytes(hello));
        let response = client::start(&mut client, purpose, request).await;
        assert!(response.is_err(), "authenticated without the token");
    }
}

/// The decoders behind authentication.
fn decode(port: &Port, body: Bytes) {
    if let Ok(hello) = batch::decode::<PeerHello>(body.clone()) {
        drop(handshake::check(&port.local.settings, &hello));
    }
    if let Ok(received) = batch::decode::<Batch>(body.clone()) {
        drop(batch::decode_messages(&received.items, 2));
        drop(checksum::verify(received));
    }
    drop(batch::decode::<SnapshotTaken>(body));
}
