//! What must hold while events happen, and after they have stopped.

use super::QUIET_SECONDS;
use super::events::Event;
use super::search::{fair_share, greedy_peaks};
use crate::tests::fleet::{CLUSTER, Fleet, Process};
use placement_model::entity::*;
use placement_model::unlogged::intents::{Intent, IntentKind, IntentState};
use std::collections::BTreeMap;

/// The center may act on old figures for this long: the slowest report, three intervals, and the next sample.
pub(super) const NEWS_MS: Millis = 35_000;
/// How far the peak may stay above that of the greedy search, in percent of it. The center tolerates 10 %.
const GAP_PERCENT: u64 = 20;
/// Most plans that noise may cause in the quiet time.
const NOISE_PLANS_MAX: usize = 4;
/// Up to this peak, in thousandths, the center does not balance load.
const IDLE_PERMILLE: u64 = 110;

#[derive(Default)]
pub(super) struct Observer {
    /// The newest operator and the number of moves that were checked.
    checked: (u64, usize),
    last_event: Millis,
    /// When a disk last changed without a move.
    disk_changed: Millis,
    /// When the center last lacked the figures of a broker.
    blind: Millis,
    /// When a broker last sent no reports.
    silent: Millis,
    /// When something last moved or was copied.
    active: Millis,
    /// Since when each intent has been progressing.
    progressing: Vec<(IntentKind, u64, Millis)>,
}

impl Observer {
    pub(super) fn note(&mut self, fleet: &Fleet, event: &Event) {
        self.last_event = fleet.now;
        match event {
            Event::DiskFills(..) | Event::Grows(_) => self.disk_changed = fleet.now,
            Event::CenterElects => self.blind = fleet.now,
            _ => {}
        }
    }

    pub(super) fn check_second(&mut self, fleet: &Fleet) -> Result<(), String> {
        if fleet
            .machines
            .values()
            .any(|machine| !machine.sends_reports)
        {
            self.silent = fleet.now;
        }
        let mut machines = fleet.machines.values();
        if machines.any(|it| !it.sends_reports || it.unmeasured == Some(Resource::Disk)) {
            self.blind = fleet.now;
        }
        if fleet.state.running().next().is_some() || fleet.moved.len() > self.checked.1 {
            self.active = fleet.now;
        }
        self.check_disks(fleet)?;
        if fleet.now.is_multiple_of(10_000) {
            self.check_progress(fleet)?;
        }
        let is_calm = fleet.now > self.last_event.max(self.active) + 90_000;
        if is_calm && fleet.now.is_multiple_of(30_000) {
            check_bound(fleet, fleet.peak())
        } else {
            Ok(())
        }
    }

    /// No copy starts that would end above the low watermark, and none ends above the high one.
    fn check_disks(&mut self, fleet: &Fleet) -> Result<(), String> {
        let newest = fleet.state.operators().next_back().map_or(0, |it| it.id.0);
        let (operator, moves) = std::mem::replace(&mut self.checked, (newest, fleet.moved.len()));
        if fleet.now < self.disk_changed + NEWS_MS {
            return Ok(());
        }
        let is_blind = fleet.now < self.blind + NEWS_MS;
        let permille = |to| fleet.disk_when_copied(to) * 1_000 / fleet.machines[&to].capacity.disk;
        for started in fleet
            .state
            .operators()
            .rev()
            .take_while(|it| it.id.0 > operator)
        {
            let Some(to) = started.to else { continue };
            let copies = fleet.state.shard(started.shard).map(|it| it.isr().count());
            let is_at_risk = started.kind == Kind::Repair && copies == Some(1);
            // The two cases in which the manual allows a copy without figures.
            let is_excused = is_at_risk || !fleet.state.is_balanced_by_load(CLUSTER);

            let is_unknown =
                fleet.now < self.silent + NEWS_MS || fleet.machines[&to].unmeasured.is_some();
            ensure!(
                permille(to) <= 800 || is_excused && is_unknown,
                "a move takes a disk over the watermark, to {}: {started:?}",
                permille(to)
            );
        }
        for done in fleet.moved[moves..].iter().filter(|it| it.copied.is_some()) {
            let disk = fleet.utilization().get(&done.to).map(|it| it.disk);
            ensure!(
                disk <= Some(900) || is_blind,
                "a copy ended over the high watermark: {done:?}"
            );
        }
        Ok(())
    }

