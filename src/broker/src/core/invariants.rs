//! What holds between any two calls of the core. Debug builds and the simulation assert it at each tick.

use super::Core;
use super::replica::Replica;

impl Core {
    pub(super) fn assert_invariants(&self) {
        self.replicas.values().for_each(Replica::assert_invariants);
        for key in self.context.resigning.keys() {
            let replica = &self.replicas[key];
            assert!(replica.leader.is_some() && replica.assignment.handover.is_some());
        }
        for node in self.context.peers.keys() {
            let bytes: u64 = self
                .replicas
                .values()
                .map(|replica| replica.pending.charged_bytes(*node))
                .sum();
            assert_eq!(bytes, self.context.admission.backlog_bytes(*node));
        }
    }
}

impl Replica {
    fn assert_invariants(&self) {
        let end = self.log.end();
        self.log.debug_assert_invariants();
        assert!(
            self.follower
                .as_ref()
                .is_none_or(|follower| follower.has_reported_failure == self.log.is_failing())
        );
        let roles = u8::from(self.leader.is_some()) + u8::from(self.follower.is_some());
        assert!(roles <= u8::from(self.is_assigned));
        self.pending.assert_invariants(self.log.bounds());
        for progress in self.followers() {
            assert!([progress.matched.unwrap_or(0), progress.sent.end, end].is_sorted());
            assert!(progress.goal.is_none_or(|goal| goal.end <= end));
        }
    }
}
