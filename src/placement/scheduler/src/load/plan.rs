//! Makes load plans from a snapshot.

use super::bound::Bound;
use super::counts::even_out;
use super::model::Model;
use super::search::{Thresholds, balanced};
use super::snapshot::Snapshot;
use super::{PERCENT, permille};
use placement_model::entity::*;
use placement_model::{LoadPlan, MOVES_MAX, NewPlan, Rejection};

/// The tolerance of a plan that an administrator asks for, in percent. Below it, a plan would only chase noise.
const MANUAL_TOLERANCE_PERCENT: u32 = 2;
/// Shards that an effect lists as too hot.
const TOO_HOT_MAX: usize = 20;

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
            let shards = broker.used - self.brokers[node as usize].other();
            broker.scale.utilization(shards).peak() >= self.thresholds().idle
        })
    }

    /// Whether a broker is beyond the tolerance, or nearly unused. Much cheaper than planning.
    pub(super) fn is_unbalanced(&self) -> bool {
        let model = Model::new(self);
        let (bound, thresholds) = (Bound::of(&model), self.thresholds());
        !thresholds.overloads(&model, &bound).is_empty()
            || thresholds.underused(&model, &bound).next().is_some()
    }

    /// The automatic plan. It restores the spread and, if that is asked for and worthwhile, balances the `load`, or
    /// else the `counts`.
    pub(super) fn automatic_plan(&self, load: bool, counts: bool) -> Option<LoadPlan> {
        self.plan(load.then(|| self.thresholds()), counts, true)
    }

    /// A plan for approval, which ignores the cooldown and the idle threshold, or else the load as it is.
    ///
    /// # Errors
    /// [`Rejection::Waiting`] while the center waits for reports.
    pub fn manual_plan(&self) -> Result<(Option<NewPlan>, LoadEffect), Rejection> {
        self.check_fresh()?;
        let thresholds = Thresholds {
            tolerance_percent: MANUAL_TOLERANCE_PERCENT,
            idle: 0,
        };
        Ok(match self.plan(Some(thresholds), true, false) {
            Some(LoadPlan { plan, effect, .. }) => (Some(plan), effect),
            None => {
                let model = Model::new(self);
                (None, effect(&model, &model, &Bound::of(&model)))
            }
        })
    }

    fn plan(&self, load: Option<Thresholds>, counts: bool, is_automatic: bool) -> Option<LoadPlan> {
        let mut model = Model::new(self);
        model.is_patient = is_automatic;
        model.restore_spread();
        match load.and_then(|thresholds| balanced(&model, &Bound::of(&model), thresholds)) {
            Some(balanced) => model = balanced,
            // A manual plan must not undo what the one before it did for a load below the idle threshold.
            None if counts => even_out(&mut model, load.unwrap_or(self.thresholds()).idle),
            None => {}
        }
        if model.steps.is_empty() {
            return None;
        }
        let mut moves = moves(&model);
        moves.truncate(MOVES_MAX);
        let mut effect = effect(&Model::new(self), &model, &Bound::of(&model));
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

    pub(super) fn check_fresh(&self) -> Result<(), Rejection> {
        let reason = self.waiting().or_else(|| self.starting());
        reason.map_or(Ok(()), |reason| Err(Rejection::Waiting(reason)))
    }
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
pub(super) fn effect(before: &Model<'_>, after: &Model<'_>, bound: &Bound) -> LoadEffect {
    let (layout, known) = (&after.snapshot.layout, before.brokers.len());
    let serves = |node: &Broker| node.liveness == Liveness::Serving;
    let listed = 0..after.brokers.len();
    let listed = listed.filter(|at| *at >= known || serves(&before.snapshot.layout.nodes[*at]));
    let nodes = listed.map(|at| BrokerEffect {
        node: (at < known).then_some(layout.nodes[at].id),
        capacity: after.snapshot.brokers[at].capacity,
        before: before.brokers.get(at).map(|it| it.used).unwrap_or_default(),
        after: if serves(&layout.nodes[at]) {
            after.brokers[at].used
        } else {
            Resources::default()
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
    LoadEffect {
        before_permille: permille(before.peak()),
        after_permille: permille(after.peak()),
        lower_bound_permille: permille(bound.lowest),
        bytes_moved: copied.fold(0, u64::saturating_add),
        nodes: nodes.collect(),
        shards: Default::default(),
        too_hot: too_hot.map(|it| layout.shards[*it as usize].id).collect(),
    }
}
