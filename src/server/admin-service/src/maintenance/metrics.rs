//! The metrics of alarms, corruption checks and backups.

use super::MaintenanceService;
use config::BackupConfig;
use frontend::metrics::text::{Kind, Page};
use frontend::raft::Raft;
use host::clock::unix_seconds;
use std::sync::atomic::Ordering::Relaxed;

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

/// The scheduled backups. A member without `backup.path` has no samples.
pub fn backups(page: &mut Page, config: &BackupConfig, service: &MaintenanceService) {
    let age = match *service.newest_backup.lock() {
        Some(time) => unix_seconds().saturating_sub(time).to_string(),
        None => "+Inf".to_owned(),
    };
    let gauges = [
        (
            "placement_backup_age_seconds",
            "Age of this cluster's newest intact backup in backup.path; +Inf if none is known.",
            age,
        ),
        (
            "placement_backup_interval_seconds",
            "The age at which the next backup is due.",
            config.interval.as_secs_f64().to_string(),
        ),
        (
            "placement_backup_failing",
            "1 if the last attempt at a scheduled backup has failed.",
            u8::from(service.is_backup_failing.load(Relaxed)).to_string(),
        ),
    ];
    for (name, help, value) in gauges {
        page.family(Kind::Gauge, name, help);
        if config.path.is_some() {
            page.sample(name, &[], value);
        }
    }
}
