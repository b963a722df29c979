//! Fuzzes peer connections. The fuzzer gets valid framing and checksums but does not know the token. Compiled for the
//! targets in `fuzz/` and for the tests, which replay the corpus; not part of the product.

use super::connection::Local;
use super::handshake::{HANDSHAKE_TIME, Hello};
use super::port::{Origin, Port};
use super::settings::Settings;
use super::{Answer, HandshakeRejection, Host, grpc};
use crate::ClusterToken;
use bytes::Bytes;
use parking_lot::Mutex;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Splits the input into pieces, each with a two-byte length prefix. The last may be cut short.
pub(super) fn pieces(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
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

/// Records whether a caller got past authentication. A panic would be lost in a connection's task.
#[derive(Default)]
struct Tripwire(AtomicBool);

impl Host for Tripwire {
    fn admit(&self, _hello: &Hello) -> Result<(), HandshakeRejection> {
        self.0.store(true, Ordering::Relaxed);
        Ok(())
    }

    fn request(&self, _from: u64, request: Bytes) -> Answer {
        self.join(request)
    }

    fn join(&self, request: Bytes) -> Answer {
        self.0.store(true, Ordering::Relaxed);
        Box::pin(std::future::ready(request))
    }
}

/// A new incoming connection.
pub(super) fn origin() -> Arc<Origin> {
    Arc::new(Origin {
        address: Ipv4Addr::LOCALHOST.into(),
        certificate: None,
        deadline: Instant::now() + HANDSHAKE_TIME,
        permit: Mutex::new(None),
        member: Mutex::new(0),
        revoked: CancellationToken::new(),
    })
}

/// Feeds the input to both sides of a connection and to the decoders. If the first byte is 0 the rest is used raw;
/// otherwise it is split into pieces, which are put into frames.
pub fn peers(bytes: &[u8]) {
    let Some((kind, rest)) = bytes.split_first() else {
        return;
    };
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_time().build().expect("a runtime");
    let tripwire = Arc::new(Tripwire::default());
    runtime.block_on(async {
        let (inbox, _group) = consensus::peer_channel();
        let (local, state) = (Local::new(settings()), storage::memory_stores(&[]).state);
        let port = Arc::new(Port::new(Arc::new(local), tripwire.clone(), inbox, state));
        Box::pin(grpc::fuzzing::run(&port, *kind == 0, rest)).await;
    });
    let is_tripped = tripwire.0.load(Ordering::Relaxed);
    assert!(!is_tripped, "authenticated without the token");
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    #[test]
    fn corpus_does_not_panic() {
        let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../fuzz/corpus/peers");
        let inputs = std::fs::read_dir(corpus).expect("the target has a corpus");
        let inputs = inputs.map(|input| std::fs::read(input.unwrap().path()).unwrap());
        assert!(inputs.inspect(|input| peers(input)).count() > 0);
    }
}
