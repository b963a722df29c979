//! A port for each shard's process, from the range in `address`.

use crate::model::assignment::ShardName;
use placement_client::cluster::{Caps, shard_of};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use tokio::net::TcpSocket;
use tokio::time::Instant;

#[derive(Debug)]
pub struct Ports {
    host: String,
    range: RangeInclusive<u16>,
    /// The shard that last got each port from this agent, and when.
    given: RefCell<BTreeMap<u16, (ShardName, Instant)>>,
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
            given: RefCell::default(),
        })
    }

    /// The broker's caps: no more replicas than ports.
    pub fn caps(&self, max_replicas: Option<u32>) -> Caps {
        Caps {
            replicas: Some(self.count().min(max_replicas.unwrap_or(u32::MAX))),
            leaders: None,
        }
    }

    /// A port for a process that is about to start: its earlier one, unless something else listens there now.
    pub fn take(
        &self,
        cluster: &str,
        shard: &ShardName,
        earlier: Option<Port>,
    ) -> Result<Port, String> {
        if let Some(port) = earlier.filter(|it| is_free(it.number)) {
            return Ok(port);
        }
        let (mut numbers, mut given) = (self.preferred(cluster, shard), self.given.borrow_mut());
        // Ports that other shards had come last, the oldest first.
        numbers.sort_by_key(|it| {
            given
                .get(it)
                .filter(|(to, _)| to != shard)
                .map(|(_, at)| *at)
        });
        let (first, last) = (self.range.start(), self.range.end());
        let port = numbers
            .into_iter()
            .find_map(|number| self.reserve(number))
            .ok_or(format!("no port from {first} to {last} is free"))?;
        given.insert(port.number, (shard.clone(), Instant::now()));
        Ok(port)
    }

    /// All ports, in an order that is the same for every agent and run, so that an old address does not lead to another
    /// shard. A group's first choices are consecutive, so the second ones are half a range away.
    fn preferred(&self, cluster: &str, shard: &ShardName) -> Vec<u16> {
        let group = format!("{cluster}/{}", shard.group);
        let offset = shard_of(group.as_bytes(), self.count()).unwrap_or_default();
        let (mut numbers, count): (Vec<u16>, _) = (self.range.clone().collect(), self.range.len());
        numbers.rotate_left((offset as usize + shard.number as usize) % count);
        numbers[1..].rotate_left((count - 1) / 2);
        numbers
    }

    fn count(&self) -> u32 {
        u32::from(self.range.end() - self.range.start()) + 1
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

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn shard_avoids_a_port_that_is_in_use_or_that_another_shard_had() {
        let ports = Ports::parse("127.0.0.1:61600-61607").unwrap();
        let take = |number| {
            let group = "jobs".to_owned();
            ports
                .take("a:b", &ShardName { group, number }, None)
                .unwrap()
                .number
        };
        let first = take(0);
        let _stranger = std::net::TcpListener::bind(("127.0.0.1", first)).unwrap();
        assert_eq!(take(0).abs_diff(first), 4);
        assert_ne!(take(1), take(9));
    }
}
