//! A cluster of real processes under load and under faults: what was acknowledged stays, reads are not stale,
//! refusals tell the truth, and all members end with the same state.
//!
//! `CLUSTER_ROUNDS` sets how often each fault is repeated; from 15 on, the times of elections are held to
//! the product's own figures, on a machine that does nothing else. `CLUSTER_SEED` repeats the choices of a run.

mod brokers;
mod calls;
mod clocks;
mod control;
mod coordination;
mod disks;
mod election;
mod growth;
mod helpers;
mod locks;
mod membership;
mod partition;
mod pauses;
mod reads;
mod record;
mod rejection;
mod rolling;
