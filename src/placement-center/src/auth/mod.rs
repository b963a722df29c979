//! Users, roles and authentication: logins, passwords and signed tokens. Permissions are checked in `state::auth`.

pub(crate) mod jwt;
pub(crate) mod password;
pub(crate) mod authenticate;
mod presented;
pub mod grpc;
mod service;
pub(crate) mod http;


#[cfg(test)]
pub(crate) mod tests;
