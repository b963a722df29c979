//! What holds between any two calls of the core. Debug builds and the simulation assert it at each tick.

use super::Core;
use super::replica::Replica;

impl Core {
    pub(super) fn assert_invariants(&self) {
        self.replicas.values().for_each(Replica::assert_invariants);
        for key in self.context.resigning.keys() {
            let replica = &self.replicas[key];
            assert!(replica.leader.is_some() && replica.handover.is_some());
        }
        let charges = Vec::from_iter(self.replicas.values().flat_map(|replica| &replica.charges));
        for node in self.context.peers.keys() {
            let own = charges.iter().filter(|charge| charge.node() == *node);
            let bytes: u64 = own.map(|charge| charge.bytes()).sum();
            assert_eq!(bytes, self.context.admission.backlog_bytes(*node));
        }
    }
}

impl Replica {
    fn assert_invariants(&self) {
        let end = self.tip.end;
        assert!([self.start, self.committed, end].is_sorted());
        assert!(self.synced.is_none_or(|synced| synced.end <= end));
        let roles = u8::from(self.leader.is_some()) + u8::from(self.follower.is_some());
        assert!(roles <= u8::from(self.is_assigned));
        let mut previous = self.committed + 1;
        for append in &self.appends {
            assert!(previous <= append.offsets.end && append.offsets.end <= end);
            previous = append.offsets.end;
        }
        for progress in self.followers() {
            assert!([progress.matched.unwrap_or(0), progress.sent.end, end].is_sorted());
            assert!(progress.goal.is_none_or(|goal| goal.end <= end));
        }
    }
}
