//! Client-side load balancing. Picks an instance locally, without I/O.
//!
//! ```
//! use placement_client::balance::{Balancer, Policy, Target};
//!
//! let balancer = Balancer::new(Policy::LeastOutstanding);
//! balancer.update([
//!     Target::new("a", 100, "10.0.0.1:80"),
//!     Target::new("b", 50, "10.0.0.2:80"),
//! ]);
//! let picked = balancer.pick(b"").expect("two targets");
//! println!("send it to {}", picked.value);
//! drop(picked); // The response has arrived.
//! ```

mod least;
mod ring;
mod round_robin;
mod sticky;

use crate::random;
use parking_lot::{Mutex, RwLock};
use ring::Ring;
use std::collections::HashMap;
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use sticky::Sticky;
use xxhash_rust::xxh3::xxh3_64;

/// Maximum weight. Capacity is rarely known more precisely than to one percent.
pub const WEIGHT_MAX: u32 = 100;

/// How an instance is chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Policy {
    /// Round-robin, in proportion to the weights.
    WeightedRoundRobin,
    /// The instance with the fewest outstanding requests per unit of weight, which avoids slow instances. Ties are
    /// broken at random so that clients do not all pick the same one.
    LeastOutstanding,
    /// A source stays on its instance as long as that instance exists. New instances get only new sources.
    SourceHash,
    /// Consistent hashing with bounded loads. A source stays on its instance until that is more than `excess_percent`
    /// above its fair share, then spills to the next on the ring. Few sources move when instances change. Suits
    /// instances with per-source state, such as caches. 25 is a good `excess_percent`.
    ConsistentHash {
        /// How far an instance may exceed its share of all outstanding requests.
        excess_percent: u32,
    },
}

/// An instance that requests can go to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target<T> {
    /// Unique id, stable across updates.
    pub id: String,
    /// Relative share of the load, 1 to [`WEIGHT_MAX`].
    pub weight: u32,
    /// Caller-defined data, such as an address.
    pub value: T,
}

impl<T> Target<T> {
    /// Creates a target. The weight is clamped to its valid range.
    pub fn new(id: impl Into<String>, weight: u32, value: T) -> Target<T> {
        Target {
            id: id.into(),
            weight: weight.clamp(1, WEIGHT_MAX),
            value,
        }
    }
}

/// Picks instances. Share one among all senders: a pick takes a fraction of a microsecond.
#[derive(Debug)]
pub struct Balancer<T> {
    policy: Policy,
    /// Per-client starting offset.
    seed: u64,
    picks: AtomicU64,
    table: RwLock<Arc<Table<T>>>,
    sticky: Mutex<Sticky>,
    /// Outstanding requests across all instances.
    outstanding: Arc<AtomicU64>,
}

#[derive(Debug)]
struct Table<T> {
    instances: Vec<Arc<Instance<T>>>,
    order: Order,
}

#[derive(Debug)]
enum Order {
    /// The instance index for each slot of a round.
    Turns(Vec<u32>),
    Ring(Ring),
    None,
}

#[derive(Debug)]
struct Instance<T> {
    target: Target<T>,
    hash: u64,
    outstanding: Arc<AtomicU64>,
}

impl<T> Instance<T> {
    fn load(&self) -> Load {
        Load {
            outstanding: self.outstanding.load(Relaxed),
            weight: self.target.weight,
        }
    }
}

/// An instance's outstanding requests and weight.
#[derive(Clone, Copy, Debug)]
struct Load {
    outstanding: u64,
    weight: u32,
}

/// A picked instance. Counts as one outstanding request until dropped.
pub struct Picked<T> {
    instance: Arc<Instance<T>>,
    all: Arc<AtomicU64>,
}

impl<T> Deref for Picked<T> {
    type Target = Target<T>;

    fn deref(&self) -> &Target<T> {
        &self.instance.target
    }
}

impl<T> Drop for Picked<T> {
    fn drop(&mut self) {
        self.instance.outstanding.fetch_sub(1, Relaxed);
        self.all.fetch_sub(1, Relaxed);
    }
}

impl<T: fmt::Debug> fmt::Debug for Picked<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Picked")
            .field(&self.instance.target)
            .finish()
    }
}

