use super::*;
use std::assert_matches;
use test_random::Random;

const TERM: u64 = 7;
const SLACK: u64 = 1_000;
const SECOND: u64 = 1_000;
const NONE: [i64; 0] = [];

fn info(ttl: i64, remaining_ms: u64) -> LeaseInfo {
    LeaseInfo {
        ttl,
        granted: 1,
        remaining_ms,
        keys: 0,
        key_bytes: 0,
        labels: Default::default(),
    }
}

fn lease(id: i64) -> LeaseRef {
    LeaseRef { id, granted: 1 }
}

/// A leader of [`TERM`] at time 0 with no leases.
fn leader() -> Deadlines {
    let mut deadlines = Deadlines::default();
    deadlines.promote(TERM, 0, SLACK);
    deadlines
}

fn granted(leases: &[(i64, i64)]) -> Deadlines {
    let mut deadlines = leader();
    for (id, ttl) in leases {
        deadlines.update(*id, Some(&info(*ttl, 0)));
    }
    deadlines.collect_due(0);
    deadlines
}

fn expired(deadlines: &mut Deadlines, now: u64) -> Vec<i64> {
    deadlines.collect_due(now);
    let due = deadlines.take_expired(usize::MAX, u64::MAX);
    due.into_iter().map(|(lease, _)| lease.id).collect()
}

fn is_renewed(renewal: Renewal) -> bool {
    matches!(renewal, Renewal::Renewed { .. })
}

#[test]
fn expired_lease_is_taken_once() {
    let mut deadlines = granted(&[(1, 10), (2, 5)]);
    assert_eq!(expired(&mut deadlines, 5 * SECOND - 1), NONE);
    assert_eq!(expired(&mut deadlines, 5 * SECOND), [2]);
    assert_eq!(expired(&mut deadlines, 10 * SECOND), [1]);
    assert_eq!(expired(&mut deadlines, 100 * SECOND), NONE);
    assert_eq!(
        deadlines.len(),
        2,
        "only applying the expiry removes a lease"
    );
}

#[test]
fn renewal_restores_full_ttl() {
    let mut deadlines = granted(&[(1, 10)]);
    assert!(is_renewed(deadlines.renew(1, 9 * SECOND)));
    assert_eq!(expired(&mut deadlines, 19 * SECOND - 1), NONE);
    assert_eq!(expired(&mut deadlines, 19 * SECOND), [1]);
}

#[test]
fn expired_lease_cannot_be_renewed() {
    let mut deadlines = granted(&[(1, 10)]);
    // Both before and after the expiry is detected.
    assert_eq!(deadlines.renew(1, 10 * SECOND), Renewal::Expiring);
    assert_eq!(expired(&mut deadlines, 10 * SECOND), [1]);
    assert_eq!(deadlines.renew(1, 10 * SECOND), Renewal::Expiring);
    assert_eq!(
        deadlines.time_to_live(1, 10 * SECOND),
        Some(TimeToLive::Expiring)
    );
    assert_eq!(deadlines.holds(lease(1)), Some(false));
}

#[test]
fn failed_expiry_is_requeued() {
    let mut deadlines = granted(&[(1, 10)]);
    deadlines.collect_due(10 * SECOND);
    let due = deadlines.take_expired(1, 1);
    assert_eq!(due, [(lease(1), 10 * SECOND)]);
    deadlines.requeue(&due);
    assert_eq!(expired(&mut deadlines, 10 * SECOND), [1]);
    deadlines.requeue(&due);
    deadlines.update(1, None);
    assert_eq!(
        expired(&mut deadlines, 10 * SECOND),
        NONE,
        "a client revoked it"
    );
}

#[test]
fn expiry_batch_is_bounded_by_leases_and_keys() {
    let mut deadlines = leader();
    for id in 1..=4 {
        let keys = if id == 3 { 500 } else { 1 };
        deadlines.update(
            id,
            Some(&LeaseInfo {
                keys,
                ..info(10, 0)
            }),
        );
    }
    deadlines.collect_due(0);
    deadlines.collect_due(10 * SECOND);
    let mut take = |leases_max, keys_max| {
        let due = deadlines.take_expired(leases_max, keys_max);
        due.into_iter()
            .map(|(lease, _)| lease.id)
            .collect::<Vec<_>>()
    };
    assert_eq!(take(2, 100), [1, 2]);
    assert_eq!(take(9, 100), [3], "a large lease is not split");
    assert_eq!(take(9, 100), [4]);
}

#[test]
fn new_leader_grants_remaining_time_plus_slack() {
    let mut deadlines = granted(&[(1, 10)]);
    deadlines.update(2, Some(&info(3600, 20 * SECOND)));
    deadlines.promote(TERM + 1, 100 * SECOND, SLACK);
    assert_eq!(
        deadlines.time_to_live(1, 100 * SECOND),
        Some(TimeToLive::Live {
            ttl: 10,
            remaining_ms: 10 * SECOND
        })
    );
    // Checkpointed, so it does not get the full hour again.
    assert_eq!(expired(&mut deadlines, 121 * SECOND - 1), [1]);
    assert_eq!(expired(&mut deadlines, 121 * SECOND), [2]);
}

