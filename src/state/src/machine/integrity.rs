//! The commands for alarms and state hashes. Each is carried by a no-op, so that version 0.1.0 can apply it.

use super::encode_whole;
use crate::integrity::Alarm;
use bytes::Bytes;
use protocol::etcdserverpb::AlarmRequest;
use protocol::etcdserverpb::alarm_request::AlarmAction;
use protocol::placement::internal::v1::{Command, LeaseCheckpoint, command};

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
