//! Failover when a broker fails, stops or returns.

use super::fixture::*;
use placement_model::entity::*;
use placement_model::*;
use scheduler::*;
use std::assert_matches;

#[test]
fn shards_of_a_fenced_node_get_live_leaders() {
    let mut cluster = Fixture::new(6);
    let group = cluster.group("orders", 3_000, Policy::default());
    let led = cluster.state.broker_counts(key(1)).leaders;
    assert!(led > 400, "{led}");
    let session = cluster.session(1);
    cluster.done(Command::FenceBroker(session));
    cluster.settle(8);
    assert_eq!(cluster.state.broker_counts(key(1)).leaders, 0);
    assert_eq!(cluster.state.broker_counts(key(1)).in_sync, 0);
    for shard in cluster.state.shards(group) {
        let leader = shard.leader.expect("two live replicas were in sync");
        assert_ne!(leader.node, BrokerId(1));
        assert!(shard.isr().any(|node| node == leader.node));
    }
    // Broker 4 is in the same rack as broker 1, so they share no shard.
    let leaders = [2, 3, 5, 6].map(|node| cluster.state.broker_counts(key(node)).leaders);
    let (least, most) = (leaders.iter().min(), leaders.iter().max());
    assert!(most <= least.map(|least| least + 5).as_ref(), "{leaders:?}");
}

#[test]
fn leaderless_index_matches_a_full_scan() {
    let mut cluster = Fixture::new(3);
    let group = cluster.group("orders", 30, Policy::default());
    let alone = Policy {
        replicas: 1,
        min_isr: 1,
        ..Policy::default()
    };
    cluster.group("scratch", 30, alone);
    let counts = |cluster: &Fixture| {
        let state = &cluster.state;
        let is_led = |id: &ShardId| cluster.shard(*id).leader.is_some();
        let leaderless: Vec<ShardId> = state.unhealthy_shards().filter(|id| !is_led(id)).collect();
        assert!(state.leaderless().eq(leaderless));
        (state.unhealthy_shards().len(), state.leaderless().len())
    };
    assert_eq!(counts(&cluster), (0, 0));
    let session = cluster.session(1);
    cluster.done(Command::FenceBroker(session));
    cluster.settle(8);
    assert_eq!(
        counts(&cluster),
        (40, 10),
        "only single-replica shards are leaderless"
    );
    cluster.done(Command::DeleteGroup { group });
    assert_eq!(counts(&cluster), (10, 10));
}

/// Runs the checkers once with the given stepped-down leaders.
fn run_checkers(cluster: &mut Fixture, stepped_down: Vec<(Session, u64)>) {
    let observed = Observations {
        stepped_down,
        ..Observations::default()
    };
    for command in checkers(&cluster.state, &observed, cluster.now) {
        cluster.apply(command);
    }
}

/// Creates a shard; returns it and its leader.
fn led(cluster: &mut Fixture, policy: Policy) -> (ShardId, Leader) {
    let group = cluster.group("orders", 1, policy);
    let shard = ShardId { group, number: 0 };
    let leader = cluster.shard(shard).leader;
    (shard, leader.expect("new shards have leaders"))
}

fn without_leader(cluster: &Fixture, group: GroupId) -> usize {
    let shards = cluster.state.shards(group).iter();
    shards
        .filter(|shard| shard.acting_leader().is_none())
        .count()
}

#[test]
fn handover_from_removed_leader_waits_for_lease_expiry() {
    let mut cluster = Fixture::new(4);
    let group = cluster.group("orders", 40, Policy::default());
    let (node, session, force) = (key(1), cluster.session(1), true);
    let led = cluster.state.broker_counts(node).leaders as usize;
    cluster.done(Command::Unregister { node, force });
    run_checkers(&mut cluster, Vec::new());
    run_checkers(&mut cluster, Vec::new());
    assert_eq!(without_leader(&cluster, group), led);
    run_checkers(&mut cluster, vec![(session, u64::MAX)]);
    assert_eq!(without_leader(&cluster, group), 0);
}

#[test]
fn handover_from_live_leader_waits_until_it_steps_down() {
    let mut cluster = Fixture::new(3);
    let (shard, first) = led(&mut cluster, Policy::default());
    let from = cluster.session(first.node.0);
    let others: Vec<u32> = (1..=3).filter(|node| *node != first.node.0).collect();
    let transfer = |to: u32| Command::TransferLeader {
        shard,
        to: Some(BrokerId(to)),
        expected: None,
    };
    let epoch = cluster.shard(shard).leader_epoch;
    cluster.done(transfer(others[0]));
    let deposed = cluster.state.revision();
    assert_eq!(
        cluster.state.deposed_leaders().collect::<Vec<_>>(),
        [(from, deposed)]
    );
    assert_eq!(cluster.shard(shard).acting_leader(), None);
    let reply = cluster.report(shard, &[others[0]]).reply;
    assert_eq!(
        reply,
        Reply::Refused(Rejection::NotLeader(BrokerId(others[0])))
    );
    // A second transfer still waits for the first leader.
    cluster.done(transfer(others[1]));
    run_checkers(&mut cluster, vec![(from, deposed - 1)]);
    assert_eq!(cluster.shard(shard).acting_leader(), None);
    run_checkers(&mut cluster, vec![(from, deposed)]);
    let acting = cluster
        .shard(shard)
        .acting_leader()
        .expect("the first leader has stepped down");
    assert_eq!(acting.node, BrokerId(others[1]));
    assert_eq!(
        cluster.shard(shard).leader_epoch,
        epoch + 2,
        "one epoch without a leader, then the new one"
    );
    assert_eq!(cluster.state.deposed_leaders().count(), 0);
}