#[test]
fn renewal_keeps_leader_change_slack() {
    let mut deadlines = granted(&[(1, 10)]);
    deadlines.promote(TERM + 1, 0, SLACK);
    deadlines.renew(1, 0);
    assert_eq!(expired(&mut deadlines, 11 * SECOND - 1), NONE);
}

#[test]
fn follower_tracks_no_deadlines() {
    let mut deadlines = granted(&[(1, 10)]);
    deadlines.demote();
    assert_eq!(deadlines.renew(1, 0), Renewal::NotLeading);
    assert_eq!(deadlines.time_to_live(1, 0), None);
    assert_eq!(expired(&mut deadlines, 100 * SECOND), NONE);
    deadlines.update(2, Some(&info(10, 0)));
    assert_eq!(deadlines.ends(0).len(), 2, "it still lists the leases");
}

#[test]
fn regranted_id_gets_new_deadline() {
    let mut deadlines = granted(&[(1, 10)]);
    deadlines.collect_due(10 * SECOND);
    deadlines.update(1, None);
    let again = LeaseInfo {
        granted: 9,
        ..info(10, 0)
    };
    deadlines.update(1, Some(&again));
    assert_eq!(expired(&mut deadlines, 10 * SECOND), NONE);
    assert_eq!(
        deadlines.holds(lease(1)),
        Some(false),
        "not the one renewed"
    );
    assert_eq!(expired(&mut deadlines, 20 * SECOND), [1]);
}

/// The checkpoints of an unrenewed lease during the first 30 minutes.
fn checkpoints(deadlines: &mut Deadlines) -> Vec<(u64, u64)> {
    let mut written = Vec::new();
    for now in (0..1800 * SECOND).step_by(SECOND as usize) {
        deadlines.collect_due(now);
        for checkpoint in deadlines.take_checkpoints(10, now) {
            written.push((now, checkpoint.remaining_ms));
        }
    }
    written
}

#[test]
fn idle_lease_is_checkpointed_every_five_minutes() {
    let written = checkpoints(&mut granted(&[(1, 3600)]));
    let at = |minute: u64| (minute * 60 * SECOND, (60 - minute) * 60 * SECOND);
    assert_eq!(written, [5, 10, 15, 20, 25].map(at));
}

#[test]
fn regularly_renewed_lease_is_never_checkpointed() {
    let mut deadlines = granted(&[(1, 60), (2, 300)]);
    for now in (0..3600 * SECOND).step_by(SECOND as usize) {
        for (id, ttl) in [(1, 60), (2, 300)] {
            if now % (ttl * SECOND / 3) == 0 {
                let renewed = deadlines.renew(id, now);
                assert_matches!(renewed, Renewal::Renewed { is_clean: true, .. });
            }
        }
        deadlines.collect_due(now);
        assert_eq!(deadlines.take_checkpoints(10, now).len(), 0);
    }
}

#[test]
fn renewal_waits_for_checkpoint_clear() {
    let mut deadlines = granted(&[(1, 3600)]);
    let now = 400 * SECOND;
    deadlines.collect_due(now);
    assert_eq!(deadlines.take_checkpoints(10, now).len(), 1);
    // The checkpoint is in the log, whether applied or not.
    let dirty = Renewal::Renewed {
        ttl: 3600,
        granted: 1,
        is_clean: false,
    };
    assert_eq!(deadlines.renew(1, now), dirty);
    assert_eq!(deadlines.renew(1, now), dirty, "the clear is on its way");
    assert_eq!(deadlines.holds(lease(1)), None);
    let clear = Checkpoint {
        lease: lease(1),
        remaining_ms: 0,
    };
    assert_eq!(deadlines.take_checkpoints(10, now), [clear]);
    // The checkpoint is applied late, then the lease changes again. Neither counts as the clear.
    deadlines.update(1, Some(&info(3600, 3200 * SECOND)));
    deadlines.update(1, Some(&info(3600, 0)));
    assert_eq!(deadlines.holds(lease(1)), None);
    deadlines.requeue_checkpoints(&[clear]);
    assert_eq!(
        deadlines.take_checkpoints(10, now),
        [clear],
        "proposed again"
    );
    deadlines.cleared(1);
    assert_eq!(deadlines.holds(lease(1)), Some(true));
    assert_matches!(
        deadlines.renew(1, now),
        Renewal::Renewed { is_clean: true, .. }
    );
}

#[test]
fn renewal_supersedes_unproposed_checkpoint() {
    let mut deadlines = granted(&[(1, 3600)]);
    let now = 400 * SECOND;
    deadlines.collect_due(now);
    deadlines.renew(1, now);
    let taken = deadlines.take_checkpoints(10, now);
    assert_eq!(
        taken.iter().map(|c| c.remaining_ms).collect::<Vec<_>>(),
        [0]
    );
}

