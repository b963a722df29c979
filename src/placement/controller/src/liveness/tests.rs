//! Failure detection on a simulated clock: each test sends heartbeats at given times, and checks which broker is fenced
//! when.

use super::*;
use placement_model::entity::{BrokerId, Caps, Labels};
use placement_model::unlogged::liveness::Load;
use placement_model::{Command, Registration, Reply};

const CONFIG: LivenessConfig = LivenessConfig {
    heartbeat_ms: 500,
    lease_ms: 3_000,
    drift_ms: 200,
    probe_ms: 1_000,
};

struct Rig {
    state: State,
    index: u64,
    sessions: Sessions,
}

impl Rig {
    /// A cluster of serving brokers; this member has been the leader since time 0.
    fn new(brokers: u32) -> Rig {
        let mut rig = Rig {
            state: State::default(),
            index: 0,
            sessions: Sessions::new(CONFIG),
        };
        rig.apply(Command::CreateCluster {
            name: "main".to_owned(),
            kind: "log".to_owned(),
        });
        for node in 1..=brokers {
            rig.register(node);
            rig.apply(Command::ServeBroker(rig.session(node)));
        }
        rig.sessions.promote(1, &rig.state, 0, 1_000_000);
        rig
    }

    fn apply(&mut self, command: Command) {
        self.index += 1;
        let reply = self.state.apply(self.index, 1_000_000, command).reply;
        assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
    }

    fn register(&mut self, node: u32) {
        self.apply(Command::RegisterBroker(Registration {
            node: key(node),
            incarnation: u128::from(self.index),
            alias: String::new(),
            addresses: Vec::new(),
            labels: Labels::default(),
            weight: 100,
            caps: Caps::default(),
            clean_shutdown_of: None,
            run: Default::default(),
            ..Registration::default()
        }));
    }

    fn session(&self, node: u32) -> Session {
        let epoch = self.state.broker(key(node)).expect("registered").epoch;
        let node = key(node);
        Session { node, epoch }
    }

    fn record_heartbeat(
        &mut self,
        node: u32,
        applied_revision: u64,
        now: u64,
    ) -> Option<HeartbeatAck> {
        let heartbeat = Heartbeat {
            session: self.session(node),
            applied_revision,
            config_version: 0,
            load: Load::default(),
        };
        self.sessions.record_heartbeat(heartbeat, now)
    }

    /// Creates two shards with one replica each.
    fn shards(&mut self) {
        self.apply(Command::CreateGroup(placement_model::NewGroup {
            cluster: ClusterId(1),
            name: "orders".to_owned(),
            policy: placement_model::entity::Policy {
                replicas: 1,
                min_isr: 1,
                ..Default::default()
            },
            shards: 2,
            assignment: None,
            ..placement_model::NewGroup::default()
        }));
    }

    /// Applies a command and updates the sessions.
    fn update(&mut self, command: Command, now: u64) {
        self.apply(command);
        self.sessions.update(BrokerSnapshot::take(&self.state), now);
    }

    fn check(&mut self, now: u64) -> LivenessReport {
        self.sessions.check(now)
    }

    /// Ids of the brokers reported for fencing.
    fn expired(&mut self, now: u64) -> Vec<u32> {
        let expired = self.check(now).expired;
        expired.iter().map(|session| session.node.node.0).collect()
    }
}

fn key(node: u32) -> BrokerKey {
    BrokerKey {
        cluster: ClusterId(1),
        node: BrokerId(node),
    }
}

#[test]
fn broker_is_fenced_after_lease_plus_drift() {
    let mut rig = Rig::new(3);
    for node in 1..=3 {
        assert_eq!(
            rig.record_heartbeat(node, 9, 1_000)
                .expect("known")
                .lease_ms,
            3_000
        );
    }
    rig.record_heartbeat(2, 9, 3_000);
    rig.record_heartbeat(3, 9, 3_000);
    assert_eq!(rig.check(3_100).probes, [rig.session(1)]);
    let unresponsive = rig.session(1);
    rig.sessions.probed(unresponsive, ProbeOutcome::Refused);
    assert_eq!(rig.expired(4_199), [0; 0]);
    assert_eq!(rig.expired(4_200), [1]);
    assert_eq!(rig.expired(4_201), [1], "reported until it is fenced");
}

