//! What-if simulation of broker failures, rack failures and added brokers. Changes nothing.

use crate::entity::*;
use crate::planner::{Event, Forecast, Node, forecast};
use crate::proposal::PlannerInput;
use crate::reply::{Missing, Rejection};
use crate::state::State;
use serde::{Deserialize, Serialize};

/// A hypothetical event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WhatIf {
    /// A broker is lost permanently.
    LoseNode(NodeId),
    /// All brokers with this domain label are lost permanently.
    LoseDomain(String),
    /// A broker is added. In the result, added brokers follow the existing ones in event order.
    AddNode {
        /// Its domain label; empty makes it a domain of its own.
        label: String,
        /// See [`Weight`](crate::entity::Node::weight).
        weight: u32,
    },
}

impl State {
    /// Predicts the scheduler's response to `events` and the resulting loads. Takes seconds for a million shards;
    /// [`PlannerInput::simulate`] does the slow part without the state.
    ///
    /// # Errors
    /// When the cluster, or a broker or label in an event, does not exist.
    pub fn simulate(
        &self,
        cluster: ClusterId,
        domain: Domain,
        now: Millis,
        events: &[WhatIf],
    ) -> Result<(PlannerInput, Forecast), Rejection> {
        let input = PlannerInput::new(self, cluster, domain, now);
        let input = input.ok_or(Rejection::Unknown(Missing::Cluster(cluster)))?;
        let forecast = input.simulate(events)?;
        Ok((input, forecast))
    }
}

impl PlannerInput {
    /// Predicts the scheduler's response to `events` and the resulting loads.
    ///
    /// # Errors
    /// When an event names an unknown broker or label, or has an invalid weight.
    pub fn simulate(&self, events: &[WhatIf]) -> Result<Forecast, Rejection> {
        let mut domains = self.domains.clone();
        let numbers = self.problem.nodes.iter().map(|node| node.rack + 1);
        let mut next = numbers.max().unwrap_or(0);
        let mut happened = Vec::with_capacity(events.len());
        for event in events {
            happened.push(match event {
                WhatIf::LoseNode(id) => {
                    let at = self.nodes.binary_search(id);
                    let at = at.map_err(|_| Rejection::Unknown(Missing::Node(*id)))?;
                    Event::LoseNode(at as u32)
                }
                WhatIf::LoseDomain(label) => {
                    let unknown_label =
                        || Rejection::Invalid(format!("no broker has the label {label:?}"));
                    Event::LoseRack(*domains.get(label).ok_or_else(unknown_label)?)
                }
                WhatIf::AddNode { label, weight } => {
                    let known = domains.get(label).copied().filter(|_| !label.is_empty());
                    let rack = known.unwrap_or(next);
                    next = next.max(rack + 1);
                    if !label.is_empty() {
                        domains.insert(label.clone(), rack);
                    }
                    Event::AddNode(Node::new(*weight, rack))
                }
            });
        }
        forecast(&self.problem, &happened)
            .map_err(|invalid| Rejection::Invalid(invalid.to_string()))
    }
}
