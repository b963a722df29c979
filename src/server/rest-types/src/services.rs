//! Services, their health checks and their instances.

use crate::Open;
use crate::claims::OwnerView;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Service)]
pub struct ServiceView {
    pub name: String,
    pub check: Option<CheckView>,
    /// If a smaller percentage is healthy, all instances count as usable.
    pub protect_percent: u32,
    /// Number of instances.
    pub instances: u32,
    /// Number of healthy instances.
    pub healthy: u32,
    /// Too few instances are healthy, so all count as usable.
    pub protecting: bool,
    pub gathered: Option<u64>,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Check)]
pub struct CheckView {
    #[schema(value_type = Option<ProbeView>)]
    pub probe: Option<Open<ProbeView>>,
    pub interval_ms: u32,
    pub timeout_ms: u32,
    /// Consecutive failures after which an instance is unhealthy.
    pub unhealthy_after: u32,
    /// Consecutive successes after which an instance is healthy.
    pub healthy_after: u32,
}

/// How an instance's health is probed.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Probe)]
#[serde(untagged)]
pub enum ProbeView {
    /// `tcp`: healthy if it accepts a connection.
    Tcp(String),
    Http {
        http: String,
        status: u32,
    },
    Grpc {
        grpc: String,
    },
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[schema(as = Instance)]
pub struct InstanceView {
    pub service: String,
    pub id: String,
    /// Epoch of its registration.
    pub epoch: u64,
    /// The instance is removed when its owner ends. Without an owner, it stays until it is deleted.
    #[schema(value_type = Option<OwnerView>)]
    pub owner: Option<Open<OwnerView>>,
    pub address: String,
    pub weight: u32,
    pub metadata: BTreeMap<String, String>,
    pub process_id: Option<u64>,
    pub started_ms: Option<u64>,
    /// Identifies one run of the process, in hexadecimal.
    pub incarnation: Option<String>,
    /// `initial`, `healthy` or `unhealthy`.
    pub health: String,
    /// Result of the last check.
    pub seen: String,
    /// When its health last changed, in Unix milliseconds.
    pub since_ms: u64,
}

#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
#[schema(as = ServiceSettings)]
#[serde(default, deny_unknown_fields)]
pub struct Setting {
    pub check: Option<CheckBody>,
    pub protect_percent: u32,
}

/// A health check: exactly one of `tcp`, `http` and `grpc`, with optional overrides of the defaults.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
#[schema(as = NewCheck)]
#[serde(default, deny_unknown_fields)]
pub struct CheckBody {
    pub tcp: Option<Nothing>,
    pub http: Option<String>,
    pub status: u32,
    pub grpc: Option<String>,
    pub interval_ms: u32,
    pub timeout_ms: u32,
    pub unhealthy_after: u32,
    pub healthy_after: u32,
}

#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Nothing {}