#[test]
fn expired_broker_gets_no_lease_until_fenced_and_serving_again() {
    let mut rig = Rig::new(3);
    rig.record_heartbeat(2, 9, 3_000);
    rig.record_heartbeat(3, 9, 3_000);
    let unresponsive = rig.session(1);
    rig.check(2_000);
    rig.sessions.probed(unresponsive, ProbeOutcome::Refused);
    assert_eq!(rig.expired(3_200), [1]);
    let late = rig.record_heartbeat(1, 9, 3_201).expect("known");
    assert_eq!((late.lease_ms, late.state), (0, BrokerLifecycle::Fenced));
    assert_eq!(
        rig.expired(3_202),
        [1],
        "a late heartbeat does not cancel the fence"
    );
    rig.apply(Command::FenceBroker(unresponsive));
    rig.sessions.update(BrokerSnapshot::take(&rig.state), 3_210);
    let report = rig.check(3_210);
    assert_eq!(
        (report.expired, report.caught_up),
        (vec![], vec![unresponsive])
    );
    rig.apply(Command::ServeBroker(unresponsive));
    rig.sessions.update(BrokerSnapshot::take(&rig.state), 3_220);
    assert_eq!(
        rig.record_heartbeat(1, 9, 3_230).expect("known").lease_ms,
        3_000
    );
}

#[test]
fn reachable_broker_gets_one_grace_period() {
    let mut rig = Rig::new(2);
    rig.record_heartbeat(2, 9, 3_000);
    let probes = rig.check(1_500).probes;
    assert_eq!(probes, [rig.session(1)]);
    rig.sessions.probed(probes[0], ProbeOutcome::Accepted);
    assert_eq!(rig.expired(4_199), [0; 0]);
    assert_eq!(rig.expired(4_200), [1]);
}

#[test]
fn new_raft_leader_grants_every_broker_a_full_lease() {
    let mut rig = Rig::new(3);
    assert!(rig.check(0).expired.is_empty());
    rig.sessions.demote();
    assert_eq!(rig.sessions.term(), None);
    assert!(
        rig.record_heartbeat(1, 9, 90_000).is_none(),
        "not the leader"
    );
    rig.sessions.promote(7, &rig.state, 100_000, 1_100_000);
    assert!(rig.check(103_199).expired.is_empty());
    assert_eq!(rig.sessions.contacts(ClusterId(1), 100_000), []);
}

#[test]
fn every_expired_lease_is_fenced_at_once() {
    let mut rig = Rig::new(5);
    assert_eq!(rig.sessions.expired_leases(ClusterId(1), 2_999), []);
    assert_eq!(rig.sessions.expired_leases(ClusterId(1), 3_000).len(), 5);
    assert_eq!(rig.expired(10_000), [1, 2, 3, 4, 5]);
}

#[test]
fn time_away_survives_a_leader_change() {
    let mut rig = Rig::new(3);
    for session in rig.check(10_000).expired {
        rig.apply(Command::FenceBroker(session));
    }
    rig.sessions.promote(7, &rig.state, 0, 1_060_000);
    let away = rig.check(1).away.into_values();
    assert_eq!(away.collect::<Vec<_>>(), [60_001; 3]);
}

#[test]
fn broker_serves_after_applying_its_registration() {
    let mut rig = Rig::new(1);
    rig.register(2);
    assert!(
        rig.record_heartbeat(2, 0, 10).is_none(),
        "not known here yet"
    );
    rig.sessions.update(BrokerSnapshot::take(&rig.state), 10);
    let session = rig.session(2);
    let ack = rig
        .record_heartbeat(2, session.epoch - 1, 20)
        .expect("known");
    assert_eq!((ack.lease_ms, ack.state), (0, BrokerLifecycle::Registered));
    assert_eq!(rig.check(30).caught_up, []);
    rig.record_heartbeat(2, session.epoch, 40);
    assert_eq!(rig.check(50).caught_up, [session]);
}

