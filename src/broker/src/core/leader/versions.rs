//! Decides which version of the application a shard's commands may need.
//!
//! A shard's version *rises* with the first command that needs a higher one. These checks keep that from making a
//! replica fail. Safety does not rest on them: a replica applies no command that is too new for it.

use super::Leading;
use crate::Error;
use mutants::mutant;

impl Leading<'_> {
    /// The lowest version among the shard's replicas and learners, with a broker that has it. A broker that is down
    /// counts with its last version.
    fn oldest_replica(&self) -> (u32, u32) {
        let (context, shard) = (&*self.context, &self.assignment.shard);
        let nodes = shard.replicas.iter().chain(&shard.learners).copied();
        let others =
            nodes.filter(|node| *node != context.me.node && !context.peer(*node).is_removed);
        others
            .map(|node| (context.peer(node).version, node))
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
        self.context.peer(learner).version >= self.log.version(self.context)
            || mutant!(PromotesOutdatedLearner)
    }
}
