//! The protocol 1 part of the peer fuzz target.

use super::codec::Codec;
use super::{accept, frame, greet};
use crate::peer::batch;
use crate::peer::dial::Call;
use crate::peer::fuzzing::{origin, pieces};
use crate::peer::handshake::HANDSHAKE_BYTES_MAX;
use crate::peer::port::Port;
use bytes::BytesMut;
use protocol::placement::internal::v1::peer_hello::Purpose;
use tokio::io::{join, sink};

/// Feeds the input to both sides of the handshake and to the decoders. Unless it is raw, each piece is a frame's kind
/// and body.
pub(in crate::peer) async fn run(port: &Port, is_raw: bool, input: &[u8]) {
    let mut stream = BytesMut::new();
    if is_raw {
        stream.extend_from_slice(input);
    } else {
        for (kind, body) in pieces(input).filter_map(<[u8]>::split_first) {
            frame::put(&mut stream, *kind, body);
        }
    }
    let accepted = accept(port, &mut join(&stream[..], sink()), &origin()).await;
    assert!(
        !matches!(accepted, Ok(Some(_))),
        "authenticated without the token"
    );
    let call = Call::new(&port.local, 2, Purpose::Messages);
    let greeted = greet(&mut join(&stream[..], sink()), &call).await;
    assert!(greeted.is_err(), "authenticated without the token");
    let mut left = &stream[..];
    while let Ok(Some(frame)) = frame::read(&mut left, HANDSHAKE_BYTES_MAX).await {
        if let Ok(items) = Codec::requests(Purpose::Messages).decode(frame.clone()) {
            drop(batch::decode_messages(&items, 2));
        }
        drop(Codec::requests(Purpose::Requests).decode(frame));
    }
}
