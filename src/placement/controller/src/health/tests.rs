use super::broker_state::{AvoidedBy, Suspected};
use super::shard::Condition::*;
use super::summary::UnreadyCause;
use super::*;
use conventions::detail::Detail;

/// Reports the shard as failing on `leader`, whose id also serves as the leader epoch.
fn fail(shard: &mut ShardHealth, leader: u32, cause: &str, second: u64) {
    let failure = Failure {
        time: second * 1_000,
        node_epoch: 1,
        leader_epoch: leader.into(),
        cause: cause.to_owned(),
    };
    shard.fail(BrokerId(leader), failure);
}

#[test]
fn the_same_failure_on_a_successor_must_last_ever_longer() {
    let mut shard = ShardHealth::default();
    for (second, leader, cause, wait_ms) in [
        (0, 1, "no answer for 3001 ms", None),
        (5, 2, "no answer for 3020 ms", Some(10_000)),
        (20, 2, "no answer for 3000 ms", Some(10_000)),
        (31, 3, "no answer for 3000 ms", Some(20_000)),
        (52, 1, "the disk is full", None),
        (400, 2, "the disk is full", None),
    ] {
        fail(&mut shard, leader, cause, second);
        let wait = shard.is_recurring.then_some(shard.backoff.length);
        assert_eq!(wait, wait_ms, "second {second}");
    }
}

#[test]
fn a_shard_is_trusted_after_twice_its_last_run() {
    let mut shard = ShardHealth::default();
    shard.stop(BrokerId(1), "", true, 0);
    shard.advance(true, 1_000);
    shard.stop(BrokerId(1), "", true, 21_000);
    assert_eq!((shard.condition, shard.outage.stops), (Restarting, 2));
    let since = 22_000;
    for (now, expected) in [
        (since, Recovering { since }),
        (since + 39_999, Recovering { since }),
        (since + 40_000, Recovered { since }),
        (since + timing::RECENT_MS, Healthy),
    ] {
        shard.advance(true, now);
        assert_eq!(shard.condition, expected, "at {now} ms");
    }
}

#[test]
fn a_broker_goes_through_the_states_of_the_manual() {
    let node = BrokerId(1);
    let mut health = ClusterHealth::default();
    health.brokers.records.entry(node).or_default();
    let state_after_scan = |health: &mut ClusterHealth, now| {
        health.brokers.last_scan = Some(now);
        health.broker_states(now).get(node)
    };
    assert_eq!(state_after_scan(&mut health, 0), BrokerState::Trusted);

    health.shards.blame.insert(node, 1);
    let avoided = BrokerState::Avoided(AvoidedBy::Both);
    assert_eq!(state_after_scan(&mut health, 1_000), avoided);

    let suspected = Suspected {
        symptom: Symptom::Failing,
        probation_ms: 20_000,
        avoided_by: Some(AvoidedBy::Both),
    };
    // The second round is a symptom that returns during the probation.
    for now in [2_000, 10_000] {
        health
            .brokers
            .record(node, Event::Confirmed(Symptom::Failing), now);
        assert_eq!(
            state_after_scan(&mut health, now),
            BrokerState::Suspect(suspected)
        );
        assert_eq!(
            state_after_scan(&mut health, now + 1_000),
            BrokerState::Probation(suspected)
        );
    }
    assert_eq!(
        state_after_scan(&mut health, 29_999),
        BrokerState::Probation(suspected)
    );
    assert_eq!(state_after_scan(&mut health, 30_000), avoided);

    health.shards.blame.clear();
    assert_eq!(state_after_scan(&mut health, 31_000), BrokerState::Trusted);
}

#[test]
fn failovers_avoid_only_the_first_broker_on_which_a_shard_has_failed() {
    let id = ShardId {
        group: GroupId(1),
        number: 0,
    };
    let mut health = ClusterHealth::default();
    let shard = health.shards.records.entry(id).or_default();
    fail(shard, 1, "", 0);
    fail(shard, 2, "", 1);
    let states = health.broker_states(1_000);
    assert_eq!(
        states.get(BrokerId(1)),
        BrokerState::Avoided(AvoidedBy::Both)
    );
    assert_eq!(
        states.get(BrokerId(2)),
        BrokerState::Avoided(AvoidedBy::Plans)
    );
    let chronic = health.broker_states(timing::CHRONIC_MS);
    assert_eq!(chronic.get(BrokerId(1)), BrokerState::Trusted);
}

#[test]
fn causes_have_their_released_texts() {
    let outage = |stops, cause: &str| OutageSummary {
        group: "jobs".to_owned(),
        number: 7,
        stops,
        broker: BrokerId(2),
        cause: cause.to_owned(),
    };
    assert_eq!(
        outage(1, "").to_string(),
        "shard jobs/7 has failed on broker 2"
    );
    assert_eq!(
        outage(3, "exit 1").to_string(),
        "shard jobs/7 has failed 3 times in a row, last on broker 2: exit 1"
    );
    let after_failure = |progress| UnreadyCause::StartingAfterFailure {
        progress,
        failed_on: BrokerId(2),
    };
    for (cause, text) in [
        (
            UnreadyCause::NoReport { age_ms: 11_900 },
            "no report for 11 s",
        ),
        (
            UnreadyCause::AwaitsHandover(BrokerId(2)),
            "waits for broker 2 to stop",
        ),
        (
            after_failure(&Detail::NONE),
            "starting, after it has failed on broker 2",
        ),
        (
            after_failure(&Detail::parse("loading")),
            "loading, after it has failed on broker 2",
        ),
    ] {
        assert_eq!(cause.to_string(), text);
    }
}
