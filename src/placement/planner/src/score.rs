//! Scores an assignment for administrators, and computes the lower bound on replica copies.

use super::assignment::{Assignment, NONE};
use super::run::Planning;
use super::targets::Target;

/// The quality of an assignment. All counts should be zero.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Score {
    /// Shards without a live leader.
    pub leaderless: u64,
    /// Missing replicas, including those on lost nodes.
    pub missing: u64,
    /// Replicas above the per-rack limit.
    pub crowded: u64,
    /// Replicas on live draining nodes.
    pub leaving: u64,
    /// The balance of replicas.
    pub replicas: Evenness,
    /// The balance of leaders.
    pub leaders: Evenness,
}

/// How evenly a load is distributed over the nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Evenness {
    /// Total load above the nodes' shares, with shares rounded up.
    pub over: u64,
    /// Total load missing from the nodes' shares, with shares rounded down.
    pub under: u64,
    /// The emptiest node, in thousandths of its share.
    pub emptiest: u64,
    /// The fullest node, in thousandths of its share.
    pub fullest: u64,
}

/// Scores the current assignment of a run.
pub(super) fn score(run: &Planning<'_>) -> Score {
    let assignment = &run.assignment;
    let mut score = Score::default();
    for shard in run.to_repair.iter().copied() {
        let leader = assignment.leader(shard);
        score.leaderless += u64::from(leader == NONE || !assignment.node(leader).live);
        let need = Deficit::of(assignment, shard);
        score.missing += need.missing;
        score.crowded += need.crowded;
        score.leaving += need.leaving;
    }
    let nodes = &assignment.problem.nodes;
    let staying = (0..nodes.len()).filter(|at| nodes[*at].balances());
    score.replicas = evenness(staying.map(|at| (&run.targets[at], assignment.load(at))));
    let leading = (0..nodes.len()).filter(|at| nodes[*at].may_lead());
    score.leaders = evenness(leading.map(|at| (&run.leader_targets[at], assignment.leads[at])));
    score
}

fn evenness<'t>(loads: impl Iterator<Item = (&'t Target, u32)>) -> Evenness {
    let mut evenness = Evenness {
        emptiest: u64::MAX,
        ..Evenness::default()
    };
    for (target, load) in loads {
        let (over, under) = target.distance(load);
        evenness.over += u64::from(over);
        evenness.under += u64::from(under);
        // A node without a share is neither empty nor full.
        if target.high > 0 {
            let fill = target.fill(load) / 1000;
            evenness.emptiest = evenness.emptiest.min(fill);
            evenness.fullest = evenness.fullest.max(fill);
        }
    }
    evenness.emptiest = evenness.emptiest.min(evenness.fullest);
    evenness
}

/// The replicas of one shard that must be added, moved or removed.
struct Deficit {
    missing: u64,
    crowded: u64,
    leaving: u64,
    extra: u64,
}

impl Deficit {
    fn of(assignment: &Assignment<'_>, shard: usize) -> Deficit {
        let wanted = u64::from(assignment.wanted(shard));
        let (mut held, mut lost, mut leaving) = (0, 0, 0);
        for holder in assignment.holders(shard) {
            let node = assignment.node(holder);
            held += 1;
            lost += u64::from(node.leaves && !node.live);
            leaving += u64::from(node.leaves && node.live);
        }
        Deficit {
            // Surplus replicas offset lost ones.
            missing: wanted.saturating_sub(held - lost),
            crowded: u64::from(assignment.crowded(shard)),
            leaving: leaving.min(wanted),
            extra: held.saturating_sub(wanted),
        }
    }
}

/// The minimum number of replica copies that any plan needs: every underloaded node must receive what it lacks, and
/// every missing, misplaced or above-share replica must be created somewhere. Caps can make more necessary.
pub(super) fn lower_bound(run: &Planning<'_>) -> u64 {
    let assignment = &run.assignment;
    let (mut needed, mut absent, mut extra) = (0, 0, 0);
    for shard in run.to_repair.iter().copied() {
        let need = Deficit::of(assignment, shard);
        let misplaced = need.missing + need.crowded + need.leaving;
        needed += misplaced.saturating_sub(need.extra);
        absent += u64::from(assignment.wanted(shard))
            .saturating_sub(assignment.holders(shard).count() as u64);
        extra += need.extra;
    }
    if !run.unbalanced {
        return needed;
    }
    let (mut over, mut under) = (0, 0);
    for (at, target) in run.targets.iter().enumerate() {
        let (more, less) = target.distance(assignment.load(at));
        over += u64::from(more);
        under += u64::from(less);
    }
    needed.max(under).max((over + absent).saturating_sub(extra))
}
