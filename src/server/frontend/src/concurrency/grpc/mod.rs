//! `v3lockpb.Lock` and `v3electionpb.Election`.

pub mod election;
pub mod lock;
