//! Predicts the load after hypothetical events.

use super::bound::Bound;
use super::model::Model;
use super::plan::effect;
use super::search::minimize_peak;
use super::sizes::Space;
use super::snapshot::{BrokerLoad, Snapshot};
use crate::simulate::{added_broker, domain_labels, remove_lost, unknown_domain};
use placement_model::entity::*;
use placement_model::unlogged::load::Freshness;
use placement_model::unlogged::what_if::WhatIf;
use placement_model::{Missing, Rejection};

impl Snapshot {
    /// Predicts the load after `events`, the repairs that they cause, and a rebalance. `spread` is the kind of failure
    /// domain that their labels name. An added broker has the average capacity for its weight, and no other labels.
    ///
    /// # Errors
    /// When an event names an unknown broker or label, or while the center waits for reports.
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
        model.elect();
        let bound = Bound::of(&model);
        minimize_peak(&mut model, &bound, 0, usize::MAX);
        // A copy may have brought a replica into a preferred zone.
        model.elect();
        Ok(effect(&Model::new(self), &model, &bound))
    }

    fn happen(&mut self, spread: Domain, event: &WhatIf) -> Result<(), Rejection> {
        if remove_lost(event, spread, &mut self.layout.nodes) {
            return Ok(());
        }
        match event {
            WhatIf::LoseNode(id) => Err(Rejection::Unknown(Missing::Broker(*id))),
            WhatIf::LoseDomain(label) => Err(unknown_domain(spread, label)),
            WhatIf::AddNode { label, weight } => self.add_node(spread, label, *weight),
        }
    }

    fn add_node(&mut self, spread: Domain, label: &str, weight: u32) -> Result<(), Rejection> {
        let (mut total, mut weights) = (Resources::default(), 0);
        let mut example = None;
        for (at, (node, broker)) in self.layout.nodes.iter().zip(&self.brokers).enumerate() {
            if broker.silence.is_some() && !self.is_blind(at, self.capacity) {
                (total, weights) = (total + broker.capacity, weights + u128::from(node.weight));
                example = Some(broker);
            }
        }
        if weight == 0 {
            return Err(Rejection::Invalid("a weight must be at least 1".to_owned()));
        }
        let unknown = || Rejection::Waiting("no broker reports all capacities".to_owned());
        let broker = example.ok_or_else(unknown)?;
        let labels = domain_labels(spread, label);
        let share = |it| u128::from(total[it]) * u128::from(weight) / weights;
        let capacity =
            Resources::from_fn(|resource| u64::try_from(share(resource)).unwrap_or(u64::MAX));
        let broker = BrokerLoad {
            capacity,
            reports: Freshness::Fresh,
            spaces: Resource::ALL.map(|size| Space::empty(capacity[size], self.settings())),
            ..*broker
        };
        self.layout
            .nodes
            .push(added_broker(self.brokers.len(), labels, weight));
        self.layout.watermarks.push(Watermark::None);
        self.brokers.push(broker);
        Ok(())
    }
}
