//! Tests of the store as a whole, on the in-memory engine.

mod attributes;
mod corruption;
mod costs;
mod deletes;
mod differential;
pub(super) mod fixture;
mod generate;
mod large;
pub(super) mod meter;
mod model;
mod ranges;
mod response_limit;
mod transactions;
mod writes;
