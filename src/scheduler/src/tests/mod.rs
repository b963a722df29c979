//! Scheduler tests: examples on small clusters, and random histories checked against the invariants.

mod addresses;
mod assignments;
mod balanced;
mod changed;
mod closed_loop;
mod combined;
mod explained;
mod failover;
mod fixture;
mod fleet;
mod hidden;
mod histories;
mod identities;
mod intents;
mod load;
mod model;
mod moves;
mod planned;
mod predicted;
mod refusals;
mod restored;
mod rules;
mod scale;
