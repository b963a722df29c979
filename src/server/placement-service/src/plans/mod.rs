//! Moves of replicas: manual ones, operators, plans and simulations.

mod effects;
pub(crate) mod grpc;
pub(crate) mod http;
pub mod moves;
pub mod planning;
pub mod service;
