//! Computes where replicas and leaders should be, and the fewest moves that get them there. Deterministic on every
//! machine: integer arithmetic only, no clock, no randomness.
//!
//! A [`Problem`] identifies nodes and shards by index; [`plan()`] returns ordered moves, each with its reason.

mod assignment;
mod balance;
mod blocked;
mod chain;
mod count_table;
mod deal;
mod eligibility;
mod explain;
mod failover_load;
mod forecast;
mod groups;
mod initial_leaders;
mod leaders;
mod lookup;
mod ownership;
mod pass;
mod place;
mod plan;
mod problem;
mod racks;
mod reason;
mod repair;
mod run;
mod score;
mod targets;
#[cfg(test)]
mod tests;

pub use blocked::{Blocked, Constraint};
pub use eligibility::RejectReason;
pub use explain::Evaluation;
pub use failover_load::{FailoverLoad, FailoverSimulator};
pub use forecast::{Event, Forecast, Load, failover_load, loads};
pub use lookup::shard_of;
pub use ownership::{OWNERS_MAX, Owner, PARTS_MAX, Parts, owners_of};
pub use place::{Candidate, NewGroup, Rejection, place};
pub use plan::{Change, Move, Plan, Stale, plan, score_of};
pub use problem::{
    Group, Hold, Invalid, NODES_MAX, Node, Policy, Problem, REPLICAS_MAX, Racks, Replica, Shard,
    Shards, UNLIMITED, WEIGHT_MAX,
};
pub use reason::{Imbalance, Reason};
pub use score::{Evenness, Score};
