//! The crate `placement-broker` with real processes and default settings, mostly as `tiny_broker`.

mod clocks;
mod consumers;
mod corruption;
mod disks;
mod faults;
mod in_process;
mod restore;
mod tiny;
mod upgrade;

use std::time::Duration;

const DEADLINE: Duration = Duration::from_secs(120);
