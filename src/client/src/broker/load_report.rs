//! What a broker says about its load.

use crate::cluster::{Resource, Resources, ShardId};
use protocol::resource::Amounts;
use std::collections::HashMap;

/// A broker's capacities and the load of its replicas. The methods take every [`Resource`]; the public fields hold
/// those that [`Resources`] has.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct LoadReport {
    /// What the broker can sustain. With 0 for a resource that others measure, plans give it no more of that.
    pub capacity: Resources,
    /// Bytes used on the disk that holds the replicas, by anything.
    pub disk_used_bytes: u64,
    /// Bytes of its memory that are used, by anything. 0 means those of the shards.
    pub memory_used_bytes: u64,
    /// The load that each shard puts on this broker, replication included. Include replicas that are no longer assigned
    /// until they are deleted.
    pub shards: HashMap<ShardId, Resources>,
    added_capacity: Amounts,
    /// Counts only for the keys of `shards`.
    added_loads: HashMap<ShardId, Amounts>,
}

impl LoadReport {
    /// A report without any load.
    pub fn new(capacity: Resources) -> LoadReport {
        LoadReport {
            capacity,
            ..LoadReport::default()
        }
    }

    /// Sets how much of a resource the broker can sustain.
    pub fn set_capacity(&mut self, resource: Resource, amount: u64) -> &mut LoadReport {
        *field(&mut self.capacity, resource)
            .unwrap_or(&mut self.added_capacity[resource as usize]) = amount;
        self
    }

    /// Sets how much of a resource a shard uses on this broker.
    pub fn set_load(&mut self, shard: ShardId, resource: Resource, amount: u64) -> &mut LoadReport {
        if !self.shards.contains_key(&shard) {
            self.added_loads.remove(&shard);
        }
        match field(self.shards.entry(shard).or_default(), resource) {
            Some(field) => *field = amount,
            None => self.added_loads.entry(shard).or_default()[resource as usize] = amount,
        }
        self
    }

    pub(super) fn capacities(&self) -> Amounts {
        combined(self.capacity, self.added_capacity)
    }

    pub(super) fn loads(&self) -> impl Iterator<Item = (ShardId, Amounts)> {
        self.shards.iter().map(|(id, load)| {
            let added = self.added_loads.get(id).copied().unwrap_or_default();
            (*id, combined(*load, added))
        })
    }
}

fn field(resources: &mut Resources, resource: Resource) -> Option<&mut u64> {
    match resource {
        Resource::Disk => Some(&mut resources.disk_bytes),
        Resource::BytesIn => Some(&mut resources.bytes_in_per_second),
        Resource::BytesOut => Some(&mut resources.bytes_out_per_second),
        Resource::Requests => Some(&mut resources.requests_per_second),
        _ => None,
    }
}

fn combined(mut fields: Resources, added: Amounts) -> Amounts {
    std::array::from_fn(|at| {
        field(&mut fields, Resource::ALL[at]).map_or(added[at], |amount| *amount)
    })
}
