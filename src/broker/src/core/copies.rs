//! Shares the broker's [copy rate](super::node::copy_rate) among its copies.
//!
//! The shards that are down to their min ISR are served first. Then comes the copy that is closest to its end, so that
//! a copy which can never finish holds up no other.

use placement_client::cluster::Layout;

use super::Core;

/// A copy's place in the order of service. The lowest goes first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Priority {
    /// The shard could lose an in-sync replica and stay writable.
    has_spare_replica: bool,
    uncopied_bytes: u64,
}

impl Core {
    /// Takes the copy rate and the pause of moves from a layout.
    pub(super) fn configure_copies(&mut self, layout: &Layout) {
        let context = &mut self.context;
        let rate = layout.copy_rate(context.me.node);
        if !context.copy_rate.configure(rate, layout.are_moves_paused()) {
            return;
        }
        let replicas = self.replicas.values_mut();
        for replica in replicas.filter(|replica| !replica.assignment.shard.learners.is_empty()) {
            if let Some(mut leading) = replica.leading(context) {
                leading.reset_grants();
            } else if let Some(mut following) = replica.following(context) {
                following.reset_credit();
            }
        }
    }

    /// Gives out the grants and credits that the copy rate allows now.
    pub(super) fn schedule_copies(&mut self) {
        let context = &mut self.context;
        let Some(rate) = context.copy_rate.active_rate() else {
            return;
        };
        let mut keys = Vec::from_iter(context.copy_rate.shards.iter().copied());
        keys.sort_by_cached_key(|key| {
            self.replicas.get(key).map(|replica| Priority {
                has_spare_replica: replica.assignment.shard.isr.len() > replica.assignment.min_isr,
                uncopied_bytes: replica.uncopied_bytes(context),
            })
        });
        for key in keys {
            let Some(replica) = self.replicas.get_mut(&key) else {
                continue;
            };
            if let Some(mut leading) = replica.leading(context) {
                leading.grant_batch(rate);
            } else if let Some(mut following) = replica.following(context) {
                following.give_credit(rate);
            }
        }
    }
}
