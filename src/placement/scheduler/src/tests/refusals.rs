//! Stale, forged and impossible commands are rejected with the right reason.

use super::fixture::*;
use placement_model::entity::*;
use placement_model::*;
use std::assert_matches;

fn one_shard(cluster: &mut Fixture, policy: Policy) -> ShardId {
    ShardId {
        group: cluster.group("orders", 1, policy),
        number: 0,
    }
}

fn new_group(shards: u32, policy: Policy) -> Command {
    Command::CreateGroup(NewGroup {
        cluster: CLUSTER,
        name: "orders".to_owned(),
        policy,
        shards,
        assignment: None,
        ..NewGroup::default()
    })
}

#[test]
fn isr_reports_are_validated_in_order() {
    let mut cluster = Fixture::new(4);
    let id = one_shard(&mut cluster, Policy::default());
    let shard = cluster.shard(id).clone();
    let leader = shard.leader.expect("new shards have leaders");
    let isr = vec![(leader.node, leader.epoch)];
    let outsider = (1..=4)
        .map(BrokerId)
        .find(|node| shard.slot(*node).is_none())
        .expect("four brokers, three replicas");
    let report = IsrReport {
        leader: Session {
            node: key(leader.node.0),
            epoch: leader.epoch,
        },
        shard: id,
        leader_epoch: shard.leader_epoch,
        shard_epoch: shard.shard_epoch,
        isr: isr.clone(),
    };
    let ahead = |claimed, current| Rejection::EpochAhead { claimed, current };
    let (leader_epoch, shard_epoch) = (shard.leader_epoch, shard.shard_epoch);
    let not_leader = Session {
        node: key(outsider.0),
        epoch: cluster.session(outsider.0).epoch,
    };
    let with = |isr| IsrReport {
        isr,
        ..report.clone()
    };
    let cases = [
        (
            IsrReport {
                leader_epoch: leader_epoch + 1,
                ..report.clone()
            },
            ahead(leader_epoch + 1, leader_epoch),
        ),
        (
            IsrReport {
                shard_epoch: shard_epoch + 1,
                ..report.clone()
            },
            ahead(shard_epoch + 1, shard_epoch),
        ),
        (
            IsrReport {
                leader_epoch: leader_epoch - 1,
                ..report.clone()
            },
            Rejection::StaleLeaderEpoch {
                current: leader_epoch,
            },
        ),
        (
            IsrReport {
                leader: not_leader,
                ..report.clone()
            },
            Rejection::NotLeader(outsider),
        ),
        (
            IsrReport {
                shard_epoch: shard_epoch - 1,
                ..report.clone()
            },
            Rejection::StaleShardEpoch {
                current: shard_epoch,
            },
        ),
        (
            with(vec![isr[0], (outsider, 0)]),
            Rejection::Broker {
                node: outsider,
                constraint: Constraint::NoReplica,
            },
        ),
        (
            with(vec![]),
            Rejection::Broker {
                node: leader.node,
                constraint: Constraint::Leads,
            },
        ),
        (
            with(vec![(leader.node, leader.epoch + 1)]),
            Rejection::Broker {
                node: leader.node,
                constraint: Constraint::StaleEpoch,
            },
        ),
    ];
    for (report, rejection) in cases {
        assert_eq!(cluster.refused(Command::ReportIsr(report)), rejection);
    }
    cluster.done(Command::ReportIsr(report));
    assert_eq!(cluster.shard(id).isr().count(), 1);
    assert_eq!(
        cluster.shard(id).elr().count(),
        2,
        "nothing is committed by one of two"
    );
}