#[test]
fn handover_from_force_removed_broker_waits_for_lease_expiry() {
    let mut rig = Rig::new(2);
    rig.record_heartbeat(1, 9, 5_000);
    rig.shards();
    let (node, session, force) = (key(1), rig.session(1), true);
    rig.update(Command::Unregister { node, force }, 5_010);
    rig.update(Command::ElectBatch { node, after: None }, 5_020);
    assert_eq!(rig.check(8_199).stepped_down, []);
    assert!(
        rig.record_heartbeat(1, 9, 8_199).is_none(),
        "a removed broker gets no lease"
    );
    assert_eq!(rig.check(8_200).stepped_down, [(session, u64::MAX)]);
    rig.sessions.promote(7, &rig.state, 9_000, 1_009_000);
    assert_eq!(
        rig.check(9_000).stepped_down,
        [],
        "a new leader assumes a full lease"
    );
}

#[test]
fn reregistration_does_not_end_lease_of_force_removed_broker() {
    let mut rig = Rig::new(2);
    rig.record_heartbeat(1, 9, 5_000);
    rig.shards();
    let (node, session, force) = (key(1), rig.session(1), true);
    rig.update(Command::Unregister { node, force }, 5_010);
    rig.register(1);
    rig.update(Command::ElectBatch { node, after: None }, 5_020);
    assert_eq!(rig.check(8_199).stepped_down, []);
    assert_eq!(rig.check(8_200).stepped_down, [(session, u64::MAX)]);
}

/// Transfers a shard away from its live leader; returns the old leader and the revision of the transfer.
fn depose(rig: &mut Rig, now: u64) -> (Session, u64) {
    rig.apply(Command::CreateGroup(placement_model::NewGroup {
        cluster: ClusterId(1),
        name: "orders".to_owned(),
        policy: placement_model::entity::Policy {
            replicas: 2,
            min_isr: 1,
            ..Default::default()
        },
        shards: 1,
        assignment: Some(vec![vec![BrokerId(1), BrokerId(2)]]),
        ..placement_model::NewGroup::default()
    }));
    let group = rig.state.groups().last().expect("made").id;
    let shard = placement_model::entity::ShardId { group, number: 0 };
    let (to, expected) = (Some(BrokerId(2)), None);
    rig.update(
        Command::TransferLeader {
            shard,
            to,
            expected,
        },
        now,
    );
    (rig.session(1), rig.state.revision())
}

#[test]
fn live_leader_steps_down_by_applying_the_transfer() {
    let mut rig = Rig::new(2);
    rig.record_heartbeat(1, 0, 900);
    let (session, deposed) = depose(&mut rig, 1_000);
    rig.record_heartbeat(1, deposed - 1, 1_100);
    assert_eq!(rig.check(1_200).stepped_down, []);
    let heartbeat = |applied_revision| Heartbeat {
        session,
        applied_revision,
        config_version: 0,
        load: Load::default(),
    };
    assert!(!rig.sessions.completes_handover(&heartbeat(deposed - 1)));
    assert!(rig.sessions.completes_handover(&heartbeat(deposed)));
    rig.record_heartbeat(1, deposed, 1_300);
    assert_eq!(rig.check(1_400).stepped_down, [(session, deposed)]);
    rig.sessions.promote(7, &rig.state, 2_000, 1_002_000);
    assert_eq!(
        rig.check(2_000).stepped_down,
        [],
        "the new leader has no heartbeat yet"
    );
}

#[test]
fn unresponsive_deposed_leader_steps_down_only_when_fenced() {
    let mut rig = Rig::new(2);
    let (session, _) = depose(&mut rig, 1_000);
    rig.record_heartbeat(2, 9, 4_000);
    assert_eq!(
        rig.check(5_000).stepped_down,
        [],
        "the next heartbeat may renew its lease"
    );
    rig.update(Command::FenceBroker(session), 5_010);
    assert_eq!(rig.check(5_020).stepped_down, [(session, u64::MAX)]);
}

