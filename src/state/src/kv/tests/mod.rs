//! Tests of the store as a whole, on the in-memory engine.

mod corruption;
mod deletes;
mod differential;
pub(super) mod fixture;
mod generate;
mod model;
mod ranges;
mod response_limit;
mod transactions;
mod writes;
