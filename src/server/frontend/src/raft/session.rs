//! Session consistency: a request that names a minimum revision is never served from an older state, on any member. The
//! revision of the client's last write gives read-your-writes; that of its last read gives monotonic reads.

use super::Raft;
use super::deadline::Deadline;
use super::deadline::Interrupted;
use crate::error::Outcome;
use crate::error::ServiceError;
use http::{HeaderMap, HeaderName};

/// Metadata key and HTTP header: the highest revision the client has seen.
pub const MIN_REVISION_METADATA: HeaderName = HeaderName::from_static("min-revision");

/// Returns the minimum revision that a request requires, if any.
///
/// # Errors
/// [`ServiceError::Invalid`] if the value is not a revision.
pub fn min_revision(headers: &HeaderMap) -> Result<Option<i64>, ServiceError> {
    let Some(value) = headers.get(MIN_REVISION_METADATA) else {
        return Ok(None);
    };
    let revision = value.to_str().ok().and_then(|text| text.parse().ok());
    match revision {
        Some(revision) if revision >= 0 => Ok(Some(revision)),
        _ => Err(ServiceError::Invalid(
            "min-revision must be a revision, 0 or more",
        )),
    }
}

impl Raft {
    /// Returns once this member has applied `revision`.
    ///
    /// # Errors
    /// [`ServiceError::Behind`] at the deadline; the request had no effect.
    pub async fn reached(&self, revision: i64, deadline: Deadline) -> Result<(), ServiceError> {
        let reached = self.published.kv.reached(revision);
        match deadline.within(&self.abort, reached).await {
            Ok(()) => Ok(()),
            Err(Interrupted::TimedOut) => Err(ServiceError::Behind {
                leader: self.handle.status().leader,
            }),
            Err(Interrupted::Stopping) => Err(ServiceError::Stopping(Outcome::NotApplied)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::HeaderValue;

    fn parse_header(value: &str) -> Result<Option<i64>, ServiceError> {
        let mut headers = HeaderMap::new();
        let value = HeaderValue::try_from(value).expect("a header");
        headers.insert(MIN_REVISION_METADATA, value);
        min_revision(&headers)
    }

    #[test]
    fn min_revision_must_be_a_non_negative_integer() {
        assert_eq!(min_revision(&HeaderMap::new()), Ok(None));
        assert_eq!(parse_header("0"), Ok(Some(0)));
        assert_eq!(parse_header("9223372036854775807"), Ok(Some(i64::MAX)));
        for wrong in ["", "-1", "9223372036854775808", "1.5", "seven", "1 "] {
            assert!(
                matches!(parse_header(wrong), Err(ServiceError::Invalid(_))),
                "{wrong:?}"
            );
        }
    }
}
