//! The signs that a broker has crashed or is silent.

use crate::command::Session;
use crate::entity::{BrokerEpoch, BrokerId};

/// A sign that a broker's process has ended, or does not respond.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CrashSign {
    /// These brokers have closed their heartbeat streams.
    Disconnected(Vec<Session>),
    /// A new process has the directory of this run; see `Disconnection::is_restarted` in `controller`.
    Restarted(Session),
    /// A broker has lost its peers.
    Reported(CrashReport),
    /// These are all the peers that are silent to a broker.
    Silent(CrashReport),
}

/// A broker's report on the peers that it has lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CrashReport {
    /// The broker that reports.
    pub reporter: Session,
    /// The reporter neither acknowledges nor confirms a leadership that those peers have lost up to this revision.
    pub revision: u64,
    pub crashed: Vec<CrashedPeer>,
}

/// A broker in a [`CrashReport`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CrashedPeer {
    /// The broker's id in the reporter's cluster.
    pub node: BrokerId,
    /// The epoch of its registration.
    pub epoch: BrokerEpoch,
    /// The peer commits and answers nothing without the reporter, in the shards whose ISR has the reporter.
    pub always_confirms: bool,
}
