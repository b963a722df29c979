//! The refusals that only their message identifies, because etcd, gRPC or a released center sends no code for them.
//! Clients read a message here, and decide by the result.

/// Begins the message of [`Refusal::StillHeld`].
pub const STILL_HELD: &str = "a consumer still holds the shard";

/// The cause of a refused request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// A shard cannot be deleted while it is being taken from a consumer. The request should be repeated.
    StillHeld,
    /// Authentication is enabled, and the request has no login.
    LoginMissing,
    /// The user or the password is wrong, or the users have changed meanwhile.
    LoginFailed,
    /// The revision has been compacted.
    Compacted,
    /// The gRPC message exceeds the receiver's limit.
    MessageTooLarge,
    /// The request has too many bytes or operations.
    RequestTooLarge,
    /// The store has reached its quota.
    NoSpace,
    /// An election has no candidate.
    NoElectedLeader,
    /// A broker's data directory belongs to another broker, cluster or center.
    OtherIdentity,
}

const PHRASES: [(&str, Refusal); 13] = [
    (STILL_HELD, Refusal::StillHeld),
    ("user name is empty", Refusal::LoginMissing),
    ("authentication failed", Refusal::LoginFailed),
    ("auth store", Refusal::LoginFailed),
    ("required revision has been compacted", Refusal::Compacted),
    ("larger than max", Refusal::MessageTooLarge),
    ("too large", Refusal::RequestTooLarge),
    ("too many operations", Refusal::RequestTooLarge),
    ("space exceeded", Refusal::NoSpace),
    ("election: no leader", Refusal::NoElectedLeader),
    ("this center", Refusal::OtherIdentity),
    ("data directory", Refusal::OtherIdentity),
    ("data belongs to", Refusal::OtherIdentity),
];

impl Refusal {
    /// The cause that a message names, if it is one of these.
    pub fn of(message: &str) -> Option<Refusal> {
        let found = PHRASES.iter().find(|(phrase, _)| message.contains(phrase));
        found.map(|(_, refusal)| *refusal)
    }
}

#[cfg(test)]
mod tests {
    use super::Refusal::{self, *};

    #[test]
    fn released_messages_name_their_cause() {
        for (message, refusal) in [
            (
                "waiting: a consumer still holds the shard: billing",
                Some(StillHeld),
            ),
            ("etcdserver: user name is empty", Some(LoginMissing)),
            (
                "etcdserver: revision of auth store is old",
                Some(LoginFailed),
            ),
            (
                "etcdserver: mvcc: required revision has been compacted",
                Some(Compacted),
            ),
            (
                "grpc: received message larger than max (9 vs. 8)",
                Some(MessageTooLarge),
            ),
            ("etcdserver: request is too large", Some(RequestTooLarge)),
            (
                "etcdserver: too many operations in txn request",
                Some(RequestTooLarge),
            ),
            ("etcdserver: mvcc: database space exceeded", Some(NoSpace)),
            ("election: no leader", Some(NoElectedLeader)),
            (
                "data directory 7 does not belong to broker 1",
                Some(OtherIdentity),
            ),
            ("etcdserver: no leader", None),
            ("etcdserver: too many requests", None),
        ] {
            assert_eq!(Refusal::of(message), refusal, "{message}");
        }
    }
}
