//! The parts that exist once for a broker. They know shards by their keys alone, and import no replica, which
//! `tests/tidy` checks.

pub(super) mod admission;
pub(super) mod authority;
pub(super) mod clocks;
pub(super) mod contacts;
pub(super) mod copy_rate;
pub(super) mod crashes;
pub(super) mod disks;
pub(super) mod known_groups;
pub(super) mod lease;
pub(super) mod outbox;
pub(super) mod reads;
pub(super) mod settings;
pub(super) mod silences;
pub(super) mod slowness;
pub(super) mod syncs;
mod throughput;
pub(super) mod totals;