#[test]
fn raising_min_isr_rejects_stale_isr_reports() {
    let mut cluster = Fixture::new(2);
    let policy = |min_isr| Policy {
        replicas: 2,
        min_isr,
        ..Policy::default()
    };
    let id = one_shard(&mut cluster, policy(1));
    let shard = cluster.shard(id).clone();
    let leader = shard.leader.expect("new shards have leaders");
    let alone = IsrReport {
        leader: cluster.session(leader.node.0),
        shard: id,
        leader_epoch: shard.leader_epoch,
        shard_epoch: shard.shard_epoch,
        isr: vec![(leader.node, leader.epoch)],
    };
    cluster.done(Command::UpdateGroup(GroupChange {
        group: id.group,
        policy: Some(policy(2)),
        ..GroupChange::default()
    }));
    // Otherwise it would commit alone while the other replica stayed eligible.
    let current = shard.shard_epoch + 1;
    assert_eq!(
        cluster.refused(Command::ReportIsr(alone.clone())),
        Rejection::StaleShardEpoch { current }
    );
    cluster.done(Command::ReportIsr(IsrReport {
        shard_epoch: current,
        ..alone
    }));
    assert_eq!(cluster.shard(id).elr().count(), 1);
}

#[test]
fn unsatisfiable_policies_are_rejected() {
    let mut cluster = Fixture::new(3);
    let mut create = |policy: Policy, shards| {
        let name = "orders".to_owned();
        cluster.refused(Command::CreateGroup(NewGroup {
            cluster: CLUSTER,
            name,
            policy,
            shards,
            assignment: None,
            ..NewGroup::default()
        }))
    };
    let policy = |replicas, min_isr| Policy {
        replicas,
        min_isr,
        ..Policy::default()
    };
    assert_eq!(
        create(policy(4, 2), 1),
        Rejection::TooFewBrokers {
            wanted: 4,
            eligible: 3
        }
    );
    for (policy, shards) in [
        (policy(0, 0), 1),
        (policy(2, 3), 1),
        (policy(2, 0), 1),
        (policy(33, 1), 1),
        (policy(3, 2), 0),
        (policy(3, 2), SHARDS_MAX + 1),
    ] {
        assert_matches!(create(policy, shards), Rejection::Invalid(_));
    }
    let session = cluster.session(2);
    cluster.done(Command::FenceBroker(session));
    let strict = Policy {
        replicas: 2,
        min_isr: 1,
        strictness: Strictness::Strict,
        ..Policy::default()
    };
    assert_eq!(
        cluster.group("orders", 1, strict),
        GroupId(1),
        "two racks are left for two replicas"
    );
}

#[test]
fn strict_group_needs_enough_racks() {
    let mut cluster = Fixture::new(6);
    let strict = Policy {
        strictness: Strictness::Strict,
        ..Policy::default()
    };
    // Cordon all of rack c. It still counts as a rack, so no other rack may hold two replicas.
    for node in [3, 6] {
        let (node, on) = (key(node), true);
        cluster.done(Command::Cordon { node, on });
    }
    let rejection = cluster.refused(new_group(1, strict));
    assert_eq!(
        rejection,
        Rejection::TooFewDomains {
            wanted: 3,
            possible: 2,
            domains: 3,
            domain: Domain::Rack
        }
    );
    let text = "cannot spread 3 replicas evenly over 3 racks: only 2 fit";
    assert_eq!(rejection.to_string(), text);
    cluster.done(new_group(1, Policy::default()));
}

#[test]
fn noun_and_verb_agree_with_a_count() {
    let node = BrokerId(3);
    let pending = |shards| Rejection::ElectionsPending { node, shards }.to_string();
    assert_eq!(pending(1), "1 shard has not failed over from broker 3 yet");
    assert_eq!(
        pending(2),
        "2 shards have not failed over from broker 3 yet"
    );
    let occupied = |replicas| Rejection::NotEmpty { node, replicas }.to_string();
    assert_eq!(occupied(1), "broker 3 has 1 replica: drain it first");
    assert_eq!(occupied(2), "broker 3 has 2 replicas: drain it first");
}

