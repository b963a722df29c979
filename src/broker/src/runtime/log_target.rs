//! The targets of the runtime's log lines. Applications filter by them, so they do not follow the paths of the modules.

pub(super) const CONNECTIONS: &str = "placement_broker::runtime::connections";
pub(super) const DUTIES: &str = "placement_broker::runtime::duties";
pub(super) const JOURNAL: &str = "placement_broker::runtime::journal";
pub(super) const LIFECYCLE: &str = "placement_broker::runtime::lifecycle";
pub(super) const REPORTS: &str = "placement_broker::runtime::reports";
pub(super) const SERVERS: &str = "placement_broker::runtime::servers";
pub(super) const SHUTDOWN: &str = "placement_broker::runtime::shutdown";
