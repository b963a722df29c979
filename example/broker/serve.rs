//! The broker's listener. Each connection handles one request at a time.

use crate::wire::{Consume, Consumed, Produce, Produced, RESPONSE_BYTES_MAX, Record};
use placement_broker::Broker;
use placement_client::Outcome;
use std::io::Result;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::BufReader;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::wire::{Operation, Request, receive, send};

/// Maximum concurrent connections; further ones wait. Each buffers at most one message.
const CONNECTIONS_MAX: usize = 1_000;

/// Other brokers begin with a TLS handshake or HTTP/2's preface. No length of this protocol begins so.
const PEER_FIRST_BYTES: [u8; 2] = [0x16, b'P'];

/// Runs the accept loop.
pub async fn serve(broker: Broker, listener: TcpListener) {
    let permits = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let mut connections = JoinSet::new();
    loop {
        let permit = permits.clone().acquire_owned().await;
        let Ok((stream, _)) = listener.accept().await else {
            // Out of file descriptors: wait for connections to close.
            sleep(Duration::from_millis(100)).await;
            continue;
        };
        let broker = broker.clone();
        connections.spawn(async move {
            let _permit = permit;
            // The peer disconnected or speaks another protocol.
            let _ = serve_connection(&broker, stream).await;
        });
        while connections.try_join_next().is_some() {}
    }
}

async fn serve_connection(broker: &Broker, stream: TcpStream) -> Result<()> {
    let mut first = [0];
    stream.peek(&mut first).await?;
    if PEER_FIRST_BYTES.contains(&first[0]) {
        broker.serve_peer(stream);
        return Ok(());
    }
    stream.set_nodelay(true)?;
    let mut stream = BufReader::new(stream);
    loop {
        let request: Request = receive(&mut stream).await?;
        match request.operation {
            Some(Operation::Produce(request)) => {
                send(&mut stream, &produce(broker, request).await).await?
            }
            Some(Operation::Consume(request)) => {
                send(&mut stream, &consume(broker, request).await).await?
            }
            None => return Ok(()),
        }
    }
}

async fn produce(broker: &Broker, request: Produce) -> Produced {
    match broker.append(request.shard, vec![request.value]).await {
        Ok(offset) => Produced {
            offset,
            ..Produced::default()
        },
        Err(error) => Produced {
            offset: 0,
            rejection: error.to_string(),
            unknown: error.outcome() == Outcome::Unknown,
        },
    }
}

async fn consume(broker: &Broker, request: Consume) -> Consumed {
    match broker
        .read(request.shard, request.offset, RESPONSE_BYTES_MAX)
        .await
    {
        Ok(batch) => Consumed {
            records: batch
                .records
                .into_iter()
                .map(|record| Record {
                    epoch: record.epoch,
                    value: record.value,
                })
                .collect(),
            rejection: String::new(),
            start: batch.committed.start,
        },
        Err(error) => Consumed {
            records: Vec::new(),
            rejection: error.to_string(),
            start: match error {
                placement_broker::Error::OutOfRange(offsets) => offsets.start,
                _ => 0,
            },
        },
    }
}
