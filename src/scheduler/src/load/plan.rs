//! Makes load plans and simulations from a snapshot, and decides whether a plan is worth its moves.

use super::bound::Bound;
use super::large::place_large;
use super::model::Model;
use super::shed::shed;
use super::snapshot::{BrokerLoad, Snapshot};
use super::{PERCENT, percent_of, permille};
use crate::command::{LoadPlan, MOVES_MAX, NewPlan};
use crate::entity::*;
use crate::reply::{Missing, Rejection};
use crate::simulate::WhatIf;

/// The tolerance of a plan that an administrator asks for, in percent. Below it, a plan would only chase noise.
const MANUAL_TOLERANCE_PERCENT: u32 = 2;
/// A replica is large, or medium, if it takes more than a broker's share divided by this.
const LARGE_DIVISOR: u64 = 2;
const MEDIUM_DIVISOR: u64 = 32;
/// A result that is further above the bound, in percent of it, gets a second attempt.
const RETRY_PERCENT: u32 = 3;
/// Shards that an effect lists as too hot.
const TOO_HOT_MAX: usize = 20;

/// When brokers count as unbalanced.
#[derive(Clone, Copy)]
struct Thresholds {
    tolerance_percent: u32,
    /// The utilization below which nothing counts.
    idle: u64,
}

impl Snapshot {
    fn thresholds(&self) -> Thresholds {
        Thresholds {
            tolerance_percent: self.settings().tolerance_percent,
            idle: u64::from(self.settings().idle_percent) * PERCENT,
        }
    }

    /// Whether the shards load any broker beyond the idle threshold.
    pub(super) fn is_loaded(&self) -> bool {
        let model = Model::new(self);
        model.members().any(|node| {
            let broker = model.broker(node);
            let disk = broker
                .used
                .disk
                .saturating_sub(self.brokers[node as usize].disk_other);
            let shards = Resources {
                disk,
                ..broker.used
            };
            broker.scale.utilization(shards).peak() >= self.thresholds().idle
        })
    }

    /// Whether a broker is beyond the tolerance, or nearly unused. Much cheaper than planning.
    pub(super) fn is_unbalanced(&self) -> bool {
        let model = Model::new(self);
        let (bound, thresholds) = (Bound::of(&model), self.thresholds());
        let (goals, harmless) = (bound.goals(&model), bound.harmless());
        let is_overloaded = |node: u32| {
            let (utilization, goal) = (model.broker(node).utilization(), goals[node as usize]);
            Resource::ALL.into_iter().any(|it| {
                let goal = goal[it].max(harmless);
                let limit = percent_of(goal, 100 + thresholds.tolerance_percent);
                utilization[it] > limit.max(thresholds.idle)
            })
        };
        model.members().any(is_overloaded) || !underused(&model, &bound, thresholds).is_empty()
    }

    /// The automatic plan: it restores the spread and, if `balances` and it is worthwhile, balances the load.
    pub(super) fn automatic_plan(&self, balances: bool) -> Option<LoadPlan> {
        self.plan(balances.then(|| self.thresholds()), true)
    }

    /// A plan for approval, which ignores the cooldown and the idle threshold, or else the load as it is.
    ///
    /// # Errors
    /// [`Rejection::Waiting`] while a serving broker has no fresh reports.
    pub fn manual_plan(&self) -> Result<(Option<NewPlan>, LoadEffect), Rejection> {
        self.check_fresh()?;
        let thresholds = Thresholds {
            tolerance_percent: MANUAL_TOLERANCE_PERCENT,
            idle: 0,
        };
        Ok(match self.plan(Some(thresholds), false) {
            Some(LoadPlan { plan, effect, .. }) => (Some(plan), effect),
            None => {
                let model = Model::new(self);
                (None, effect(&model, &model, &Bound::of(&model)))
            }
        })
    }

    fn plan(&self, thresholds: Option<Thresholds>, is_automatic: bool) -> Option<LoadPlan> {
        let mut model = Model::new(self);
        model.respects_cooldown = is_automatic;
        model.restore_spread();
        if model.steps == 0 && thresholds.is_none() {
            return None;
        }
        let bound = Bound::of(&model);
        if let Some(thresholds) = thresholds
            && !balance(&mut model, &bound, thresholds)
        {
            return self.plan(None, is_automatic);
        }
        let mut moves = moves(&model);
        moves.truncate(MOVES_MAX);
        let mut effect = effect(&Model::new(self), &model, &bound);
        let loads = moves.iter().map(Move::shard);
        let loads = loads.filter_map(|id| Some((id, self.loads[self.layout.position(id)?])));
        effect.shards = loads.collect();
        let plan = NewPlan {
            cluster: self.layout.cluster,
            base: self.layout.base,
            moves,
            lower_bound: 0,
        };
        (!plan.moves.is_empty()).then_some(LoadPlan {
            plan,
            effect,
            is_automatic,
        })
    }

