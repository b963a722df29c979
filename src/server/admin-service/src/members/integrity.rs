//! A member's alarms and state hash, as its status reports them.

use rest_types::members::{self as view, IntegrityView};
use state_machine::integrity::{Alarm, AlarmKind, Integrity, StateHash};

pub(super) fn view(integrity: Integrity) -> IntegrityView {
    let alarms = integrity
        .alarms
        .into_iter()
        .map(|Alarm { member_id, kind }| {
            let kind = match kind {
                AlarmKind::Nospace => view::AlarmKind::Nospace,
                AlarmKind::Corrupt => view::AlarmKind::Corrupt,
            };
            view::Alarm { member_id, kind }.into()
        });
    IntegrityView {
        corruption: integrity.corruption,
        state_hash: integrity
            .state_hash
            .map(|StateHash { index, hash }| view::StateHash { index, hash }),
        alarms: alarms.collect(),
    }
}
