//! What-if simulation of broker failures, rack failures and added brokers, by counts. Changes nothing.

mod leaders;

use crate::proposal::{PlannerInput, mask};
use crate::stability::classes;
use placement_model::constraints::{Candidate, FailureDomain};
use placement_model::entity::*;
use placement_model::unlogged::what_if::WhatIf;
use placement_model::{Missing, Rejection, State};
use planner::{self, Change, Event, FailoverSimulator, Forecast, Problem, Solution};
use std::collections::BTreeMap;

/// Marks the brokers that it loses as removed, and returns whether there are any.
pub(crate) fn remove_lost(event: &WhatIf, spread: Domain, brokers: &mut [Broker]) -> bool {
    let lost = brokers.iter_mut().filter(|broker| match event {
        WhatIf::LoseNode(id) => broker.id == *id,
        WhatIf::LoseDomain(label) => broker.domain(spread) == Some(label),
        WhatIf::AddNode { .. } => false,
    });
    lost.fold(false, |_, broker| {
        broker.liveness = Liveness::Removed;
        true
    })
}

/// Refuses the loss of a failure domain that has no broker.
pub(crate) fn unknown_domain(spread: Domain, label: &str) -> Rejection {
    Rejection::Invalid(format!("no broker is {} {label:?}", spread.place()))
}

/// The broker that a simulation adds after `count` others.
pub(crate) fn added_broker(count: usize, labels: Labels, weight: u32) -> Broker {
    Broker {
        // The id only makes a broker without a label a failure domain of its own.
        id: BrokerId(u32::MAX - count as u32),
        alias: String::new(),
        incarnation: 0,
        epoch: 0,
        addresses: Vec::new(),
        listeners: Default::default(),
        peer_key: String::new(),
        compares_logs: false,
        consumes: None,
        seals_shards: true,
        labels,
        weight,
        caps: Caps::default(),
        liveness: Liveness::Serving,
        since: 0,
        cordoned: false,
        draining: false,
        stopping: false,
        unclean: false,
        maintenance: None,
        run: Run::default(),
        suspicion: None,
        is_asynchronous: false,
        is_ephemeral: false,
    }
}

/// A copy of a cluster to simulate events on, which takes seconds for a million shards.
#[derive(Clone, Debug)]
pub struct Simulator {
    /// All groups. The indexes of a forecast refer to it.
    pub outline: PlannerInput,
    /// The kind of failure domain that the labels of events name.
    spread: Domain,
    brokers: Vec<Broker>,
    /// The groups are planned by class, as the center would.
    classes: Vec<(GroupOptions, Domain, PlannerInput)>,
    /// By group of the outline.
    options: Vec<GroupOptions>,
}

impl Simulator {
    /// Copies a cluster. `None` if it does not exist.
    pub fn new(
        state: &State,
        cluster: ClusterId,
        spread: Domain,
        now: Millis,
    ) -> Option<Simulator> {
        let classes = classes(state, cluster)
            .into_iter()
            .filter_map(|(options, domain)| {
                let input = PlannerInput::with_options(state, cluster, domain, options, now)?;
                Some((options.clone(), domain, input))
            });
        let groups = state.groups().filter(|group| group.cluster == cluster);
        Some(Simulator {
            outline: PlannerInput::of_all_groups(state, cluster, spread, now)?,
            spread,
            brokers: state.brokers(cluster).cloned().collect(),
            classes: classes.collect(),
            options: groups
                .map(|group| state.options(group.id).clone())
                .collect(),
        })
    }

    /// Predicts the scheduler's response to `events` and the resulting counts.
    ///
    /// # Errors
    /// When an event names an unknown broker or label, or has an invalid weight.
    pub fn run(&self, events: &[WhatIf]) -> Result<Forecast, Rejection> {
        let invalid = |invalid: planner::Invalid| Rejection::Invalid(invalid.to_string());
        let before = self.after_events(
            &self.outline,
            (&GroupOptions::default(), self.spread),
            events,
        )?;
        before.check().map_err(invalid)?;
        let mut plan = Solution::default();
        for (options, domain, input) in &self.classes {
            let problem = self.after_events(input, (options, *domain), events)?;
            let mut part = planner::plan(&problem).map_err(invalid)?;
            let index = |at: u32| {
                self.outline
                    .shards
                    .partition_point(|it| *it < input.shards[at as usize]) as u32
            };
            part.moves
                .iter_mut()
                .for_each(|it| it.shard = index(it.shard));
            part.blocked
                .iter_mut()
                .for_each(|it| it.example = index(it.example));
            plan.lower_bound += part.lower_bound * u64::from(!options.is_assignment());
            plan.moves.extend(part.moves);
            plan.blocked.extend(part.blocked);
        }
        plan.moves = leaders::as_applied(
            &before,
            &self.brokers_after(events),
            &self.options,
            &plan.moves,
        );
        let after = plan
            .apply(&before)
            .map_err(|stale| Rejection::Invalid(stale.to_string()))?;
        (plan.before, plan.after) = (planner::score_of(&before), planner::score_of(&after));
        // A shard gets another owner without a copy.
        for step in &mut plan.moves {
            if let Change::Replica {
                from, to: Some(to), ..
            } = step.change
                && self.options[before.shards.get(step.shard as usize).group as usize]
                    .is_assignment()
            {
                step.change = Change::Leader { from, to };
            }
        }
        let loads = planner::loads(&after);
        Ok(Forecast {
            failover_load: self.failover_load(&after, &loads),
            loads,
            plan,
        })
    }

