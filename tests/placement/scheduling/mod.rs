//! Assignment groups, rules and load balancing with real processes.

mod assignments;
mod edits;
mod load;

use std::time::Duration;

/// Timeout for any step on a busy machine.
const DEADLINE: Duration = Duration::from_secs(120);
