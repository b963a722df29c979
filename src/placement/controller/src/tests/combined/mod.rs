//! Load together with failures, missing reports and stuck brokers. Unless a test says otherwise, there are six brokers
//! in three racks, and three replicas.

mod absent;
mod by_load;
mod churn;
mod failing;
mod hosts;
mod memory;
mod outdated;
mod status;
mod stuck;
mod unknown;

use super::fleet::{CLUSTER, Fleet, Process, log_load};
use super::load::{CAPACITY, FIRST, MB, brokers};
use placement_model::entity::*;
use placement_model::unlogged::intents::{Intent, IntentKind, IntentState};
use placement_model::*;
use scheduler::*;

/// The other broker in the rack of [`FIRST`].
const MATE: BrokerId = BrokerId(4);

/// `count` percent of a broker's capacity.
fn percent(count: u64, resource: Resource) -> u64 {
    CAPACITY[resource] * count / 100
}

/// A shard of 1 MB whose leader alone serves requests, in thousandths of a broker's capacity.
fn requests(permille: u64) -> ShardLoad {
    let mut load = log_load(0, MB);
    load.leader.requests = CAPACITY.requests * permille / 1_000;
    load
}

/// A cluster that has been balanced for a while.
fn settled(loads: &[ShardLoad]) -> Fleet {
    let mut fleet = brokers(6);
    fleet.balances_counts = true;
    fleet.add_group(GroupOptions::default(), loads);
    fleet.run(120);
    assert!(fleet.state.is_balanced_by_load(CLUSTER));
    fleet.moved.clear();
    fleet
}

/// Disks at 75 %, with replicas of 12.5 %: none fits below the low watermark anywhere.
fn nearly_full() -> Fleet {
    settled(&[log_load(0, 1_250 * MB); 12])
}

/// Kills a broker, whose replicas are replaced after ten seconds.
fn lose(fleet: &mut Fleet, node: BrokerId) {
    fleet.change_limits(|limits| limits.replace_after = 10_000);
    fleet.machine(node).process = Process::Dead;
}

fn replicas(fleet: &Fleet) -> Vec<u32> {
    fleet.counts(|load| load.replicas)
}

fn leaders(fleet: &Fleet) -> Vec<u32> {
    fleet.counts(|load| load.leaders)
}

#[track_caller]
fn assert_blocked(fleet: &Fleet, kind: IntentKind, reason: &str) -> Intent {
    let intent = fleet.intent(kind).expect("unfinished work");
    assert!(
        intent.reason.as_ref().is_some_and(|it| it.contains(reason)),
        "{intent:?}"
    );
    assert_eq!(intent.state, IntentState::Blocked);
    intent
}
