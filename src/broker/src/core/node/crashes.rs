//! The peers that seem to have crashed. A firewall gives the same signs, so any message from a peer refutes them.

use std::collections::BTreeMap;

use placement_client::broker::CrashedPeer;
use placement_client::cluster::IsrMember;

/// The idle shards that may drop a crashed follower in one scan. Each takes a request to the center, which would delay
/// those of the busy shards. The follower's fence takes it out of the remaining ISRs in batches.
const IDLE_DROPS_PER_SCAN: usize = 32;
/// Idle shards wait this many scans after a crash. If the other brokers are about to be killed too, the ISRs stay
/// whole, and any broker that returns can lead.
const IDLE_WAIT_SCANS: usize = 3;

#[derive(Default)]
pub(crate) struct Crashes {
    /// The last known registration of each peer, by its id.
    runs: BTreeMap<u32, Run>,
    /// The idle shards that have dropped a crashed follower since the last scan.
    idle_drops: usize,
    /// The scans for which idle shards still wait.
    wait_scans: usize,
}

#[derive(Clone, Copy, Default)]
struct Run {
    epoch: u64,
    /// Whether the peer's last message said that it always confirms; false before the first message.
    always_confirms: bool,
    has_crashed: bool,
}

impl Crashes {
    /// The record of a registration; `None` if a later one is known.
    fn run(&mut self, peer: IsrMember) -> Option<&mut Run> {
        let run = self.runs.entry(peer.node).or_default();
        if run.epoch < peer.epoch {
            *run = Run {
                epoch: peer.epoch,
                ..Run::default()
            };
        }
        (run.epoch == peer.epoch).then_some(run)
    }

    /// Takes the header of a peer's message.
    pub(crate) fn record_message(&mut self, peer: IsrMember, always_confirms: bool) {
        if let Some(run) = self.run(peer) {
            (run.always_confirms, run.has_crashed) = (always_confirms, false);
        }
    }

    /// Records the crash of a peer, and returns whether that is news.
    pub(crate) fn record_crash(&mut self, peer: IsrMember) -> bool {
        let is_news = self
            .run(peer)
            .is_some_and(|run| !std::mem::replace(&mut run.has_crashed, true));
        if is_news {
            self.wait_scans = IDLE_WAIT_SCANS;
        }
        is_news
    }

    /// Forgets the registrations that are no longer `live`, since the center has dealt with them.
    pub(crate) fn retain(&mut self, is_live: impl Fn(IsrMember) -> bool) {
        self.runs.retain(|&node, run| {
            !run.has_crashed
                || is_live(IsrMember {
                    node,
                    epoch: run.epoch,
                })
        });
    }

    pub(crate) fn begin_scan(&mut self) {
        self.idle_drops = 0;
        self.wait_scans = self.wait_scans.saturating_sub(1);
    }

    /// Whether another idle shard may drop a crashed follower before the next scan.
    pub(crate) fn allows_idle_drop(&self) -> bool {
        self.wait_scans == 0 && self.idle_drops < IDLE_DROPS_PER_SCAN
    }

    pub(crate) fn record_idle_drop(&mut self) {
        self.idle_drops += 1;
    }

    pub(crate) fn has_crashed(&self, node: u32) -> bool {
        self.runs.get(&node).is_some_and(|run| run.has_crashed)
    }

    pub(crate) fn crashed_members(&self) -> impl Iterator<Item = IsrMember> {
        let crashed = self.runs.iter().filter(|(_, run)| run.has_crashed);
        crashed.map(|(&node, run)| IsrMember {
            node,
            epoch: run.epoch,
        })
    }

    pub(crate) fn crashed(&self) -> impl Iterator<Item = CrashedPeer> {
        self.crashed_members().map(|member| self.describe(member))
    }

    /// A registration as a report names it.
    pub(crate) fn describe(&self, member: IsrMember) -> CrashedPeer {
        let run = self.runs.get(&member.node);
        let mut peer = CrashedPeer::new(member);
        peer.always_confirms =
            run.is_some_and(|run| run.epoch == member.epoch && run.always_confirms);
        peer
    }
}
