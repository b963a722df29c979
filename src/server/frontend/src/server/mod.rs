//! The listeners and what every request passes through. Knows no feature: `node` registers their services and routes.

mod adapters;
pub mod cluster_name;
pub mod etcd;
pub mod gateway;
pub mod grpc;
pub mod http;
pub mod origin;

use crate::error::ServiceError;
use crate::raft::{Caller, Client, Raft};
use ::http::HeaderMap;
use futures::future::BoxFuture;
use grpc::metrics::Metrics;
use origin::Origins;
use state_machine::auth::Rule;
use std::sync::Arc;

/// What the listeners need to admit and count requests.
pub struct Frontend {
    pub raft: Arc<Raft>,
    pub authenticator: Arc<dyn Authenticator>,
    /// Whether `Maintenance.Status` is served without a login.
    pub anonymous_status: bool,
    /// When this member was last seen to have a leader.
    pub last_led: parking_lot::Mutex<Option<tokio::time::Instant>>,
    pub origins: Origins,
    pub metrics: Metrics,
}

/// Identifies the user of a request.
pub trait Authenticator: Send + Sync {
    /// Authenticates a request and checks its access rule. With basic authentication this includes a password check. If
    /// the user is denied, `what` is written to the audit log. Pass `None` for reads, so that a polling client cannot
    /// fill the log.
    ///
    /// # Errors
    /// [`ServiceError::Auth`], or a failure of the password check.
    fn authenticate<'a>(
        &'a self,
        rule: Rule,
        what: Option<&'a str>,
        headers: &'a HeaderMap,
        client: &'a Client,
    ) -> BoxFuture<'a, Result<Arc<Caller>, ServiceError>>;
}