    /// Work says that it is progressing for at most a minute in which nothing moves.
    fn check_progress(&mut self, fleet: &Fleet) -> Result<(), String> {
        let before = std::mem::take(&mut self.progressing);
        for intent in fleet.intents() {
            if intent.state != IntentState::Progressing {
                continue;
            }
            let known = before
                .iter()
                .find(|it| (it.0, it.1) == (intent.kind, intent.id));
            let since = known.map_or(fleet.now, |it| it.2);
            self.progressing.push((intent.kind, intent.id, since));
            ensure!(
                fleet.now <= since.max(self.active) + 60_000,
                "progressing without progress: {intent:?}"
            );
        }
        Ok(())
    }
}

fn check_bound(fleet: &Fleet, reached: u64) -> Result<(), String> {
    let sample = fleet.core.last_sample(CLUSTER);
    let bound = sample.map_or(0, |it| it.summary.lower_bound_permille);
    // Rates are averages of noisy reports, and follow a change with a delay.
    ensure!(
        bound <= reached * (102 + fleet.noise_percent) / 100 + 1,
        "the lower bound of {bound} is above a peak of {reached}"
    );
    Ok(())
}

/// `stopped` is when the events stopped.
pub(super) fn check_settled(fleet: &Fleet, stopped: Millis) -> Result<(), String> {
    let late = (fleet.moved.iter()).find(|it| it.time + QUIET_SECONDS * 1_000 > fleet.now);
    // With noise, a gain near the tolerance can cross it at any time.
    let plans = fleet
        .state
        .plans()
        .filter(|it| it.created + QUIET_SECONDS * 1_000 > fleet.now);
    let is_noise = fleet.noise_percent > 0 && plans.count() <= NOISE_PLANS_MAX;
    ensure!(late.is_none() || is_noise, "it has not settled: {late:?}");
    let mut repeats: BTreeMap<_, u32> = BTreeMap::new();
    // The last event may show in the reports only after the center has acted on an earlier one.
    for moved in fleet.moved.iter().filter(|it| it.time > stopped + NEWS_MS) {
        let count = repeats.entry((moved.shard, moved.from, moved.to, moved.copied));
        let count = count.and_modify(|count| *count += 1).or_insert(1);
        ensure!(*count <= 2, "back and forth: {moved:?}");
    }
    for intent in fleet.intents() {
        let is_noise = is_noise && intent.kind == IntentKind::Rebalance;
        ensure!(
            intent.state != IntentState::Progressing || is_noise,
            "unfinished: {intent:?}"
        );
        if intent.state == IntentState::Blocked {
            let failed_disk = intent
                .node
                .filter(|node| intent.kind == IntentKind::Repair && fleet.serves(*node));
            check_impossible(fleet, &intent, |id| {
                failed_disk.is_none_or(|node| fleet.broken.contains(&(id, node)))
            })?;
            check_reason(fleet, &intent)?;
        }
    }
    for (id, node) in fleet.broken.iter().filter(|(_, node)| fleet.serves(*node)) {
        let mut repair = Intent::new(
            IntentKind::Repair,
            0,
            format!("replace the failed replica of {id}"),
            1,
        );
        repair.node = Some(*node);
        check_impossible(fleet, &repair, |shard| shard == *id)?;
    }
    let (peak, reached) = greedy_peaks(fleet);
    // What clients would send is unknown while they are slowed down.
    if fleet.state.is_balanced_by_load(CLUSTER) && !(fleet.saturates && reached > 900) {
        ensure!(
            peak <= IDLE_PERMILLE.max(reached.max(fair_share(fleet)) * (100 + GAP_PERCENT) / 100),
            "the peak stays at {peak}, but a greedy search reaches {reached}"
        );
    }
    let is_known = |node| fleet.is_open(node) || fleet.machines[&node].process == Process::Dead;
    if fleet.machines.keys().copied().all(is_known) {
        check_bound(fleet, reached)
    } else {
        Ok(())
    }
}

