//! Carries out the remedy of blocked work as an administrator would, from its text alone.

use super::events::add_broker_with;
use crate::tests::fleet::{Fleet, Process};
use placement_model::entity::*;
use placement_model::unlogged::intents::{Intent, IntentState};
use placement_model::{Command, GroupChange};

/// Time for a remedy to show in the reports and in the status.
const EFFECT_SECONDS: u64 = 60;
/// One remedy can reveal the next obstacle.
const ROUNDS: usize = 4;

/// After its remedy, work is no longer blocked for the same reason.
pub(super) fn check(fleet: &mut Fleet) -> Result<(), String> {
    for _ in 0..ROUNDS {
        let mut intents = fleet.intents().into_iter();
        let Some(blocked) = intents.find(|intent| intent.state == IntentState::Blocked) else {
            break;
        };
        carry_out(fleet, &blocked)?;
        fleet.run(EFFECT_SECONDS);
        ensure!(
            !fleet.intents().contains(&blocked),
            "a remedy does not help: {blocked:?}"
        );
    }
    Ok(())
}

/// Follows the first of the alternatives.
fn carry_out(fleet: &mut Fleet, intent: &Intent) -> Result<(), String> {
    let remedy = intent.remedy.as_deref().unwrap_or_default();
    let step = remedy.split([',', ';']).next().unwrap_or_default();
    let number = step.split(' ').find_map(|word| word.parse().ok());
    let named = number.map(BrokerId).or(intent.node);
    let brokers = named.map_or(Vec::from_iter(fleet.machines.keys().copied()), |node| {
        vec![node]
    });
    let says = |words| step.starts_with(words);
    if says("add a broker") || says("provide enough serving brokers") {
        // A group has up to three replicas.
        let count = if says("add") { 1 } else { 3 };
        (0..count).for_each(|_| add_ample_broker(fleet));
    } else if says("change the group's rules") {
        for group in Vec::from_iter(fleet.state.groups().map(|group| group.id)) {
            let change = GroupChange::of_rules(group, Rules::default());
            fleet.apply(Command::UpdateGroup(change));
        }
    } else if says("set the group's --strictness to preferred") {
        for group in Vec::from_iter(fleet.state.groups().cloned()) {
            let policy = Policy {
                strictness: Strictness::Preferred,
                ..group.policy
            };
            fleet.apply(Command::UpdateGroup(GroupChange {
                group: group.id,
                policy: Some(policy),
                ..GroupChange::default()
            }));
        }
    } else if says("start the brokers that are down") {
        for machine in fleet.machines.values_mut() {
            if machine.process == Process::Dead {
                machine.process = Process::Starting;
            }
        }
    } else if says("fix the load reports of the") {
        for machine in fleet.machines.values_mut() {
            (machine.sends_reports, machine.unmeasured) = (true, None);
        }
    } else if !says("wait for") {
        return brokers
            .into_iter()
            .try_for_each(|node| mend(fleet, node, step));
    }
    Ok(())
}

fn mend(fleet: &mut Fleet, node: BrokerId, step: &str) -> Result<(), String> {
    let says = |words| step.starts_with(words);
    let machine = fleet.machine(node);
    if says("start") {
        machine.process = Process::Starting;
    } else if says("free disk space") {
        machine.other_disk = 0;
        machine.capacity.disk *= 4;
    } else if says("free memory") {
        machine.other_memory = 0;
        machine.capacity.memory *= 4;
    } else if says("fix the load reports") {
        (machine.sends_reports, machine.unmeasured) = (true, None);
    } else if says("undrain") {
        fleet.drain(node, false);
    } else if says("see the log")
        || says("fix broker")
        || step.contains("is suspect")
        || says("check")
    {
        fleet.broken.retain(|(_, broker)| *broker != node);
        let node = fleet.session(node).node;
        fleet.apply(Command::Cordon { node, on: false });
    } else {
        return Err(format!("a remedy that cannot be carried out: {step:?}"));
    }
    Ok(())
}

/// A large broker in a rack of its own, which all rules allow.
fn add_ample_broker(fleet: &mut Fleet) {
    let rack = format!("new{}", fleet.machines.len());
    let node = add_broker_with(fleet, (16, 4), "ssd", Some(&rack));
    fleet.machine(node).capacity.memory *= 16;
}
