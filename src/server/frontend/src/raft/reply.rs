//! Typed replies. The state machine and the Raft leader each answer with one enum; the sender of a request names the
//! type that it expects, and a mismatch is handled here alone.

use crate::error::ServiceError;
use protocol::etcdserverpb::*;
use state_machine::machine::Reply;
use std::any::type_name;

/// A value that some variants of the reply enum `R` hold. Another crate may implement this trait only with a type of
/// its own as `Owner`.
pub trait FromReply<R, Owner = ()>: Sized {
    /// `None` if `reply` belongs to another kind of request.
    ///
    /// # Errors
    /// The reply is a rejection.
    fn from_reply(reply: R) -> Result<Option<Self>, ServiceError>;
}

/// Unwraps `reply` as a `T`.
pub fn typed<T: FromReply<R, Owner>, R, Owner>(reply: R) -> Result<T, ServiceError> {
    // The reply is not logged, because it may contain user data.
    let mismatch = || ServiceError::internal(format!("the reply is no {}", type_name::<T>()));
    T::from_reply(reply)?.ok_or_else(mismatch)
}

/// Implements [`FromReply`] for each `Type { pattern => value, ... }`. A value may use `?`.
#[macro_export]
macro_rules! replies {
    ($reply:ty, $owner:ty: $($type:ty { $($pattern:pat => $value:expr),+ $(,)? })+) => {$(
        impl $crate::raft::reply::FromReply<$reply, $owner> for $type {
            #[allow(unreachable_patterns, reason = "a pattern may match every reply")]
            fn from_reply(reply: $reply) -> std::result::Result<Option<Self>, $crate::error::ServiceError> {
                Ok(match reply {
                    $($pattern => Some($value),)+
                    _ => None,
                })
            }
        }
    )+};
}
pub use replies;

replies! { Reply, ():
    PutResponse { Reply::Put(reply) => reply? }
    DeleteRangeResponse { Reply::DeleteRange(reply) => reply? }
    TxnResponse { Reply::Txn(reply) => reply? }
    CompactionResponse { Reply::Compact(reply) => reply? }
    LeaseGrantResponse { Reply::LeaseGrant(reply) => reply? }
    LeaseRevokeResponse { Reply::LeaseRevoke(reply) => reply? }
    state_machine::members::Updated { Reply::UpdateMember(updated) => updated }
    state_machine::placement::PlacementReply { Reply::PlacementReply(applied) => applied }
    state_machine::registry::RegistryReply { Reply::RegistryReply(applied) => applied }
    () { Reply::Done => () }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[test]
    fn reply_of_another_kind_is_an_internal_error() {
        let put = || Reply::Put(Ok(PutResponse::default()));
        assert_eq!(typed(put()), Ok(PutResponse::default()));
        let mismatch = typed::<TxnResponse, _, _>(put());
        assert_matches!(&mismatch, Err(ServiceError::Internal(cause)) if cause.contains("TxnResponse"));
    }
}
