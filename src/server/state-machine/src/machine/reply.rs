//! Wire encoding of the leader's reply to a forwarded command. Never stored.

use super::Reply;
use crate::{auth, kv, members, placement, registry};
use bytes::Bytes;
use consensus::ProposeError;
use prost::Message;
use protocol::placement::internal::v1::command_reply::{self, Failed, Refused, failed};
use protocol::placement::internal::v1::{CommandReply, command_reply::Reply as Wire};

/// A reply that is corrupt or from an incompatible version.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot decode the leader's reply")]
pub struct NotUnderstood;

/// Command kinds whose rejections are sent as numbers. The values are `CommandReply` field numbers.
const PUT: u32 = 1;
const DELETE_RANGE: u32 = 2;
const TXN: u32 = 3;
const COMPACT: u32 = 4;
const LEASE_GRANT: u32 = 6;
const LEASE_REVOKE: u32 = 7;
/// Stands for any other command whose fence has not held.
const FENCED: u32 = 100;

/// Each rejection with its wire number. Numbers are never reused.
const REFUSALS: [(kv::Rejection, u32); 23] = [
    (kv::Rejection::EmptyKey, 1),
    (kv::Rejection::KeyNotFound, 2),
    (kv::Rejection::ValueProvided, 3),
    (kv::Rejection::LeaseProvided, 4),
    (kv::Rejection::TooManyOperations, 5),
    (kv::Rejection::DuplicateKey, 6),
    (kv::Rejection::InvalidSortOption, 7),
    (kv::Rejection::Compacted, 8),
    (kv::Rejection::FutureRevision, 9),
    (kv::Rejection::LeaseNotFound, 10),
    (kv::Rejection::LeaseExists, 11),
    (kv::Rejection::LeaseTtlTooLarge, 12),
    (kv::Rejection::Fenced, 13),
    (kv::Rejection::ResponseTooLarge, 14),
    (kv::Rejection::TooManyKeys, 15),
    (kv::Rejection::Deposed, 16),
    (kv::Rejection::InvalidLabelName, 17),
    (kv::Rejection::LabelValueTooLong, 18),
    (kv::Rejection::TooManyLabels, 19),
    (kv::Rejection::ReservedLabel, 20),
    (kv::Rejection::InvalidDeadline, 21),
    (kv::Rejection::LeaseAndDeadline, 22),
    (kv::Rejection::CountTooLarge, 23),
];

/// Encodes the outcome of a forwarded command.
pub fn encode_reply(outcome: Result<Reply, ProposeError>) -> Bytes {
    let reply = match outcome {
        Ok(Reply::Put(reply)) => wire(PUT, reply, Wire::Put),
        Ok(Reply::DeleteRange(reply)) => wire(DELETE_RANGE, reply, Wire::DeleteRange),
        Ok(Reply::Txn(reply)) => wire(TXN, reply, Wire::Txn),
        Ok(Reply::Compact(reply)) => wire(COMPACT, reply, Wire::Compact),
        Ok(Reply::Announce(announced)) => Wire::Announced(announced.into()),
        Ok(Reply::UpdateMember(updated)) => Wire::UpdatedMember(updated.into()),
        Ok(Reply::LeaseGrant(reply)) => wire(LEASE_GRANT, reply, Wire::LeaseGrant),
        Ok(Reply::LeaseRevoke(reply)) => wire(LEASE_REVOKE, reply, Wire::LeaseRevoke),
        Ok(Reply::PlacementReply(placed)) => Wire::Placement(placement::encode_placed(&placed)),
        Ok(Reply::RegistryReply(answered)) => Wire::Registry(registry::encode_result(&answered)),
        Ok(Reply::Fenced(refusal)) => wire(FENCED, Err(refusal), std::convert::identity),
        Ok(Reply::Done) => Wire::Auth(0),
        Ok(Reply::Denied(refusal)) => Wire::Auth(refusal.number()),
        // Only the leader proposes these, so a forwarder gets no details.
        Ok(Reply::Decided(_)) => Wire::Failed(Failed {
            kind: failed::Kind::OutcomeUnknown.into(),
            leader: 0,
        }),
        Err(error) => Wire::Failed(failed_of(&error)),
    };
    let reply = CommandReply { reply: Some(reply) };
    reply.encode_to_vec().into()
}