impl<T> Balancer<T> {
    /// Creates a balancer without instances.
    pub fn new(policy: Policy) -> Balancer<T> {
        // A fixed seed only makes clients start at the same instance, which is harmless.
        Balancer::with_seed(policy, random::number().unwrap_or(0))
    }

    /// Creates a deterministic balancer, for tests.
    pub fn with_seed(policy: Policy, seed: u64) -> Balancer<T> {
        Balancer {
            policy,
            seed,
            picks: AtomicU64::new(0),
            table: RwLock::new(Arc::new(Table {
                instances: Vec::new(),
                order: Order::None,
            })),
            sticky: Mutex::default(),
            outstanding: Arc::default(),
        }
    }

    /// Replaces the instances. Those that remain keep their outstanding counts. For duplicate ids the last one wins.
    pub fn update(&self, targets: impl IntoIterator<Item = Target<T>>) {
        let before = self.table();
        let busy: HashMap<&str, &Arc<AtomicU64>> = before
            .instances
            .iter()
            .map(|instance| (instance.target.id.as_str(), &instance.outstanding))
            .collect();
        let instance = |target: Target<T>| {
            let outstanding = busy.get(target.id.as_str()).copied();
            let instance = Instance {
                hash: xxh3_64(target.id.as_bytes()),
                outstanding: outstanding.cloned().unwrap_or_default(),
                target,
            };
            (instance.hash, Arc::new(instance))
        };
        // Sorted by hash, so all clients with the same instances use the same order.
        let instances: std::collections::BTreeMap<_, _> =
            targets.into_iter().map(instance).collect();
        let instances: Vec<Arc<Instance<T>>> = instances.into_values().collect();
        let weights = instances.iter().map(|instance| instance.target.weight);
        let order = match self.policy {
            Policy::WeightedRoundRobin => {
                Order::Turns(round_robin::round(&weights.collect::<Vec<_>>()))
            }
            Policy::ConsistentHash { .. } => {
                let hashes = instances.iter().map(|instance| instance.hash);
                Order::Ring(Ring::new(hashes.zip(weights)))
            }
            Policy::LeastOutstanding | Policy::SourceHash => Order::None,
        };
        let table = Arc::new(Table { instances, order });
        *self.table.write() = table;
    }

    /// Picks an instance, or `None` if there are none. `source` is the key for the hash-based policies.
    pub fn pick(&self, source: &[u8]) -> Option<Picked<T>> {
        let table = self.table();
        let index = self.choose(&table, source)?;
        let instance = Arc::clone(table.instances.get(index)?);
        instance.outstanding.fetch_add(1, Relaxed);
        self.outstanding.fetch_add(1, Relaxed);
        Some(Picked {
            instance,
            all: Arc::clone(&self.outstanding),
        })
    }

    /// The number of instances.
    pub fn len(&self) -> usize {
        self.table().instances.len()
    }

    /// Whether there are no instances.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn table(&self) -> Arc<Table<T>> {
        let table = self.table.read();
        Arc::clone(&table)
    }

    fn choose(&self, table: &Table<T>, source: &[u8]) -> Option<usize> {
        let instances = &table.instances;
        let load = |index: usize| instances[index].load();
        match (self.policy, &table.order) {
            (Policy::WeightedRoundRobin, Order::Turns(round)) => {
                let cursor = self.seed.wrapping_add(self.picks.fetch_add(1, Relaxed));
                let length = u64::try_from(round.len())
                    .ok()
                    .filter(|length| *length > 0)?;
                let index = round.get(usize::try_from(cursor % length).ok()?)?;
                usize::try_from(*index).ok()
            }
            (Policy::ConsistentHash { excess_percent }, Order::Ring(ring)) => {
                let all = self.outstanding.load(Relaxed);
                ring.pick(xxh3_64(source), all, excess_percent, load)
            }
            (Policy::SourceHash, _) => {
                let source = xxh3_64(source);
                let mut sticky = self.sticky.lock();
                let known = instances
                    .iter()
                    .map(|instance| (instance.hash, instance.target.weight));
                sticky.pick(source, known)
            }
            _ => {
                let pick = self.picks.fetch_add(1, Relaxed);
                least::pick(instances.len(), mixed(self.seed ^ mixed(pick)), load)
            }
        }
    }
}

/// Hashes a number to a deterministic pseudo-random one.
fn mixed(number: u64) -> u64 {
    xxh3_64(&number.to_le_bytes())
}

#[cfg(test)]
mod tests;
