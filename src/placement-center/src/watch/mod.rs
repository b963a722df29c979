//! The APIs of watches on keys. The hub that delivers the events is in `state::watch`.

pub(crate) mod http;
pub mod grpc;


#[cfg(test)]
mod tests;
