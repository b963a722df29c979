//! The crate `placement-broker` with real processes and default settings, mostly as `tiny_broker`.

mod access;
mod anywhere;
mod batches;
mod clocks;
mod compaction;
mod compaction_guide;
mod consumer_commands;
mod consumer_warnings;
mod consumers;
mod corruption;
mod crashes;
mod disks;
mod exactly_once;
mod faults;
mod guides;
mod in_process;
mod job_fleet;
mod large_logs;
mod lost_groups;
mod orderly;
mod outages;
mod own_log;
mod partitions;
mod power_loss;
mod pressure;
mod relayed_faults;
mod restore;
mod shard_numbers;
mod sick_parts;
mod silence;
mod silence_calm;
mod silence_load;
mod silence_safety;
mod silent_clients;
mod stale_views;
mod state_machines;
mod subscriptions;
pub(crate) mod tiny;
mod unpolled;
mod upgrade;
mod versions;
mod visibility;
mod waits;

use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(120);
