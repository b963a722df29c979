//! What the handlers of all routes share: their state, and the reading of bodies.

use axum::extract::Request;
use frontend::server::http::error::ApiError;
use frontend::server::http::json_body;
use serde::de::DeserializeOwned;

use crate::Http;
use crate::{Placement, Services};

/// The state of the handlers.
pub type Shared = Http<Placement>;

impl Shared {
    /// The services for a request that starts now.
    pub fn services(&self) -> Services<'_> {
        self.service.services(self.deadline())
    }

    /// The body of a request that takes no parameters; `hint` shows a valid one.
    pub async fn body<T: DeserializeOwned>(
        &self,
        request: Request,
        hint: &'static str,
    ) -> Result<T, ApiError> {
        json_body::parse(&json_body::read(request, &self.limits).await?, hint)
    }

    /// Like [`Shared::body`], for a body that may be left out.
    pub async fn optional_body<T: DeserializeOwned + Default>(
        &self,
        request: Request,
        hint: &'static str,
    ) -> Result<T, ApiError> {
        let body = json_body::read_optional(request, &self.limits).await?;
        body.map_or_else(|| Ok(T::default()), |body| json_body::parse(&body, hint))
    }
}
