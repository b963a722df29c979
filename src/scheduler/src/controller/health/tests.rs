use super::shard::Condition::*;
use super::*;

fn fail(shard: &mut ShardHealth, leader: u32, cause: &str, second: u64) {
    let failure = Failure {
        time: second * 1_000,
        node_epoch: 1,
        leader_epoch: leader.into(),
        cause: cause.to_owned(),
    };
    shard.fail(NodeId(leader), failure);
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
    shard.stop(NodeId(1), "", true, 0);
    shard.advance(true, 1_000);
    shard.stop(NodeId(1), "", true, 21_000);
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
