//! Deduplicates log lines about refused connections. Each peer and reason is logged once, and the count when the peer
//! is finally accepted. Output stays bounded even if peers and reasons are forged.

use super::NEWCOMER_ID;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;
use tokio::time::Instant;

/// Maximum distinct refusals remembered: far more than a misconfigured cluster produces.
const REFUSALS_MAX: usize = 256;
/// Beyond that limit, one line is logged per period.
const OVERFLOW_PERIOD: Duration = Duration::from_secs(60);

/// The claimed identity of a refused peer. Members of several clusters may share a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Caller {
    /// The caller's source address.
    pub(super) address: IpAddr,
    /// The member id that the caller claims; 0 if the handshake failed earlier.
    pub(super) node: u64,
    /// The cluster id that the caller claims; 0 if the handshake failed earlier.
    pub(super) cluster: u64,
}

impl Caller {
    /// The subject of a log line.
    fn connection(self) -> String {
        let address = self.address;
        match self.node {
            0 => format!("a connection from {address}"),
            NEWCOMER_ID => format!("a connection of a new server from {address}"),
            node => format!("a connection of node {node} from {address}"),
        }
    }
}

/// Refusals that were logged.
#[derive(Debug, Default)]
pub(super) struct Refusals(Mutex<Known>);

#[derive(Debug, Default)]
struct Known {
    /// Repetitions since the logged line, by peer and reason.
    logged: BTreeMap<(Caller, String), u64>,
    /// Refusals since the last line, once `logged` is full.
    overflown: u64,
    overflow_logged: Option<Instant>,
}

impl Refusals {
    /// Records a refusal. Returns the line to log, if any.
    pub(super) fn refused(&self, caller: Caller, reason: &str, now: Instant) -> Option<String> {
        let known = &mut *self.0.lock();
        let refusal = (caller, reason.to_owned());
        if let Some(more) = known.logged.get_mut(&refusal) {
            *more += 1;
            return None;
        }
        let line = format!("{} was refused: {reason}", caller.connection());
        if known.logged.len() < REFUSALS_MAX {
            known.logged.insert(refusal, 0);
            return Some(line);
        }
        known.overflown += 1;
        let is_early = |logged| now.duration_since(logged) < OVERFLOW_PERIOD;
        if known.overflow_logged.is_some_and(is_early) {
            return None;
        }
        known.overflow_logged = Some(now);
        let count = std::mem::take(&mut known.overflown);
        Some(format!("{line} ({count} such since the last line)"))
    }

    /// Records that a peer was accepted, so that later refusals are logged again. Returns a summary line if it had been
    /// refused.
    pub(super) fn admitted(&self, caller: Caller) -> Option<String> {
        let logged = &mut self.0.lock().logged;
        let mut count = 0;
        logged.retain(|(known, _), more| {
            let is_other = *known != caller;
            if !is_other {
                count += 1 + *more;
            }
            is_other
        });
        let connection = caller.connection();
        (count > 0).then(|| format!("{connection} was accepted after {count} refusals"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOME: IpAddr = IpAddr::V4(std::net::Ipv4Addr::LOCALHOST);

    fn caller(node: u64) -> Caller {
        Caller {
            address: HOME,
            node,
            cluster: 7,
        }
    }

    #[test]
    fn logs_each_peer_and_reason_once_until_accepted() {
        let (refusals, now) = (Refusals::default(), Instant::now());
        let refused = |node, reason: &str| refusals.refused(caller(node), reason, now);
        let line = refused(2, "another token").unwrap();
        assert!(line.contains("node 2") && line.contains("another token"));
        for _ in 0..3 {
            assert_eq!(refused(2, "another token"), None);
            // Alternating peers are also logged once each.
            let is_first = refused(3, "removed").is_some();
            assert!(!is_first || refused(3, "removed").is_none());
        }
        assert!(refused(2, "another cluster").is_some());
        refusals.admitted(caller(3));
        assert_eq!(refused(2, "another token"), None);
        let line = refusals.admitted(caller(2)).unwrap();
        assert!(
            line.contains("node 2") && line.contains("after 6 refusals"),
            "{line}"
        );
        assert_eq!(refusals.admitted(caller(2)), None);
        assert!(refused(2, "another token").is_some());
    }

    #[test]
    fn server_without_an_id_is_not_named_by_the_placeholder() {
        let line =
            Refusals::default().refused(caller(NEWCOMER_ID), "another token", Instant::now());
        assert_eq!(
            line.unwrap(),
            "a connection of a new server from 127.0.0.1 was refused: another token"
        );
    }

    #[test]
    fn peers_on_one_host_are_distinguished() {
        let (refusals, now) = (Refusals::default(), Instant::now());
        let other_cluster = Caller {
            cluster: 8,
            ..caller(2)
        };
        let elsewhere = Caller {
            address: IpAddr::from([127, 0, 0, 2]),
            ..caller(2)
        };
        for round in 0..3 {
            for caller in [caller(2), caller(3), other_cluster, elsewhere] {
                let line = refusals.refused(caller, "another token", now);
                assert_eq!(line.is_some(), round == 0, "{caller:?}");
            }
        }
        // Accepting one peer does not reset the others.
        refusals.admitted(caller(2));
        assert_eq!(refusals.refused(other_cluster, "another token", now), None);
    }

    #[test]
    fn forged_ids_do_not_flood_the_log() {
        let refusals = Refusals::default();
        let start = Instant::now();
        let lines = |names: std::ops::Range<u64>, now| {
            let refused = |node| refusals.refused(caller(node), "another token", now);
            names.filter_map(refused).collect::<Vec<_>>()
        };
        assert_eq!(lines(1..10_000, start).len(), REFUSALS_MAX + 1);
        let later = lines(10_000..20_000, start + OVERFLOW_PERIOD);
        assert_eq!(later.len(), 1);
        assert!(later[0].contains("(9743 such"), "{later:?}");
    }
}
