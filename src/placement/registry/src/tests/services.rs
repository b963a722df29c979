//! Services, instances and health checks.

use super::fixture::*;
use crate::entity::*;
use crate::health::{Streak, successes_needed};
use crate::{Command, HealthReport, Rejection, Reply};
use std::assert_matches;

fn set(check: Option<Check>, protect: u8) -> Command {
    Command::SetService {
        cluster: CLUSTER,
        name: "s".to_owned(),
        check,
        protect,
    }
}

impl Fixture {
    fn service(&self) -> Service {
        match self.entry(Key::Service("s".to_owned())) {
            Some(Entry::Service(service)) => service,
            other => panic!("{other:?}"),
        }
    }

    fn instance(&self, id: &str) -> Instance {
        match self.entry(Key::Instance("s".to_owned(), id.to_owned())) {
            Some(Entry::Instance(instance)) => instance,
            other => panic!("{other:?}"),
        }
    }

    fn add(&mut self, id: &str, owner: Option<Owner>) -> u64 {
        match self.done(Command::Register(registration("s", id, owner))) {
            Reply::Registered(epoch) => epoch,
            reply => panic!("{reply:?}"),
        }
    }

    fn find(&mut self, id: &str, is_healthy: bool) {
        let epoch = self.instance(id).epoch;
        self.done(Command::ReportHealth(HealthReport {
            cluster: CLUSTER,
            service: "s".to_owned(),
            id: id.to_owned(),
            epoch,
            is_healthy,
            seen: "a test".to_owned(),
        }));
    }
}

#[test]
fn instances_end_with_owner_and_service_with_last_instance() {
    let mut fixture = Fixture::new();
    let owner = fixture.node(1);
    let epoch = fixture.add("i", Some(owner));
    fixture.add("j", Some(Owner::Lease(1)));
    assert_eq!(
        fixture.add("i", Some(owner)),
        epoch,
        "a retry changes nothing"
    );
    let stolen = Command::Register(registration("s", "i", Some(Owner::Lease(1))));
    assert_eq!(fixture.refused(stolen), Rejection::Taken("i".to_owned()));
    fixture.fence(1);
    assert_eq!(
        (fixture.service().instances, fixture.service().healthy),
        (1, 1)
    );
    fixture.end_lease(1);
    assert_eq!(fixture.entry(Key::Service("s".to_owned())), None);
}

#[test]
fn new_process_at_same_address_gets_a_new_epoch() {
    let mut fixture = Fixture::new();
    let owner = Some(fixture.node(1));
    let epoch = fixture.add("i", owner);
    let mut again = registration("s", "i", owner);
    again.process.started = 5;
    let Reply::Registered(later) = fixture.done(Command::Register(again)) else {
        panic!("it is registered");
    };
    assert!(later > epoch);
    let old = Command::Unregister {
        cluster: CLUSTER,
        service: "s".to_owned(),
        id: "i".to_owned(),
        epoch: Some(epoch),
    };
    assert_eq!(fixture.refused(old), Rejection::StaleInstance(later));
}

#[test]
fn protection_starts_below_the_healthy_threshold() {
    let mut fixture = Fixture::new();
    fixture.done(set(Some(check(2, 2)), 50));
    for id in ["i", "j", "k", "l"] {
        fixture.add(id, None);
    }
    assert_eq!(fixture.instance("i").health, Health::Initial);
    assert!(!fixture.service().is_protecting(), "nothing is known yet");
    for id in ["i", "j", "k", "l"] {
        fixture.find(id, true);
    }
    fixture.find("i", false);
    fixture.find("j", false);
    assert!(
        !fixture.service().is_protecting(),
        "half of them are healthy"
    );
    fixture.find("k", false);
    assert!(fixture.service().is_protecting());
    fixture.done(set(None, 50));
    assert_eq!(
        fixture.service().healthy,
        4,
        "without checks all are healthy"
    );
}

