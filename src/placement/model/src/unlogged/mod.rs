//! Plain data outside the log: reports, summaries, requests and settings, with their accessors. `apply` never reads it,
//! so it is no part of the log's format. It is here so that the crates that only encode or show it need neither
//! `scheduler` nor `controller`, which have the logic.
//!
//! Members send much of it to each other, and serde names are part of the REST API.

pub mod consumers;
pub mod crashes;
pub mod edit;
pub mod health;
pub mod intents;
pub mod liveness;
pub mod load;
pub mod offsets;
pub mod requests;
pub mod settings;
pub mod what_if;
