//! The placements that this member has chosen for new shards, and that are still on their way through the log. Without
//! them, groups that are created together would all go to the brokers that looked emptiest.

use parking_lot::Mutex;
use placement_model::Rejection;
use placement_model::constraints::Booked;
use placement_model::entity::{BrokerId, ClusterId};
use std::collections::BTreeMap;

/// The booked replicas and leaderships of each cluster.
#[derive(Default)]
pub(crate) struct Bookings(Mutex<BTreeMap<ClusterId, Booked>>);

/// The brokers of some new shards, which count as booked until this is dropped.
pub(crate) struct Booking<'a> {
    bookings: &'a Bookings,
    cluster: ClusterId,
    assignment: Vec<Vec<BrokerId>>,
}

impl Bookings {
    /// Lets `place` choose with the cluster's bookings in view, and books its choice.
    pub(crate) fn book(
        &self,
        cluster: ClusterId,
        place: impl FnOnce(&Booked) -> Result<Option<Vec<Vec<BrokerId>>>, Rejection>,
    ) -> Result<Option<Booking<'_>>, Rejection> {
        let mut clusters = self.0.lock();
        let placed = place(clusters.get(&cluster).unwrap_or(&Booked::new()))?;
        Ok(placed.map(|assignment| {
            scheduler::book(clusters.entry(cluster).or_default(), &assignment);
            Booking {
                bookings: self,
                cluster,
                assignment,
            }
        }))
    }
}

impl Booking<'_> {
    /// The replicas of each shard, leader first.
    pub(crate) fn assignment(&self) -> &[Vec<BrokerId>] {
        &self.assignment
    }
}

impl Drop for Booking<'_> {
    fn drop(&mut self) {
        let mut own = Booked::new();
        scheduler::book(&mut own, &self.assignment);
        let mut clusters = self.bookings.0.lock();
        let booked = clusters.entry(self.cluster).or_default();
        booked.retain(|node, load| {
            let own = own.get(node).copied().unwrap_or_default();
            load.replicas -= own.replicas;
            load.leaders -= own.leaders;
            load.replicas > 0
        });
        if booked.is_empty() {
            clusters.remove(&self.cluster);
        }
    }
}
