//! The REST API of users and roles.

mod clusters;
pub mod roles;
pub mod users;

use crate::Http;
use frontend::auth::service::AuthService;
use frontend::server::http::ApiError;
use frontend::server::http::reference::Api;
use protocol::placement::internal::v1::auth_change::Change;
use state_machine::auth::State;
use std::sync::Arc;

/// The state of the handlers.
type Shared = Http<AuthService>;

pub fn routes() -> Api<Shared> {
    users::routes()
        .merge(roles::routes())
        .merge(clusters::routes())
}

impl Shared {
    /// Reads users and roles linearizably.
    pub async fn users(&self) -> Result<Arc<State>, ApiError> {
        Ok(self.service.read_users(self.deadline()).await?)
    }

    /// Changes users and roles. `what` is for the audit log.
    pub async fn change_users(&self, what: &str, change: Change) -> Result<(), ApiError> {
        let service = &self.service;
        Ok(service.change_users(what, change, self.deadline()).await?)
    }
}