#[test]
fn exhausted_caps_are_reported() {
    let mut cluster = Fixture::new(3);
    for node in 1..=3 {
        cluster.done(Command::DescribeBroker(Description {
            node: key(node),
            weight: None,
            labels: None,
            caps: Some(Caps {
                replicas: Some(2),
                leaders: None,
            }),
        }));
    }
    let rejection = cluster.refused(new_group(5, Policy::default()));
    assert_eq!(rejection, Rejection::CapsReached(2));
    let text = "the brokers' caps leave no room for a replica of shard 2";
    assert_eq!(rejection.to_string(), text);
    cluster.done(new_group(2, Policy::default()));
}

#[test]
fn labels_are_short_and_few() {
    let mut cluster = Fixture::new(1);
    let huge = Labels {
        rack: "r".repeat(256),
        ..Labels::default()
    };
    let named = |number: u32| (number.to_string(), "x".to_owned());
    let many = Labels {
        others: (0..33).map(named).collect(),
        ..Labels::default()
    };
    let long = Labels {
        others: [("zone".to_owned(), "z".repeat(1 << 20))].into(),
        ..Labels::default()
    };
    let length = "invalid: a name must be 1 to 255 bytes without control characters";
    for (labels, text) in [
        (huge, length),
        (many, "invalid: at most 32 labels"),
        (long, length),
    ] {
        let registered = Command::RegisterBroker(Registration {
            labels: labels.clone(),
            ..registration(2, 1, "a")
        });
        assert_eq!(cluster.refused(registered).to_string(), text);
        let described = Command::DescribeBroker(Description {
            node: key(1),
            weight: None,
            labels: Some(labels),
            caps: None,
        });
        assert_eq!(cluster.refused(described).to_string(), text);
    }
}

#[test]
fn live_broker_cannot_be_replaced() {
    let mut cluster = Fixture::new(3);
    let epoch = cluster.session(1).epoch;
    let other = Command::RegisterBroker(registration(1, u128::MAX, "a"));
    assert_eq!(
        cluster.refused(other.clone()),
        Rejection::AlreadyAlive(BrokerId(1))
    );
    cluster.done(Command::FenceBroker(cluster.session(1)));
    let Reply::Registered {
        epoch: next,
        liveness,
    } = cluster.done(other.clone())
    else {
        panic!("a fenced node may be replaced");
    };
    assert!(next > epoch && liveness == Liveness::Registered);
    assert_eq!(
        cluster.done(other),
        Reply::Registered {
            epoch: next,
            liveness
        },
        "the same run keeps its epoch"
    );
    let old = Session {
        node: key(1),
        epoch,
    };
    assert_eq!(
        cluster.refused(Command::ServeBroker(old)),
        Rejection::StaleBrokerEpoch {
            node: BrokerId(1),
            current: next
        }
    );
}

#[test]
fn unclean_election_prefers_the_latest_epoch() {
    let mut cluster = Fixture::new(3);
    let id = one_shard(
        &mut cluster,
        Policy {
            unclean: Unclean::Ask,
            ..Policy::default()
        },
    );
    (1..=3).for_each(|node| drop(cluster.done(Command::FenceBroker(cluster.session(node)))));
    cluster.settle(4);
    // New incarnations that report no clean shutdown.
    for node in 1..=3 {
        cluster.done(Command::RegisterBroker(registration(
            node,
            u128::from(node) << 64,
            "a",
        )));
        cluster.settle(4);
        cluster.done(Command::ServeBroker(cluster.session(node)));
    }
    let shard = cluster.shard(id).clone();
    assert_eq!((shard.leader, shard.last_known_isr().count()), (None, 3));
    let report = |node: u32, last_epoch, end| {
        let node_epoch = cluster.session(node).epoch;
        LogReport {
            node: BrokerId(node),
            node_epoch,
            last_epoch,
            end,
        }
    };
    let reports = vec![report(1, 3, 900), report(2, 4, 10), report(3, 4, 9)];
    let recovery = Recovery {
        shard: id,
        expected: shard.shard_epoch,
        reports,
        waited: false,
        approved: true,
    };
    let unapproved = Recovery {
        approved: false,
        ..recovery.clone()
    };
    assert_eq!(
        cluster.refused(Command::ApproveUnclean(unapproved)),
        Rejection::UncleanForbidden(Unclean::Ask)
    );
    let silent = Recovery {
        reports: recovery.reports[..2].to_vec(),
        ..recovery.clone()
    };
    assert_eq!(
        cluster.refused(Command::ApproveUnclean(silent)),
        Rejection::ReportMissing(BrokerId(3))
    );
    cluster.done(Command::ApproveUnclean(recovery));
    assert!(cluster.shard(id).is_led_by(BrokerId(2)) && cluster.shard(id).recovering);
}

