//! Unclean election from reported log ends, after all in-sync replicas of a shard are lost.

use super::*;
use placement_model::entity::{
    BrokerId, BrokerKey, Caps, ClusterId, GroupId, Labels, Policy, Unclean,
};
use placement_model::{Command, NewGroup, Registration, Reply};
use scheduler::Observations;

const CLUSTER: ClusterId = ClusterId(1);
const SHARD: ShardId = ShardId {
    group: GroupId(1),
    number: 0,
};
const WAIT: u64 = 30_000;

fn apply(state: &mut State, command: Command) {
    let reply = state.apply(0, 0, command).reply;
    assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
}

fn session(state: &State, node: u32) -> Session {
    let node = BrokerKey {
        cluster: CLUSTER,
        node: BrokerId(node),
    };
    let epoch = state.broker(node).expect("registered").epoch;
    Session { node, epoch }
}

/// Starts a broker after an unclean shutdown; `run` is its incarnation.
fn start(state: &mut State, node: u32, run: u128) {
    let registration = Registration {
        node: BrokerKey {
            cluster: CLUSTER,
            node: BrokerId(node),
        },
        incarnation: run,
        alias: String::new(),
        addresses: Vec::new(),
        labels: Labels::default(),
        weight: 100,
        caps: Caps::default(),
        clean_shutdown_of: None,
        run: Default::default(),
        ..Registration::default()
    };
    apply(state, Command::RegisterBroker(registration));
    let session = session(state, node);
    settle(state);
    apply(state, Command::ServeBroker(session));
}

/// Applies the checkers' commands until the state stops changing.
fn settle(state: &mut State) {
    let mut last = 0;
    while last < state.revision() {
        last = state.revision();
        for command in scheduler::checkers(state, &Observations::default(), 0) {
            state.apply(0, 0, command);
        }
    }
}

fn create(state: &mut State, policy: Policy, replicas: Vec<Vec<BrokerId>>) {
    let group = NewGroup {
        cluster: CLUSTER,
        name: "orders".to_owned(),
        policy,
        shards: u32::try_from(replicas.len()).expect("a few"),
        assignment: Some(replicas),
        ..NewGroup::default()
    };
    apply(state, Command::CreateGroup(group));
}

/// Fences brokers and runs the resulting elections.
fn fence(state: &mut State, nodes: &[u32]) {
    for node in nodes {
        let fenced = session(state, *node);
        apply(state, Command::FenceBroker(fenced));
    }
    settle(state);
}

fn brokers(count: u32) -> State {
    let mut state = State::default();
    let (kind, name) = ("log".to_owned(), "main".to_owned());
    apply(&mut state, Command::CreateCluster { name, kind });
    (1..=count).for_each(|node| start(&mut state, node, 1));
    state
}

/// A cluster with `shards` shards whose three brokers have all crashed. Brokers 1 and 2 have restarted.
fn lost(unclean: Unclean, shards: usize) -> State {
    let mut state = brokers(3);
    let policy = Policy {
        unclean,
        ..Policy::default()
    };
    create(
        &mut state,
        policy,
        vec![vec![BrokerId(1), BrokerId(2), BrokerId(3)]; shards],
    );
    fence(&mut state, &[1, 2, 3]);
    (1..=2).for_each(|node| start(&mut state, node, 2));
    assert_eq!(state.shard(SHARD).expect("a shard").leader, None);
    state
}

fn log(state: &State, end: u64) -> LogEnd {
    LogEnd {
        shard: SHARD,
        leader_epoch: state.shard(SHARD).expect("a shard").leader_epoch,
        last_epoch: 1,
        end,
    }
}

fn ends(reported: &LogEnds, state: &State) -> Vec<(u32, u64)> {
    let logs = reported.of(state, SHARD).into_iter();
    logs.map(|log| (log.node.0, log.end)).collect()
}

