//! Decides, sample by sample, when a cluster is rebalanced by load.

use super::footprint::Footprints;
use super::layout::Layout;
use super::reports::Reports;
use super::smoothing::{ReportCursors, Smoother};
use super::snapshot::Snapshot;
use mutants::mutant;
use placement_model::Command;
use placement_model::entity::{BrokerId, Millis};
use std::collections::BTreeMap;

/// Consecutive samples in which a cluster must be unbalanced before it gets a plan.
const UNBALANCED_SAMPLES: u32 = 3;
/// Consecutive unbalanced samples after which a running plan is replaced.
const REPLAN_SAMPLES: u32 = 6;

/// The load balancer of one cluster, for one term of the Raft leader.
#[derive(Debug, Default)]
pub struct Balancer {
    smoother: Smoother,
    footprints: Footprints,
    /// See [`Snapshot::full_memories`].
    full_memories: BTreeMap<BrokerId, Millis>,
    /// The time of the first sample and of the last.
    sampled: Option<(Millis, Millis)>,
    /// Consecutive samples in which the cluster was unbalanced.
    unbalanced: u32,
    /// Samples since the counts were last looked at.
    since_counts: u32,
}

impl Balancer {
    /// Adds the reports to the smoothed load. Call it once per report interval; `now` is on the clock of the reports.
    pub fn sample(&mut self, layout: Layout, reports: &Reports, now: Millis) -> Snapshot {
        self.sampled = Some((self.sampled.map_or(now, |(first, _)| first.min(now)), now));
        self.smoother.sample(&layout, reports, now);
        self.footprints
            .sample(&layout, ReportCursors::new(&layout, reports, now), now);
        let snapshot = self.snapshot(layout, reports, now);
        self.full_memories.clone_from(&snapshot.full_memories);
        snapshot
    }

    /// Combines a layout with the load as of the last sample.
    pub fn snapshot(&self, layout: Layout, reports: &Reports, now: Millis) -> Snapshot {
        let (mut loads, mut measured) = self.smoother.loads(&layout);
        self.footprints.fill_in(&layout, &mut loads);
        self.footprints.mark_new(&layout, &mut measured);
        let tenure = self.sampled.map_or(0, |(first, last)| last - first);
        let mut snapshot = Snapshot::new(layout, (loads, measured), reports, (now, tenure));
        snapshot.find_full_memories(&self.full_memories);
        snapshot
    }

    /// The commands to propose after a sample. Planning takes up to a second for 100,000 shards.
    pub fn decide(&mut self, snapshot: &Snapshot) -> Vec<Command> {
        let mut commands = snapshot.watermark_changes();
        // A crossing changes the layout, so a plan made now would be rejected.
        if commands.is_empty() {
            commands.extend(self.rebalance(snapshot));
        }
        if snapshot.capacity.memory > 0 && !snapshot.layout.load.has_memory {
            commands.push(Command::NoteMemory(snapshot.layout.cluster));
        }
        commands
    }

    fn rebalance(&mut self, snapshot: &Snapshot) -> Option<Command> {
        let layout = &snapshot.layout;
        let streak = std::mem::take(&mut self.unbalanced) + 1;
        if !layout.load.settings.enabled || snapshot.waiting().is_some() {
            return None;
        }
        if !layout.load.by_load {
            self.unbalanced = if snapshot.is_loaded() { streak } else { 0 };
            let starts = self.unbalanced >= UNBALANCED_SAMPLES;
            return starts.then_some(Command::StartLoadBalancing(layout.cluster));
        }
        self.unbalanced = if snapshot.is_unbalanced() { streak } else { 0 };
        let balances = if layout.has_active_plan {
            self.unbalanced >= REPLAN_SAMPLES
        } else {
            self.unbalanced >= UNBALANCED_SAMPLES
        };
        let is_paused =
            mutant!(WaitsForAbsentBroker) && layout.nodes.iter().any(|it| !it.may_follow());
        if !layout.may_rebalance || is_paused || layout.has_active_plan && !balances {
            return None;
        }
        // Load comes first: a shard that has moved for the counts would have to wait out its cooldown.
        self.since_counts = (self.since_counts + 1) % UNBALANCED_SAMPLES;
        let is_due = balances || self.unbalanced == 0 && self.since_counts == 0;
        let counts = is_due && !layout.has_active_plan;
        if balances {
            self.unbalanced = 0;
        }
        let plan = snapshot.automatic_plan(balances, counts)?;
        Some(Command::StoreLoadPlan(Box::new(plan)))
    }
}
