//! A port for each shard's process, from the range in `address`.

use std::cell::Cell;
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use tokio::net::TcpSocket;

#[derive(Debug)]
pub struct Ports {
    host: String,
    range: RangeInclusive<u16>,
    /// Ports are used in turn, so that a client with an old address rarely reaches another shard.
    last: Cell<u16>,
}

/// A port that no agent on this host gives to another shard.
#[derive(Debug)]
pub struct Port {
    pub number: u16,
    pub address: String,
    /// An abstract socket, which like a port belongs to the network namespace, and ends with the agent.
    _reservation: UnixDatagram,
}

impl Ports {
    /// Parses `HOST:FIRST-LAST`.
    pub fn parse(address: &str) -> Option<Ports> {
        let (host, range) = address.rsplit_once(':')?;
        let (first, last) = range.split_once('-')?;
        let (first, last) = (first.parse().ok()?, last.parse().ok()?);
        (1..=last).contains(&first).then(|| Ports {
            host: host.to_owned(),
            range: first..=last,
            last: Cell::new(last),
        })
    }

    /// A port for a process that is about to start: its earlier one, unless something else listens there now.
    pub fn take(&self, earlier: Option<Port>) -> Result<Port, String> {
        if let Some(port) = earlier.filter(|it| is_free(it.number)) {
            return Ok(port);
        }
        let (first, last, end) = (*self.range.start(), self.last.get(), *self.range.end());
        let mut numbers = (last..=end).skip(1).chain(first..=last);
        let port = numbers
            .find_map(|number| self.reserve(number))
            .ok_or(format!("no port from {first} to {end} is free"))?;
        self.last.set(port.number);
        Ok(port)
    }

    fn reserve(&self, number: u16) -> Option<Port> {
        let name = SocketAddr::from_abstract_name(format!("placement-agent/port/{number}")).ok()?;
        let _reservation = UnixDatagram::bind_addr(&name).ok()?;
        is_free(number).then(|| Port {
            number,
            address: format!("{}:{number}", self.host),
            _reservation,
        })
    }
}

fn is_free(port: u16) -> bool {
    let bind = |socket: TcpSocket| {
        socket.set_reuseaddr(true)?;
        socket.bind((Ipv4Addr::UNSPECIFIED, port).into())
    };
    TcpSocket::new_v4().and_then(bind).is_ok()
}
