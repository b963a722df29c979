//! Released commands that hide behind another one. Alarms and state hashes are carried by a no-op, so that version
//! 0.1.0 can apply them, and a change of a cluster's access follows an empty `AuthChange`. This module is frozen: a new
//! command is a variant of `Command`.

use super::encode_whole;
use crate::auth::ClusterAccess;
use crate::integrity::Alarm;
use bytes::Bytes;
use prost::Message;
use protocol::etcdserverpb::AlarmRequest;
use protocol::etcdserverpb::alarm_request::AlarmAction;
use protocol::placement::internal::v1::cluster_auth_change::Change;
use protocol::placement::internal::v1::{
    AuthChange, ClusterAuthChange, Command, LeaseCheckpoint, command,
};

/// Encodes the activation or deactivation of an alarm for the log.
pub fn encode_alarm(action: AlarmAction, alarm: Alarm) -> Bytes {
    encode(command::Integrity::Alarm(AlarmRequest {
        action: action.into(),
        member_id: alarm.member_id,
        alarm: alarm.kind.wire().into(),
    }))
}

/// Encodes the request that every member hash its state at this entry.
pub fn encode_hash_state() -> Bytes {
    encode(command::Integrity::HashState(true))
}

fn encode(integrity: command::Integrity) -> Bytes {
    encode_whole(&Command {
        command: Some(command::Command::LeaseCheckpoint(LeaseCheckpoint::default())),
        integrity: Some(integrity),
        ..Command::default()
    })
}

/// Encodes a grant on a cluster, or its closing or opening, for the log.
pub fn encode_cluster_change(change: Change) -> Bytes {
    const CONSUME_FORMAT: u8 = 4;
    let mut encoded = super::encode(command::Command::Auth(AuthChange::default())).to_vec();
    change.encode(&mut encoded);
    let format = match &change {
        Change::GrantCluster(grant) if ClusterAccess::of(grant) == ClusterAccess::Consume => {
            CONSUME_FORMAT
        }
        _ => crate::placement::TAGGED_FORMAT,
    };
    super::with_format(format, &encoded)
}

/// `message` is the whole command that has `carrier`, if its format allows such a change.
pub(super) fn cluster_change(carrier: &AuthChange, message: Option<Bytes>) -> Option<Change> {
    let message = message.filter(|_| carrier.change.is_none())?;
    ClusterAuthChange::decode(message).ok()?.change
}
