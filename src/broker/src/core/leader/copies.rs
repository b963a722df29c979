//! The leader's side of a copy to a learner: the grants from its broker's [copy rate](crate::core::node::copy_rate).

use super::{Leader, Leading};
use crate::core::context::Context;
use crate::core::shard::assignment::Assignment;
use crate::core::shard::log::ReplicaLog;

impl Leader {
    /// An estimate of the bytes that the learner which is closest to the end has yet to be sent.
    pub(crate) fn uncopied_bytes(
        &self,
        assignment: &Assignment,
        log: &ReplicaLog,
        context: &Context,
    ) -> u64 {
        let followers = self.followers.iter();
        let learners = followers.filter(|progress| assignment.is_learner(progress.node()));
        let sent_end = learners.map(|learner| learner.sent.end).max().unwrap_or(0);
        let bytes_per_record = log.bytes(context) / (log.end() - log.start()).max(1);
        bytes_per_record * (log.end() - sent_end)
    }
}

impl Leading<'_> {
    /// Grants one batch at `rate` to the first learner that has used up its grant, if the broker's bucket allows that.
    pub(crate) fn grant_batch(&mut self, rate: u64) {
        let mut followers = self.leader.followers.iter_mut();
        let waiting = followers
            .find(|progress| progress.grant == 0 && self.assignment.is_learner(progress.node()));
        if let Some(learner) = waiting
            && let Some(grant) = self.context.copy_rate.outgoing.reserve(rate)
        {
            learner.grant = grant;
            self.wake_followers();
        }
    }

    /// Voids the grants of a copy rate that has changed. The copies go on at once if there is no limit now.
    pub(crate) fn reset_grants(&mut self) {
        for progress in &mut self.leader.followers {
            progress.grant = 0;
        }
        self.wake_followers();
    }
}
