//! Corrupt disks under real processes: a member refuses to start, or reports corruption and serves no data.

mod alarms;
mod log;
mod state;
mod steps;
mod sweep;
