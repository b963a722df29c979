//! The status of all members, as one of them has collected it.

use rest_types::members::{MemberRole, ProgressView};
use rest_types::status::MemberStatus;
use serde::{Deserialize, Serialize};

/// Maximum lag that counts as caught up: under load some entries are always in flight.
pub(super) const LAG_ENTRIES_SMALL: u64 = 1000;

/// All members.
#[derive(Debug, Deserialize, Serialize)]
pub struct Cluster {
    /// Sorted by id.
    pub members: Vec<MemberStatus>,
}

impl Cluster {
    /// The members that count for a quorum.
    pub fn voters(&self) -> impl Iterator<Item = &MemberStatus> {
        self.members
            .iter()
            .filter(|report| report.member.role != MemberRole::Learner)
    }

    /// The member that responds and that a majority of the voters names as leader.
    pub fn leader(&self) -> Option<u64> {
        let statuses = || self.voters().filter_map(|report| report.status.as_ref());
        let votes = |id| {
            statuses()
                .filter(|status| status.leader == Some(id))
                .count()
        };
        statuses()
            .map(|status| status.node_id)
            .find(|id| votes(*id) * 2 > self.voters().count())
    }

    /// Whether all members are voters, name the same leader and have caught up with it.
    pub(super) fn is_settled(&self) -> bool {
        let Some(leader) = self.leader() else {
            return false;
        };
        self.members.iter().all(|report| {
            let (member, status) = (&report.member, report.status.as_ref());
            member.role != MemberRole::Learner
                && status.is_some_and(|status| status.leader == Some(leader))
                && (member.id == leader || member.progress.as_ref().is_some_and(keeps_up))
        })
    }
}

/// The longest that the leader may not have heard from a member that counts as caught up.
const SILENCE_MS_MAX: u64 = 1000;

/// Whether a follower is close behind the leader and answers it. One that has just started lags by little, but has not
/// answered yet.
fn keeps_up(progress: &ProgressView) -> bool {
    let silence = progress.last_contact_ms;
    !lags(progress) && silence.is_some_and(|silence_ms| silence_ms <= SILENCE_MS_MAX)
}

/// Whether a member is receiving a snapshot or is far behind.
pub fn lags(progress: &ProgressView) -> bool {
    progress.snapshot.is_some() || progress.lag_entries > LAG_ENTRIES_SMALL
}
