//! Services, their instances and their health checks.

use super::{Incarnation, Millis, Owner};
use crate::trailing::{is_default, trailing_optional};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A set of interchangeable instances. Process groups are services too.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Service {
    /// The health check. Without one, an instance is healthy as long as its owner lives.
    pub check: Option<Check>,
    /// Protection threshold: below this percentage of healthy instances, clients should use all instances.
    pub protect: u8,
    /// Number of instances.
    pub instances: u32,
    /// Number of healthy instances.
    pub healthy: u32,
    /// Number of unhealthy instances.
    pub unhealthy: u32,
    /// Revision at which the instance count reached the barrier size; 0 if it has not.
    pub gathered: u64,
}

/// A health check that the center runs against each instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Check {
    /// The kind of probe.
    pub probe: Probe,
    /// Time between probes.
    pub interval: Millis,
    /// Timeout of one probe.
    pub timeout: Millis,
    /// Consecutive failures that make an instance unhealthy.
    pub unhealthy_after: u8,
    /// Consecutive successes that make it healthy.
    pub healthy_after: u8,
}

/// How a health check probes the address of an instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Probe {
    /// Opens a TCP connection.
    Tcp,
    /// Sends an HTTP GET request.
    Http {
        /// The request path.
        path: String,
        /// The expected status code.
        status: u16,
    },
    /// Calls `grpc.health.v1.Health`.
    Grpc {
        /// The service to check; empty checks the whole server.
        service: String,
    },
}

/// The health of an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Health {
    /// The health has not been determined yet.
    Initial,
    /// Passing its checks, or not checked at all.
    Healthy,
    /// Failing its checks.
    Unhealthy,
}

/// An instance of a service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Instance {
    /// Revision of the registration. Distinguishes this process from an earlier one at the same address.
    pub epoch: u64,
    /// The owner that it ends with; without one it stays until it is unregistered.
    pub owner: Option<Owner>,
    /// `host:port`, or empty.
    pub address: String,
    /// The instance's share of traffic relative to the other instances.
    pub weight: u8,
    /// Application-defined metadata.
    pub metadata: BTreeMap<String, String>,
    /// The process behind it.
    pub process: Process,
    pub health: Health,
    /// Output of the check that last changed `health`.
    pub seen: String,
    /// When `health` last changed.
    pub since: Millis,
    /// Consecutive flaps: failures soon after becoming healthy.
    pub flaps: u8,
    /// Chosen at random when the process starts; 0 if not reported.
    #[serde(
        default,
        deserialize_with = "trailing_optional",
        skip_serializing_if = "is_default"
    )]
    pub incarnation: Incarnation,
}

/// An operating system process, as it reports itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Process {
    /// The PID.
    pub id: u32,
    /// When it started.
    pub started: Millis,
}

impl Service {
    /// Whether the service has settings. One without settings is removed with its last instance.
    pub fn is_configured(&self) -> bool {
        self.check.is_some() || self.protect > 0
    }

    pub(super) fn size(&self) -> usize {
        match self.check.as_ref().map(|check| &check.probe) {
            Some(Probe::Http { path, .. }) => path.len(),
            Some(Probe::Grpc { service }) => service.len(),
            Some(Probe::Tcp) | None => 0,
        }
    }

    /// Whether the healthy share is below the protection threshold. Instances of undetermined health are ignored.
    pub fn is_protecting(&self) -> bool {
        let known = u64::from(self.healthy) + u64::from(self.unhealthy);
        u64::from(self.healthy) * 100 < u64::from(self.protect) * known
    }

    /// Health of a newly registered instance.
    pub(crate) fn initial_health(&self, address: &str) -> Health {
        match self.check {
            Some(_) if !address.is_empty() => Health::Initial,
            _ => Health::Healthy,
        }
    }

    /// The counter for instances of this health; `None` for `Initial`, which is not counted.
    pub(crate) fn health_counter(&mut self, health: Health) -> Option<&mut u32> {
        match health {
            Health::Initial => None,
            Health::Healthy => Some(&mut self.healthy),
            Health::Unhealthy => Some(&mut self.unhealthy),
        }
    }
}

impl Instance {
    pub(super) fn size(&self) -> usize {
        let metadata = self.metadata.iter();
        self.address.len()
            + self.seen.len()
            + metadata
                .map(|(name, value)| 64 + name.len() + value.len())
                .sum::<usize>()
    }
}
