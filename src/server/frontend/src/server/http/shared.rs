//! What the handlers of all features share.

use axum::Json;
use serde::Serialize;
use utoipa::ToSchema;

/// The response to a change that has no other result.
#[derive(Debug, Serialize, ToSchema)]
pub struct Changed {
    /// Revision of the change.
    revision: u64,
}

impl Changed {
    pub fn at(revision: u64) -> Json<Changed> {
        Json(Changed { revision })
    }
}