#[test]
fn removed_broker_is_kept_until_its_handovers_finish() {
    let mut cluster = Fixture::new(2);
    let alone = Policy {
        replicas: 1,
        min_isr: 1,
        ..Policy::default()
    };
    let (shard, Leader { node: from, .. }) = led(&mut cluster, alone);
    let (node, session, force) = (key(from.0), cluster.session(from.0), false);
    cluster.done(Command::StartMove(MoveRequest {
        shard,
        expected: cluster.shard(shard).shard_epoch,
        kind: Kind::Manual,
        from: Some(from),
        to: Some(BrokerId(3 - from.0)),
        plan: None,
    }));
    super::planned::catch_up(&mut cluster, shard);
    for _ in 0..3 {
        run_checkers(&mut cluster, Vec::new());
    }
    assert_eq!(cluster.state.broker_counts(node).replicas, 0);
    cluster.done(Command::Unregister { node, force });
    run_checkers(&mut cluster, Vec::new());
    assert!(
        cluster.state.broker(node).is_some(),
        "it may lead as long as its lease runs"
    );
    run_checkers(&mut cluster, vec![(session, u64::MAX)]);
    run_checkers(&mut cluster, Vec::new());
    assert!(cluster.state.broker(node).is_none());
}

#[test]
fn transfer_back_to_deposed_leader_needs_no_handover() {
    let mut cluster = Fixture::new(3);
    let (shard, first) = led(&mut cluster, Policy::default());
    let other = if first.node == BrokerId(1) { 2 } else { 1 };
    for to in [BrokerId(other), first.node] {
        let (to, expected) = (Some(to), None);
        cluster.done(Command::TransferLeader {
            shard,
            to,
            expected,
        });
    }
    assert_eq!(cluster.shard(shard).acting_leader(), Some(first));
}

#[test]
fn shutdown_waits_for_pending_handovers() {
    let mut cluster = Fixture::new(3);
    cluster.group("orders", 2, Policy::default());
    let session = (1..=3).map(|node| cluster.session(node));
    let leads = |session: &Session| cluster.state.broker_counts(session.node).leaders > 0;
    let session = session.into_iter().find(leads).expect("a leader");
    cluster.done(Command::RequestShutdown(session));
    let mut request_shutdown = |stepped_down| {
        run_checkers(&mut cluster, stepped_down);
        run_checkers(&mut cluster, Vec::new());
        cluster.done(Command::RequestShutdown(session))
    };
    let needed = |reply: &Reply| matches!(reply, Reply::Shutdown { leaders: 1.., .. });
    assert!(needed(&request_shutdown(Vec::new())));
    assert!(!needed(&request_shutdown(vec![(session, u64::MAX)])));
}

#[test]
fn fenced_leader_is_rejected_until_failover_completes() {
    let mut cluster = Fixture::new(3);
    let id = ShardId {
        group: cluster.group("orders", 1, Policy::default()),
        number: 0,
    };
    let leader = cluster
        .shard(id)
        .leader
        .expect("new shards have leaders")
        .node
        .0;
    let others: Vec<u32> = (1..=3).filter(|node| *node != leader).collect();
    cluster.done(Command::FenceBroker(cluster.session(leader)));
    let reply = cluster.report(id, &[leader, others[0]]).reply;
    let liveness = Liveness::Fenced;
    assert_eq!(
        reply,
        Reply::Refused(Rejection::NotServing {
            node: BrokerId(leader),
            liveness
        })
    );
    let session = cluster.session(leader);
    let rejection = cluster.refused(Command::ServeBroker(session));
    assert_eq!(
        rejection,
        Rejection::ElectionsPending {
            node: BrokerId(leader),
            shards: 1
        }
    );
    cluster.settle(4);
    cluster.done(Command::ServeBroker(session));
    assert!(!cluster.shard(id).is_led_by(BrokerId(leader)));
    assert_eq!(cluster.shard(id).isr().count(), 2);
    let new = cluster
        .shard(id)
        .leader
        .expect("two replicas were in sync")
        .node
        .0;
    cluster.report(id, &[new, leader]);
    assert!(cluster.shard(id).isr().any(|node| node == BrokerId(leader)));
}

#[test]
fn a_state_is_rebuilt_from_its_records() {
    let mut cluster = Fixture::new(4);
    cluster.group("orders", 50, Policy::default());
    cluster.done(Command::FenceBroker(cluster.session(2)));
    cluster.settle(4);
    let rebuilt = State::restore(cluster.state.records()).expect("the records are complete");
    assert_eq!(rebuilt, cluster.state);
    let keys: Vec<Key> = cluster.state.records().map(|record| record.key()).collect();
    assert!(keys.is_sorted());
    for key in keys {
        assert_eq!(
            cluster.state.record(key).map(|record| record.key()),
            Some(key)
        );
    }
    let without_brokers = cluster
        .state
        .records()
        .filter(|record| !matches!(record, Record::Broker(..)));
    let missing = State::restore(without_brokers).expect_err("shards stand on nodes");
    assert_matches!(missing, RestoreError::Orphan(Key::Shard(_)));
}
