//! An alarm, and its forms on the wire and in the state.

use protocol::etcdserverpb::{AlarmMember, AlarmType};
use serde::{Deserialize, Serialize};
use std::fmt;

/// What an alarm reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum AlarmKind {
    /// All members refuse writes that grow the store.
    Nospace,
    /// The member refuses client requests.
    Corrupt,
}

impl AlarmKind {
    pub const ALL: [AlarmKind; 2] = [AlarmKind::Nospace, AlarmKind::Corrupt];

    /// The kind of this protobuf type; `None` for `NONE` and unknown numbers.
    pub fn from_wire(number: i32) -> Option<AlarmKind> {
        let mut kinds = AlarmKind::ALL.into_iter();
        kinds.find(|kind| kind.wire() as i32 == number)
    }

    /// The protobuf type of this kind of alarm.
    pub fn wire(self) -> AlarmType {
        match self {
            AlarmKind::Nospace => AlarmType::Nospace,
            AlarmKind::Corrupt => AlarmType::Corrupt,
        }
    }
}

/// An active alarm.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Alarm {
    /// The member it is about; 0 for all members.
    pub member_id: u64,
    pub kind: AlarmKind,
}

impl Alarm {
    /// The CORRUPT alarm of a member.
    pub fn corrupt(member_id: u64) -> Alarm {
        let kind = AlarmKind::Corrupt;
        Alarm { member_id, kind }
    }
}

impl From<Alarm> for AlarmMember {
    fn from(alarm: Alarm) -> AlarmMember {
        AlarmMember {
            member_id: alarm.member_id,
            alarm: alarm.kind.wire().into(),
        }
    }
}

/// etcd's text, without its trailing space.
impl fmt::Display for Alarm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = self.kind.wire().as_str_name();
        write!(f, "memberID:{} alarm:{kind}", self.member_id)
    }
}
