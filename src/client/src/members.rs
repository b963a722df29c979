//! The members of the center as this client knows them, and which of them is asked at the moment.

use crate::endpoint::Address;
use network::Connector;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tonic::transport::{Channel, Endpoint};

/// Members in the order in which they are asked. All requests go to one until it fails: its connection is warm, and
/// what one client reads there never goes back in time.
#[derive(Debug)]
pub(crate) struct Members {
    all: Vec<Member>,
    turn: AtomicUsize,
}

#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) address: Address,
    endpoint: Endpoint,
    pub(crate) connector: Connector,
    /// Made when first used, because that needs a runtime.
    channel: OnceLock<Channel>,
}

impl Member {
    pub(crate) fn new(address: Address, endpoint: Endpoint, connector: Connector) -> Member {
        Member {
            address,
            endpoint,
            connector,
            channel: OnceLock::new(),
        }
    }

    /// Connects when something is sent, and again after a connection has ended.
    pub(crate) fn channel(&self) -> Channel {
        let open = || {
            self.endpoint
                .connect_with_connector_lazy(self.connector.clone())
        };
        self.channel.get_or_init(open).clone()
    }
}

/// Which member was asked, so that nobody passes on from one that others have passed on from before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Turn(usize);

impl Members {
    /// `start`: whom to ask first. Clients that start elsewhere share the load.
    ///
    /// # Panics
    /// Without a member.
    pub(crate) fn new(all: Vec<Member>, start: usize) -> Members {
        assert!(!all.is_empty(), "a client has somebody to ask");
        let turn = AtomicUsize::new(start % all.len());
        Members { all, turn }
    }

    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    /// Whom to ask now.
    pub(crate) fn current(&self) -> (Turn, &Member) {
        let turn = self.turn.load(Relaxed);
        (Turn(turn), &self.all[turn % self.all.len()])
    }

    /// The member of this turn has failed: the next one is asked, unless somebody has seen to that.
    pub(crate) fn pass(&self, Turn(turn): Turn) {
        let next = turn.wrapping_add(1);
        // Fails when another request was faster, which is as good.
        let _ = self.turn.compare_exchange(turn, next, Relaxed, Relaxed);
    }

    /// Asks the member at a URL next, if it is one of those that this client was given: others may not be
    /// reachable from here.
    pub(crate) fn prefer(&self, Turn(turn): Turn, url: &str) {
        let length = self.all.len();
        let encrypted = self.all[turn % length].address.url().starts_with("https");
        let wanted = Address::parse(url, encrypted).ok();
        let mut members = self.all.iter();
        let place = wanted.and_then(|wanted| members.position(|member| member.address == wanted));
        let distance = place.map_or(1, |place| (place + length - turn % length) % length);
        let next = turn.wrapping_add(distance);
        let _ = self.turn.compare_exchange(turn, next, Relaxed, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members(start: usize) -> Members {
        let member = |port: u16| {
            let address = Address::parse(&format!("127.0.0.1:{port}"), false).expect("valid");
            crate::options::member(&address, None).expect("valid")
        };
        Members::new((1..=3).map(member).collect(), start)
    }

    fn current(members: &Members) -> &str {
        members.current().1.address.url()
    }

    #[test]
    fn only_the_first_of_those_who_failed_passes_on() {
        let members = members(4);
        let (turn, member) = members.current();
        assert_eq!(member.address.url(), "http://127.0.0.1:2");
        members.pass(turn);
        members.pass(turn);
        assert_eq!(current(&members), "http://127.0.0.1:3");
        members.pass(members.current().0);
        assert_eq!(current(&members), "http://127.0.0.1:1");
    }

    #[test]
    fn the_leader_is_asked_if_it_is_known() {
        let members = members(0);
        members.prefer(members.current().0, "http://127.0.0.1:3/");
        assert_eq!(current(&members), "http://127.0.0.1:3");
        members.prefer(members.current().0, "http://127.0.0.1:2");
        assert_eq!(current(&members), "http://127.0.0.1:2");
        // Not one of ours: whoever is next.
        members.prefer(members.current().0, "http://10.0.0.1:2");
        assert_eq!(current(&members), "http://127.0.0.1:3");
    }
}
