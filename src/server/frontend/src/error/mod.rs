//! All request errors, and the table that maps each to its gRPC code and text, HTTP status, error code, hint and
//! outcome.
//!
//! The texts of the etcd services are a contract: clients match on them. Two mappings need explaining:
//!
//! - "too many requests" is RESOURCE_EXHAUSTED. etcd sends it as UNKNOWN, but its Go client recognizes the text under
//!   any code, and clients that check only the code should back off.
//! - An unknown outcome is UNAVAILABLE on the etcd services, as in etcd, whose clients do not retry writes on it. On
//!   the native services it is DEADLINE_EXCEEDED, which by definition may have taken effect, because generic gRPC
//!   clients retry any request on UNAVAILABLE.

mod access;
pub mod admin;
mod administration;
mod limits;
mod placement;
mod raft;
mod registry;
mod store;

use admin::AdminError;
use consensus::{ProposeError, ReadError};
use http::StatusCode;
pub use protocol::metadata::LEADER_ADDRESS_METADATA;
pub use protocol::metadata::LEADER_METADATA;
pub use protocol::metadata::OUTCOME_METADATA;
use protocol::metadata::{BROKER_EPOCH_METADATA, REASON_METADATA, RETRY_METADATA};
use state_machine::{auth, kv};
use std::borrow::Cow;
use std::fmt;
use tonic::Code;
use tonic::metadata::{Ascii, MetadataMap, MetadataValue};

/// Prefix of every error text of the etcd services.
const ETCD_PREFIX: &str = "etcdserver: ";

/// Whether a failed request took effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The request had no effect and never will.
    NotApplied,
    /// The request may have been applied, now or later; read before retrying.
    Unknown,
    /// The request was applied, but a follow-up step failed.
    Applied,
}

impl Outcome {
    /// The value of [`OUTCOME_METADATA`].
    pub fn as_str(self) -> &'static str {
        match self {
            Outcome::NotApplied => "not-applied",
            Outcome::Unknown => "unknown",
            Outcome::Applied => "applied",
        }
    }
}

/// Why a request failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServiceError {
    /// The key-value store rejected the request.
    Refused(kv::Rejection),
    /// Placement rejected the request.
    Placement(placement_model::Rejection),
    /// The registry rejected the request.
    Registry(::registry::Rejection),
    /// The named object does not exist.
    NotFound(String),
    /// A field has an invalid value.
    Invalid(&'static str),
    /// The request does not say enough to be carried out.
    Unclear {
        /// What the request leaves unclear.
        message: String,
        /// How to settle it.
        hint: String,
    },
    /// The request would do harm that it has not accepted. The text names the option that accepts it.
    Harmful(String),
    /// An unsupported action or combination of options.
    Unsupported(&'static str),
    /// The request grows a store that is over its quota.
    NoSpace,
    /// The member's disk has no room for a defragmentation.
    DiskFull,
    /// This member's state is corrupt, or a CORRUPT alarm says so.
    Corrupt,
    /// The lease limit is reached.
    TooManyLeases,
    /// The encoded request exceeds the limit.
    TooLarge,
    /// The response exceeds the limit.
    TooLong,
    /// Applying the write would exhaust the member's memory.
    RevisionTooLarge,
    /// The end of the lease would exhaust the member's memory if it had more keys.
    LeaseFull,
    /// The memory for clients stayed used up until the deadline.
    NoMemory,
    /// The connection is beyond the limit, and only brokers are served on it.
    TooManyConnections,
    /// The memory for clients is used up, and this client was too slow to read its response.
    SlowClient,
    /// The client requires a leader, and this member has none.
    NoLeader,
    /// A new cluster has too few voters to accept clients' writes.
    Forming,
    /// This member cannot tell whether a backup of its state would include every acknowledged write.
    StaleBackup,
    /// This member did not reach the client's minimum revision in time.
    Behind {
        /// The leader, if known.
        leader: Option<u64>,
    },
    /// Authentication or authorization failed, or a change of users and roles was rejected.
    Auth(auth::Rejection),
    /// The user lacks access to a cluster or a broker, for this reason.
    Denied(String),
    /// The user may not change a key. The etcd services omit the reason, because etcd's clients compare the whole text.
    WriteDenied(String),
    /// An administrative request failed.
    Admin(AdminError),
    /// There is no downgrade to cancel.
    NoDowngrade,
    /// The request must be sent to the leader.
    NotLeading,
    /// The Raft proposal failed.
    Propose(ProposeError),
    /// The read barrier failed.
    Read(ReadError),
    /// A step of a request failed after earlier steps were applied.
    Partial(Box<ServiceError>),
    /// The deadline passed.
    TimedOut(Outcome),
    /// The member is shutting down and aborted the request.
    Stopping(Outcome),
    /// The compaction is applied, but the compacted versions were not all removed before the deadline.
    SweepPending,
    /// The local store could not be read. The cause is in the log.
    Store,
    /// This member verifies JWTs but has no key to sign them.
    NoSigningKey,
    /// A bug, with its cause, which clients do not see. Create it with [`ServiceError::internal`].
    Internal(String),
}

/// How an error is presented to clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ErrorInfo {
    /// gRPC code on the etcd services.
    pub code: Code,
    /// The error text, without etcd's prefix.
    pub message: Cow<'static, str>,
    /// HTTP status.
    pub status: StatusCode,
    /// Stable error code for HTTP clients.
    pub error_code: &'static str,
    /// Suggested remedy.
    pub hint: &'static str,
    /// Whether the request took effect.
    pub outcome: Outcome,
    /// The leader, if known.
    pub leader: Option<u64>,
}

