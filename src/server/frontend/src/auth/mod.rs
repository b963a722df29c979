//! Users, roles and authentication: logins, passwords and signed tokens. Permissions are checked in
//! `state_machine::auth`.

pub mod authenticate;
mod clusters;
pub mod jwt;
mod lockout;
pub mod marks;
pub mod password;
pub mod presented;
pub mod service;
