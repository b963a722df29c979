//! The broker's listener. Each connection handles one request at a time.

use std::io::Result;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::broker::Broker;
use crate::wire::{Operation, Request, receive, send};

/// Maximum concurrent connections; further ones wait. Each buffers at most one message.
const CONNECTIONS_MAX: usize = 1_000;

/// Runs the accept loop.
pub async fn serve(broker: Arc<Broker>, listener: TcpListener) {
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

async fn serve_connection(broker: &Broker, mut stream: TcpStream) -> Result<()> {
    stream.set_nodelay(true)?;
    loop {
        let request: Request = receive(&mut stream).await?;
        match request.operation {
            Some(Operation::Produce(produce)) => {
                send(&mut stream, &broker.produce(produce).await).await?;
            }
            Some(Operation::Consume(consume)) => {
                send(&mut stream, &broker.consume(&consume)).await?
            }
            Some(Operation::Fetch(fetch)) => send(&mut stream, &broker.fetch(&fetch).await).await?,
            None => return Ok(()),
        }
    }
}
