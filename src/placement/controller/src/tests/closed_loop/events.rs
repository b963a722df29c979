//! Draws a fleet, and what happens to it.

use crate::tests::fleet::{Fleet, Process, log_load, zipf};
use crate::tests::load::CAPACITY;
use placement_model::entity::*;
use placement_model::{Command, GroupChange};

const BROKERS_MAX: usize = 10;

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Event {
    Dies(BrokerId),
    /// A new process starts, whether or not the old one had died.
    Restarts(BrokerId),
    Drains(BrokerId, bool),
    Joins,
    CenterElects,
    Reports(BrokerId, bool),
    AllReport(bool),
    ReportsTake(BrokerId, Millis),
    StopsMeasuring(BrokerId, Resource),
    /// Other data fills its disk to this percentage, which may exceed the capacity.
    DiskFills(BrokerId, u64),
    /// Other data fills its memory to this percentage.
    MemoryFills(BrokerId, u64),
    /// The traffic goes to other shards, and takes this percentage of the fleet's network.
    LoadShifts(u64),
    /// A shard grows by half.
    Grows(ShardId),
    RulesChange(GroupId, Rules),
    /// One of its disks fails, with up to three replicas that it does not lead.
    DiskFails(BrokerId),
    /// From now on, temporary groups come and go.
    ChurnBegins,
}

pub(super) fn draw_fleet(seed: u64) -> Fleet {
    let mut fleet = Fleet::new(seed);
    fleet.balances_counts = true;
    fleet.check = crate::tests::invariants::asserting();
    fleet.noise_percent = pick(&mut fleet, &[0, 0, 5]);
    fleet.saturates = pick(&mut fleet, &[false, true]);
    fleet.copy_seconds = pick(&mut fleet, &[1, 3, 12]);
    // Shorter than the defaults, so that they run out within a simulation.
    fleet.change_limits(|limits| limits.replace_after = 90_000);
    let enabled = fleet.random.below(8) > 0;
    fleet.change_settings(LoadSettingsChange {
        enabled: Some(enabled),
        cooldown_ms: Some(120_000),
        ..LoadSettingsChange::default()
    });
    (0..4 + fleet.random.below(5)).for_each(|_| add_broker(&mut fleet));
    for number in 0..2 + fleet.random.below(3) {
        add_group(&mut fleet, number == 0);
    }
    let fullest = fleet.utilization().values().map(|it| it.disk).max();
    let wanted = pick(&mut fleet, &[50, 300, 600, 780]);
    for load in fleet.loads.values_mut() {
        let size = load.leader.disk * wanted / (fullest.unwrap_or(0) + 1);
        (load.leader.disk, load.follower.disk) = (size, size);
    }
    let percent = pick(&mut fleet, &[3, 15, 30, 45]);
    shift_load(&mut fleet, percent);
    fleet
}

pub(super) fn pick<T: Clone>(fleet: &mut Fleet, choices: &[T]) -> T {
    choices[fleet.random.below(choices.len() as u64) as usize].clone()
}

fn add_broker(fleet: &mut Fleet) {
    let sizes = (pick(fleet, &[1, 1, 2, 4]), pick(fleet, &[1, 1, 2, 4]));
    let tier = pick(fleet, &["ssd", "ssd", "hdd"]);
    let rack = pick(fleet, &[None, None, None, Some("a"), Some("d")]);
    add_broker_with(fleet, sizes, tier, rack);
}

/// Its disk and its network are multiples of the smallest.
pub(super) fn add_broker_with(
    fleet: &mut Fleet,
    (disk, network): (u64, u64),
    tier: &str,
    rack: Option<&str>,
) -> BrokerId {
    let capacity = Resources {
        disk: CAPACITY.disk * disk,
        ..Resources::from_fn(|resource| CAPACITY[resource] * network)
    };
    let node = fleet.add_broker_with(capacity, |registration| {
        let labels = &mut registration.labels;
        labels.others.insert("tier".to_owned(), tier.to_owned());
        labels.rack = rack.unwrap_or(&labels.rack).to_owned();
    });
    if fleet.has_memory() {
        super::memory::equip(fleet, node.node);
    }
    // Reports and samples are not in step.
    fleet.machine(node.node).delay_ms = fleet.random.below(5) * 1_000;
    node.node
}

fn draw_rules(fleet: &mut Fleet) -> Rules {
    let mut rules = Rules::default();
    match fleet.random.below(6) {
        0 => rules.require.push("tier=ssd".to_owned()),
        1 => rules.forbid.push("rack=c".to_owned()),
        2 => rules.leader_zones = vec!["a".to_owned(), "b".to_owned()],
        _ => {}
    }
    rules
}

fn add_group(fleet: &mut Fleet, is_plain: bool) {
    let mut options = GroupOptions::default();
    if !is_plain {
        options.rules = draw_rules(fleet);
        options.mode = pick(fleet, &[GroupMode::Replicated, GroupMode::Assignment]);
    }
    let replicas = match options.mode {
        GroupMode::Replicated => pick(fleet, &[2, 3, 3]),
        GroupMode::Assignment => 1,
    };
    let policy = Policy {
        replicas,
        min_isr: replicas.div_ceil(2),
        strictness: pick(fleet, &[Strictness::Preferred, Strictness::Strict]),
        ..Policy::default()
    };
    let size_max = if replicas == 1 { 0 } else { CAPACITY.disk / 10 };
    let shards = 0..6 + fleet.random.below(14);
    let loads = shards.map(|_| log_load(0, size_max / (1 + fleet.random.below(12))));
    let loads: Vec<ShardLoad> = loads.collect();
    // The brokers that were drawn may not suffice for this policy.
    let created = fleet.create_group(policy.clone(), options.clone(), None, &loads);
    if created.is_err() && is_plain {
        fleet.add_group(options, &loads);
    }
}

