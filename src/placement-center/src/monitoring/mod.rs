//! The routes through which an operator observes a member: health, status, metrics, configuration, events and logs.

pub(crate) mod audit;
pub(crate) mod configuration;
pub(crate) mod events;
pub(crate) mod health;
pub(crate) mod log_level;
pub(crate) mod metrics;
pub(crate) mod status;


#[cfg(test)]
mod tests;
