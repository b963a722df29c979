//! Classifies an encoded command without decoding it: its priority in the proposal queue, and whether it is trusted
//! without an author.

use consensus::Priority;
use prost::encoding::{WireType, decode_key, decode_varint};

/// The `Command` fields that clients can send in bulk: key, lease and coordination changes.
const ORDINARY: [u32; 6] = [1, 2, 3, 6, 7, 31];
/// `Command.auth`, and within it the login, which every user performs.
const AUTH: u32 = 21;
const LOGIN: u32 = 11;
/// `Command.placement` and `Command.registry`, which members also propose themselves.
const CLUSTER_COMMANDS: [u32; 2] = [PLACEMENT, 31];
const PLACEMENT: u32 = 30;
/// The `Command` fields with which members maintain their cluster: announcements, the checkpoint that raises the data
/// format, addresses, alarms and state hashes.
const MAINTENANCE: [u32; 5] = [5, 9, 20, 101, 102];

/// The priority of an encoded command. A malformed one is ordinary; it is not rejected here.
pub fn priority(command: &[u8]) -> Priority {
    match kind(command) {
        Some((AUTH, Some(LOGIN))) | None => Priority::Ordinary,
        Some((kind, _)) if ORDINARY.contains(&kind) => Priority::Ordinary,
        Some((PLACEMENT, _))
            if first_field(command)
                .is_some_and(|(_, body)| crate::placement::is_from_consumer(body)) =>
        {
            Priority::Ordinary
        }
        Some(_) => Priority::Urgent,
    }
}

/// Whether a command without an author is treated as coming from a member. All others need a user once authentication
/// is enabled.
pub fn is_trusted_unsigned(command: &[u8]) -> bool {
    kind(command).is_some_and(|(kind, _)| CLUSTER_COMMANDS.contains(&kind))
}

/// Whether a command changes what clients store, unlike a login or the members' own maintenance.
pub fn changes_client_data(command: &[u8]) -> bool {
    let field = decode_key(&mut command.get(1..).unwrap_or_default());
    let is_maintenance = field.is_ok_and(|(field, _)| MAINTENANCE.contains(&field));
    super::bump::moves_revisions(command)
        || !(is_maintenance || kind(command) == Some((AUTH, Some(LOGIN))))
}

/// The number of the first field, which is the command kind, and of the first field nested in it.
pub(super) fn kind(command: &[u8]) -> Option<(u32, Option<u32>)> {
    let (kind, mut body) = first_field(command)?;
    let within = decode_key(&mut body).ok();
    Some((kind, within.map(|(field, _)| field)))
}

pub(super) fn first_field(command: &[u8]) -> Option<(u32, &[u8])> {
    let mut body = command.get(1..)?;
    let (kind, wire) = decode_key(&mut body).ok()?;
    if wire != WireType::LengthDelimited {
        return None;
    }
    decode_varint(&mut body).ok()?;
    Some((kind, body))
}

#[cfg(test)]
mod tests {
    use super::super::*;
    use super::*;
    use protocol::placement::internal::v1::Login;
    use protocol::placement::internal::v1::auth_change::Change;

    #[test]
    fn client_commands_are_ordinary_and_admin_commands_urgent() {
        let login = Login::default();
        let ordinary = [
            encode_put(PutRequest::default()),
            encode_delete_range(DeleteRangeRequest::default()),
            encode_txn(TxnRequest::default()),
            encode_lease_grant(LeaseGrantRequest::default()),
            encode_lease_revoke(LeaseRevokeRequest::default()),
            encode_auth(Change::Login(login)),
            Bytes::new(),
            Bytes::from_static(&[COMMAND_V1, 0xff]),
        ];
        for command in ordinary {
            assert_eq!(priority(&command), Priority::Ordinary, "{command:?}");
            let signed = signed(&command, auth::Author::default());
            assert_eq!(priority(&signed), Priority::Ordinary, "{command:?}");
            assert!(!is_trusted_unsigned(&command), "{command:?}");
        }
        let count = encode_registry(&::registry::Command::Add {
            cluster: ::registry::entity::ClusterId(1),
            name: "n".to_owned(),
            add: 1,
            expected: None,
        });
        assert_eq!(priority(&count), Priority::Ordinary);
        let urgent = [
            encode_compact(CompactionRequest::default()),
            encode_update_member(MemberUpdate::default()),
            encode_announce(members::MemberRecord::default()),
            encode_auth(Change::AddRole("readers".to_owned())),
            encode_auth(Change::Enable(false)),
            encode_placement(&placement_model::Command::CreateCluster {
                name: "main".to_owned(),
                kind: "mqtt".to_owned(),
            }),
        ];
        for command in urgent {
            assert_eq!(priority(&command), Priority::Urgent, "{command:?}");
        }
    }

    #[test]
    fn placement_and_registry_commands_are_trusted_unsigned() {
        let cluster = encode_placement(&placement_model::Command::CreateCluster {
            name: "main".to_owned(),
            kind: "log".to_owned(),
        });
        let registry = encode_registry(&::registry::Command::StopRestart {
            cluster: ::registry::entity::ClusterId(1),
            restart: 1,
            reason: String::new(),
        });
        assert!(is_trusted_unsigned(&cluster) && is_trusted_unsigned(&registry));
    }
}
