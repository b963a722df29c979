//! Computes where replicas and leaders should be, and the fewest moves that get them there. Deterministic on every
//! machine: integer arithmetic only, no clock, no randomness.
//!
//! A [`Problem`] identifies nodes and shards by index; [`plan()`] returns ordered moves, each with its reason.
//!
//! This planner balances counts; `load` has the one for measured load. It first gives each broker a share by its
//! weight, within its cap and what its rack may hold (`targets`). It then makes the moves that are due anyway:
//! elections, lost replicas, the rack spread and drains (`repair`, `hosts`). Replicas go from brokers above their share
//! to those below it (`balance`), through a third broker if no direct move is allowed (`chain`). Leaderships come last,
//! because they copy nothing (`leaders`, `groups`).
//!
//! For example, three equal brokers in one rack hold 12 shards of two replicas, and a fourth joins. The share falls
//! from 8 replicas to 6, so each old broker gives two to the new one: six copies, which is also the lower bound. The
//! share of leaders falls from 4 to 3, so each gives one replica that leads, and no further transfer is needed.

mod assignment;
mod balance;
mod blocked;
mod chain;
mod count_table;
mod deal;
mod eligibility;
mod failover_load;
mod forecast;
mod groups;
mod hosts;
mod initial_leaders;
mod leaders;
mod lookup;
mod motive;
mod ownership;
mod place;
mod plan;
mod problem;
mod racks;
mod repair;
mod run;
mod score;
mod sweep;
mod targets;
#[cfg(test)]
mod tests;
mod words;

pub use blocked::{Blocked, Shortage};
pub use failover_load::{FailoverLoad, FailoverSimulator, Succession};
pub use forecast::{Event, Forecast, ForecastCounts, failover_load, loads};
pub use lookup::shard_of;
pub use motive::Motive;
pub use ownership::{OWNERS_MAX, Owner, PARTS_MAX, Parts, owners_of};
pub use place::{BrokerForGroup, GroupToPlace, Unplaceable, place};
pub use plan::{Change, PlannedMove, Solution, Stale, plan, score_of};
pub use problem::{
    BrokerInput, GroupInput, Hold, Invalid, NODES_MAX, Problem, REPLICAS_MAX, Racks, Replica,
    ShardInput, Shards, Tuning, UNLIMITED, WEIGHT_MAX,
};
pub use score::{Evenness, Score};
pub use words::{counted, counted_as};
