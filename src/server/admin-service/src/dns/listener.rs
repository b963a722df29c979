//! Serves DNS over UDP and TCP, with a bounded number of queries in progress.

use super::Server;
use super::message::{EDNS_BYTES_MAX, Transport};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// UDP queries in progress. The kernel drops those that pile up behind them.
const QUERIES_MAX: usize = 1_024;
const CONNECTIONS_MAX: usize = 256;
/// Time for a connection to send its next query and take the response.
const EXCHANGE_TIME: Duration = Duration::from_secs(10);

pub struct Listener {
    udp: UdpSocket,
    tcp: TcpListener,
}

impl Listener {
    pub fn new((udp, tcp): (std::net::UdpSocket, std::net::TcpListener)) -> io::Result<Listener> {
        udp.set_nonblocking(true)?;
        tcp.set_nonblocking(true)?;
        Ok(Listener {
            udp: UdpSocket::from_std(udp)?,
            tcp: TcpListener::from_std(tcp)?,
        })
    }

    /// Runs as one task, so a flood takes at most one core.
    pub async fn serve(self, server: Server, stop: CancellationToken) -> Result<(), !> {
        tokio::select! {
            never = serve_datagrams(&self.udp, &server) => Err(never),
            never = network::serve(&self.tcp, CONNECTIONS_MAX, |stream| converse(stream, &server)) => Err(never),
            never = server.freshness.track() => Err(never),
            () = stop.cancelled() => Ok(()),
        }
    }
}

async fn serve_datagrams(socket: &UdpSocket, server: &Server) -> ! {
    // One byte more shows that a datagram is too long.
    let mut buffer = vec![0; usize::from(EDNS_BYTES_MAX) + 1];
    let mut queries = FuturesUnordered::new();
    loop {
        tokio::select! {
            Some(()) = queries.next() => {}
            received = socket.recv_from(&mut buffer), if queries.len() < QUERIES_MAX => {
                let Ok((length, client)) = received else { continue };
                let packet = buffer[..length].to_vec();
                queries.push(async move {
                    if let Some(response) = server.respond(&packet, server.datagrams_to(client.ip())).await {
                        let _ = socket.send_to(&response, client).await;
                    }
                });
            }
        }
    }
}

async fn converse(mut stream: TcpStream, server: &Server) {
    while let Ok(Some(())) = timeout(EXCHANGE_TIME, exchange(&mut stream, server)).await {}
}

/// Answers one query; `None` to close the connection.
async fn exchange(stream: &mut TcpStream, server: &Server) -> Option<()> {
    let length = stream
        .read_u16()
        .await
        .ok()
        .filter(|it| *it <= EDNS_BYTES_MAX)?;
    let mut packet = vec![0; length.into()];
    stream.read_exact(&mut packet).await.ok()?;
    let response = server.respond(&packet, Transport::Tcp).await?;
    let prefix = u16::try_from(response.len()).ok()?.to_be_bytes();
    stream
        .write_all(&[&prefix, &response[..]].concat())
        .await
        .ok()
}