const HINT_LEADER: &str = "retry at the leader, named by placement-leader when it is known";
const HINT_OTHER_MEMBER: &str = "retry at another member";
const HINT_RETRY: &str = "retry later";
const HINT_READ_FIRST: &str = "check the result before retrying: the request may have been applied";
const HINT_FIX: &str = "correct the request";

impl ServiceError {
    /// Logs a bug with its cause and source location, and returns the error for it.
    #[track_caller]
    pub fn internal(cause: impl fmt::Display) -> ServiceError {
        let cause = format!("{cause} ({})", std::panic::Location::caller());
        log::error!(target: "grpc", "internal error: {cause}");
        ServiceError::Internal(cause)
    }

    /// Returns how this error is presented to clients.
    pub fn info(&self) -> ErrorInfo {
        use Outcome::{NotApplied, Unknown};
        match self {
            ServiceError::Refused(refusal) => store::refused(*refusal),
            ServiceError::Placement(refusal) => placement::refused(refusal),
            ServiceError::Registry(refusal) => registry::refused(refusal),
            ServiceError::Partial(cause) => placement::partial(cause.info()),
            ServiceError::NotFound(message) => placement::not_found(message.clone()),
            ServiceError::Invalid(message) => row(
                Code::InvalidArgument,
                *message,
                StatusCode::BAD_REQUEST,
                "invalid_argument",
                HINT_FIX,
            ),
            ServiceError::Harmful(message) => row(
                Code::FailedPrecondition,
                message.clone(),
                StatusCode::CONFLICT,
                "refused",
                HINT_FIX,
            ),
            ServiceError::Unclear { message, .. } => row(
                Code::InvalidArgument,
                message.clone(),
                StatusCode::BAD_REQUEST,
                "bad_request",
                HINT_FIX,
            ),
            ServiceError::Unsupported(message) => row(
                Code::Unimplemented,
                *message,
                StatusCode::NOT_IMPLEMENTED,
                "not_supported",
                "omit the option",
            ),
            ServiceError::NoSpace => limits::no_space(),
            ServiceError::DiskFull => limits::disk_full(),
            ServiceError::Corrupt => administration::corrupt(),
            ServiceError::TooManyLeases => limits::too_many_leases(),
            ServiceError::TooLarge => limits::too_large(),
            ServiceError::TooLong => limits::too_long(),
            ServiceError::RevisionTooLarge => limits::revision_too_large(),
            ServiceError::LeaseFull => limits::lease_full(),
            ServiceError::NoMemory => limits::no_memory(),
            ServiceError::TooManyConnections => limits::too_many_connections(),
            ServiceError::SlowClient => limits::slow_client(),
            ServiceError::NoLeader => {
                unavailable("no leader", "no_leader", NotApplied).with_hint(HINT_RETRY)
            }
            ServiceError::Forming => administration::forming(),
            ServiceError::StaleBackup => administration::stale_backup(),
            ServiceError::Behind { leader } => raft::behind(*leader),
            ServiceError::Auth(refusal) => access::access(*refusal),
            ServiceError::Denied(reason) | ServiceError::WriteDenied(reason) => ErrorInfo {
                message: format!("permission denied: {reason}").into(),
                ..access::access(auth::Rejection::PermissionDenied)
            },
            ServiceError::Admin(error) => administration::administration(error),
            ServiceError::NoDowngrade => administration::no_downgrade(),
            ServiceError::NotLeading => administration::not_leading(),
            ServiceError::Propose(error) => raft::propose(error),
            ServiceError::Read(error) => raft::read(error),
            ServiceError::TimedOut(outcome) => {
                unavailable("request timed out", "timed_out", *outcome)
                    .with_status(StatusCode::GATEWAY_TIMEOUT)
            }
            ServiceError::Stopping(outcome) => unavailable("server stopped", "stopping", *outcome),
            ServiceError::SweepPending => row(
                Code::DeadlineExceeded,
                "compaction is applied, but the compacted versions are still being removed",
                StatusCode::GATEWAY_TIMEOUT,
                "sweep_pending",
                "nothing to do: the removal continues in the background",
            )
            .with_outcome(Outcome::Applied),
            ServiceError::Store => row(
                Code::Internal,
                "the local store could not be read",
                StatusCode::INTERNAL_SERVER_ERROR,
                "store_failed",
                "see the log of this node",
            ),
            ServiceError::NoSigningKey => row(
                Code::Unimplemented,
                "this member signs no tokens: log in at another one",
                StatusCode::NOT_IMPLEMENTED,
                "not_supported",
                HINT_OTHER_MEMBER,
            ),
            ServiceError::Internal(_) => row(
                Code::Internal,
                "internal error",
                StatusCode::INTERNAL_SERVER_ERROR,
                "internal",
                "see the log of this node; this is a bug",
            )
            .with_outcome(Unknown),
        }
    }

