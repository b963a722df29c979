//! A port that a broker holds while it starts.

use std::io;
use std::net::SocketAddr;

use tokio::net::{TcpListener, TcpSocket, lookup_host};

use crate::Error;

/// Connections that may wait to be accepted. The kernel lowers this to its own limit.
const BACKLOG: u32 = 4_096;

/// A port that is bound, and refuses connections until [`Port::listen`].
///
/// Reserve it before [`Broker::start`](crate::Broker::start). A port in use then ends the program before it has
/// registered, and clients try another broker for as long as this one starts.
#[derive(Debug)]
pub struct Port {
    socket: TcpSocket,
    address: String,
}

impl Port {
    /// Binds the first address of `HOST:PORT` that can be bound.
    ///
    /// # Errors
    /// [`Error::Fatal`], with the address, if it is invalid, not of this machine or in use.
    pub async fn reserve(address: impl Into<String>) -> Result<Port, Error> {
        let address = address.into();
        let found = lookup_host(&address).await;
        let mut bound = Err(io::ErrorKind::AddrNotAvailable.into());
        for candidate in found.map_err(|error| failure(&address, &error))? {
            bound = bound.or_else(|_| bind(candidate));
        }
        let socket = bound.map_err(|error| failure(&address, &error))?;
        Ok(Port { socket, address })
    }

    /// Begins to take connections.
    ///
    /// # Errors
    /// [`Error::Fatal`] if another program has begun to listen on the port meanwhile.
    pub fn listen(self) -> Result<TcpListener, Error> {
        let listening = self.socket.listen(BACKLOG);
        listening.map_err(|error| failure(&self.address, &error))
    }
}

fn bind(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    // The connections of the last run must not keep the next one from its port.
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}

fn failure(address: &str, error: &io::Error) -> Error {
    Error::cannot(format!("listen on {address}"))(error)
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpStream;

    use super::*;

    #[tokio::test]
    async fn port_refuses_clients_until_it_listens_and_is_then_in_use() {
        let port = Port::reserve("127.0.0.1:0").await.unwrap();
        let address = port.socket.local_addr().unwrap();
        let refusal = TcpStream::connect(address).await.unwrap_err();
        assert_eq!(refusal.kind(), io::ErrorKind::ConnectionRefused);

        let _listener = port.listen().unwrap();
        TcpStream::connect(address).await.unwrap();
        let error = Port::reserve(address.to_string()).await.unwrap_err();
        let expected = format!("cannot listen on {address}: Address already in use");
        assert!(error.to_string().contains(&expected), "{error}");
    }
}
