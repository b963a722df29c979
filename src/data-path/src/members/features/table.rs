//! The features that older members cannot apply. To gate another one, add a row and ask the [`Gate`](super::Gate).

use config::Config;
use placement_model::State;

/// Something that may enter the log only once every member understands it.
#[derive(Clone, Copy)]
pub struct Feature {
    pub(super) name: &'static str,
    pub(super) needs: Needs,
    /// The setting that keeps the center from raising the format for it unasked.
    pub(super) switch: Option<Switch>,
}

#[derive(Clone, Copy)]
pub(super) enum Needs {
    Format(u8),
    /// For the features of 0.2.0, which have no format: the name that members report, and whether it is in use.
    Capability(&'static str, fn(&State) -> bool),
}

#[derive(Clone, Copy)]
pub(super) struct Switch {
    pub(super) key: &'static str,
    pub(super) is_on: fn(&Config) -> bool,
}

const ALWAYS: Option<Switch> = None;
const AUTO_RAISE: Option<Switch> = Some(Switch {
    key: "placement.auto_raise_format",
    is_on: |config| config.placement.auto_raise_format,
});
const LARGE_VALUES_RAISE: Option<Switch> = Some(Switch {
    key: "storage.large_values_raise_format",
    is_on: |config| config.storage.large_values_raise_format,
});

/// A row's comment names the feature, and says what happens without it. `make reference` copies both into the manual.
macro_rules! features {
    ($($(#[doc = $help:literal])+ $name:ident: $needs:expr, $switch:expr;)+) => {
        use Needs::{Capability, Format};
        impl Feature {
            $($(#[doc = $help])+ pub const $name: Feature = Feature {
                name: stringify!($name),
                needs: $needs,
                switch: $switch,
            };)+
            pub(super) const ALL: &[Feature] = &[$(Feature::$name),+];
        }
    };
}

features! {
    /// Skipping revisions in an import. Without it: The request is refused.
    SKIP_REVISIONS: Capability("skip-revisions", |_| false), ALWAYS;
    /// Broker identity. Without it: Broker clusters have no UUID.
    IDENTITIES: Capability("broker-identity", State::has_identities), ALWAYS;
    /// Rules, assignment groups and load reports. Without it: The request is refused.
    SCHEDULING: Capability("scheduling", State::has_scheduling_records), ALWAYS;
    /// Storing a value of 32 KiB or more separately. Without it: The value costs more disk writes.
    LARGE_VALUES: Format(2), LARGE_VALUES_RAISE;
    /// A separate address for a shard. Without it: The shard shows as `starting`.
    SHARD_ADDRESSES: Format(2), ALWAYS;
    /// Moving a broker's other shards while it takes longer than a lease to stop one. Without it: They wait.
    SINGLE_HANDOVERS: Format(2), ALWAYS;
    /// Avoiding a suspect broker. Without it: The center logs the fault, but treats the broker as healthy.
    SUSPECTS: Format(3), AUTO_RAISE;
    /// Electing the most advanced asynchronous replica. Without it: The center does not compare positions.
    ASYNCHRONOUS_REPLICAS: Format(3), AUTO_RAISE;
    /// Enforcing a worker's cap that is below the number of shards. Without it: A failover can exceed the cap, which
    /// `cluster health` reports. The center tries again when a capped broker registers, a cap changes, or an assignment
    /// group is created or enlarged.
    ENFORCED_CAPS: Format(3), AUTO_RAISE;
    /// Recording which user owns a service instance without a lease or broker. Without it: Other users can change it.
    INSTANCE_OWNERS: Format(3), AUTO_RAISE;
    /// Reporting CPU or memory load, as the Redis driver and `measure_load` do. Without it: The center records only the
    /// other resources, and tells the broker so.
    CPU_AND_MEMORY: Format(3), ALWAYS;
    /// Starting a worker without an id. Without it: The worker waits. If it has connected to an older member, it exits.
    EPHEMERAL_WORKERS: Format(3), ALWAYS;
    /// Answering a broadcast. Without it: The sender learns that the broadcast was applied, but gets no answer.
    BROADCAST_ANSWERS: Format(3), ALWAYS;
    /// Adopting data into a group of several replicas. Without it: The center creates the group with one replica, and
    /// then raises the count. If it fails in between, update the group yourself.
    ATOMIC_ADOPTION: Format(3), ALWAYS;
    /// Granting access to a cluster, or closing one. Without it: The request is refused.
    CLUSTER_ACCESS: Format(3), ALWAYS;
    /// A rolling restart that is forced, or must wait before its first broker. Without it: The request is refused.
    QUEUED_RESTARTS: Format(3), ALWAYS;
    /// A rolling restart with a soak time of its own. Without it: The request is refused.
    RESTART_SOAKS: Format(5), ALWAYS;
    /// Changing a group's rules together with its policy, its shard count or a precondition. Without it: The request is
    /// refused. Change the rules separately.
    COMBINED_GROUP_CHANGES: Format(3), ALWAYS;
    /// Fencing a write with `placement-shard`. Without it: The write is refused. Also, `placement-session` is checked
    /// just before a change of a lease or the registry, and not atomically with it.
    SHARD_FENCES: Format(4), ALWAYS;
    /// Plans that survive changes of other groups, once three automatic ones in a row were outdated. Without it: Each
    /// new or deleted group outdates a plan that has not started, so steady churn prevents rebalancing.
    LASTING_PLANS: Format(4), AUTO_RAISE;
    /// Creating or growing a group while brokers that it needs are away; this never raises the format. Without it: The
    /// request is refused.
    INCOMPLETE_GROUPS: Format(4), ALWAYS;
    /// Settings of a group. Without it: The request is refused.
    GROUP_SETTINGS: Format(4), ALWAYS;
    /// Named listeners, and the broker library's replication address and TLS. Without it: The broker waits.
    LISTENERS: Format(4), ALWAYS;
    /// A copy rate, or a pause of moves. Without it: The request is refused, and statuses show no bytes.
    COPY_LIMITS: Format(4), ALWAYS;
    /// A consumer group, or a grant of `consume`. Without it: The request is refused.
    CONSUMER_GROUPS: Format(4), ALWAYS;
    /// Elastic groups. Without it: The request is refused, until the brokers have registered with this format.
    ELASTIC_GROUPS: Format(4), ALWAYS;
    /// Voiding an unanswered ISR proposal; this never raises the format. Without it: The leader relies on a timeout.
    VOIDED_PROPOSALS: Format(4), ALWAYS;
    /// Comparing logs after an outage; this never raises the format. Without it: The first replica to return leads.
    COMPARED_LOGS: Format(4), ALWAYS;
    /// The agent's count of restarts; this never raises the format. Without it: Only crash loops are counted.
    RESTART_COUNTS: Format(4), ALWAYS;
    /// A consumer group's own poll limit or expiry, a start at the latest record, or a seek. Without it: The request is
    /// refused. Also, a consumer loses its commit if its lease expires, or if another joins and leaves meanwhile.
    CONSUMER_SETTINGS: Format(5), ALWAYS;
}

impl Feature {
    /// Any command of a format. Placement commands name theirs in their encoding, so they need no check of their own.
    pub fn of_format(format: u8) -> Feature {
        Feature {
            name: "FORMAT",
            needs: Format(format),
            switch: ALWAYS,
        }
    }
}

impl Needs {
    /// The name under which a member reports that it meets this.
    pub(super) fn capability(self) -> String {
        match self {
            Format(format) => format!("data-format-{format}"),
            Capability(name, _) => name.to_owned(),
        }
    }
}
