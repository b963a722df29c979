//! The REST API of users and roles.

pub(crate) mod roles;
pub(crate) mod users;