    /// Predicts the load after `events`, the repairs that they cause, and a rebalance. `spread` is the kind of failure
    /// domain that their labels name. An added broker has the average capacity for its weight, and no other labels.
    ///
    /// # Errors
    /// When an event names an unknown broker or label, or a serving broker has no fresh reports.
    pub fn simulate(&self, spread: Domain, events: &[WhatIf]) -> Result<LoadEffect, Rejection> {
        self.check_fresh()?;
        let mut changed = self.clone();
        changed.layout.is_repairing = false;
        for event in events {
            changed.happen(spread, event)?;
        }
        let mut model = Model::new(&changed);
        model.evacuate();
        model.restore_spread();
        model.steps = 0;
        let bound = Bound::of(&model);
        minimize_peak(&mut model, &bound, usize::MAX);
        Ok(effect(&Model::new(self), &model, &bound))
    }

    fn happen(&mut self, spread: Domain, event: &WhatIf) -> Result<(), Rejection> {
        let nodes = self.layout.nodes.iter_mut();
        let lose = |node: &mut Node| node.liveness = Liveness::Removed;
        match event {
            WhatIf::LoseNode(id) => match nodes.filter(|node| node.id == *id).map(lose).count() {
                0 => Err(Rejection::Unknown(Missing::Node(*id))),
                _ => Ok(()),
            },
            WhatIf::LoseDomain(label) => {
                match nodes
                    .filter(|node| node.domain(spread) == Some(label))
                    .map(lose)
                    .count()
                {
                    0 => Err(Rejection::Invalid(format!(
                        "no broker has the label {label:?}"
                    ))),
                    _ => Ok(()),
                }
            }
            WhatIf::AddNode { label, weight } => self.add_node(spread, label, *weight),
        }
    }

    fn add_node(&mut self, spread: Domain, label: &str, weight: u32) -> Result<(), Rejection> {
        let (mut total, mut weights) = (Resources::default(), 0);
        let mut example = None;
        for (node, broker) in self.layout.nodes.iter().zip(&self.brokers) {
            if broker.silence.is_some() {
                (total, weights) = (total + broker.capacity, weights + u128::from(node.weight));
                example = Some((node, broker));
            }
        }
        let Some((node, broker)) = example.filter(|_| weight > 0) else {
            return Err(Rejection::Invalid("a weight must be at least 1".to_owned()));
        };
        let mut labels = Labels::default();
        *match spread {
            Domain::Host => &mut labels.host,
            Domain::Rack => &mut labels.rack,
            Domain::Zone => &mut labels.zone,
        } = label.to_owned();
        let share = |it| u128::from(total[it]) * u128::from(weight) / weights;
        let broker = BrokerLoad {
            capacity: Resources::from_fn(|it| u64::try_from(share(it)).unwrap_or(u64::MAX)),
            disk_used: 0,
            disk_confirmed: 0,
            disk_other: 0,
            disk_incoming: 0,
            ..*broker
        };
        let node = Node {
            // The id only makes a broker without a label a failure domain of its own.
            id: NodeId(u32::MAX - self.brokers.len() as u32),
            labels,
            weight,
            caps: Caps::default(),
            liveness: Liveness::Serving,
            cordoned: false,
            draining: false,
            stopping: false,
            maintenance: None,
            ..node.clone()
        };
        self.layout.nodes.push(node);
        self.layout.watermarks.push(Watermark::None);
        self.brokers.push(broker);
        Ok(())
    }

    fn check_fresh(&self) -> Result<(), Rejection> {
        self.waiting()
            .map_or(Ok(()), |it| Err(Rejection::Waiting(it)))
    }
}

/// Balances the model. Returns whether that gains at least half the tolerance on a busy broker, or puts a nearly unused
/// one to work.
fn balance(model: &mut Model<'_>, bound: &Bound, thresholds: Thresholds) -> bool {
    let before = model.peaks();
    let underused = underused(model, bound, thresholds);
    minimize_peak(model, bound, MOVES_MAX);
    let after = model.peaks();
    let margin = |utilization: u64| percent_of(utilization, thresholds.tolerance_percent) / 2;
    // The brokers are compared by rank, because a shard that is too hot may keep the highest one where it is.
    let mut ranks = before.iter().zip(&after);
    let floor = thresholds.idle.max(bound.harmless());
    let relieves = ranks.any(|(old, new)| *old >= floor && new + margin(*old) < *old);
    let employs = underused.into_iter().any(|(node, old)| {
        model.broker(node).utilization().peak() > old + margin(bound.levels[node as usize])
    });
    (relieves || employs) && after.first() <= before.first()
}