#[test]
fn automatic_unclean_election_waits_for_the_last_known_isr() {
    let mut cluster = Fixture::new(3);
    let allow = Policy {
        unclean: Unclean::Allow,
        ..Policy::default()
    };
    let id = one_shard(&mut cluster, allow.clone());
    (1..=3).for_each(|node| drop(cluster.done(Command::FenceBroker(cluster.session(node)))));
    cluster.settle(4);
    for node in 1..=2 {
        let run = u128::from(node) << 64;
        cluster.done(Command::RegisterBroker(registration(node, run, "a")));
        cluster.settle(4);
        cluster.done(Command::ServeBroker(cluster.session(node)));
    }
    let report = |node: u32, end| LogReport {
        node: BrokerId(node),
        node_epoch: cluster.session(node).epoch,
        last_epoch: 3,
        end,
    };
    // Broker 3 is fenced, so its report does not count.
    let all = [report(1, 7), report(2, 9), report(3, 11)];
    assert_eq!(cluster.state.recovery(id, &all, false), None);
    assert_eq!(
        cluster.state.recovery(id, &[], true),
        None,
        "no replica has reported"
    );
    let due = cluster
        .state
        .recovery(id, &all, true)
        .expect("it has waited");
    let ask = Policy::default();
    for (policy, is_due) in [(ask, false), (allow, true)] {
        let (group, shards) = (id.group, None);
        let policy = Some(policy);
        cluster.done(Command::UpdateGroup(GroupChange {
            group,
            policy,
            shards,
            ..GroupChange::default()
        }));
        assert_eq!(cluster.state.recovery(id, &all, true).is_some(), is_due);
    }
    cluster.done(Command::ApproveUnclean(due));
    assert!(cluster.shard(id).is_led_by(BrokerId(2)));
    assert_eq!(cluster.state.recovery(id, &all, true), None, "it is led");
}

#[test]
fn recreated_group_has_greater_epochs() {
    let mut cluster = Fixture::new(3);
    let id = one_shard(&mut cluster, Policy::default());
    cluster.done(Command::FenceBroker(cluster.session(1)));
    cluster.settle(4);
    let old = cluster.shard(id).clone();
    cluster.done(Command::DeleteGroup { group: id.group });
    cluster.done(Command::ServeBroker(cluster.session(1)));
    let again = one_shard(&mut cluster, Policy::default());
    let new = cluster.shard(again);
    assert!(
        again != id && new.leader_epoch > old.leader_epoch && new.shard_epoch > old.shard_epoch
    );
}

#[test]
fn explanation_names_the_constraint_for_each_broker() {
    let mut cluster = Fixture::new(6);
    let id = one_shard(
        &mut cluster,
        Policy {
            strictness: Strictness::Strict,
            ..Policy::default()
        },
    );
    let shard = cluster.shard(id).clone();
    let explanation = scheduler::explain(&cluster.state, id).expect("the shard exists");
    assert_eq!(explanation.leader, shard.leader);
    for reason in explanation.nodes {
        match reason.replica {
            Some(slot) if shard.is_led_by(slot.node) => {
                assert_eq!(reason.cannot_lead, Some(Constraint::LeadsAlready));
            }
            Some(_) => assert_eq!(reason.cannot_lead, None),
            None => assert_eq!(reason.cannot_hold, Some(Constraint::Domain)),
        }
    }
    assert_eq!(
        scheduler::explain(&cluster.state, ShardId { number: 1, ..id }),
        None
    );
}