    fn brokers_after(&self, events: &[WhatIf]) -> Vec<Broker> {
        let mut brokers = self.brokers.clone();
        for event in events {
            if let WhatIf::AddNode { label, weight } = event {
                brokers.push(added_broker(
                    brokers.len(),
                    domain_labels(self.spread, label),
                    *weight,
                ));
            }
            remove_lost(event, self.spread, &mut brokers);
        }
        brokers
    }

    /// The problem of a class after `events`.
    fn after_events(
        &self,
        input: &PlannerInput,
        (options, domain): (&GroupOptions, Domain),
        events: &[WhatIf],
    ) -> Result<Problem, Rejection> {
        let mut problem = input.problem.clone();
        // The label of each broker in the terms of the events, and the number of each domain of this class.
        let mut labels: Vec<Option<&str>> = self
            .brokers
            .iter()
            .map(|it| it.domain(self.spread))
            .collect();
        let domains = self.brokers.iter().map(|it| FailureDomain::of(it, domain));
        let mut racks: BTreeMap<_, _> = domains
            .zip(problem.nodes.iter().map(|it| it.rack))
            .collect();
        for event in events {
            let happened: Vec<Event> = match event {
                WhatIf::LoseNode(id) => {
                    let at = input.nodes.binary_search(id);
                    vec![Event::LoseNode(
                        at.map_err(|_| Rejection::Unknown(Missing::Broker(*id)))? as u32,
                    )]
                }
                WhatIf::LoseDomain(label) if !labels.contains(&Some(label)) => {
                    return Err(unknown_domain(self.spread, label));
                }
                WhatIf::LoseDomain(label) => {
                    let lost = (0..).zip(&labels).filter(|(_, it)| **it == Some(label));
                    lost.map(|(at, _)| Event::LoseNode(at)).collect()
                }
                WhatIf::AddNode { label, weight } => {
                    let named = Some(label.as_str()).filter(|it| !it.is_empty());
                    let next = problem
                        .nodes
                        .iter()
                        .map(|it| it.rack + 1)
                        .max()
                        .unwrap_or(0);
                    let known = named
                        .filter(|_| domain == self.spread)
                        .map(FailureDomain::Named);
                    let rack = known.map_or(next, |it| *racks.entry(it).or_insert(next));
                    let mut node = planner::BrokerInput::new(*weight, rack);
                    let broker =
                        added_broker(labels.len(), domain_labels(self.spread, label), *weight);
                    mask(
                        &mut node,
                        &Candidate::new(&broker, &options.rules),
                        options,
                        true,
                    );
                    labels.push(named);
                    vec![Event::AddNode(node)]
                }
            };
            for event in happened {
                problem
                    .happen(event)
                    .map_err(|it| Rejection::Invalid(it.to_string()))?;
            }
        }
        // The shard of a lost owner needs no source to copy from, so it moves like that of a draining one.
        for node in problem
            .nodes
            .iter_mut()
            .filter(|_| input.mode == GroupMode::Assignment)
        {
            (node.leaves, node.live) = (node.leaves || !node.live, true);
        }
        Ok(problem)
    }

    /// Like [`planner::failover_load`], except that any broker can take over an assignment shard.
    fn failover_load(
        &self,
        problem: &Problem,
        loads: &[planner::ForecastCounts],
    ) -> planner::FailoverLoad {
        let weights = problem
            .nodes
            .iter()
            .map(|it| if it.live { it.weight } else { 0 });
        let mut losses = FailoverSimulator::new(weights.zip(loads.iter().map(|it| it.leaders)));
        for shard in problem.shards.iter() {
            if self.options[shard.group as usize].is_assignment() {
                losses.count(shard.leader, 0..problem.nodes.len() as u32);
            } else {
                let complete = shard.replicas.iter().filter(|replica| replica.in_sync);
                losses.count(shard.leader, complete.map(|replica| replica.node));
            }
        }
        losses.worst()
    }
}

/// Labels that have only `label`, for one kind of failure domain.
pub(crate) fn domain_labels(domain: Domain, label: &str) -> Labels {
    let mut labels = Labels::default();
    *match domain {
        Domain::Host => &mut labels.host,
        Domain::Rack => &mut labels.rack,
        Domain::Zone => &mut labels.zone,
    } = label.to_owned();
    labels
}