#[test]
fn thresholds_are_exact() {
    let instance = |health, flaps| Instance {
        epoch: 1,
        owner: None,
        incarnation: 0,
        address: String::new(),
        weight: 1,
        metadata: Default::default(),
        process: Process::default(),
        health,
        seen: String::new(),
        since: 0,
        flaps,
    };
    for threshold in 2..=10 {
        let check = check(threshold, threshold);
        let probes = |instance: &Instance, is_good: bool| {
            let mut streak = Streak::default();
            // Break the streak one probe short of the threshold: only consecutive results count.
            for _ in 1..threshold {
                assert_eq!(streak.see(&check, instance, is_good), None);
            }
            assert_eq!(streak.see(&check, instance, !is_good), None);
            (1..=200).find(|_| streak.see(&check, instance, is_good) == Some(is_good))
        };
        let needed = Some(u32::from(threshold));
        assert_eq!(probes(&instance(Health::Healthy, 0), false), needed);
        assert_eq!(probes(&instance(Health::Initial, 0), false), needed);
        assert_eq!(probes(&instance(Health::Unhealthy, 0), true), needed);
        let flapping = probes(&instance(Health::Unhealthy, 2), true);
        assert_eq!(flapping, Some(u32::from(threshold) * 4));
    }
}

#[test]
fn flapping_instance_needs_more_successes() {
    let mut fixture = Fixture::new();
    fixture.done(set(Some(check(2, 2)), 0));
    fixture.add("i", None);
    let mut needed = Vec::new();
    for pause in [20_000, 1, 1, 19_999, 1, 20_000] {
        fixture.find("i", true);
        fixture.now += pause;
        fixture.find("i", false);
        needed.push(successes_needed(&check(2, 2), &fixture.instance("i")));
    }
    assert_eq!(needed, [2, 4, 8, 16, 16, 2]);
}

#[test]
fn barrier_stays_reached_when_instances_leave() {
    let mut fixture = Fixture::new();
    let owners = [fixture.node(1), fixture.node(2)];
    let join = |id: &str, owner| {
        let mut registration = registration("s", id, Some(owner));
        registration.gather = 2;
        Command::Register(registration)
    };
    fixture.done(join("i", owners[0]));
    assert_eq!(fixture.service().gathered, 0);
    fixture.done(join("j", owners[1]));
    let gathered = fixture.service().gathered;
    assert!(gathered > 0);
    fixture.fence(2);
    assert_eq!(fixture.service().gathered, gathered);
}

#[test]
fn invalid_checks_and_addresses_are_rejected() {
    let mut fixture = Fixture::new();
    let good = check(2, 10);
    let page = |path: &str, status| Probe::Http {
        path: path.to_owned(),
        status,
    };
    for wrong in [
        Check {
            interval: 1_999,
            ..good.clone()
        },
        Check {
            interval: 60_001,
            ..good.clone()
        },
        Check {
            timeout: 2_001,
            ..good.clone()
        },
        Check {
            timeout: 0,
            ..good.clone()
        },
        Check {
            unhealthy_after: 1,
            ..good.clone()
        },
        Check {
            healthy_after: 11,
            ..good.clone()
        },
        Check {
            probe: page("x", 200),
            ..good.clone()
        },
        Check {
            probe: page("/a b", 200),
            ..good.clone()
        },
        Check {
            probe: page("/a\r\nX: y", 200),
            ..good.clone()
        },
        Check {
            probe: page("/", 99),
            ..good.clone()
        },
    ] {
        let rejection = fixture.refused(set(Some(wrong.clone()), 0));
        assert!(matches!(rejection, Rejection::Invalid(_)), "{wrong:?}");
    }
    assert_matches!(fixture.refused(set(None, 101)), Rejection::Invalid(_));
    for address in ["a", "a:", ":1", "a:0", "a:65536", "a b:1", "a\n:1"] {
        let mut wrong = registration("s", "i", None);
        wrong.address = address.to_owned();
        let rejection = fixture.refused(Command::Register(wrong));
        assert!(matches!(rejection, Rejection::Invalid(_)), "{address:?}");
    }
}