/// Decodes the outcome of a forwarded command.
///
/// # Errors
/// [`NotUnderstood`]; the command's outcome is then unknown.
pub fn decode_reply(bytes: Bytes) -> Result<Result<Reply, ProposeError>, NotUnderstood> {
    let reply = CommandReply::decode(bytes).map_err(|_| NotUnderstood)?;
    Ok(Ok(match reply.reply.ok_or(NotUnderstood)? {
        Wire::Put(response) => Reply::Put(Ok(response)),
        Wire::DeleteRange(response) => Reply::DeleteRange(Ok(response)),
        Wire::Txn(response) => Reply::Txn(Ok(response)),
        Wire::Compact(response) => Reply::Compact(Ok(response)),
        Wire::Announced(announced) => {
            Reply::Announce(members::Announced::try_from(announced).map_err(|_| NotUnderstood)?)
        }
        Wire::UpdatedMember(updated) => {
            Reply::UpdateMember(members::Updated::try_from(updated).map_err(|_| NotUnderstood)?)
        }
        Wire::LeaseGrant(response) => Reply::LeaseGrant(Ok(response)),
        Wire::LeaseRevoke(response) => Reply::LeaseRevoke(Ok(response)),
        Wire::Placement(placed) => {
            Reply::PlacementReply(placement::decode_placed(&placed).ok_or(NotUnderstood)?)
        }
        Wire::Registry(answered) => {
            Reply::RegistryReply(registry::decode_result(&answered).ok_or(NotUnderstood)?)
        }
        Wire::Auth(0) => Reply::Done,
        Wire::Auth(refusal) => {
            Reply::Denied(auth::Rejection::from_number(refusal).ok_or(NotUnderstood)?)
        }
        Wire::Refused(refused) => refusal_of(refused)?,
        Wire::Failed(failed) => return error_of(failed).map(Err),
    }))
}

fn wire<T>(
    command: u32,
    reply: Result<T, kv::Rejection>,
    accepted: impl FnOnce(T) -> Wire,
) -> Wire {
    match reply {
        Ok(response) => accepted(response),
        Err(refusal) => {
            let known = REFUSALS.iter().find(|(known, _)| *known == refusal);
            let (_, number) = known.expect("a test walks all refusals");
            Wire::Refused(Refused {
                command,
                refusal: *number,
            })
        }
    }
}

fn refusal_of(refused: Refused) -> Result<Reply, NotUnderstood> {
    let known = REFUSALS
        .iter()
        .find(|(_, number)| *number == refused.refusal);
    let (refusal, _) = *known.ok_or(NotUnderstood)?;
    match refused.command {
        PUT => Ok(Reply::Put(Err(refusal))),
        DELETE_RANGE => Ok(Reply::DeleteRange(Err(refusal))),
        TXN => Ok(Reply::Txn(Err(refusal))),
        COMPACT => Ok(Reply::Compact(Err(refusal))),
        FENCED => Ok(Reply::Fenced(refusal)),
        LEASE_GRANT => Ok(Reply::LeaseGrant(Err(refusal))),
        LEASE_REVOKE => Ok(Reply::LeaseRevoke(Err(refusal))),
        _ => Err(NotUnderstood),
    }
}

fn failed_of(error: &ProposeError) -> Failed {
    use failed::Kind;
    let (kind, leader) = match *error {
        ProposeError::NotLeader { leader } => (Kind::NotLeader, leader),
        ProposeError::Superseded { leader } => (Kind::Superseded, leader),
        ProposeError::OutcomeUnknown { leader } => (Kind::OutcomeUnknown, leader),
        ProposeError::Overloaded => (Kind::Overloaded, None),
        ProposeError::TooLarge { .. } => (Kind::TooLarge, None),
        ProposeError::Stopping {
            outcome_unknown: true,
        } => (Kind::OutcomeUnknown, None),
        ProposeError::Stopping {
            outcome_unknown: false,
        } => (Kind::Stopping, None),
    };
    Failed {
        kind: kind.into(),
        leader: leader.unwrap_or(0),
    }
}

