//! Decides which version of the builder's program a shard's commands may need.
//!
//! A shard's version *rises* with the first command that needs a higher one. These checks keep that from making a
//! replica fail. Safety does not rest on them: a replica applies no command that is too new for it.

use super::progress::Progress;
use super::{Leader, Leading};
use crate::Error;
use crate::core::context::Context;
use crate::core::mutation::mutant;
use crate::core::shard::assignment::Assignment;
use crate::core::shard::log::ReplicaLog;

impl Progress {
    /// Whether the shard's version has risen, which the follower's release of the library would not notice.
    pub(super) fn cannot_take_versions(&self, log: &ReplicaLog, context: &Context) -> bool {
        self.lacks_versions && log.version(context) > 0 && !mutant!(SendsVersionsToAnyRelease)
    }
}

impl Leader {
    /// The first replica that is sent nothing, because the shard's version has risen.
    pub(crate) fn follower_without_versions(
        &self,
        assignment: &Assignment,
        log: &ReplicaLog,
        context: &Context,
    ) -> Option<u32> {
        let followers = self.followers.iter();
        let excluded = followers.filter(|progress| progress.cannot_take_versions(log, context));
        let mut nodes = excluded.map(Progress::node);
        nodes.find(|node| assignment.has_replica_on(*node))
    }
}

impl Leading<'_> {
    /// The version of another broker's program. A label says nothing if that broker's library has no versions.
    fn version_of(&self, node: u32) -> u32 {
        match self.leader.follower(node) {
            Some(progress) if progress.lacks_versions && progress.is_registered(self.context) => 0,
            _ => self.context.peer(node).version,
        }
    }

    /// The lowest version among the shard's replicas and learners, with a broker that has it. A broker that is down
    /// counts with its last version.
    fn oldest_replica(&self) -> (u32, u32) {
        let (context, shard) = (&*self.context, &self.assignment.shard);
        let nodes = shard.replicas.iter().chain(&shard.learners).copied();
        let others =
            nodes.filter(|node| *node != context.me.node && !context.peer(*node).is_removed);
        others
            .map(|node| (self.version_of(node), node))
            .filter(|_| !mutant!(RisesWithLeaderAlone))
            .fold((context.version, context.me.node), Ord::min)
    }

    /// The highest version that a command may need now.
    pub(crate) fn common_version(&self) -> u32 {
        let (lowest, _) = self.oldest_replica();
        lowest.max(self.log.version(self.context))
    }

    /// Checks that the shard has the version which a command needs, or can rise to it.
    pub(super) fn check_version(&self, needed: u32) -> Result<(), Error> {
        if needed == 0 || needed <= self.common_version() {
            return Ok(());
        }
        let (_, node) = self.oldest_replica();
        Err(Error::Outdated(node))
    }

    /// Whether a learner could apply the shard's commands. One that cannot must not take the place of a replica.
    pub(super) fn has_version(&self, learner: u32) -> bool {
        self.version_of(learner) >= self.log.version(self.context)
            || mutant!(PromotesOutdatedLearner)
    }
}
