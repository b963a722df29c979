//! The REST API of users and roles.

mod clusters;
pub(crate) mod roles;
pub(crate) mod users;

use super::service::AuthService;
use crate::server::http::ApiError;
use crate::server::http::Http;
use crate::server::http::reference::Api;
use protocol::placement::internal::v1::auth_change::Change;
use state::auth::State;
use std::sync::Arc;

/// The state of the handlers.
type Shared = Http<AuthService>;

pub(crate) fn routes() -> Api<Shared> {
    users::routes()
        .merge(roles::routes())
        .merge(clusters::routes())
}

impl Shared {
    /// Reads users and roles linearizably.
    pub(crate) async fn users(&self) -> Result<Arc<State>, ApiError> {
        Ok(self.service.read_users(self.deadline()).await?)
    }

    /// Changes users and roles. `what` is for the audit log.
    pub(crate) async fn change_users(&self, what: &str, change: Change) -> Result<(), ApiError> {
        let service = &self.service;
        Ok(service.change_users(what, change, self.deadline()).await?)
    }
}