/// Translates the leader's error for this member. A stopping leader becomes `NotLeader`, since this member is not
/// stopping.
fn error_of(failed: command_reply::Failed) -> Result<ProposeError, NotUnderstood> {
    use failed::Kind;
    let leader = Some(failed.leader).filter(|leader| *leader != 0);
    match failed.kind() {
        Kind::NotLeader | Kind::Stopping => Ok(ProposeError::NotLeader { leader }),
        Kind::Superseded => Ok(ProposeError::Superseded { leader }),
        Kind::OutcomeUnknown => Ok(ProposeError::OutcomeUnknown { leader }),
        Kind::Overloaded => Ok(ProposeError::Overloaded),
        Kind::TooLarge => Ok(ProposeError::TooLarge {
            bytes: 0,
            bytes_max: 0,
        }),
        Kind::Unspecified | Kind::NotUnderstood => Err(NotUnderstood),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::etcdserverpb::{
        DeleteRangeResponse, LeaseGrantResponse, PutResponse, TxnResponse,
    };

    fn round_trip(outcome: Result<Reply, ProposeError>) -> Result<Reply, ProposeError> {
        decode_reply(encode_reply(outcome)).expect("our own reply")
    }

    #[test]
    fn replies_round_trip() {
        let put = PutResponse {
            header: Some(protocol::etcdserverpb::ResponseHeader {
                revision: 7,
                ..Default::default()
            }),
            prev_kv: None,
        };
        let delete = DeleteRangeResponse {
            deleted: 3,
            ..Default::default()
        };
        let txn = TxnResponse {
            succeeded: true,
            ..Default::default()
        };
        let replies = [
            Reply::Put(Ok(put)),
            Reply::DeleteRange(Ok(delete)),
            Reply::Txn(Ok(txn)),
            Reply::Compact(Ok(Default::default())),
            Reply::Announce(members::Announced::OtherInstance),
            Reply::UpdateMember(members::Updated::AddressTaken),
            Reply::LeaseGrant(Ok(LeaseGrantResponse {
                id: i64::MIN,
                ttl: 60,
                ..Default::default()
            })),
            Reply::LeaseRevoke(Ok(Default::default())),
            Reply::PlacementReply(placement::PlacementReply {
                reply: placement_model::Reply::Refused(placement_model::Rejection::Ended),
                revision: 7,
            }),
            Reply::RegistryReply(registry::RegistryReply {
                reply: ::registry::Reply::Created(3),
                revision: 7,
            }),
        ];
        for reply in replies {
            let decoded = round_trip(Ok(reply.clone())).expect("a reply");
            assert_eq!(format!("{decoded:?}"), format!("{reply:?}"));
        }
    }

    #[test]
    fn rejections_round_trip_for_every_command() {
        for (refusal, _) in REFUSALS {
            for reply in [
                Reply::Put(Err(refusal)),
                Reply::DeleteRange(Err(refusal)),
                Reply::Txn(Err(refusal)),
                Reply::Compact(Err(refusal)),
                Reply::LeaseGrant(Err(refusal)),
                Reply::LeaseRevoke(Err(refusal)),
                Reply::Fenced(refusal),
            ] {
                let decoded = round_trip(Ok(reply.clone())).expect("a reply");
                assert_eq!(format!("{decoded:?}"), format!("{reply:?}"));
            }
        }
        let mut numbers: Vec<u32> = REFUSALS.iter().map(|(_, number)| *number).collect();
        numbers.dedup();
        assert_eq!(numbers.len(), REFUSALS.len(), "numbers are unique");
    }

    #[test]
    fn errors_keep_their_outcome() {
        let leader = Some(3);
        for error in [
            ProposeError::NotLeader { leader },
            ProposeError::NotLeader { leader: None },
            ProposeError::Superseded { leader },
            ProposeError::OutcomeUnknown { leader },
            ProposeError::Overloaded,
        ] {
            assert_eq!(round_trip(Err(error.clone())).err(), Some(error));
        }
        let stopping =
            |outcome_unknown| round_trip(Err(ProposeError::Stopping { outcome_unknown })).err();
        assert_eq!(
            stopping(true),
            Some(ProposeError::OutcomeUnknown { leader: None })
        );
        assert_eq!(
            stopping(false),
            Some(ProposeError::NotLeader { leader: None })
        );
    }

    #[test]
    fn unknown_replies_are_rejected() {
        let unknown_refusal = Wire::Refused(Refused {
            command: PUT,
            refusal: 99,
        });
        let unknown_command = Wire::Refused(Refused {
            command: 99,
            refusal: 1,
        });
        let unknown_kind = Wire::Failed(Failed {
            kind: 99,
            leader: 0,
        });
        for reply in [
            None,
            Some(unknown_refusal),
            Some(unknown_command),
            Some(unknown_kind),
            Some(Wire::Announced(99)),
        ] {
            let bytes = CommandReply { reply }.encode_to_vec();
            assert_eq!(decode_reply(bytes.into()).err(), Some(NotUnderstood));
        }
        assert_eq!(
            decode_reply(Bytes::from_static(b"\xff")).err(),
            Some(NotUnderstood)
        );
    }
}