#[test]
fn first_renewal_clears_inherited_checkpoint() {
    let mut deadlines = Deadlines::default();
    deadlines.update(1, Some(&info(3600, 20 * SECOND)));
    deadlines.promote(TERM, 0, SLACK);
    assert_matches!(
        deadlines.renew(1, 0),
        Renewal::Renewed {
            is_clean: false,
            ..
        }
    );
    assert!(deadlines.has_clears());
}

#[test]
fn heap_stays_bounded_under_lease_churn() {
    let mut deadlines = leader();
    for _ in 0..10 * STALE_MAX {
        deadlines.update(1, Some(&info(3600, 0)));
        deadlines.collect_due(0);
        deadlines.update(1, None);
    }
    assert!(
        deadlines.wakes.len() <= STALE_MAX,
        "{}",
        deadlines.wakes.len()
    );
    deadlines.update(1, Some(&info(10, 0)));
    deadlines.collect_due(0);
    assert_eq!(expired(&mut deadlines, 10 * SECOND), [1]);
}

#[test]
fn max_ttl_does_not_overflow() {
    let mut deadlines = granted(&[(1, crate::lease::TTL_MAX)]);
    let Some(TimeToLive::Live { remaining_ms, .. }) = deadlines.time_to_live(1, 0) else {
        panic!("the lease is live");
    };
    assert_eq!(remaining_ms, 9_000_000_000_000);
}

/// Under random grants, renewals and leader changes, no lease expires before the deadline last promised to its owner.
#[test]
fn no_lease_expires_early_in_random_runs() {
    for seed in 0..50 {
        let mut rng = Random::new(seed);
        let mut deadlines = leader();
        // Per lease: the promised deadline and its replicated state.
        let mut promised = std::collections::BTreeMap::new();
        let (mut now, mut term) = (0, TERM);
        for step in 0..2000_u64 {
            now += rng.below(20 * SECOND);
            match rng.below(8) {
                0 => {
                    let info = LeaseInfo {
                        granted: step,
                        ..info(1 + rng.below(1200) as i64, 0)
                    };
                    deadlines.update(step as i64, Some(&info));
                    deadlines.collect_due(now);
                    promised.insert(step as i64, (now + ttl_ms(&info), info));
                }
                1 => {
                    term += 1;
                    deadlines.promote(term, now, SLACK);
                }
                2 => {
                    for checkpoint in deadlines.take_checkpoints(3, now) {
                        let id = checkpoint.lease.id;
                        let Some((_, info)) = promised.get_mut(&id) else {
                            continue;
                        };
                        info.remaining_ms = checkpoint.remaining_ms;
                        deadlines.update(id, Some(info));
                        if checkpoint.remaining_ms == 0 {
                            deadlines.cleared(id);
                        }
                    }
                }
                _ => {
                    let ids: Vec<i64> = promised.keys().copied().collect();
                    if ids.is_empty() {
                        continue;
                    }
                    let id = ids[rng.below(ids.len() as u64) as usize];
                    if let Renewal::Renewed { is_clean: true, .. } = deadlines.renew(id, now) {
                        let (until, info) = promised.get_mut(&id).expect("a lease");
                        *until = now + ttl_ms(info);
                    }
                }
            }
            deadlines.collect_due(now);
            for (lease, _) in deadlines.take_expired(usize::MAX, u64::MAX) {
                let (until, _) = promised.remove(&lease.id).expect("it ends once");
                assert!(
                    now >= until,
                    "seed {seed} step {step}: {} ended early",
                    lease.id
                );
                deadlines.update(lease.id, None);
            }
        }
    }
}

#[test]
fn successor_takes_over_only_the_deadlines_that_it_has_not_renewed() {
    let mut old = granted(&[(1, 15), (2, 15), (3, 15)]);
    assert_eq!(old.hand_over(TERM - 1, i64::MIN, 9, 0), []);
    let remaining = old.hand_over(TERM, i64::MIN, 9, 10 * SECOND);
    assert_eq!(old.renew(1, 10 * SECOND), Renewal::NotLeading);
    assert_eq!(old.hand_over(TERM, 2, 1, 0), [(lease(2), 15 * SECOND)]);

    let mut new = granted(&[(1, 15), (2, 15)]);
    let granted_again = LeaseInfo {
        granted: 2,
        ..info(15, 0)
    };
    new.update(3, Some(&granted_again));
    new.promote(TERM + 1, 0, SLACK);
    new.renew(2, 0);
    new.inherit(TERM + 1, &remaining, 0);
    assert_eq!(expired(&mut new, 5 * SECOND - 1), NONE);
    assert_eq!(expired(&mut new, 15 * SECOND - 1), [1]);
}

#[test]
fn deadlines_are_not_handed_over_after_a_snapshot() {
    let mut old = granted(&[(1, 15)]);
    old.replace(&[(1, info(15, 0))].into());
    assert_eq!(old.hand_over(TERM, i64::MIN, 9, 0), []);
}
