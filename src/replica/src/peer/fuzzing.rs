//! Fuzzes peer connections. The fuzzer gets valid checksums but does not know the token. Compiled for the targets in
//! `fuzz/` and for the tests, which replay the corpus; not part of the product.

use super::frame::{self, HANDSHAKE_BYTES_MAX, MESSAGES, REQUEST, RESPONSE};
use super::handshake;
use super::settings::Settings;
use crate::ClusterToken;
use bytes::{Bytes, BytesMut};
use futures::FutureExt;
use protocol::placement::internal::v1::peer_hello::Purpose;
use protocol::placement::internal::v1::{PeerHello, SnapshotTaken};
use std::time::Duration;
use tokio::io::{join, sink};

/// Splits the input into pieces, each with a two-byte length prefix. The last may be cut short.
fn pieces(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (length, rest) = bytes.split_first_chunk::<2>()?;
        let length = usize::from(u16::from_le_bytes(*length)).min(rest.len());
        let (piece, rest) = rest.split_at(length);
        bytes = rest;
        Some(piece)
    })
}

fn settings() -> Settings {
    Settings {
        node_id: 1,
        cluster_id: 7,
        token: ClusterToken::new("a-token-that-is-long-enough").expect("a token"),
        tls: None,
        instance: [1; 16],
        incarnation: 1,
        boot: 1,
        queue_bytes_max: 1 << 20,
        snapshot_bytes_per_second: 1 << 20,
        dead_after: Duration::from_secs(1),
    }
}

/// Feeds the input to both sides of the handshake and to the frame decoders. If the first byte is 0 the rest is used
/// raw; otherwise each piece is a kind and a body.
pub fn peers(bytes: &[u8]) {
    let Some((kind, rest)) = bytes.split_first() else {
        return;
    };
    let mut stream = BytesMut::new();
    match kind {
        0 => stream.extend_from_slice(rest),
        _ => {
            for piece in pieces(rest) {
                if let Some((kind, body)) = piece.split_first() {
                    frame::put(&mut stream, *kind, body);
                }
            }
        }
    }
    let settings = settings();
    let mut visitor = join(&stream[..], sink());
    let accepted = handshake::accept(&mut visitor, &settings, |_, _| Ok(()));
    let accepted = accepted.now_or_never().expect("nothing to wait for");
    assert!(accepted.is_err(), "authenticated without the token");
    let mut host = join(&stream[..], sink());
    let connected = handshake::connect(&mut host, &settings, 2, Purpose::Messages, "");
    let connected = connected.now_or_never().expect("nothing to wait for");
    assert!(connected.is_err(), "authenticated without the token");
    let mut left = &stream[..];
    while let Some(Ok(Some(frame))) = frame::read(&mut left, HANDSHAKE_BYTES_MAX).now_or_never() {
        decode_body(frame.kind, frame.body, &settings);
    }
}

fn decode_body(kind: u8, body: Bytes, settings: &Settings) {
    match kind {
        MESSAGES => drop(frame::messages(&body, 2)),
        REQUEST | RESPONSE => drop(frame::numbered(body)),
        _ => {
            if let Ok(hello) = frame::decode::<PeerHello>(body.clone()) {
                drop(handshake::check(settings, &hello));
            }
            drop(frame::decode::<SnapshotTaken>(body));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    #[test]
    fn corpus_does_not_panic() {
        let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fuzz/corpus/peers");
        let inputs = std::fs::read_dir(corpus).expect("the target has a corpus");
        let inputs = inputs.map(|input| std::fs::read(input.unwrap().path()).unwrap());
        assert!(inputs.inspect(|input| peers(input)).count() > 0);
    }
}
