//! Deadlines and intervals.

use super::hook::Kind;
use super::lenient::time;
use serde::Deserialize;
use std::time::Duration;

const HOOK_DEFAULT: Duration = Duration::from_secs(60);

/// The section `timing`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Timing {
    /// Deadline of a hook that has none of its own.
    #[serde(rename = "hook_ms", deserialize_with = "time")]
    hook: Option<Duration>,
    #[serde(rename = "lead_ms", deserialize_with = "time")]
    lead: Option<Duration>,
    #[serde(rename = "follow_ms", deserialize_with = "time")]
    follow: Option<Duration>,
    #[serde(rename = "drop_ms", deserialize_with = "time")]
    drop: Option<Duration>,
    #[serde(rename = "ready_ms", deserialize_with = "time")]
    ready: Option<Duration>,
    #[serde(rename = "status_timeout_ms", deserialize_with = "time")]
    status_timeout: Option<Duration>,
    #[serde(rename = "offline_ms", deserialize_with = "time")]
    offline: Duration,
    /// Time to stop leading a shard.
    #[serde(rename = "stop_ms", deserialize_with = "time")]
    pub stop: Duration,
    /// Pause between two runs of the status hook.
    #[serde(rename = "status_ms", deserialize_with = "time")]
    pub status: Duration,
    /// How long a hook may keep failing.
    #[serde(rename = "failure_ms", deserialize_with = "time")]
    pub failure: Duration,
    /// How long a new leader may take to pass the `ready` hook.
    #[serde(rename = "start_ms", deserialize_with = "time")]
    pub start: Duration,
    /// How long a fault may last if a restart of the program would harm other shards, or a follower that catches up.
    #[serde(rename = "restart_after_ms", deserialize_with = "time")]
    pub restart_after: Duration,
    /// How far a follower may lag and still be in sync.
    #[serde(rename = "lag_ms", deserialize_with = "time")]
    pub lag: Duration,
    /// Time for the handover at shutdown, and again for the program to exit.
    #[serde(rename = "shutdown_ms", deserialize_with = "time")]
    pub shutdown: Duration,
}

impl Default for Timing {
    fn default() -> Timing {
        Timing {
            hook: None,
            lead: None,
            follow: None,
            drop: None,
            ready: None,
            status_timeout: None,
            offline: Duration::from_hours(24),
            stop: Duration::from_secs(2),
            status: Duration::from_millis(500),
            failure: Duration::from_secs(3),
            start: Duration::from_mins(5),
            restart_after: Duration::from_mins(10),
            lag: Duration::from_secs(10),
            shutdown: Duration::from_secs(10),
        }
    }
}

impl Timing {
    /// The deadline of one run of a hook.
    pub fn deadline(&self, kind: Kind) -> Duration {
        let hook = self.hook.unwrap_or(HOOK_DEFAULT);
        match kind {
            Kind::Lead => self.lead.unwrap_or(hook),
            Kind::Follow => self.follow.unwrap_or(hook),
            Kind::Drop => self.drop.unwrap_or(hook),
            Kind::Stop => self.stop.max(hook),
            Kind::Offline => self.offline,
            Kind::Config | Kind::Broadcast => hook,
            Kind::Ready => self.ready.unwrap_or(self.failure),
            Kind::Status => self.status_timeout.unwrap_or(hook.min(HOOK_DEFAULT)),
        }
    }

    /// The deadline of the status hook once it is known to take `usual`. It detects a program that hangs, so a
    /// `hook_ms` above the default, which is meant for the other hooks, must not stretch it.
    pub fn status_deadline(&self, usual: Duration) -> Duration {
        let adaptive = self
            .failure
            .max(2 * usual)
            .min(self.hook.unwrap_or(HOOK_DEFAULT));
        self.status_timeout
            .or(self.hook.filter(|hook| *hook <= HOOK_DEFAULT))
            .unwrap_or(adaptive)
    }
}
