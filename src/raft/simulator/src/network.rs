//! The simulated network: delay, loss and duplication per link. It does not preserve order; an ordered transport is a
//! special case.

use crate::counters::{Count, Counters};
use crate::options::NetworkOptions;
use crate::queue::Micros;
use test_random::Random;

/// Per mille of lost messages that are reported to their sender.
const NOTICED_PER_MILLE: u64 = 300;

/// The kind of partition that cuts a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cut {
    BothWays,
    OneWay,
    Bridge,
}

/// One direction between two nodes.
#[derive(Clone, Copy, Debug, Default)]
struct Link {
    cut: Option<Cut>,
    clogged_until: Micros,
    /// Latest arrival so far, used to count reordering.
    latest: Micros,
}

/// All links.
#[derive(Debug)]
pub(crate) struct Network {
    options: NetworkOptions,
    rng: Random,
    links: Vec<Vec<Link>>,
    healed: bool,
}

impl Network {
    pub(crate) fn new(options: NetworkOptions, nodes: usize, rng: Random) -> Self {
        Network {
            options,
            rng,
            links: vec![vec![Link::default(); nodes]; nodes],
            healed: false,
        }
    }

    /// The arrival times of a message sent now: none, one or two.
    pub(crate) fn send(
        &mut self,
        from: usize,
        to: usize,
        now: Micros,
        counters: &mut Counters,
    ) -> [Option<Micros>; 2] {
        let link = &mut self.links[from][to];
        if let Some(cut) = link.cut {
            counters.add(match cut {
                Cut::BothWays => Count::CutBothWays,
                Cut::OneWay => Count::CutOneWay,
                Cut::Bridge => Count::CutBridge,
            });
            return [None, None];
        }
        let (rng, options) = (&mut self.rng, &self.options);
        if !self.healed && rng.chance(options.lost_per_mille) {
            counters.add(Count::Lost);
            return [None, None];
        }
        let mut arrive = || {
            let mut at = now + options.delay_min + rng.exponential(options.delay_mean);
            if !self.healed && rng.chance(options.slow_per_mille) {
                counters.add(Count::Delayed);
                at += rng.exponential(options.slow_mean);
            }
            if at < link.clogged_until {
                counters.add(Count::Clogged);
                at = link.clogged_until;
            }
            if at < link.latest {
                counters.add(Count::Reordered);
            }
            link.latest = link.latest.max(at);
            Some(at)
        };
        let first = arrive();
        if !self.healed && self.rng.chance(self.options.duplicated_per_mille) {
            counters.add(Count::Duplicated);
            let again =
                now + self.options.delay_min + self.rng.exponential(self.options.delay_mean);
            return [first, Some(again)];
        }
        [first, None]
    }

    /// Partitions the nodes by isolating a random node, isolating `leader`, or splitting at random.
    pub(crate) fn partition(&mut self, leader: Option<usize>) {
        self.end_partition();
        let nodes = self.links.len();
        let side: Vec<bool> = match self.rng.below(3) {
            // Isolate one node.
            0 => {
                let alone = self.rng.below(nodes as u64);
                (0..nodes as u64).map(|node| node == alone).collect()
            }
            1 if leader.is_some() => (0..nodes).map(|node| Some(node) == leader).collect(),
            _ => (0..nodes).map(|_| self.rng.chance(500)).collect(),
        };
        let bridge = usize::try_from(self.rng.below(nodes as u64)).unwrap_or(0);
        let mode = self.rng.below(4);
        for from in 0..nodes {
            for to in 0..nodes {
                let across = side[from] != side[to];
                self.links[from][to].cut = match mode {
                    0 if across && side[from] => Some(Cut::OneWay),
                    1 if across && from != bridge && to != bridge => Some(Cut::Bridge),
                    2 | 3 if across => Some(Cut::BothWays),
                    _ => None,
                };
            }
        }
    }

    pub(crate) fn end_partition(&mut self) {
        for link in self.links.iter_mut().flatten() {
            link.cut = None;
        }
    }

    /// Holds back all messages on a random link until `until`.
    pub(crate) fn clog(&mut self, until: Micros) {
        let nodes = self.links.len() as u64;
        let from = usize::try_from(self.rng.below(nodes)).unwrap_or(0);
        let to = usize::try_from(self.rng.below(nodes)).unwrap_or(0);
        self.links[from][to].clogged_until = until;
    }

    /// Whether a loss is reported to the sender, as when a connection breaks.
    pub(crate) fn is_noticed(&mut self) -> bool {
        self.rng.chance(NOTICED_PER_MILLE)
    }

    /// Ends all network faults. From now on every message arrives exactly once.
    pub(crate) fn heal(&mut self) {
        self.healed = true;
        self.end_partition();
        for link in self.links.iter_mut().flatten() {
            link.clogged_until = 0;
        }
    }

    /// Cuts the links between these nodes and the others.
    pub(crate) fn cut_off(&mut self, nodes: &[usize]) {
        for (from, links) in self.links.iter_mut().enumerate() {
            for (to, link) in links.iter_mut().enumerate() {
                let is_across = nodes.contains(&from) != nodes.contains(&to);
                link.cut = is_across.then_some(Cut::BothWays);
            }
        }
    }
}
