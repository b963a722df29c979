//! What the handlers of all features share.

use super::Limits;
use crate::raft::{Deadline, Raft};
use axum::Json;
use serde::Serialize;
use std::sync::Arc;
use utoipa::ToSchema;

/// A feature's service as the state of its handlers; cheap to clone.
pub(crate) struct Http<S> {
    pub(crate) limits: Limits,
    pub(crate) raft: Arc<Raft>,
    pub(crate) service: Arc<S>,
}

impl<S> Http<S> {
    pub(crate) fn new(limits: &Limits, raft: &Arc<Raft>, service: &Arc<S>) -> Http<S> {
        Http {
            limits: limits.clone(),
            raft: Arc::clone(raft),
            service: Arc::clone(service),
        }
    }

    /// The deadline of a request that starts now.
    pub(crate) fn deadline(&self) -> Deadline {
        Deadline::after(self.limits.timeout)
    }
}

impl<S> Clone for Http<S> {
    fn clone(&self) -> Self {
        Http::new(&self.limits, &self.raft, &self.service)
    }
}

/// The response to a change that has no other result.
#[derive(Debug, Serialize, ToSchema)]
pub(crate) struct Changed {
    /// Revision of the change.
    revision: u64,
}

impl Changed {
    pub(crate) fn at(revision: u64) -> Json<Changed> {
        Json(Changed { revision })
    }
}
