//! What waits while brokers are down: repairs after a mass failure, and the stop of a further broker.

use super::fixture::{CLUSTER, Fixture, key};
use placement_model::entity::*;
use placement_model::unlogged::settings::Freeze;
use placement_model::*;
use scheduler::verdict::{PeerSign, Signs};
use scheduler::*;

const FREEZE: Freeze = Freeze {
    percent: 10,
    window_ms: 60_000,
};

/// The brokers whose replicas the checkers begin to replace at `now`.
fn replaced(center: &Fixture, now: Millis) -> std::collections::BTreeSet<u32> {
    let observed = Observations {
        delays: scheduler::freeze_delays(FREEZE, &center.state, CLUSTER),
        ..Observations::default()
    };
    let mut state = center.state.clone();
    for (index, command) in (center.index + 1..).zip(checkers(&center.state, &observed, now)) {
        state.apply(index, now, command);
    }
    state
        .running()
        .filter_map(|operator| Some(operator.from?.0))
        .collect()
}

#[test]
fn the_freeze_delays_repairs_unless_the_broker_is_drained() {
    let mut center = Fixture::new(9);
    center.group("orders", 3, Policy::default());
    for node in [1, 4] {
        center.done(Command::FenceBroker(center.session(node)));
    }
    center.settle(10);
    assert_eq!(center.state.broker_counts(key(4)).leaders, 0);
    assert_eq!(
        scheduler::frozen_brokers(FREEZE, &center.state, CLUSTER, center.now),
        [BrokerId(4)]
    );
    assert_eq!(
        scheduler::frozen_brokers(
            FREEZE,
            &center.state,
            CLUSTER,
            center.now + FREEZE.window_ms
        ),
        []
    );

    let due = center.now + Limits::default().replace_after;
    assert_eq!(replaced(&center, due), [1].into());
    assert_eq!(replaced(&center, due + FREEZE.window_ms), [1, 4].into());
    center.done(Command::Drain {
        node: key(4),
        on: true,
    });
    assert_eq!(replaced(&center, center.now), [4].into());
}

fn may_stop_first(center: &Fixture, expired: &[u32], is_forced: bool) -> bool {
    let down = DownBrokers::of(&center.state, CLUSTER, |broker| {
        expired.contains(&broker.id.0)
    });
    scheduler::may_restart(
        &center.state,
        CLUSTER,
        (None, Some(BrokerId(1))),
        is_forced,
        &down,
    )
}

#[test]
fn a_restart_waits_for_a_replica_that_is_silent_or_behind() {
    let mut center = Fixture::new(3);
    let group = center.group("orders", 3, Policy::default());
    assert!(may_stop_first(&center, &[], false));
    assert!(!may_stop_first(&center, &[3], false));
    assert!(may_stop_first(&center, &[3], true));

    let mut shards = (0..3).map(|number| ShardId { group, number });
    let id = shards
        .find(|id| center.shard(*id).is_led_by(BrokerId(2)))
        .unwrap();
    center.report(id, &[1, 2]);
    assert!(!may_stop_first(&center, &[], false));
    center.report(id, &[1, 2, 3]);
    center.report(id, &[2, 3]);
    assert!(
        may_stop_first(&center, &[], false),
        "the broker that is behind may be restarted"
    );
}

#[test]
fn a_broker_that_is_cut_off_is_the_last_choice_of_a_failover_but_still_one() {
    let mut center = Fixture::new(3);
    let group = center.group("orders", 1, Policy::default());
    let successor = |cut_off: &[u32]| {
        let signs = Signs {
            peers: Some(PeerSign::CutOff),
            ..Signs::default()
        };
        let observed = Observations {
            verdicts: cut_off.iter().map(|node| (key(*node), signs)).collect(),
            ..Observations::default()
        };
        let mut targets = observed.targets(&center.state, CLUSTER);
        let others = |node| (node != BrokerId(1)).then_some(());
        targets.leader_by(ShardId { group, number: 0 }, Urgency::Rescue, others)
    };
    assert_eq!(successor(&[2]), Some(BrokerId(3)));
    assert_eq!(successor(&[3]), Some(BrokerId(2)));
    assert!(successor(&[2, 3]).is_some());
}
