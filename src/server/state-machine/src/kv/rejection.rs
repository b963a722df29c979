//! Reasons for rejecting a request. A rejection changes nothing and is an ordinary reply, not a store failure. The
//! services map it to a gRPC code or HTTP status.

/// A rejected request. `Display` is etcd's message without the `etcdserver: ` prefix, because clients match on that
/// text.
#[derive(Clone, Copy, Debug, thiserror::Error, PartialEq, Eq)]
pub enum Rejection {
    /// The key of an operation or of a comparison is empty.
    #[error("key is not provided")]
    EmptyKey,
    /// `ignore_value` or `ignore_lease` on a missing key, or an empty operation in a transaction.
    #[error("key not found")]
    KeyNotFound,
    /// `ignore_value` together with a value.
    #[error("value is provided")]
    ValueProvided,
    /// `ignore_lease` together with a lease.
    #[error("lease is provided")]
    LeaseProvided,
    /// A transaction with more operations, or deeper nesting, than is allowed.
    #[error("too many operations in txn request")]
    TooManyOperations,
    /// A transaction that could change one key twice in one revision.
    #[error("duplicate key given in txn request")]
    DuplicateKey,
    /// A sort order or target that does not exist.
    #[error("invalid sort option")]
    InvalidSortOption,
    /// The revision is below the compacted one (or, for a compaction, already compacted).
    #[error("mvcc: required revision has been compacted")]
    Compacted,
    /// The revision does not exist yet.
    #[error("mvcc: required revision is a future revision")]
    FutureRevision,
    /// The lease to attach, to revoke or to renew does not exist.
    #[error("requested lease not found")]
    LeaseNotFound,
    /// A lease with that id already exists.
    #[error("lease already exists")]
    LeaseExists,
    /// The TTL exceeds the maximum.
    #[error("too large lease TTL")]
    LeaseTtlTooLarge,
    /// The registration under which the broker writes is no longer in service.
    #[error("the broker was fenced")]
    Fenced,
    /// The broker does not lead the shard on which its write is conditional, or the consumer does not hold the shard
    /// whose offset it commits.
    #[error(
        "not applied: the sender does not hold the shard in that epoch, as its leader or as a consumer"
    )]
    Deposed,
    /// The response to a write would exceed the size limit.
    #[error(
        "the response to the write is too large: read the keys beforehand, with a limit or as a stream"
    )]
    ResponseTooLarge,
    /// A write would delete more keys than one revision allows.
    #[error("too many keys to delete at once: delete them in parts")]
    TooManyKeys,
    /// A label's name is empty, too long or repeated, or has other characters than those allowed.
    #[error("the name of a label must be 1 to 64 ASCII letters, digits and _.-/")]
    InvalidLabelName,
    #[error("the value of a label is longer than 255 bytes")]
    LabelValueTooLong,
    #[error("a key can have at most 8 labels")]
    TooManyLabels,
    /// A put sets the label that only a deadline sets.
    #[error("the label due is reserved: a key gets it from due_after")]
    ReservedLabel,
    #[error("the time until a deadline must be from 0 to 9000000000 seconds")]
    InvalidDeadline,
    #[error("a key can have a lease or a deadline, not both")]
    LeaseAndDeadline,
    #[error("the conditions of a transaction can count at most 100000 keys by label")]
    CountTooLarge,
}
