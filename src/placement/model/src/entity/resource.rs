//! The resources that shards use, defined once. Reports, plans and views iterate over [`Resource::ALL`].

use serde::{Deserialize, Serialize};
use std::ops::{Add, Index, IndexMut, Sub};
use utoipa::ToSchema;

/// Defines [`Resource`] and [`Resources`] from one table.
macro_rules! resources {
    ($($(#[$doc:meta])* $variant:ident: $name:ident, $title:literal, $unit:ident;)*) => {
        /// Something that shards use and brokers have a limited amount of.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
        #[serde(rename_all = "snake_case")]
        pub enum Resource {
            $($(#[$doc])* $variant,)*
        }

        /// An amount of each resource.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
        pub struct Resources {
            $($(#[$doc])* #[serde(default)] #[schema(required)] pub $name: u64,)*
        }

        impl Resource {
            /// The number of resources.
            pub const COUNT: usize = [$($title),*].len();
            /// All resources, in the order of their discriminants.
            pub const ALL: [Resource; Resource::COUNT] = [$(Resource::$variant),*];

            /// The resource's name in the APIs and in metric labels.
            pub const fn name(self) -> &'static str {
                [$(stringify!($name)),*][self as usize]
            }

            /// The resource's human-readable name.
            pub const fn title(self) -> &'static str {
                [$($title),*][self as usize]
            }

            /// The unit of its amounts.
            #[inline]
            pub const fn unit(self) -> Unit {
                [$(Unit::$unit),*][self as usize]
            }
        }

        impl Resources {
            /// Nothing of any resource.
            pub const ZERO: Resources = Resources { $($name: 0),* };

            /// Builds the amounts one resource at a time.
            #[inline]
            pub fn from_fn(mut amount: impl FnMut(Resource) -> u64) -> Resources {
                Resources { $($name: amount(Resource::$variant)),* }
            }

            /// The largest of the amounts, which must have one unit, such as a utilization.
            #[inline]
            pub fn peak(&self) -> u64 {
                0_u64$(.max(self.$name))*
            }
        }

        impl Index<Resource> for Resources {
            type Output = u64;

            #[inline]
            fn index(&self, resource: Resource) -> &u64 {
                match resource {
                    $(Resource::$variant => &self.$name,)*
                }
            }
        }

        impl IndexMut<Resource> for Resources {
            #[inline]
            fn index_mut(&mut self, resource: Resource) -> &mut u64 {
                match resource {
                    $(Resource::$variant => &mut self.$name,)*
                }
            }
        }
    };
}

resources! {
    /// Disk space, in bytes.
    Disk: disk, "disk", Bytes;
    /// Inbound network bandwidth, in bytes per second.
    BytesIn: bytes_in, "in", BytesPerSecond;
    /// Outbound network bandwidth, in bytes per second.
    BytesOut: bytes_out, "out", BytesPerSecond;
    /// Requests per second.
    Requests: requests, "requests", PerSecond;
    /// CPU time, in thousandths of a core.
    Cpu: cpu, "CPU", Millicores;
    /// Memory, in bytes.
    Memory: memory, "memory", Bytes;
}

/// The unit of a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// Bytes.
    Bytes,
    /// Bytes per second.
    BytesPerSecond,
    /// Events per second.
    PerSecond,
    /// Thousandths of a core.
    Millicores,
}

impl Resource {
    /// Whether it is a size, which has watermarks and is not smoothed. Otherwise it is a rate.
    #[inline]
    pub const fn is_size(self) -> bool {
        matches!(self.unit(), Unit::Bytes)
    }
}

impl Resources {
    /// The resource whose amount is the [`peak`](Resources::peak).
    pub fn dominant(&self) -> Resource {
        let mut all = Resource::ALL.into_iter();
        let dominant = all.find(|resource| self[*resource] == self.peak());
        dominant.unwrap_or(Resource::Disk)
    }

    /// The amounts of the resources that are kept, and 0 of the others.
    #[inline]
    pub fn only(&self, is_kept: impl Fn(Resource) -> bool) -> Resources {
        Resources::from_fn(|resource| if is_kept(resource) { self[resource] } else { 0 })
    }
}

/// Saturates, because the amounts come from brokers.
impl Add for Resources {
    type Output = Resources;

    #[inline]
    fn add(self, other: Resources) -> Resources {
        Resources::from_fn(|resource| self[resource].saturating_add(other[resource]))
    }
}

/// Saturates at 0.
impl Sub for Resources {
    type Output = Resources;

    #[inline]
    fn sub(self, other: Resources) -> Resources {
        Resources::from_fn(|resource| self[resource].saturating_sub(other[resource]))
    }
}
