//! What `simulate` predicts for the loss of a broker, compared with the rules of an election and with the real loss.

use super::fleet::{CLUSTER, Fleet, Process};
use super::load::{CAPACITY, FIRST};
use placement_model::entity::*;
use placement_model::unlogged::what_if::WhatIf;
use placement_model::*;
use scheduler::*;
use std::collections::BTreeMap;

const SEEDS: u64 = 60;
const SHARDS_PER_GROUP: usize = 12;
const LOSS: [WhatIf; 1] = [WhatIf::LoseNode(FIRST)];
/// The only broker with a leader cap.
const CAPPED: BrokerId = BrokerId(2);
/// No broker states a capacity for it. Each leader uses one bit of it, so a predicted load tells who leads what.
const MARKER: Resource = Resource::BytesOut;
/// How far a predicted peak may be from the real one. The center tolerates 10 %, and a shard is about as large.
const GAP_PERCENT: u64 = 20;

type Leaders = BTreeMap<ShardId, BrokerId>;

/// Brokers in three zones, with a plain group, one with preferred zones and an assignment group.
fn draw_fleet(seed: u64, by_load: bool) -> Fleet {
    let mut fleet = Fleet::new(seed);
    fleet.balances_counts = true;
    fleet.change_limits(|limits| limits.replace_after = 10_000);
    fleet.change_settings(LoadSettingsChange {
        enabled: Some(by_load),
        cooldown_ms: Some(0),
        ..LoadSettingsChange::default()
    });
    let cap = 2 + fleet.random.below(6) as u32;
    for _ in 0..5 + fleet.random.below(3) {
        let key = fleet.add_broker_with(CAPACITY, |broker| {
            broker.caps.leaders = (broker.node.node == CAPPED).then_some(cap);
        });
        fleet.machine(key.node).unmeasured = Some(MARKER);
    }
    let mut groups = vec![GroupOptions::default(); 3];
    groups[1].rules.leader_zones = vec!["a".to_owned(), "c".to_owned()];
    groups[2].mode = GroupMode::Assignment;
    for options in groups {
        fleet.add_group(options, &[ShardLoad::default(); SHARDS_PER_GROUP]);
    }
    for (bit, load) in fleet.loads.values_mut().enumerate() {
        load.leader[MARKER] = 1 << bit;
        load.leader[Resource::Requests] = 2_000 + fleet.random.below(5_000);
    }
    fleet.run(60);
    for id in fleet.loads.keys().copied().collect::<Vec<_>>() {
        let shard = fleet.state.shard(id).expect("a shard").clone();
        let follower = shard
            .isr()
            .filter(|broker| *broker != FIRST)
            .nth(fleet.random.below(4) as usize);
        let Some(follower) = follower.filter(|_| shard.is_led_by(FIRST)) else {
            continue;
        };
        let isr = shard.isr().filter(|broker| *broker != follower);
        fleet.apply(Command::ReportIsr(IsrReport {
            leader: fleet.session(FIRST),
            shard: id,
            leader_epoch: shard.leader_epoch,
            shard_epoch: shard.shard_epoch,
            isr: isr
                .map(|broker| (broker, fleet.broker(broker).epoch))
                .collect(),
        }));
        fleet.lagging.insert((id, follower));
    }
    fleet
}

fn real_leaders(fleet: &Fleet) -> Leaders {
    let leader = |id: &ShardId| Some((*id, fleet.state.shard(*id)?.leader?.node));
    fleet.loads.keys().filter_map(leader).collect()
}

fn predicted_by_counts(fleet: &Fleet) -> Leaders {
    let simulator =
        Simulator::new(&fleet.state, CLUSTER, Domain::Rack, fleet.now).expect("a cluster");
    let outline = &simulator.outline;
    let forecast = simulator.run(&LOSS).expect("a forecast");
    let mut leaders = real_leaders(fleet);
    for step in forecast.plan.moves {
        if let planner::Change::Leader { to, .. }
        | planner::Change::Replica {
            to: Some(to),
            leads: true,
            ..
        } = step.change
        {
            leaders.insert(
                outline.shards[step.shard as usize],
                outline.nodes[to as usize],
            );
        }
    }
    leaders
}

fn predicted_by_load(fleet: &Fleet) -> Leaders {
    let snapshot = fleet.core.snapshot(CLUSTER).expect("it leads");
    let effect = snapshot
        .simulate(Domain::Rack, &LOSS)
        .expect("fresh reports");
    let leaders = fleet.loads.iter().map(|(id, load)| {
        let leader = effect
            .nodes
            .iter()
            .find(|broker| broker.after[MARKER] & load.leader[MARKER] != 0);
        (*id, leader.and_then(|broker| broker.node).unwrap_or(FIRST))
    });
    leaders.collect()
}

fn violations(fleet: &Fleet, predicted: &Leaders) -> Vec<String> {
    let mut violations = Vec::new();
    let mut forced = 0;
    for (id, leader) in predicted {
        let shard = fleet.state.shard(*id).expect("a shard");
        let survivors: Vec<BrokerId> = shard.isr().filter(|broker| *broker != FIRST).collect();
        forced += usize::from(shard.is_led_by(FIRST) && survivors == [CAPPED]);
        if *leader == FIRST || fleet.lagging.contains(&(*id, *leader)) {
            violations.push(format!("the leader of {id} is not in sync"));
        }
        let is_preferred = |broker: &BrokerId| {
            fleet
                .state
                .options(id.group)
                .rules
                .prefers(&fleet.broker(*broker).labels)
        };
        if !is_preferred(leader) && survivors.iter().any(is_preferred) {
            violations.push(format!("the leader of {id} is outside its zones"));
        }
    }
    let count = |leaders: &Leaders| leaders.values().filter(|broker| **broker == CAPPED).count();
    let cap = fleet.broker(CAPPED).caps.leaders.expect("a cap") as usize;
    if count(predicted) > cap.max(count(&real_leaders(fleet))) + forced {
        violations.push(format!(
            "{} leaders exceed the cap of {cap}",
            count(predicted)
        ));
    }
    violations
}

fn check(by_load: bool, predict: fn(&Fleet) -> Leaders) {
    let failures = (0..SEEDS).filter_map(|seed| {
        let mut fleet = draw_fleet(seed, by_load);
        let predicted = predict(&fleet);
        let mut violations = violations(&fleet, &predicted);
        fleet.machine(FIRST).process = Process::Dead;
        fleet.run(120);
        let [expected, real] = [predicted, real_leaders(&fleet)].map(|leaders| {
            let mut sums = BTreeMap::<BrokerId, u64>::new();
            for (id, broker) in leaders {
                *sums.entry(broker).or_default() += if by_load {
                    fleet.loads[&id].leader[Resource::Requests]
                } else {
                    1
                };
            }
            sums.into_values().max().unwrap_or(0)
        });
        if expected.abs_diff(real) > (real * GAP_PERCENT).div_ceil(100) {
            violations.push(format!("the peak is {real}, not {expected}"));
        }
        (!violations.is_empty()).then(|| format!("seed {seed}: {violations:?}"))
    });
    let failures: Vec<String> = failures.collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn the_simulation_of_counts_predicts_a_real_failover() {
    check(false, predicted_by_counts);
}

mod slow {
    use super::*;

    #[test]
    fn the_simulation_of_load_predicts_a_real_failover() {
        check(true, predicted_by_load);
    }
}