/// Lowers the highest utilization with at most about `steps_max` changes.
fn minimize_peak(model: &mut Model<'_>, bound: &Bound, steps_max: usize) {
    let peak = |model: &Model<'_>| model.peaks().first().copied().unwrap_or(0);
    place_large(model, bound, LARGE_DIVISOR);
    shed(model, bound, steps_max);
    if model.steps >= steps_max || peak(model) <= percent_of(bound.peak, 100 + RETRY_PERCENT) {
        return;
    }
    // A medium replica may be stuck beside a large one, because no broker has room for it yet.
    let mut retry = model.clone();
    place_large(&mut retry, bound, MEDIUM_DIVISOR);
    shed(&mut retry, bound, steps_max);
    if percent_of(peak(&retry), 101) < peak(model) {
        *model = retry;
    }
}

/// The brokers that are nearly unused in a cluster that is not idle, each with its highest utilization.
fn underused(model: &Model<'_>, bound: &Bound, thresholds: Thresholds) -> Vec<(u32, u64)> {
    let busy = model
        .members()
        .filter(|node| bound.levels[*node as usize] >= thresholds.idle);
    let underused = busy.filter(|node| bound.is_underused(model, *node));
    underused
        .map(|node| (node, model.broker(node).utilization().peak()))
        .collect()
}

/// The moves from the snapshot's placement to the model's. Transfers come first, because they take effect at once.
fn moves(model: &Model<'_>) -> Vec<Move> {
    let layout = &model.snapshot.layout;
    let id = |node: u32| layout.nodes[node as usize].id;
    let (mut transfers, mut later) = (Vec::new(), Vec::new());
    for ((index, old), new) in (0..).zip(&layout.shards).zip(&model.shards) {
        let Some((mut leader, wanted)) = old.leader.zip(new.leader) else {
            continue;
        };
        let shard = old.id;
        let transfer = |to: u32| Move::Leader { shard, to: id(to) };
        // If the new leader has no replica yet, an interim one relieves the old leader until the copy is done.
        let interim = model.interim_leaders.get(&index).copied().flatten();
        let first = interim
            .filter(|_| !old.replicas.contains(&wanted))
            .unwrap_or(wanted);
        if leader != first {
            transfers.push(transfer(first));
            leader = first;
        }
        for (from, to) in model.copies.get(&index).into_iter().flatten().copied() {
            // Within a plan, leadership follows the replica.
            leader = if leader == from { to } else { leader };
            let (from, to) = (id(from), id(to));
            later.push(Move::Replica { shard, from, to });
        }
        later.extend((leader != wanted).then(|| transfer(wanted)));
    }
    transfers.extend(later);
    transfers
}

/// Compares two models. `after` may have more brokers, which a simulation has added.
fn effect(before: &Model<'_>, after: &Model<'_>, bound: &Bound) -> LoadEffect {
    let (layout, known) = (&after.snapshot.layout, before.brokers.len());
    let serves = |node: &Node| node.liveness == Liveness::Serving;
    let listed = 0..after.brokers.len();
    let listed = listed.filter(|at| *at >= known || serves(&before.snapshot.layout.nodes[*at]));
    let nodes = listed.map(|at| NodeEffect {
        node: (at < known).then_some(layout.nodes[at].id),
        capacity: after.snapshot.brokers[at].capacity,
        before: before.brokers.get(at).map(|it| it.used).unwrap_or_default(),
        after: match serves(&layout.nodes[at]) {
            true => after.brokers[at].used,
            false => Resources::default(),
        },
    });
    let copied = after.copies.iter();
    let copied = copied.map(|(shard, copies)| {
        after
            .load(*shard)
            .leader
            .disk
            .saturating_mul(copies.len() as u64)
    });
    let too_hot = bound.too_hot.iter().take(TOO_HOT_MAX);
    let peak = |model: &Model<'_>| permille(model.peaks().first().copied().unwrap_or(0));
    LoadEffect {
        before_permille: peak(before),
        after_permille: peak(after),
        lower_bound_permille: permille(bound.peak),
        bytes_moved: copied.fold(0, u64::saturating_add),
        nodes: nodes.collect(),
        shards: Default::default(),
        too_hot: too_hot.map(|it| layout.shards[*it as usize].id).collect(),
    }
}