#[test]
fn deposed_leader_that_never_applies_transfer_loses_its_lease() {
    let mut rig = Rig::new(2);
    let (session, deposed) = depose(&mut rig, 1_000);
    for now in (1_000..7_000).step_by(1_000) {
        rig.record_heartbeat(2, deposed, now);
        assert_eq!(
            rig.record_heartbeat(1, 0, now).expect("known").lease_ms,
            3_000
        );
    }
    assert_eq!(
        rig.record_heartbeat(1, 0, 7_000).expect("known").lease_ms,
        2_000,
        "the remaining lease"
    );
    assert_eq!(
        rig.record_heartbeat(1, 0, 9_000).expect("known").lease_ms,
        0
    );
    rig.record_heartbeat(2, deposed, 9_000);
    rig.check(9_000);
    assert_eq!(rig.check(10_200).expired, [session]);
    let mut rig = Rig::new(2);
    let (_, deposed) = depose(&mut rig, 1_000);
    assert_eq!(
        rig.record_heartbeat(1, deposed, 7_000)
            .expect("known")
            .lease_ms,
        3_000
    );
}

#[test]
fn fenced_broker_serves_again_after_applying_its_failover() {
    let mut rig = Rig::new(2);
    rig.shards();
    let (node, session) = (key(1), rig.session(1));
    rig.update(Command::FenceBroker(session), 10);
    let fenced = rig.state.revision();
    rig.update(Command::ElectBatch { node, after: None }, 20);
    let deposed = rig.state.revision();
    rig.record_heartbeat(1, fenced, 30);
    assert_eq!(rig.check(30).caught_up, [], "it still thinks it leads");
    let (other, on) = (key(2), true);
    rig.update(Command::Cordon { node: other, on }, 40);
    rig.record_heartbeat(1, deposed, 50);
    assert_eq!(
        rig.check(50).caught_up,
        [session],
        "later changes do not affect it"
    );
    rig.sessions.promote(7, &rig.state, 100, 1_000_100);
    rig.record_heartbeat(1, deposed, 110);
    assert_eq!(
        rig.check(110).caught_up,
        [],
        "a new leader requires the current revision"
    );
    rig.record_heartbeat(1, rig.state.revision(), 120);
    assert_eq!(rig.check(120).caught_up, [session]);
}

#[test]
fn heartbeat_with_stale_epoch_is_ignored() {
    let mut rig = Rig::new(1);
    let heartbeat = Heartbeat {
        session: Session {
            epoch: rig.session(1).epoch - 1,
            node: key(1),
        },
        applied_revision: 9,
        config_version: 0,
        load: Load::default(),
    };
    assert_eq!(rig.sessions.record_heartbeat(heartbeat, 3_000), None);
    assert_eq!(rig.expired(4_200), [1], "and renews nothing");
}

#[test]
fn stall_of_this_member_does_not_count_against_brokers() {
    let mut rig = Rig::new(3);
    for now in (0..=2_000).step_by(100) {
        rig.sessions.tick(now);
        for node in 1..=3 {
            rig.record_heartbeat(node, 0, now);
        }
    }
    // The member was paused for ten seconds, and the check runs before any queued heartbeat is handled.
    assert_eq!(rig.expired(12_000), [0; 0]);
    rig.sessions.tick(12_010);
    assert_eq!(rig.expired(12_010), [0; 0]);
    // Two brokers resume their heartbeats. The third is fenced after a full timeout, not counting the stall. Its probe
    // never completes.
    let mut expired = Vec::new();
    for now in (12_050..=16_250).step_by(50) {
        rig.sessions.tick(now);
        for node in 1..=2 {
            rig.record_heartbeat(node, 0, now);
        }
        expired = rig.expired(now);
        assert!(now >= 16_210 || expired.is_empty(), "{expired:?} at {now}");
    }
    assert_eq!(expired, [3]);
}

