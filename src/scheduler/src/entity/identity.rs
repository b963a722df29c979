//! What ties the data on brokers' disks to a cluster and a node. These are records of their own, because version 0.1.0
//! cannot decode them: none is written before every member of the center can.

use super::NodeEpoch;
use serde::{Deserialize, Serialize};

/// Distinguishes a cluster from any other of the same name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterIdentity {
    /// Random, and kept through backup and restore.
    pub uuid: String,
    /// The revision at which the state last continued after changes were lost; 0: never. Leader epochs below it may
    /// belong to the lost history.
    pub restored_at: u64,
}

/// What the latest run of a broker declared when it registered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeIdentity {
    /// The id of its data directory; empty if it presented none.
    pub directory: String,
    /// It syncs every record before it acknowledges it.
    pub durable: bool,
    /// The last registration that served. A directory that names an earlier one is an outdated copy.
    pub served_epoch: NodeEpoch,
    /// The user that it logs in as; empty if it presented no login.
    pub user: String,
}

/// What a broker presents when it registers. The fields are explained at `placement.v1.DataDirectory`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdentityClaim {
    /// See [`NodeIdentity::directory`].
    pub directory: String,
    /// The cluster that the directory belongs to; empty for a new directory.
    pub cluster_uuid: String,
    /// The last registration that used the directory.
    pub last_epoch: NodeEpoch,
    /// The directory holds replicas.
    pub has_replicas: bool,
    /// See [`NodeIdentity::durable`].
    pub durable: bool,
    /// An administrator wants this directory accepted in place of the one on record.
    pub adopt: bool,
    /// See [`NodeIdentity::user`].
    pub user: String,
}
