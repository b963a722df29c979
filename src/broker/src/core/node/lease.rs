//! The broker's lease as its driver has last seen it, and what the other brokers' leases say about the center.

/// A broker without a lease is cut off from the center once its peers have had leases for this long. When the center
/// stops or returns, the leases of all brokers end or begin within a shorter time.
const CUT_OFF_MS: u64 = 3_000;

/// The state of a broker's lease.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Lease {
    /// The driver passes the lease only with each request.
    #[default]
    Unreported,
    Held,
    /// The lease has run out without a word from the center, and leaders serve on as far as their replicas confirm.
    Outage,
    /// The lease has run out, and the broker does not serve without it, or no longer does.
    Expired,
    /// The center has refused the broker, or has granted no lease yet.
    Withdrawn,
}

impl Lease {
    /// Whether leaders may take requests.
    pub(crate) fn allows_requests(self) -> bool {
        matches!(self, Lease::Held | Lease::Outage)
    }

    /// Whether followers confirm their leaders. A refusal by the center may stand for a restore or a forced removal.
    pub(crate) fn allows_confirmations(self) -> bool {
        self != Lease::Withdrawn
    }
}

/// The application's choices from which, with the lease, the [authority](super::authority) of leaders follows.
#[derive(Clone, Copy, Default)]
pub(crate) struct LeaseOptions {
    /// Leaders serve during a [`Lease::Outage`].
    pub(crate) serves_without_center: bool,
    /// Leaders have their answers confirmed under the lease too.
    pub(crate) always_confirms: bool,
}

/// The lease, and since when the other brokers have had theirs without a long gap.
#[derive(Default)]
pub(crate) struct Leases {
    pub(crate) own: Lease,
    pub(crate) options: LeaseOptions,
    /// A peer has replaced this broker as a leader since it last had its lease, and its layout does not show that.
    pub(crate) has_missed_deposal: bool,
    peers: Option<PeerLeases>,
}

/// The first and the last message from a peer with a lease, while this broker had none.
#[derive(Clone, Copy)]
struct PeerLeases {
    first_ms: u64,
    last_ms: u64,
    /// One of those peers follows a successor of this broker.
    has_successor: bool,
}

impl Leases {
    /// Records a message from a peer that has its lease.
    pub(crate) fn record_leased_peer(&mut self, now_ms: u64) {
        let recent = self.recent_peers(now_ms);
        self.peers = (self.own != Lease::Held).then_some(PeerLeases {
            first_ms: recent.map_or(now_ms, |recent| recent.first_ms),
            last_ms: now_ms,
            has_successor: recent.is_some_and(|recent| recent.has_successor),
        });
    }

    /// Records that the peer of the last [message](Leases::record_leased_peer) follows a successor of this broker.
    pub(crate) fn record_successor(&mut self) {
        if let Some(peers) = &mut self.peers {
            peers.has_successor = true;
        }
    }

    /// Whether the center is known to run, although this broker does not reach it.
    pub(crate) fn is_cut_off(&self, now_ms: u64) -> bool {
        self.recent_peers(now_ms).is_some_and(|recent| {
            recent.has_successor || recent.last_ms >= recent.first_ms + CUT_OFF_MS
        })
    }

    fn recent_peers(&self, now_ms: u64) -> Option<PeerLeases> {
        self.peers
            .filter(|peers| now_ms < peers.last_ms + CUT_OFF_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lasting_leases_of_peers_or_a_successor_show_that_a_broker_is_cut_off() {
        let mut leases = Leases {
            own: Lease::Outage,
            ..Leases::default()
        };
        // The center stops, and returns a minute later.
        for now_ms in [0, 1_000, 60_000, 61_000, 62_000] {
            leases.record_leased_peer(now_ms);
            assert!(!leases.is_cut_off(now_ms), "at {now_ms} ms");
        }
        leases.record_leased_peer(63_000);
        assert!(leases.is_cut_off(63_000));
        assert!(!leases.is_cut_off(66_000));

        leases.record_leased_peer(70_000);
        leases.record_successor();
        assert!(leases.is_cut_off(70_000));
        assert!(!leases.is_cut_off(73_000));
    }
}
