//! What the agent answers on its own ports: assignments, health, metrics and the discovery of Redis Sentinel.

pub(crate) mod endpoint;
pub(crate) mod health;
pub(crate) mod sentinel;