    /// Status of the etcd services: etcd's code and exact text.
    pub fn into_etcd_status(self) -> tonic::Status {
        let row = match &self {
            ServiceError::WriteDenied(_) => access::access(auth::Rejection::PermissionDenied),
            other => other.info(),
        };
        tonic::Status::with_metadata(
            row.code,
            format!("{ETCD_PREFIX}{}", row.message),
            metadata(&row),
        )
    }

    /// Status of the native services.
    pub fn into_native_status(self) -> tonic::Status {
        let row = self.info();
        let mut metadata = metadata(&row);
        if let ServiceError::Placement(placement_model::Rejection::StaleBrokerEpoch {
            current,
            ..
        }) = self
        {
            metadata.insert(BROKER_EPOCH_METADATA, current.into());
        }
        tonic::Status::with_metadata(row.native_code(), row.message.as_ref(), metadata)
    }
}

impl fmt::Display for ServiceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.info().message)
    }
}

impl std::error::Error for ServiceError {}

impl From<kv::Rejection> for ServiceError {
    fn from(refusal: kv::Rejection) -> Self {
        ServiceError::Refused(refusal)
    }
}

impl From<placement_model::Rejection> for ServiceError {
    fn from(refusal: placement_model::Rejection) -> Self {
        ServiceError::Placement(refusal)
    }
}

impl From<ProposeError> for ServiceError {
    fn from(error: ProposeError) -> Self {
        ServiceError::Propose(error)
    }
}