/// No replica that blocked work has to move could go anywhere.
fn check_impossible(
    fleet: &Fleet,
    intent: &Intent,
    concerns: impl Fn(ShardId) -> bool,
) -> Result<(), String> {
    for (id, load) in fleet.loads.iter().filter(|(id, _)| concerns(**id)) {
        let (shard, options) = (fleet.state.shard(*id), fleet.state.options(id.group));
        let (shard, group) = shard.zip(fleet.state.group(id.group)).expect("a shard");
        let is_allowed = |node| options.rules.allows(&fleet.broker(node).labels);
        let replicas: Vec<BrokerId> = shard.replicas().collect();
        let from = replicas.iter().copied().find(|node| match intent.kind {
            IntentKind::Rules => u64::from(id.group.0) == intent.id && !is_allowed(*node),
            _ => intent.node == Some(*node),
        });
        let is_known = shard.isr().any(|it| fleet.machines[&it].sends_reports);
        let Some(from) = from.filter(|_| is_known || options.is_assignment()) else {
            continue;
        };
        let is_relief = intent.kind == IntentKind::Disk;
        if is_relief && !(load.leader.disk > 0 && fleet.is_open(from)) {
            continue;
        }
        let may_crowd = group.policy.strictness == Strictness::Preferred;
        let targets = fleet.machines.keys().copied();
        let mut targets = targets.filter(|to| {
            fleet.is_open(*to) && !fleet.broken.contains(&(*id, *to)) && !replicas.contains(to)
        });
        let target = targets.find(|to| {
            let may_copy = fleet.has_room(*to, fleet.disk_when_copied(*to) + load.leader.disk)
                && (may_crowd || fleet.keeps_spread(*id, &replicas, (from, *to)));
            is_allowed(*to)
                && fleet.has_memory_for(*to, fleet.memory_when_grown(*to) + load.leader.memory)
                && (may_copy || options.is_assignment())
        });
        ensure!(
            target.is_none(),
            "possible work is blocked: {target:?} could take {id}: {intent:?}"
        );
    }
    Ok(())
}

/// What the reason says about each broker is true.
fn check_reason(fleet: &Fleet, intent: &Intent) -> Result<(), String> {
    let reason = intent.reason.as_deref().unwrap_or_default();
    ensure!(!reason.is_empty(), "blocked without a reason: {intent:?}");
    let names = |id: &ShardId| reason.contains(&format!("shard g{id}:"));
    let named = fleet.loads.iter().find(|(id, _)| names(id));
    let size = named.map_or(0, |(_, load)| load.leader.disk);
    for (node, machine) in &fleet.machines {
        let has_room = fleet.has_room(*node, fleet.disk_when_copied(*node) + size);
        let memory = named.map_or(0, |(_, load)| load.leader.memory);
        let has_memory = fleet.has_memory_for(*node, fleet.memory_when_grown(*node) + memory);
        let claims = [
            ("is not serving", !fleet.serves(*node)),
            ("is being drained", fleet.broker(*node).draining),
            (
                "has no room below the low disk",
                !has_room || !fleet.is_open(*node),
            ),
            (
                "has no room below the low memory",
                !has_memory || !fleet.is_open(*node),
            ),
            ("sends no load reports", !machine.sends_reports),
            ("reports no disk", machine.unmeasured.is_some()),
            ("waits for the first load reports", false),
        ];
        for (claim, is_true) in claims {
            let is_made = reason.contains(&format!("broker {node}: {claim}"));
            ensure!(is_true || !is_made, "a false reason: {intent:?}");
        }
    }
    Ok(())
}
