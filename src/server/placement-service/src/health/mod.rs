//! The health of a cluster, and the status of its long-running work.

mod alike;
mod blocker;
mod caveats;
mod domains;
pub(crate) mod http;
mod intents;
mod load;
mod outages;
mod problems;
mod remedies;
mod reported;
pub mod service;
