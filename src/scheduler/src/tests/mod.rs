//! Scheduler tests: examples on small clusters, and random histories checked against the invariants.

mod balanced;
mod changed;
mod explained;
mod failover;
mod fixture;
mod hidden;
mod histories;
mod identities;
mod intents;
mod model;
mod moves;
mod planned;
mod refusals;
mod restored;
mod scale;
