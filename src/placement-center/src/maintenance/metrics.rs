//! The metrics of alarms and corruption checks.

use crate::metrics::text::{Kind, Page};
use crate::raft::Raft;

/// Whether this member is corrupt or out of space, and how far its state was verified.
pub fn alarms(page: &mut Page, raft: &Raft) {
    let name = "placement_alarm";
    let help = "1 while this member refuses requests because of this alarm.";
    page.family(Kind::Gauge, name, help);
    page.sample(
        name,
        &[("alarm", "CORRUPT")],
        u8::from(raft.corruption().is_some()),
    );
    page.sample(
        name,
        &[("alarm", "NOSPACE")],
        u8::from(raft.is_out_of_space()),
    );
    let report = raft.integrity().report(raft.identity.node_id);
    let name = "placement_verified_index";
    let help = "Applied index at which this member last read and hashed its whole state.";
    page.gauge(name, help, report.state_hash.map_or(0, |hash| hash.index));
}