#[test]
fn new_broker_is_tracked_without_a_full_snapshot() {
    let mut rig = Rig::new(3);
    rig.register(4);
    rig.register(5);
    assert_eq!(rig.record_heartbeat(4, 99, 10), None);
    rig.sessions.update_broker(&rig.state, key(4), 10);
    assert_eq!(
        rig.record_heartbeat(4, 99, 10).expect("tracked").lease_ms,
        0
    );
    assert!(
        !rig.sessions.is_current(&rig.state),
        "broker 5 is not tracked yet"
    );
    rig.sessions.update(BrokerSnapshot::take(&rig.state), 20);
    assert_eq!(rig.check(20).caught_up, [rig.session(4)]);
}

#[test]
fn tracking_a_known_broker_does_not_renew_its_lease() {
    let mut rig = Rig::new(1);
    // The controller updates a known broker when a heartbeat has a stale epoch.
    rig.sessions.update_broker(&rig.state, key(1), 4_000);
    assert_eq!(rig.expired(4_200), [1]);
}

/// Three brokers that serve without the center, of which none is heard from the time 0 on. Their probes end with
/// `outcome`. Returns the rig at the time 20,000.
fn unheard_brokers(outcome: impl Fn(u32, u64) -> ProbeOutcome) -> Rig {
    let mut rig = Rig::new(3);
    for node in 1..=3 {
        let label = (
            conventions::labels::SERVES_WITHOUT_CENTER.to_owned(),
            "true".to_owned(),
        );
        let labels = Labels {
            others: [label].into(),
            ..Labels::default()
        };
        let edit = placement_model::unlogged::edit::BrokerEdit {
            labels: Some(labels),
            ..Default::default()
        };
        let command = placement_model::unlogged::edit::PartialUpdate::Broker(key(node), edit)
            .command(&rig.state);
        rig.update(command.expect("a broker"), 0);
    }
    for now in (0..=20_000).step_by(100) {
        for probed in rig.check(now).probes {
            rig.sessions
                .probed(probed, outcome(probed.node.node.0, now));
        }
    }
    rig
}

#[test]
fn center_that_hears_no_broker_fences_only_those_that_stay_away() {
    let mut rig = unheard_brokers(|_, _| ProbeOutcome::Unanswered);
    assert_eq!(rig.expired(20_000), [0; 0]);
    assert_eq!(rig.sessions.expired_leases(ClusterId(1), 20_000).len(), 3);
    for now in (20_000..26_000).step_by(1_000) {
        assert_eq!(
            rig.record_heartbeat(1, 9, now).expect("known").lease_ms,
            3_000
        );
        assert_eq!(rig.expired(now), [0; 0]);
    }
    assert_eq!(
        rig.record_heartbeat(2, 9, 25_900).expect("known").lease_ms,
        3_000
    );
    assert_eq!(rig.expired(26_000), [3]);
}

#[test]
fn unheard_broker_is_fenced_once_its_process_has_ended() {
    let mut rig = unheard_brokers(|node, now| match (node, now) {
        (2, 10_000..) => ProbeOutcome::Refused,
        _ => ProbeOutcome::Accepted,
    });
    assert_eq!(rig.expired(20_000), [2]);
    rig.sessions.restarted(key(3));
    assert_eq!(rig.expired(20_000), [2, 3]);
}

#[test]
fn restart_counts_without_a_closed_stream_only_before_the_first_heartbeat() {
    let mut rig = Rig::new(1);
    rig.register(2);
    rig.sessions.update(BrokerSnapshot::take(&rig.state), 0);
    for node in [1, 2] {
        rig.sessions.record_restart(rig.session(node));
    }
    let restarted = Disconnection {
        session: rig.session(2),
        is_restarted: true,
    };
    assert_eq!(rig.sessions.check(0).disconnected, [restarted]);
    rig.record_heartbeat(2, 0, 0);
    assert_eq!(rig.sessions.check(0).disconnected, []);
}
