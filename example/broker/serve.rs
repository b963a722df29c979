//! The broker's listener. Each connection handles one request at a time.

use crate::wire::{Consume, Consumed, Produce, Produced, RESPONSE_BYTES_MAX, Record};
use placement_broker::Broker;
use placement_client::Outcome;
use std::io::Result;
use std::pin::pin;
use std::sync::Arc;
use tokio::io::{AsyncBufReadExt, BufReader};

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::wire::{Operation, Request, receive, send};

/// Maximum concurrent requests; further ones wait. Each buffers one message.
const REQUESTS_MAX: usize = 1_000;

/// Other brokers begin with a TLS handshake or HTTP/2's preface. No length of this protocol begins so.
const PEER_FIRST_BYTES: [u8; 2] = [0x16, b'P'];

/// Accepts connections until the broker stops, and then answers the requests in flight.
pub async fn serve(broker: Broker, listener: TcpListener) {
    let permits = Arc::new(Semaphore::new(REQUESTS_MAX));
    let mut connections = JoinSet::new();
    loop {
        let (stream, _) = tokio::select! {
            accepted = broker.accept(&listener) => accepted,
            () = broker.stopping() => break,
        };
        connections.spawn(serve_connection(
            broker.clone(),
            stream,
            Arc::clone(&permits),
        ));
        // An error means that the peer disconnected or speaks another protocol.
        while connections.try_join_next().is_some() {}
    }
    drop(listener);
    connections.join_all().await;
}

async fn serve_connection(
    broker: Broker,
    stream: TcpStream,
    permits: Arc<Semaphore>,
) -> Result<()> {
    let mut stopping = pin!(broker.stopping());
    let mut first = [0];
    tokio::select! {
        biased;
        peeked = stream.peek(&mut first) => peeked?,
        () = &mut stopping => return Ok(()),
    };
    if PEER_FIRST_BYTES.contains(&first[0]) {
        broker.serve_peer(stream);
        return Ok(());
    }
    stream.set_nodelay(true)?;
    let mut stream = BufReader::new(stream);
    loop {
        tokio::select! {
            biased;
            filled = stream.fill_buf() => filled?,
            () = &mut stopping => return Ok(()),
        };
        let _permit = permits.acquire().await;
        let request: Request = receive(&mut stream).await?;
        match request.operation {
            Some(Operation::Produce(request)) => {
                send(&mut stream, &produce(&broker, request).await).await?
            }
            Some(Operation::Consume(request)) => {
                send(&mut stream, &consume(&broker, request).await).await?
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
