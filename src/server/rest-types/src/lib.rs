//! The JSON of the REST API, as far as the server and `placement-ctl` share it. Doc comments on these types are the
//! descriptions in the OpenAPI document.
//!
//! A client reads centers of any version, while the server refuses what it does not know:
//!
//! * A response field that some release lacks is an `Option`, or has a default if that cannot mislead. Its `schema`
//!   attribute describes what this version sends.
//! * An enum in a response is [`Open`].
//! * A request field that some release lacks is left out unless it is set.

mod fields;
mod open;

pub mod auth;
pub mod brokers;
pub mod claims;
pub mod clusters;
pub mod consumers;
pub mod elastic;
pub mod fleet;
pub mod groups;
pub mod health;
pub mod key;
pub mod leases;
pub mod load;
pub mod lookup;
pub mod members;
pub mod moves;
pub mod planning;
pub mod recovery;
pub mod services;
pub mod setting_warnings;
pub mod shards;
pub mod status;

pub use open::Open;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The body of every error response.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = ServiceError)]
pub struct ErrorBody {
    /// A stable, machine-readable identifier.
    pub code: String,
    /// What happened.
    pub message: String,
    /// What to do about it.
    pub hint: String,
}

/// A page of registry entries of one kind, which the server lists under the name of that kind.
#[derive(Debug, Deserialize)]
pub struct Entries<T> {
    #[serde(alias = "names", alias = "locks", alias = "elections")]
    #[serde(alias = "services", alias = "instances")]
    #[serde(alias = "broadcasts", alias = "restarts")]
    pub entries: Vec<T>,
}
