//! Chooses the leaders of a new group's shards, as evenly as the replica placement allows.

use super::place::{BrokerForGroup, GroupToPlace};
use super::run::mix;

/// Balancing stops after this many consecutive nodes that cannot shed a leadership. Each attempt scans all shards.
const FAILED_MAX: usize = 8;

/// Moves the chosen leader of each shard to the front.
pub(super) fn choose_leaders(
    candidates: &[BrokerForGroup],
    group: GroupToPlace,
    placed: &mut [u32],
) {
    let mut leads = Leads {
        candidates,
        replicas: group.replicas as usize,
        placed,
        leads: vec![0; candidates.len()],
    };
    leads.choose(group);
    leads.rebalance();
}

struct Leads<'s> {
    candidates: &'s [BrokerForGroup],
    replicas: usize,
    /// The nodes of each shard, the leader first.
    placed: &'s mut [u32],
    /// Broker -> shards of the group that it leads.
    leads: Vec<u32>,
}

impl Leads<'_> {
    /// Greedy pass: picks the node that leads the fewest shards of this group, then the fewest overall.
    fn choose(&mut self, group: GroupToPlace) {
        for (shard, nodes) in (0_u64..).zip(self.placed.chunks_mut(self.replicas)) {
            let best = (0..nodes.len()).min_by_key(|position| {
                let at = nodes[*position] as usize;
                let (candidate, more) = (&self.candidates[at], self.leads[at] + 1);
                let all = candidate.leaders.saturating_add(more);
                let hash = mix(group.seed ^ shard, at as u64);
                let full = all > candidate.node.leaders_max;
                (
                    full,
                    weighted_load(candidate, more),
                    weighted_load(candidate, all),
                    hash,
                )
            });
            if let Some(best) = best {
                self.leads[nodes[best] as usize] += 1;
                nodes.swap(0, best);
            }
        }
    }

    /// Moves leaderships off the busiest nodes while that improves the balance.
    fn rebalance(&mut self) {
        let mut failed = Vec::new();
        while failed.len() < FAILED_MAX {
            let others = (0..self.candidates.len()).filter(|node| !failed.contains(node));
            let busiest =
                others.max_by_key(|node| weighted_load(&self.candidates[*node], self.leads[*node]));
            match busiest {
                Some(node) if self.shed_one(node) => failed.clear(),
                Some(node) => failed.push(node),
                None => return,
            }
        }
    }

    /// Moves one leadership from `from` to a node that stays less loaded, through intermediate nodes if they share no
    /// shard. Returns whether there was such a node.
    fn shed_one(&mut self, from: usize) -> bool {
        let bound = weighted_load(&self.candidates[from], self.leads[from]);
        // Broker -> the shard that it could take over from a node reached earlier.
        let mut by: Vec<Option<usize>> = vec![None; self.candidates.len()];
        loop {
            let mut grows = false;
            for (shard, nodes) in self.placed.chunks(self.replicas).enumerate() {
                let leader = nodes[0] as usize;
                if leader != from && by[leader].is_none() {
                    continue;
                }
                for node in nodes[1..].iter().map(|node| *node as usize) {
                    if node == from || by[node].is_some() {
                        continue;
                    }
                    by[node] = Some(shard);
                    grows = true;
                    if self.may_lead_more(node, bound) {
                        self.transfer_along_path(from, node, &by);
                        return true;
                    }
                }
            }
            if !grows {
                return false;
            }
        }
    }

    fn may_lead_more(&self, node: usize, bound: u64) -> bool {
        let (candidate, more) = (&self.candidates[node], self.leads[node] + 1);
        weighted_load(candidate, more) < bound
            && candidate.leaders.saturating_add(more) <= candidate.node.leaders_max
    }

    /// Transfers the leaderships along the path from `from` to `to`.
    fn transfer_along_path(&mut self, from: usize, to: usize, by: &[Option<usize>]) {
        self.leads[from] -= 1;
        self.leads[to] += 1;
        let mut next = to;
        while let Some(shard) = by[next].filter(|_| next != from) {
            let nodes = &mut self.placed[shard * self.replicas..][..self.replicas];
            let leader = nodes[0] as usize;
            if let Some(position) = nodes.iter().position(|node| *node as usize == next) {
                nodes.swap(0, position);
            }
            next = leader;
        }
    }
}

/// A leader count relative to the node's weight.
fn weighted_load(candidate: &BrokerForGroup, leads: u32) -> u64 {
    u64::from(leads) * 1_000_000 / u64::from(candidate.node.weight)
}
