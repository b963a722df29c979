//! Load balancing. Everything here is soft state of the Raft leader, and pure: callers pass in the time.
//!
//! 1. [`Reports`] holds the latest report of each broker.
//! 2. Once per report interval the caller copies a [`Layout`] out of the placement state. [`Balancer::sample`] smooths
//!    the reports into a load per shard, and returns a [`Snapshot`].
//! 3. [`Balancer::decide`] turns the snapshot into commands: watermark crossings and plans. The checkers choose
//!    their targets by the same snapshot, through a `Ledger`.
//!
//! Planning works on a `Model`. It first gives each large replica a broker with room for it (`large`), then moves small
//! ones off the brokers above their goal (`shed`), and swaps those that fit nowhere (`swap`). The goals come from the
//! lower bound (`bound`). Where that leaves room, it evens out the counts (`counts`).
//!
//! For example, one of three equal workers owns shards of 40 %, 20 %, 10 % and 10 % of its capacity, and the others are
//! at 20 % each. The bound is 120 / 3 = 40 %. The shard of 40 % is large, fits where it is, and stays. The small ones
//! make room for it: 20 % goes to one worker and both of 10 % to the other, so that all three end at 40 %.
//!
//! Utilization is in parts per million of a broker's capacity, unless a name says otherwise.

mod balancer;
mod bound;
mod counts;
mod eligibility;
mod footprint;
mod large;
mod layout;
mod ledger;
mod model;
mod per_shard;
mod plan;
mod repair;
mod reports;
mod scale;
mod search;
mod shed;
mod sizes;
mod smoothing;
mod snapshot;
mod summary;
mod swap;
mod what_if;

pub use balancer::Balancer;
pub use layout::Layout;
pub use ledger::Figures;
pub(crate) use ledger::Ledger;
pub use reports::{REPORT_SHARDS_MAX, Reports};
pub(crate) use sizes::{SIZES, Unknown};
pub use snapshot::Snapshot;
pub(crate) use summary::measured_resources;
pub use summary::{HOTTEST_MAX, left_out, overload, usage_permille};

/// A broker above this utilization is relieved at once, without regard to cooldowns and absent brokers.
const OVERLOAD: u64 = 90 * PERCENT;

/// Report intervals in which a broker is expected to have fresh reports, after it or the center's leader has started.
const START_INTERVALS: u64 = 4;

/// A utilization of 100 %.
const FULL: u64 = 1_000_000;
/// A utilization of 1 %.
pub(crate) const PERCENT: u64 = FULL / 100;
/// A broker is busy from this utilization on, even if a hot shard keeps another one higher.
pub(crate) const BUSY: u64 = 80 * PERCENT;

/// `percent` percent of an amount, rounded down.
fn percent_of(amount: u64, percent: u32) -> u64 {
    u64::try_from(u128::from(amount) * u128::from(percent) / 100).unwrap_or(u64::MAX)
}

/// Converts a utilization to thousandths, rounded down.
fn permille(utilization: u64) -> u64 {
    utilization / (FULL / 1_000)
}
