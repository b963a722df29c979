//! The controller's settings, which come from the server's configuration.

use crate::entity::Millis;

/// The controller's timeouts and limits. The default is what the server ships with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The timeouts of failure detection.
    pub liveness: LivenessConfig,
    /// The limit on repairs after many brokers have failed at once.
    pub freeze: Freeze,
    /// How long an unclean election waits for missing log ends.
    pub unclean_wait_ms: Millis,
    /// How long a change of leader waits for asynchronous replicas to report or catch up.
    pub position_wait_ms: Millis,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            liveness: LivenessConfig {
                lease_ms: 4_000,
                heartbeat_ms: 500,
                drift_ms: 200,
                probe_ms: 500,
            },
            freeze: Freeze {
                percent: 40,
                window_ms: 60_000,
            },
            unclean_wait_ms: 30_000,
            position_wait_ms: 3_000,
        }
    }
}

/// Timeouts and limits of failure detection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LivenessConfig {
    /// Duration of the lease that a heartbeat grants.
    pub lease_ms: u64,
    /// The interval at which brokers send heartbeats.
    pub heartbeat_ms: u64,
    /// Allowance for clock drift between a broker and the center during one lease.
    pub drift_ms: u64,
    /// One-time grace period after the lease for a broker that still accepts connections. 0 disables probing.
    pub probe_ms: u64,
}

/// The rate at which fenced brokers begin their `replace_after`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Freeze {
    /// Percentage of a cluster's brokers, rounded up, in each window.
    pub percent: u64,
    /// The length of the window.
    pub window_ms: Millis,
}
