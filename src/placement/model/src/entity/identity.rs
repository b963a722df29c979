//! Identities that tie the data on a broker's disk to a cluster and a broker id. They are separate records because
//! version 0.1.0 cannot decode them; none is written until every member can.

use super::BrokerEpoch;

/// Distinguishes a cluster from any other of the same name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterIdentity {
    /// Random, and kept through backup and restore.
    pub uuid: String,
    /// The revision of the last restore from a backup; 0 if none. Leader epochs below it may belong to the lost
    /// history.
    pub restored_at: u64,
}

/// What the broker's latest incarnation presented when it registered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerIdentity {
    /// The id of its data directory; empty if it presented none.
    pub directory: String,
    /// The broker syncs every record before it acknowledges it.
    pub durable: bool,
    /// The last epoch that served. A directory with an earlier epoch is an outdated copy.
    pub served_epoch: BrokerEpoch,
    /// The user that it logs in as; empty if it presented no login.
    pub user: String,
}

/// What a broker presents when it registers. The fields are explained at `placement.v1.DataDirectory`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IdentityClaim {
    /// See [`BrokerIdentity::directory`].
    pub directory: String,
    /// The cluster that the directory belongs to; empty for a new directory.
    pub cluster_uuid: String,
    /// The last broker epoch that used the directory.
    pub last_epoch: BrokerEpoch,
    /// The directory holds replicas.
    pub has_replicas: bool,
    /// See [`BrokerIdentity::durable`].
    pub durable: bool,
    /// An administrator wants this directory accepted in place of the one on record.
    pub adopt: bool,
    /// See [`BrokerIdentity::user`].
    pub user: String,
}
