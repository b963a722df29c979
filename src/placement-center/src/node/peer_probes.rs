//! Probes every connected member: the round trip for the metrics page, and its clocks for log time.

use frontend::raft::Raft;
use frontend::raft::peers::CLOCK;
use frontend::server::Frontend;
use futures::future::join_all;
use parking_lot::Mutex;
use replica::peer::LinkState;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

const INTERVAL: Duration = Duration::from_secs(2);
/// The interval until the time of the cluster and of a leader is known, which should be before this member can lead.
const FIRST_INTERVAL: Duration = Duration::from_millis(50);
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);
/// A larger difference between two wall clocks is logged.
const CLOCK_DIFFERENCE_MS_MAX: u64 = 2000;

/// A wall clock, as read at some moment.
#[derive(Clone, Copy)]
struct Reading {
    wall_ms: u64,
    at: Instant,
}

impl Reading {
    fn now_ms(self) -> u64 {
        let elapsed = u64::try_from(self.at.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.wall_ms.saturating_add(elapsed)
    }
}

/// The wall clocks of the other members.
#[derive(Default)]
struct Clocks {
    readings: BTreeMap<u64, Reading>,
    /// The members whose clock was logged as different.
    different: BTreeSet<u64>,
    is_known: bool,
    has_met_leader: bool,
}

impl Clocks {
    fn record(&mut self, raft: &Raft, member: u64, reading: Reading, round_trip: Duration) {
        self.readings.insert(member, reading);
        self.has_met_leader |= raft.handle.status().leader == Some(member);
        let (own, other) = (raft.handle.wall_ms(), reading.now_ms());
        let error = u64::try_from(round_trip.as_millis()).unwrap_or(u64::MAX);
        if own.abs_diff(other).saturating_sub(error) <= CLOCK_DIFFERENCE_MS_MAX {
            if self.different.remove(&member) {
                log::info!("the clock of node {member} agrees with this member's again");
            }
        } else if self.different.insert(member) {
            let difference = Duration::from_secs(own.abs_diff(other).saturating_add(500) / 1000);
            log::warn!(
                "the clock of node {member} is {} {} this member's: synchronize both with NTP",
                humantime::format_duration(difference),
                if other > own { "ahead of" } else { "behind" }
            );
        }
        self.report(raft);
    }

    /// Passes the cluster's time on to log time, once enough clocks were read.
    fn report(&mut self, raft: &Raft) {
        let status = raft.handle.status();
        self.has_met_leader |= status.leader == Some(status.node_id);
        let time_of = |voter: &u64| {
            if *voter == status.node_id {
                Some(raft.handle.wall_ms())
            } else {
                self.readings.get(voter).map(|reading| reading.now_ms())
            }
        };
        let times = status.voters.iter().filter_map(time_of).collect();
        if let Some(time) = reached_by_majority(times, status.voters.len()) {
            raft.handle.set_cluster_time(Some(time));
            self.is_known = true;
        }
    }
}

/// The latest time that the clocks of a majority of `voters` have reached. A minority that is ahead cannot raise it.
fn reached_by_majority(mut times: Vec<u64>, voters: usize) -> Option<u64> {
    times.sort_unstable();
    times.into_iter().nth_back(voters / 2)
}

/// Probes until stopped.
pub(super) async fn probe_peers(frontend: Arc<Frontend>, stop: CancellationToken) -> Result<(), !> {
    let (raft, clocks) = (&frontend.raft, Mutex::new(Clocks::default()));
    let probing = async {
        loop {
            let interval = {
                let mut clocks = clocks.lock();
                clocks.report(raft);
                if clocks.is_known && clocks.has_met_leader {
                    INTERVAL
                } else {
                    FIRST_INTERVAL
                }
            };
            sleep(interval).await;
            let links = raft.peers.links();
            let connected = links
                .iter()
                .filter(|link| link.state == LinkState::Connected);
            let probes = connected.map(|link| async {
                let probe = timeout(PROBE_TIMEOUT, probe(raft, link.node_id));
                if let Ok(Some((reading, took))) = probe.await {
                    frontend.metrics.observe_round_trip(link.node_id, took);
                    clocks.lock().record(raft, link.node_id, reading, took);
                }
            });
            join_all(probes).await;
        }
    };
    stop.run_until_cancelled(probing).await;
    Ok(())
}

/// Reads a member's clock and measures the round trip.
async fn probe(raft: &Raft, member: u64) -> Option<(Reading, Duration)> {
    // The first request may have to connect, so the second one is timed.
    raft.peers.request(member, CLOCK, &[]).await.ok()?.ok()?;
    let sent = Instant::now();
    let response = raft.peers.request(member, CLOCK, &[]).await.ok()?.ok()?;
    let mut times = response
        .as_chunks()
        .0
        .iter()
        .copied()
        .map(u64::from_be_bytes);
    let wall_ms = times.next()?;
    // Only a leader adds its log time, and the end of the last outage.
    if let Some(time_ms) = times
        .next()
        .filter(|_| raft.handle.status().leader == Some(member))
    {
        raft.handle.set_leader_time(time_ms);
        if let Some(returned_ms) = times.next() {
            raft.published.kv.deadlines.adopt(time_ms, returned_ms);
        }
    }
    let reading = Reading {
        wall_ms,
        at: Instant::now(),
    };
    Some((reading, sent.elapsed()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_minority_of_clocks_cannot_move_time_forward() {
        assert_eq!(reached_by_majority(vec![900, 5, 7], 3), Some(7));
        assert_eq!(reached_by_majority(vec![900, 5], 3), Some(5));
        assert_eq!(reached_by_majority(vec![900], 3), None);
        assert_eq!(reached_by_majority(vec![900], 1), Some(900));
        assert_eq!(reached_by_majority(vec![], 0), None);
    }
}
