//! Tests of the core. Several cores exchange messages, and the test controls when writes and applies are reported.
//! Every guard against a raft-rs pitfall has a test that fails without it.

mod harness;

mod elections;
mod forged;
mod guards;
mod leaders;
mod log_rules;
mod members;
mod reads;
mod simulation;
mod snapshots;
mod stalls;
