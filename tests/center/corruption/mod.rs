//! Corrupt disks under real processes: a member refuses to start, or reports corruption and serves no data.

mod alarms;
mod helpers;
mod log;
mod state;
mod sweep;