#[test]
fn longest_log_leads_after_the_wait() {
    let mut state = lost(Unclean::Allow, 1);
    let mut reported = LogEnds::default();
    reported.record(&state, session(&state, 1), &[log(&state, 7)], 1_000);
    reported.record(&state, session(&state, 2), &[log(&state, 9)], 2_000);
    assert_eq!(
        reported.decide(&state, 30_900, WAIT),
        [],
        "node 3 may return"
    );
    let due = reported
        .decide(&state, 31_000, WAIT)
        .pop()
        .expect("it is time");
    apply(&mut state, Command::ApproveUnclean(due));
    let shard = state.shard(SHARD).expect("a shard");
    assert!(shard.is_led_by(BrokerId(2)) && shard.recovering);
    assert_eq!(reported.decide(&state, 40_000, WAIT), []);
    assert_eq!(ends(&reported, &state), []);
}

#[test]
fn empty_log_does_not_lead_by_reporting_first() {
    let mut state = brokers(2);
    let policy = Policy {
        replicas: 2,
        min_isr: 1,
        unclean: Unclean::Allow,
        ..Policy::default()
    };
    create(&mut state, policy, vec![vec![BrokerId(1), BrokerId(2)]]);
    // Broker 2 falls behind; then broker 1, the only in-sync replica, loses its disk.
    for node in [2, 1] {
        fence(&mut state, &[node]);
        start(&mut state, node, 2);
    }
    let mut reported = LogEnds::default();
    reported.record(&state, session(&state, 1), &[log(&state, 0)], 0);
    assert_eq!(reported.decide(&state, 1_000, WAIT), []);
    reported.record(&state, session(&state, 2), &[log(&state, 900)], 1_500);
    let due = reported
        .decide(&state, 2_000, WAIT)
        .pop()
        .expect("all have answered");
    apply(&mut state, Command::ApproveUnclean(due));
    assert!(state.shard(SHARD).expect("a shard").is_led_by(BrokerId(2)));
}

#[test]
fn full_batch_of_recoveries_skips_the_scan_interval() {
    let shards = DECISIONS_MAX + 44;
    let mut state = lost(Unclean::Allow, shards);
    let mut reported = LogEnds::default();
    let logs = (0..shards).map(|number| LogEnd {
        shard: ShardId {
            number: u32::try_from(number).expect("a few"),
            ..SHARD
        },
        ..log(&state, 7)
    });
    let logs: Vec<LogEnd> = logs.collect();
    reported.record(&state, session(&state, 1), &logs, 0);
    for (now, expected) in [(WAIT, DECISIONS_MAX), (WAIT + 1, 44)] {
        let due = reported.decide(&state, now, WAIT);
        assert_eq!(due.len(), expected);
        due.into_iter()
            .for_each(|due| apply(&mut state, Command::ApproveUnclean(due)));
    }
}

#[test]
fn recovery_starts_once_all_replicas_have_reported() {
    let mut state = lost(Unclean::Allow, 1);
    start(&mut state, 3, 2);
    let mut reported = LogEnds::default();
    for (node, end) in [(1, 7), (2, 9)] {
        reported.record(&state, session(&state, node), &[log(&state, end)], 0);
    }
    assert_eq!(reported.decide(&state, 1_000, WAIT), []);
    reported.record(&state, session(&state, 3), &[log(&state, 8)], 1_500);
    assert_eq!(reported.decide(&state, 2_000, WAIT).len(), 1);
}

#[test]
fn ask_policy_collects_reports_without_electing() {
    let state = lost(Unclean::Ask, 1);
    let mut reported = LogEnds::default();
    reported.record(&state, session(&state, 1), &[log(&state, 7)], 0);
    reported.record(&state, session(&state, 1), &[log(&state, 8)], 1);
    assert_eq!(reported.decide(&state, 100_000, WAIT), []);
    assert_eq!(ends(&reported, &state), [(1, 8)]);
}

#[test]
fn stale_and_unknown_reports_are_ignored() {
    let state = lost(Unclean::Allow, 1);
    let mut reported = LogEnds::default();
    let honest = log(&state, 7);
    let earlier = LogEnd {
        leader_epoch: honest.leader_epoch - 1,
        ..honest
    };
    let unknown = LogEnd {
        shard: ShardId { number: 9, ..SHARD },
        ..honest
    };
    let old_run = Session {
        epoch: session(&state, 1).epoch - 1,
        ..session(&state, 1)
    };
    reported.record(&state, session(&state, 1), &[earlier, unknown], 0);
    reported.record(&state, old_run, &[honest], 0);
    assert!(reported.shards.is_empty());
    // Broker 3 has a replica but is fenced, so its report does not count.
    reported.record(&state, session(&state, 3), &[honest], 0);
    assert_eq!(ends(&reported, &state), []);
    assert_eq!(reported.decide(&state, 100_000, WAIT), []);
}

