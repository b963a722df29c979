//! Automatic promotion: the leader promotes a learner that has kept up with the log for three seconds. While
//! clients' writes wait for a new set to form, there is no load to keep up with, and it checks more often.

use consensus::{Handle, MemberChange, Role, Status};
use prost::Message;
use protocol::placement::internal::v1::MembershipContext;
use state_machine::members::{self, Members};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// How often the learners are checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
const FORMING_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Consecutive checks that a learner must pass.
const CHECKS_REQUIRED: u32 = 6;
/// Maximum lag of a learner that keeps up, in entries. The consensus group checks this again.
const LAG_MAX: u64 = 1000;
/// Maximum ticks since the last message of a learner that keeps up.
const UNRESPONSIVE_TICKS_MAX: u64 = 10;
/// How long to wait for a promotion; the next check sees its outcome.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Consecutive passed checks per learner.
#[derive(Debug, Default)]
struct PromotionTracker(BTreeMap<u64, u32>);

impl PromotionTracker {
    /// Runs one check and returns a learner to promote, if any.
    fn check(&mut self, status: &Status, stays_learner: impl Fn(u64) -> bool) -> Option<u64> {
        if status.role != Role::Leader || !status.outgoing.is_empty() {
            self.0.clear();
            return None;
        }
        let mut checks = BTreeMap::new();
        for peer in &status.progress {
            let keeps_up = status.learners.contains(&peer.node_id)
                && !stays_learner(peer.node_id)
                && status.last_index.saturating_sub(peer.matched) <= LAG_MAX
                && !peer.needs_snapshot(status.first_index)
                && peer
                    .silent_ticks
                    .is_some_and(|ticks| ticks <= UNRESPONSIVE_TICKS_MAX);
            if keeps_up {
                let before = self.0.get(&peer.node_id).copied().unwrap_or(0);
                checks.insert(peer.node_id, before + 1);
            }
        }
        self.0 = checks;
        let steady = self
            .0
            .iter()
            .find(|(_, checks)| **checks >= CHECKS_REQUIRED);
        steady.map(|(id, _)| *id)
    }
}

/// Whether a learner must not be promoted: an operator said so, or it has not announced its data directory.
fn stays_learner(members: &Members, id: u64) -> bool {
    let is_pinned = members.get(id).is_some_and(|member| member.stays_learner);
    is_pinned || !members.knows_directory_of(id)
}

/// Promotes learners until stopped.
pub async fn promote<R: Send + 'static>(
    handle: Handle<R>,
    members: Arc<members::MembersReader>,
    formed: CancellationToken,
    stop: CancellationToken,
) -> Result<(), !> {
    let mut tracker = PromotionTracker::default();
    loop {
        let interval = if formed.is_cancelled() {
            CHECK_INTERVAL
        } else {
            FORMING_CHECK_INTERVAL
        };
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            () = tokio::time::sleep(interval) => {}
        }
        let known = members.members();
        let candidate = tracker.check(&handle.status(), |id| stays_learner(&known, id));
        let Some(id) = candidate else {
            continue;
        };
        let context = MembershipContext {
            promoted: id,
            ..MembershipContext::default()
        };
        let changes = vec![MemberChange::AddVoter(id)];
        let change = handle.change_members(changes, context.encode_to_vec().into());
        match tokio::time::timeout(CHANGE_TIMEOUT, change).await {
            Ok(Ok(_)) => log::info!("promoted member {id} to voter: it has caught up"),
            Ok(Err(error)) => {
                log::info!("member {id} has caught up, but cannot be promoted yet: {error}")
            }
            Err(_) => log::warn!("promotion of member {id} timed out"),
        }
        tracker = PromotionTracker::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use consensus::{PeerProgress, Replication};
    use state_machine::members::{INSTANCE_BYTES, MemberRecord};

    fn status(lag: u64, silent_ticks: Option<u64>) -> Status {
        Status {
            node_id: 1,
            role: Role::Leader,
            leader: Some(1),
            term: 2,
            first_index: 1,
            last_index: 5000,
            persisted_index: 5000,
            committed_index: 5000,
            applied_index: 5000,
            flushed_index: 0,
            voters: vec![1],
            learners: vec![4],
            outgoing: Vec::new(),
            progress: vec![PeerProgress {
                node_id: 4,
                matched: 5000 - lag,
                replication: Replication::Replicate,
                silent_ticks,
            }],
            proposals_pending: 0,
            ..Status::default()
        }
    }

    fn checks_until_promoted(status: &Status) -> Option<u32> {
        let mut tracker = PromotionTracker::default();
        (1..=2 * CHECKS_REQUIRED).find(|_| tracker.check(status, |_| false) == Some(4))
    }

    #[test]
    fn caught_up_learner_is_promoted() {
        assert_eq!(
            checks_until_promoted(&status(LAG_MAX, Some(1))),
            Some(CHECKS_REQUIRED)
        );
    }

    #[test]
    fn lagging_or_unresponsive_learner_is_not_promoted() {
        assert_eq!(checks_until_promoted(&status(LAG_MAX + 1, Some(1))), None);
        assert_eq!(
            checks_until_promoted(&status(0, Some(UNRESPONSIVE_TICKS_MAX + 1))),
            None
        );
        assert_eq!(checks_until_promoted(&status(0, None)), None);
        let follower = Status {
            role: Role::Follower,
            ..status(0, Some(1))
        };
        assert_eq!(checks_until_promoted(&follower), None);
        let joint = Status {
            outgoing: vec![1],
            ..status(0, Some(1))
        };
        assert_eq!(checks_until_promoted(&joint), None);
    }

    #[test]
    fn failed_check_resets_the_count() {
        let mut tracker = PromotionTracker::default();
        for _ in 1..CHECKS_REQUIRED {
            assert_eq!(tracker.check(&status(0, Some(1)), |_| false), None);
        }
        assert_eq!(
            tracker.check(&status(LAG_MAX + 1, Some(1)), |_| false),
            None
        );
        assert_eq!(tracker.check(&status(0, Some(1)), |_| false), None);
    }

    #[test]
    fn promotion_requires_announced_data_directory() {
        let joined = MemberRecord {
            id: 4,
            ..MemberRecord::default()
        };
        let announced = MemberRecord {
            instance: vec![4; INSTANCE_BYTES].into(),
            ..joined.clone()
        };
        let demoted = MemberRecord {
            stays_learner: true,
            ..announced.clone()
        };
        assert!(stays_learner(&Members::default(), 4));
        assert!(stays_learner(&Members::of([joined]), 4));
        assert!(!stays_learner(&Members::of([announced]), 4));
        assert!(stays_learner(&Members::of([demoted]), 4));
    }

    #[test]
    fn demoted_member_is_not_promoted() {
        let mut tracker = PromotionTracker::default();
        for _ in 0..2 * CHECKS_REQUIRED {
            assert_eq!(tracker.check(&status(0, Some(1)), |id| id == 4), None);
        }
    }

    #[test]
    fn learner_that_needs_a_snapshot_is_not_promoted() {
        for (first_index, expected) in [(4991, true), (4992, false)] {
            let status = Status {
                first_index,
                ..status(10, Some(0))
            };
            let mut tracker = PromotionTracker::default();
            let promoted =
                (0..CHECKS_REQUIRED).any(|_| tracker.check(&status, |_| false).is_some());
            assert_eq!(promoted, expected, "{first_index}");
        }
    }
}
