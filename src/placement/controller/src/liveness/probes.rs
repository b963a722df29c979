//! Probes of brokers that have missed heartbeats. A probe tells a process that is slow from one that has ended.

use super::Sessions;
use placement_model::Session;

/// The center's attempt to connect to a broker that has missed heartbeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Probe {
    NotStarted,
    Pending,
    /// The broker accepted a connection, so it may only be slow, and gets a grace period.
    Accepted,
    /// The center could not connect to the broker.
    Failed,
    /// The broker's host has refused the connection, so its process has probably ended.
    Refused,
}

/// How a probe of a broker has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProbeOutcome {
    /// One of the broker's addresses has accepted a connection.
    Accepted,
    /// All addresses have refused the connection.
    Refused,
    /// No address has accepted, and some have not responded or could not be tried.
    Unanswered,
}

impl Sessions {
    /// Records how the probe of a broker has ended.
    pub fn probed(&mut self, session: Session, outcome: ProbeOutcome) {
        if let Some(broker) = self.brokers.get_mut(&session.node)
            && broker.info.epoch == session.epoch
            && broker.probe == Probe::Pending
        {
            broker.probe = match outcome {
                ProbeOutcome::Accepted => Probe::Accepted,
                ProbeOutcome::Refused => Probe::Refused,
                ProbeOutcome::Unanswered => Probe::Failed,
            };
        }
    }
}
