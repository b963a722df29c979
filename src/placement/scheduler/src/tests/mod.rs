//! Tests of the model and the scheduler, which need each other to reach a state: examples on small clusters, and random
//! histories that are checked against the invariants. The controller's tests share `fixture` and `invariants`.

mod addresses;
mod assignments;
mod balanced;
mod changed;
mod disruption;
mod explained;
mod failover;
#[allow(dead_code, reason = "the tests of the controller use the rest")]
mod fixture;
mod hidden;
mod histories;
mod identities;
mod intents;
#[allow(dead_code, reason = "the tests of the controller use the rest")]
mod invariants;
mod model;
mod moves;
mod planned;
mod refusals;
mod restored;
mod scale;
