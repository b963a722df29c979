//! Users, roles and authentication: logins, passwords and signed tokens. Permissions are checked in `state::auth`.

pub(crate) mod authenticate;
mod clusters;
pub mod grpc;
pub(crate) mod http;
pub(crate) mod jwt;
mod lockout;
pub(crate) mod password;
pub(crate) mod presented;
pub(crate) mod service;

#[cfg(test)]
pub(crate) mod tests;
