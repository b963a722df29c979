//! What is known about a broker's process since its last heartbeat. None of it shortens the broker's lease.

use super::{BrokerSession, Sessions};
use placement_model::Session;
use placement_model::entity::Liveness;

/// The state of a broker's heartbeat stream. The next heartbeat resets it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Stream {
    is_closed: bool,
    is_restarted: bool,
}

/// A broker that has closed its heartbeat stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Disconnection {
    /// The broker.
    pub session: Session,
    /// A new process holds the lock of its directory, in the same boot of the same machine.
    pub is_restarted: bool,
}

impl BrokerSession {
    /// A process that has ended between its registration and its first heartbeat had no stream to close.
    pub(super) fn disconnection(&self, session: Session) -> Option<Disconnection> {
        let Stream {
            is_closed,
            is_restarted,
        } = self.stream;
        let is_unheard = self.info.liveness == Liveness::Registered && self.heartbeat.is_none();
        (is_closed || is_restarted && is_unheard).then_some(Disconnection {
            session,
            is_restarted,
        })
    }
}

impl Sessions {
    fn current(&mut self, session: Session) -> Option<&mut BrokerSession> {
        let broker = self.brokers.get_mut(&session.node);
        broker.filter(|broker| broker.info.epoch == session.epoch)
    }

    /// Records that a broker has closed its heartbeat stream.
    pub fn record_disconnection(&mut self, session: Session) {
        if let Some(broker) = self.current(session) {
            broker.stream.is_closed = true;
        }
    }

    /// Records that a new process has a broker's directory; see [`Disconnection::is_restarted`].
    pub fn record_restart(&mut self, session: Session) {
        if let Some(broker) = self.current(session) {
            broker.stream.is_restarted = true;
        }
    }

    /// Whether a broker has sent a heartbeat since its stream last closed.
    pub(crate) fn is_connected(&mut self, session: Session) -> bool {
        self.current(session)
            .is_some_and(|broker| !broker.stream.is_closed && broker.heartbeat.is_some())
    }
}
