//! The fields of the load messages as a list, so that no other code names each resource.

use crate::placement::v1::{GroupLoad, Resources};

/// An amount of each resource, in the order of [`Resource::ALL`].
pub type Amounts = [u64; Resource::ALL.len()];

macro_rules! resources {
    ($($(#[$doc:meta])* $variant:ident: $name:literal, $field:ident;)*) => {
        /// Something that shards use and brokers have a limited amount of.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[non_exhaustive]
        pub enum Resource {
            $($(#[$doc])* $variant,)*
        }

        impl Resource {
            /// All resources that this version knows.
            pub const ALL: &[Resource] = &[$(Resource::$variant),*];

            /// The resource's name in the center's responses, such as `disk`.
            pub fn name(self) -> &'static str {
                [$($name),*][self as usize]
            }

            /// The resource's name with its unit, such as `disk_bytes`.
            pub fn field(self) -> &'static str {
                [$(stringify!($field)),*][self as usize]
            }
        }

        /// The fields of [`Resources`] as a list.
        pub fn amounts(resources: Resources) -> Amounts {
            [$(resources.$field),*]
        }

        /// The inverse of [`amounts`].
        pub fn resources([$($field),*]: Amounts) -> Resources {
            Resources { $($field),* }
        }

        /// The columns of a group's load, in the order of [`Resource::ALL`].
        pub fn columns(group: &mut GroupLoad) -> [&mut Vec<u64>; Resource::ALL.len()] {
            [$(&mut group.$field),*]
        }
    };
}

resources! {
    /// Disk space, in bytes.
    Disk: "disk", disk_bytes;
    /// Inbound network bandwidth, in bytes per second.
    BytesIn: "bytes_in", bytes_in_per_second;
    /// Outbound network bandwidth, in bytes per second.
    BytesOut: "bytes_out", bytes_out_per_second;
    /// Requests per second.
    Requests: "requests", requests_per_second;
    /// CPU time, in thousandths of a core.
    Cpu: "cpu", cpu_millicores;
    /// Memory, in bytes.
    Memory: "memory", memory_bytes;
}