impl From<auth::Rejection> for ServiceError {
    fn from(refusal: auth::Rejection) -> Self {
        ServiceError::Auth(refusal)
    }
}

impl From<AdminError> for ServiceError {
    fn from(error: AdminError) -> Self {
        ServiceError::Admin(error)
    }
}

impl From<ReadError> for ServiceError {
    fn from(error: ReadError) -> Self {
        ServiceError::Read(error)
    }
}

impl From<kv::ReadFailure> for ServiceError {
    /// Logs the storage error here, because clients get no details of it.
    fn from(failure: kv::ReadFailure) -> Self {
        match failure {
            kv::ReadFailure::Refused(refusal) => return ServiceError::Refused(refusal),
            kv::ReadFailure::TooLong => return ServiceError::TooLong,
            kv::ReadFailure::Storage(_) => {}
        }
        let mut chain = failure.to_string();
        let mut source = std::error::Error::source(&failure);
        while let Some(error) = source {
            chain = format!("{chain}: {error}");
            source = error.source();
        }
        log::error!(target: "grpc", "a read failed: {chain}");
        ServiceError::Store
    }
}

impl ErrorInfo {
    /// gRPC code on the native services; see the module documentation.
    pub fn native_code(&self) -> Code {
        match (self.code, self.outcome) {
            (Code::Unavailable, Outcome::Unknown) => Code::DeadlineExceeded,
            // Another member can serve it.
            (Code::DataLoss, _) => Code::Unavailable,
            (code, _) => code,
        }
    }

    /// The value of [`RETRY_METADATA`].
    fn retry(&self) -> &'static str {
        match (self.error_code, self.code) {
            ("user_missing" | "invalid_token" | "user_changed", _) => "after-login",
            ("overloaded", _) => "yes",
            (_, Code::Unavailable | Code::DeadlineExceeded | Code::Internal | Code::DataLoss) => {
                "yes"
            }
            _ if self.hint == HINT_OTHER_MEMBER => "yes",
            _ => "no",
        }
    }

    fn with_hint(self, hint: &'static str) -> ErrorInfo {
        ErrorInfo { hint, ..self }
    }

    fn with_status(self, status: StatusCode) -> ErrorInfo {
        ErrorInfo { status, ..self }
    }

    fn with_outcome(self, outcome: Outcome) -> ErrorInfo {
        ErrorInfo { outcome, ..self }
    }

    fn with_leader(self, leader: Option<u64>) -> ErrorInfo {
        ErrorInfo { leader, ..self }
    }
}

fn row(
    code: Code,
    message: impl Into<Cow<'static, str>>,
    status: StatusCode,
    error_code: &'static str,
    hint: &'static str,
) -> ErrorInfo {
    ErrorInfo {
        code,
        message: message.into(),
        status,
        error_code,
        hint,
        outcome: Outcome::NotApplied,
        leader: None,
    }
}

fn unavailable(message: &'static str, error_code: &'static str, outcome: Outcome) -> ErrorInfo {
    let hint = if outcome == Outcome::Unknown {
        HINT_READ_FIRST
    } else {
        HINT_RETRY
    };
    row(
        Code::Unavailable,
        message,
        StatusCode::SERVICE_UNAVAILABLE,
        error_code,
        hint,
    )
    .with_outcome(outcome)
}

fn metadata(row: &ErrorInfo) -> MetadataMap {
    let mut metadata = MetadataMap::new();
    metadata.insert(REASON_METADATA, MetadataValue::from_static(row.error_code));
    metadata.insert(
        OUTCOME_METADATA,
        MetadataValue::from_static(row.outcome.as_str()),
    );
    if row.outcome == Outcome::NotApplied {
        metadata.insert(RETRY_METADATA, MetadataValue::from_static(row.retry()));
    }
    if let Some(leader) = row.leader {
        metadata.insert(LEADER_METADATA, MetadataValue::<Ascii>::from(leader));
    }
    metadata
}

#[cfg(test)]
mod tests;
