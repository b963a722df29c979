//! Extractors for names in the path and for routes without a query.

use super::error::ApiError;
use axum::extract::{FromRequestParts, Path};
use http::request::Parts;
use serde::de::DeserializeOwned;

/// The names of users and roles in a path.
pub struct Names<T>(pub T);

impl<T, S> FromRequestParts<S> for Names<T>
where
    T: DeserializeOwned + Send,
    S: Send + Sync,
{
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Names<T>, ApiError> {
        let names = Path::from_request_parts(parts, state).await;
        let Path(names) = names.map_err(|error| {
            ApiError::bad_request(
                format!("invalid name in the path: {error}"),
                "write users and roles by their names, percent-encoded",
            )
        })?;
        Ok(Names(names))
    }
}
