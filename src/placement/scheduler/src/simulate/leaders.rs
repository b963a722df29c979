//! Corrects the leaders of a simulated plan. The planner sees one class of groups at a time and lets a leadership
//! follow its replica, whereas `apply` puts every new leader through the filters and the ranking.

use placement_model::constraints::{Candidate, Duty};
use placement_model::entity::{Broker, GroupOptions};
use planner::{self, Change, ForecastCounts, Motive, PlannedMove, Problem};
use smallvec::SmallVec;

struct Replay<'a> {
    brokers: &'a [Broker],
    counts: Vec<ForecastCounts>,
    shards: Vec<SimulatedShard<'a>>,
    moves: Vec<PlannedMove>,
}

struct SimulatedShard<'a> {
    options: &'a GroupOptions,
    leader: Option<u32>,
    isr: SmallVec<u32, 4>,
}

/// The `planned` moves as the center would carry them out. `options` has an entry for each group of the problem.
pub(super) fn as_applied(
    problem: &Problem,
    brokers: &[Broker],
    options: &[GroupOptions],
    planned: &[PlannedMove],
) -> Vec<PlannedMove> {
    let shards = problem.shards.iter().map(|shard| {
        let in_sync = shard.replicas.iter().filter(|replica| replica.in_sync);
        SimulatedShard {
            options: &options[shard.group as usize],
            leader: shard.leader,
            isr: in_sync.map(|replica| replica.node).collect(),
        }
    });
    let mut replay = Replay {
        brokers,
        counts: planner::loads(problem),
        shards: shards.collect(),
        moves: Vec::new(),
    };
    planned.iter().for_each(|step| replay.take(*step));
    for shard in 0..replay.shards.len() as u32 {
        replay.replace_misplaced(shard);
    }
    replay.moves
}

impl Replay<'_> {
    fn take(&mut self, step: PlannedMove) {
        let PlannedMove { shard, reason, .. } = step;
        let row = &mut self.shards[shard as usize];
        let leader = row.leader;
        match step.change {
            Change::Leader { to, .. } => self.transfer(shard, Some(to), reason),
            Change::Replica { to, .. } if row.options.is_assignment() && leader.is_some() => {
                self.transfer(shard, to, reason)
            }
            Change::Replica { from, to, .. } => {
                if !row.options.is_assignment()
                    && leader.is_some_and(|leader| !self.brokers[leader as usize].may_follow())
                {
                    // There is no leader to copy from.
                    return;
                }
                row.isr.retain(|broker| Some(*broker) != from);
                row.isr.extend(to);
                if from.is_some()
                    && from == leader
                    && let Some(successor) = self
                        .successor(shard, to)
                        .filter(|broker| Some(*broker) != to)
                {
                    self.lead(shard, successor, reason);
                }
                self.relocate(shard, from, to, reason);
            }
        }
    }

    fn candidate(&self, shard: u32, broker: u32) -> Candidate<'_> {
        let row = &self.shards[shard as usize];
        let of = |broker: u32| Candidate::new(&self.brokers[broker as usize], &row.options.rules);
        let counts = self.counts[broker as usize];
        let mut candidate = of(broker).holding(counts.replicas, counts.leaders);
        candidate.relation.leads = row.leader == Some(broker);
        candidate.relation.lags = !row.isr.contains(&broker);
        candidate
    }

    /// The winner of an election. Where only counts decide, it is the `planned` one, on which the later moves build.
    fn successor(&self, shard: u32, planned: Option<u32>) -> Option<u32> {
        let row = &self.shards[shard as usize];
        let brokers = if row.options.is_assignment() {
            (0..self.brokers.len() as u32).collect()
        } else {
            row.isr.clone()
        };
        let ranked = brokers.into_iter().filter_map(|broker| {
            let leaders = if Some(broker) == planned {
                0
            } else {
                self.counts[broker as usize].leaders + 1
            };
            Some((
                self.candidate(shard, broker)
                    .rank(Duty::leading(row.options), leaders)?,
                broker,
            ))
        });
        ranked.min().map(|(_, broker)| broker)
    }

    /// Replaces a leader that is down. One that is live hands over only to a broker that passes the filters.
    fn transfer(&mut self, shard: u32, planned: Option<u32>, reason: Motive) {
        let row = &self.shards[shard as usize];
        let leader = row.leader.map(|leader| self.candidate(shard, leader));
        let to = match leader.filter(|leader| leader.broker.may_follow()) {
            None => self.successor(shard, planned),
            Some(leader) => planned.filter(|to| {
                let mut candidate = self.candidate(shard, *to);
                candidate.relation.is_led_in_zone = leader.keeps_lead_in_zone();
                candidate.passes(Duty::leading(row.options))
            }),
        };
        if let Some(to) = to {
            self.lead(shard, to, reason);
        }
    }

    /// Does what the checkers would about a leader that may not lead, or is outside the preferred zones.
    fn replace_misplaced(&mut self, shard: u32) {
        let Some(leader) = self.shards[shard as usize].leader else {
            return;
        };
        let leader = self.candidate(shard, leader);
        let reason = match leader.broker {
            broker if !broker.may_follow() => Motive::LeaderDown,
            broker if !broker.may_lead() => Motive::LeaderLeaves,
            _ if !leader.is_preferred() => Motive::LeaderZone,
            _ => return,
        };
        let helps =
            |to: &u32| reason != Motive::LeaderZone || self.candidate(shard, *to).is_preferred();
        self.transfer(shard, self.successor(shard, None).filter(helps), reason);
    }

    fn lead(&mut self, shard: u32, to: u32, reason: Motive) {
        let row = &self.shards[shard as usize];
        let from = row.leader;
        if row.options.is_assignment() {
            // Without an owner, the slot is where the planner has put it.
            if let Some(holder) = from
                .or(row.isr.first().copied())
                .filter(|holder| *holder != to)
            {
                self.relocate(shard, Some(holder), Some(to), reason);
            }
            if from.is_some() {
                return;
            }
        }
        self.set_leader(shard, Some(to));
        let change = Change::Leader { from, to };
        self.moves.push(PlannedMove {
            shard,
            change,
            reason,
        });
    }

    fn relocate(&mut self, shard: u32, from: Option<u32>, to: Option<u32>, reason: Motive) {
        let leads = from.is_some() && self.shards[shard as usize].leader == from;
        if leads {
            self.set_leader(shard, to);
        }
        self.recount(from, to, |counts| &mut counts.replicas);
        let change = Change::Replica { from, to, leads };
        self.moves.push(PlannedMove {
            shard,
            change,
            reason,
        });
    }

    fn set_leader(&mut self, shard: u32, to: Option<u32>) {
        let from = std::mem::replace(&mut self.shards[shard as usize].leader, to);
        self.recount(from, to, |counts| &mut counts.leaders);
    }

    fn recount(
        &mut self,
        from: Option<u32>,
        to: Option<u32>,
        count: fn(&mut ForecastCounts) -> &mut u32,
    ) {
        if let Some(from) = from {
            *count(&mut self.counts[from as usize]) -= 1;
        }
        if let Some(to) = to {
            *count(&mut self.counts[to as usize]) += 1;
        }
    }
}
