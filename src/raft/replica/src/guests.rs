//! Connection limits for a port, in total and per address, so that one host cannot use up all connections.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

/// IPv6 addresses are counted per /64, since a host typically controls its whole network.
const NETWORK_BITS: u32 = 64;

/// Limits the connections of a port.
#[derive(Debug)]
pub struct ConnectionLimiter {
    max: usize,
    per_address_max: usize,
    counts: Mutex<Counts>,
}

#[derive(Debug, Default)]
struct Counts {
    all: usize,
    per_address: HashMap<IpAddr, usize>,
}

/// The limit that was reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Full {
    /// The port's total limit.
    #[error("all connections are in use")]
    Port,
    /// The per-address limit.
    #[error("the address has too many connections")]
    Address,
}

impl ConnectionLimiter {
    /// Allows `max` connections, of which one address may have `per_address_max`.
    pub fn new(max: usize, per_address_max: usize) -> Arc<ConnectionLimiter> {
        Arc::new(ConnectionLimiter {
            max,
            per_address_max,
            counts: Mutex::default(),
        })
    }

    /// Acquires a permit for one connection.
    ///
    /// # Errors
    /// The limit that was reached.
    pub fn enter(self: &Arc<Self>, address: IpAddr) -> Result<ConnectionPermit, Full> {
        let address = host_key(address);
        let mut counts = self.counts.lock();
        if counts.all >= self.max {
            return Err(Full::Port);
        }
        let count = counts.per_address.get(&address).copied().unwrap_or(0);
        if count >= self.per_address_max {
            return Err(Full::Address);
        }
        counts.all += 1;
        counts.per_address.insert(address, count + 1);
        Ok(ConnectionPermit {
            limiter: Arc::clone(self),
            address,
        })
    }
}

/// The key under which an address is counted.
fn host_key(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => {
            let network = address.to_bits() >> NETWORK_BITS << NETWORK_BITS;
            IpAddr::V6(network.into())
        }
        address => address,
    }
}

/// A permit for one connection, released on drop.
#[derive(Debug)]
pub struct ConnectionPermit {
    limiter: Arc<ConnectionLimiter>,
    address: IpAddr,
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let mut counts = self.limiter.counts.lock();
        counts.all -= 1;
        if let Some(count) = counts.per_address.get_mut(&self.address) {
            *count -= 1;
            if *count == 0 {
                counts.per_address.remove(&self.address);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(text: &str) -> IpAddr {
        text.parse().expect("an address")
    }

    #[test]
    fn limits_total_and_per_address() {
        let limiter = ConnectionLimiter::new(5, 2);
        let enter = |text: &str| limiter.enter(address(text));
        let first = [enter("10.0.0.1"), enter("10.0.0.1")];
        assert_eq!(enter("10.0.0.1").err(), Some(Full::Address));
        assert_eq!(enter("::ffff:10.0.0.1").err(), Some(Full::Address));
        let others = [enter("10.0.0.2"), enter("10.0.0.2"), enter("10.0.0.3")];
        assert_eq!(enter("10.0.0.4").err(), Some(Full::Port));
        drop(first);
        assert!(enter("10.0.0.1").is_ok());
        drop(others);
        let counts = limiter.counts.lock();
        assert_eq!((counts.all, counts.per_address.len()), (0, 0));
    }

    #[test]
    fn ipv6_network_counts_as_one_host() {
        let limiter = ConnectionLimiter::new(5, 1);
        let _one = limiter.enter(address("2001:db8::1")).expect("room");
        let same = limiter.enter(address("2001:db8::ffff:2"));
        assert_eq!(same.err(), Some(Full::Address));
        assert!(limiter.enter(address("2001:db8:0:1::1")).is_ok());
    }
}
