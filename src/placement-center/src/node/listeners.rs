//! A server's sockets. They are bound first, so that a port in use is detected before the data directory is touched.

use super::error::StartError;
use config::Addresses;
use config::Config;
use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener, UdpSocket};

/// Bound sockets of a node.
#[derive(Debug)]
pub struct Listeners {
    /// The gRPC services.
    pub grpc: TcpListener,
    /// The HTTP API.
    pub http: TcpListener,
    /// The peer port.
    pub peer: TcpListener,
    /// Health and metrics without TLS, if `metrics_port` is set.
    pub metrics: Option<TcpListener>,
    /// DNS, if `dns.port` is set.
    pub dns: Option<(UdpSocket, TcpListener)>,
}

/// A socket that could not be bound.
#[derive(Debug, thiserror::Error)]
#[error("listen on {address} ({key})")]
pub struct BindError {
    /// The configuration key of the port.
    pub key: &'static str,
    /// The requested address.
    pub address: SocketAddr,
    /// The OS error; `AddrInUse` if another process has the port.
    #[source]
    pub source: io::Error,
}

impl Listeners {
    /// Binds all ports of the configuration; port 0 takes a free one.
    ///
    /// # Errors
    /// The first port that could not be bound.
    pub fn bind(config: &Config) -> Result<Listeners, BindError> {
        Ok(Listeners {
            grpc: bind("grpc_port", config.addr, config.grpc_port)?,
            http: bind("http_port", config.addr, config.http_port)?,
            peer: bind("peer_port", config.peer_addr, config.peer_port)?,
            metrics: config
                .metrics_port
                .map(|port| bind("metrics_port", config.metrics_addr, port))
                .transpose()?,
            dns: bind_dns(config)?,
        })
    }

    /// Tries to bind each listener and releases it immediately. Returns the failures.
    pub fn probe(config: &Config) -> Vec<BindError> {
        let listeners = [
            ("grpc_port", config.addr, Some(config.grpc_port)),
            ("http_port", config.addr, Some(config.http_port)),
            ("peer_port", config.peer_addr, Some(config.peer_port)),
            ("metrics_port", config.metrics_addr, config.metrics_port),
        ];
        listeners
            .into_iter()
            .filter_map(|(key, address, port)| bind(key, address, port?).err())
            .chain(bind_dns(config).err())
            .collect()
    }

    /// Where the sockets are bound.
    ///
    /// # Errors
    /// If a socket's local address cannot be read.
    pub fn addresses(&self) -> io::Result<Addresses> {
        Ok(Addresses {
            grpc: self.grpc.local_addr()?,
            http: self.http.local_addr()?,
            peer: self.peer.local_addr()?,
        })
    }
}

fn bind(key: &'static str, address: IpAddr, port: u16) -> Result<TcpListener, BindError> {
    let address = SocketAddr::new(address, port);
    TcpListener::bind(address).map_err(|source| BindError {
        key,
        address,
        source,
    })
}

fn bind_dns(config: &Config) -> Result<Option<(UdpSocket, TcpListener)>, BindError> {
    let (key, address) = (
        "dns.port",
        SocketAddr::new(config.dns.addr, config.dns.port),
    );
    let bind = || Ok((UdpSocket::bind(address)?, TcpListener::bind(address)?));
    (address.port() != 0)
        .then(bind)
        .transpose()
        .map_err(|source| BindError {
            key,
            address,
            source,
        })
}

/// Hands a listener to the runtime.
pub(super) fn into_tokio(
    name: &'static str,
    listener: TcpListener,
) -> Result<tokio::net::TcpListener, StartError> {
    let converted = listener
        .set_nonblocking(true)
        .and_then(|()| tokio::net::TcpListener::from_std(listener));
    converted.map_err(|source| StartError::Listener {
        listener: name,
        source,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_in_use_is_named() {
        let config = Config {
            grpc_port: 0,
            http_port: 0,
            peer_port: 0,
            ..Config::default()
        };
        let first = Listeners::bind(&config).expect("free ports");
        let taken = first.addresses().expect("bound").http;
        let error = Listeners::bind(&Config {
            http_port: taken.port(),
            ..config
        })
        .expect_err("taken");
        assert_eq!((error.key, error.address), ("http_port", taken));
        assert_eq!(error.source.kind(), io::ErrorKind::AddrInUse);
    }
}