#[test]
fn empty_replicas_wait_for_an_eligible_asynchronous_one() {
    let mut state = lost(Unclean::Allow, 1);
    let mut reported = LogEnds::default();
    for node in 1..=2 {
        reported.record(
            &state,
            session(&state, node),
            &[LogEnd {
                last_epoch: 0,
                ..log(&state, 0)
            }],
            0,
        );
    }
    assert_eq!(reported.decide(&state, WAIT, WAIT).len(), 1);
    let away = session(&state, 3);
    apply(&mut state, Command::MarkAsynchronous(away));
    assert_eq!(reported.decide(&state, 2 * WAIT, WAIT), []);
}

/// The broker that is elected by itself once all three have restarted and reported these epochs and ends.
fn elected_after_restart(
    unclean: Unclean,
    is_asynchronous: bool,
    logs: &[(u64, u64)],
) -> Option<u32> {
    let mut state = lost(unclean, 1);
    start(&mut state, 3, 2);
    let mut reported = LogEnds::default();
    for (node, &(last_epoch, end)) in (1..).zip(logs) {
        let session = session(&state, node);
        if is_asynchronous {
            apply(&mut state, Command::MarkAsynchronous(session));
        }
        let log = LogEnd {
            last_epoch,
            ..log(&state, end)
        };
        reported.record(&state, session, &[log], 0);
    }
    let due = reported.decide(&state, 2 * WAIT, WAIT).pop()?;
    apply(&mut state, Command::ApproveUnclean(due));
    Some(state.shard(SHARD)?.leader?.node.0)
}

#[test]
fn asynchronous_replicas_need_no_approval_once_all_have_comparable_data() {
    use Unclean::{Allow, Ask, Never};
    for (unclean, is_asynchronous, logs, expected) in [
        (Ask, true, &[(5, 0), (6, 0), (5, 0)][..], Some(2)),
        (Ask, true, &[(5, 7), (5, 8), (5, 9)], Some(3)),
        (Ask, false, &[(5, 7), (5, 8), (5, 9)], None),
        (Never, true, &[(5, 7), (5, 8), (5, 9)], None),
        (Ask, true, &[(5, 0), (5, 0)], None),
        (Ask, true, &[(5, 0), (5, 0), (0, 0)], None),
        (Ask, true, &[(5, 0), (5, 0), (0, 1)], None),
        (Ask, true, &[(5, 7), (5, 0), (5, 0)], None),
        (Allow, true, &[(5, 7), (5, 0), (5, 0)], None),
        (Allow, true, &[(0, 0), (5, 0), (5, 0)], Some(2)),
    ] {
        let elected = elected_after_restart(unclean, is_asynchronous, logs);
        assert_eq!(
            elected, expected,
            "{unclean:?}, {is_asynchronous}: {logs:?}"
        );
    }
}

#[test]
fn follower_beats_a_leader_that_is_known_to_have_lost_records() {
    let least = |end| Bound::AtLeast(end).to_end();
    let most = |end| Bound::AtMost(end).to_end();
    for (case, logs, expected) in [
        (
            "a lost tail",
            [(6, most(7)), (5, least(9)), (5, least(8))],
            Some(2),
        ),
        (
            "no proof",
            [(5, least(7)), (6, most(7)), (5, least(6))],
            Some(2),
        ),
        ("no bound", [(5, least(9)), (6, 0), (5, least(8))], Some(2)),
        (
            "an abandoned history",
            [(4, least(9)), (6, most(7)), (5, 0)],
            Some(2),
        ),
        (
            "a later follower",
            [(5, least(9)), (6, least(7)), (5, 0)],
            Some(2),
        ),
        (
            "only followers",
            [(5, least(7)), (5, least(9)), (5, least(8))],
            Some(2),
        ),
        ("a snapshot", [(5, 7), (5, least(9)), (5, least(8))], None),
    ] {
        assert_eq!(
            elected_after_restart(Unclean::Ask, true, &logs),
            expected,
            "{case}"
        );
    }
}
