//! Tests of the fault-injecting proxies.

use super::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const DEADLINE: Duration = Duration::from_secs(10);

/// How long to wait before concluding that nothing arrives.
const NOTHING: Duration = Duration::from_millis(200);

/// A proxied connection from this process, as member 1, to itself as member 2.
async fn connection(network: &Network) -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let port = listener.local_addr().expect("bound").port();
    network.register(1, std::process::id(), 1);
    network.shared.members().ports.insert(2, port);
    let near = TcpStream::connect(&network.addresses()[&2]).await;
    let (far, _) = tokio::time::timeout(DEADLINE, listener.accept())
        .await
        .expect("in time")
        .expect("a connection");
    (near.expect("the proxy listens"), far)
}

async fn arrives(stream: &mut TcpStream, within: Duration) -> Option<u8> {
    let mut byte = [0; 1];
    let read = stream.read_exact(&mut byte);
    match tokio::time::timeout(within, read).await {
        Ok(Ok(_)) => Some(byte[0]),
        Ok(Err(_)) | Err(_) => None,
    }
}

#[tokio::test]
async fn hold_blocks_one_direction_until_healed() {
    let network = Network::new([1, 2]).expect("ports");
    let (mut near, mut far) = connection(&network).await;
    near.write_all(b"a").await.expect("sent");
    assert_eq!(arrives(&mut far, DEADLINE).await, Some(b'a'));
    network.hold(1, 2);
    near.write_all(b"b").await.expect("sent");
    assert_eq!(arrives(&mut far, NOTHING).await, None);
    far.write_all(b"c").await.expect("sent");
    assert_eq!(arrives(&mut near, DEADLINE).await, Some(b'c'));
    network.heal();
    assert_eq!(arrives(&mut far, DEADLINE).await, Some(b'b'));
}

#[tokio::test]
async fn delay_applies_and_sever_closes_connection() {
    let network = Network::new([1, 2]).expect("ports");
    let (mut near, mut far) = connection(&network).await;
    network.delay(1, 2, NOTHING / 4);
    let start = Instant::now();
    near.write_all(b"a").await.expect("sent");
    assert_eq!(arrives(&mut far, DEADLINE).await, Some(b'a'));
    assert!(start.elapsed() >= NOTHING / 4, "{:?}", start.elapsed());
    network.sever(2, 1);
    let mut rest = Vec::new();
    let ended = tokio::time::timeout(DEADLINE, far.read_to_end(&mut rest)).await;
    assert!(ended.is_ok(), "the connection goes on");
}
