//! Performs every console action through the UI and verifies it through the HTTP API.

mod access;
mod brokers;
mod coordination;
mod data;
mod groups;
mod load;
mod loss;
mod settings;

pub use access::check_access;
pub use brokers::{check_brokers, check_moves};
pub use coordination::check_coordination;
pub use data::check_data;
pub use groups::check_groups;
pub use load::{check_history, check_load, check_plan_load};
pub use loss::check_loss;
pub use settings::check_settings;