fn shift_load(fleet: &mut Fleet, percent: u64) {
    let exponent = pick(fleet, &[0.0, 0.5, 1.0]);
    let mut shares = zipf(fleet.loads.len(), exponent);
    fleet.random.shuffle(&mut shares);
    let capacity: u64 = fleet.machines.values().map(|it| it.capacity.bytes_in).sum();
    let total = (capacity * percent / 100 / 3) as f64;
    for (load, share) in fleet.loads.values_mut().zip(shares) {
        let log = log_load((share * total) as u64, load.leader.disk);
        let kept = |load: Resources| {
            load.only(|resource| matches!(resource, Resource::Cpu | Resource::Memory))
        };
        load.leader = log.leader + kept(load.leader);
        load.follower = log.follower + kept(load.follower);
    }
}

fn draw_event(fleet: &mut Fleet) -> Event {
    let node = BrokerId(1 + fleet.random.below(fleet.machines.len() as u64) as u32);
    let shards: Vec<ShardId> = fleet.loads.keys().copied().collect();
    let shard = pick(fleet, &shards);
    let mut machines = fleet.machines.iter();
    let dead = machines.find_map(|(node, it)| (it.process == Process::Dead).then_some(*node));
    match fleet.random.below(if fleet.has_memory() { 33 } else { 27 }) {
        0..=2 => Event::Dies(node),
        3..=4 => Event::Restarts(dead.unwrap_or(node)),
        5..=7 => Event::Drains(node, !fleet.broker(node).draining),
        8..=9 if fleet.machines.len() < BROKERS_MAX => Event::Joins,
        8..=12 => Event::CenterElects,
        13 => Event::Reports(node, !fleet.machines[&node].sends_reports),
        14 => Event::AllReport(!fleet.machines[&node].sends_reports),
        15 => Event::ReportsTake(node, 6_000 + fleet.random.below(6) * 1_000),
        16 => {
            let capacity = fleet.machines[&node].capacity;
            let measured: Vec<Resource> = Resource::ALL
                .into_iter()
                .filter(|resource| capacity[*resource] > 0)
                .collect();
            Event::StopsMeasuring(node, pick(fleet, &measured))
        }
        17..=19 => Event::DiskFills(node, pick(fleet, &[0, 60, 76, 84, 93, 104])),
        20..=21 => Event::LoadShifts(pick(fleet, &[2, 20, 40, 60])),
        22 => Event::Grows(shard),
        23 => Event::RulesChange(shard.group, draw_rules(fleet)),
        24 => Event::DiskFails(node),
        25..=26 => Event::ChurnBegins,
        _ => Event::MemoryFills(node, pick(fleet, &[0, 70, 78, 84, 95])),
    }
}

/// Draws an event and lets it happen.
pub(super) fn happen(fleet: &mut Fleet) -> Event {
    let event = draw_event(fleet);
    match event.clone() {
        Event::Dies(node) => fleet.machine(node).process = Process::Dead,
        Event::Restarts(node) => fleet.machine(node).process = Process::Starting,
        Event::Drains(node, on) => fleet.drain(node, on),
        Event::Joins => add_broker(fleet),
        Event::ChurnBegins => fleet.churns = true,
        Event::DiskFails(node) => {
            let follows = |id: &ShardId| {
                fleet.state.shard(*id).is_some_and(|shard| {
                    shard.is_complete_on(node)
                        && !shard.is_led_by(node)
                        && shard.isr().filter(|member| fleet.serves(*member)).count() >= 3
                })
            };
            let hit = Vec::from_iter(fleet.loads.keys().copied().filter(follows).take(3));
            fleet.broken.extend(hit.into_iter().map(|id| (id, node)));
        }
        Event::CenterElects => fleet.elect_new_center_leader(),
        Event::Reports(node, on) => fleet.machine(node).sends_reports = on,
        Event::AllReport(on) => (fleet.machines.values_mut()).for_each(|it| it.sends_reports = on),
        Event::ReportsTake(node, time) => fleet.machine(node).delay_ms = time,
        Event::StopsMeasuring(node, resource) => fleet.machine(node).unmeasured = Some(resource),
        Event::DiskFills(node, percent) => {
            fleet.machine(node).other_disk = 0;
            let wanted = fleet.machines[&node].capacity.disk * percent / 100;
            fleet.machine(node).other_disk = wanted.saturating_sub(fleet.disk_when_copied(node));
        }
        Event::MemoryFills(node, percent) => {
            fleet.machine(node).other_memory = 0;
            let wanted = fleet.machines[&node].capacity.memory * percent / 100;
            fleet.machine(node).other_memory = wanted.saturating_sub(fleet.memory_when_grown(node));
        }
        Event::LoadShifts(percent) => shift_load(fleet, percent),
        Event::Grows(shard) => {
            let load = fleet.loads.get_mut(&shard).expect("a shard");
            let size = load.leader.disk * 3 / 2;
            (load.leader.disk, load.follower.disk) = (size, size);
        }
        Event::RulesChange(group, rules) => {
            drop(fleet.apply(Command::UpdateGroup(GroupChange::of_rules(group, rules))))
        }
    }
    event
}
