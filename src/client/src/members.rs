//! The configured members of the center, and which one currently receives requests.

mod hangs;

use crate::endpoint::Address;
use hangs::{Liveness, QUIET_MAX};
use network::Connector;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::error::Elapsed;
use tonic::transport::{Channel, Endpoint};

/// Members in rotation order. All requests go to one member until it fails, which reuses its connection and keeps reads
/// monotonic.
#[derive(Debug)]
pub(crate) struct Members {
    all: Vec<Member>,
    cursor: AtomicUsize,
    /// The member to which a broker's heartbeats have last failed over.
    selected: watch::Sender<usize>,
    /// How long a member for which something waits may be quiet before it is probed.
    quiet_max: Mutex<Duration>,
    probes: Mutex<JoinSet<Result<(), Elapsed>>>,
}

#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) address: Address,
    endpoint: Endpoint,
    pub(crate) connector: Connector,
    /// Created on first use, because that needs a runtime.
    channel: OnceLock<Channel>,
    liveness: Liveness,
}

impl Member {
    pub(crate) fn new(address: Address, endpoint: Endpoint, connector: Connector) -> Member {
        Member {
            address,
            endpoint,
            connector,
            channel: OnceLock::new(),
            liveness: Liveness::default(),
        }
    }

    /// A channel that connects on demand and reconnects after a failure.
    pub(crate) fn channel(&self) -> Channel {
        self.channel.get_or_init(|| self.new_channel()).clone()
    }

    fn new_channel(&self) -> Channel {
        self.endpoint
            .connect_with_connector_lazy(self.connector.clone())
    }
}

/// The rotation position that an attempt used. Keeps concurrent failures on one member from advancing the rotation more
/// than once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MemberCursor(usize);

impl MemberCursor {
    pub(crate) fn next(self) -> MemberCursor {
        self.plus(1)
    }

    fn plus(self, distance: usize) -> MemberCursor {
        MemberCursor(self.0.wrapping_add(distance))
    }
}

impl Members {
    /// `start` selects the first member; varying it spreads clients over the members.
    ///
    /// # Panics
    /// If `all` is empty.
    pub(crate) fn new(all: Vec<Member>, start: usize) -> Members {
        assert!(!all.is_empty(), "a client needs at least one member");
        let cursor = AtomicUsize::new(start % all.len());
        Members {
            all,
            cursor,
            selected: watch::Sender::new(0),
            quiet_max: Mutex::new(QUIET_MAX),
            probes: Mutex::default(),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    /// The member to send to.
    pub(crate) fn current(&self) -> (MemberCursor, &Member) {
        self.at(MemberCursor(self.cursor.load(Relaxed)))
    }

    pub(crate) fn at(&self, cursor: MemberCursor) -> (MemberCursor, &Member) {
        (cursor, &self.all[cursor.0 % self.all.len()])
    }

    /// Switches to a member that has just responded in place of another.
    pub(crate) fn select(&self, MemberCursor(cursor): MemberCursor) {
        self.cursor.store(cursor, Relaxed);
        self.selected.send_replace(cursor % self.all.len());
    }

    /// Returns when another member is [selected](Members::select), or this one [hangs](Members::hangs). A slow center
    /// can cause the former, so only streams that are cheap to resume wait for this.
    pub(crate) async fn passed_over(self: &Arc<Self>, cursor: MemberCursor) {
        let mut selected = self.selected.subscribe();
        let index = cursor.0 % self.len();
        tokio::select! {
            () = async { while selected.changed().await.is_ok() && *selected.borrow() == index {} } => {}
            () = self.hangs(cursor) => {}
        }
    }

    /// Switches to the member `other` if the current one is `hung`.
    fn leave(&self, hung: MemberCursor, other: MemberCursor) {
        let distance = other.0.wrapping_sub(hung.0);
        let _ = self.cursor.try_update(Relaxed, Relaxed, |cursor| {
            (cursor % self.len() == hung.0 % self.len()).then(|| cursor.wrapping_add(distance))
        });
    }

    /// Advances past a failed member, unless another request already has.
    pub(crate) fn advance(&self, MemberCursor(cursor): MemberCursor) {
        let next = cursor.wrapping_add(1);
        // Fails if another request advanced first, which is fine.
        let _ = self.cursor.compare_exchange(cursor, next, Relaxed, Relaxed);
    }

    /// Switches to the member at `url` if it is a configured one, otherwise to the next. Other addresses may be
    /// unreachable from here.
    pub(crate) fn prefer(&self, MemberCursor(cursor): MemberCursor, url: &str) {
        let length = self.all.len();
        let encrypted = self.all[cursor % length].address.url().starts_with("https");
        let wanted = Address::parse(url, encrypted).ok();
        let mut members = self.all.iter();
        let index = wanted.and_then(|wanted| members.position(|member| member.address == wanted));
        let distance = index.map_or(1, |index| (index + length - cursor % length) % length);
        let next = cursor.wrapping_add(distance);
        let _ = self.cursor.compare_exchange(cursor, next, Relaxed, Relaxed);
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
    fn concurrent_failures_advance_once() {
        let members = members(4);
        let (cursor, member) = members.current();
        assert_eq!(member.address.url(), "http://127.0.0.1:2");
        members.advance(cursor);
        members.advance(cursor);
        assert_eq!(current(&members), "http://127.0.0.1:3");
        members.advance(members.current().0);
        assert_eq!(current(&members), "http://127.0.0.1:1");
    }

    #[test]
    fn prefers_known_leader() {
        let members = members(0);
        members.prefer(members.current().0, "http://127.0.0.1:3/");
        assert_eq!(current(&members), "http://127.0.0.1:3");
        members.prefer(members.current().0, "http://127.0.0.1:2");
        assert_eq!(current(&members), "http://127.0.0.1:2");
        // Not a configured member: use the next one.
        members.prefer(members.current().0, "http://10.0.0.1:2");
        assert_eq!(current(&members), "http://127.0.0.1:3");
    }
}
