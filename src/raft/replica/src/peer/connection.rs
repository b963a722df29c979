//! An authenticated connection to a member.

use super::batch::{self, Incoming, Outgoing};
use super::callback::Callbacks;
use super::outdated::Outdated;
use super::settings::Settings;
use super::traffic::Traffic;
use crate::encryption::Revocation;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use tokio_util::task::TaskTracker;

/// What the handshake established about a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Negotiated {
    /// The member's product version.
    pub version: String,
}

/// This member's end of every connection.
pub(super) struct Local {
    pub(super) settings: Settings,
    /// Owns the tasks of its connections.
    pub(super) tasks: TaskTracker,
    pub(super) callbacks: Callbacks,
    pub(super) outdated: Outdated,
    pub(super) traffic: Mutex<BTreeMap<u64, Arc<Traffic>>>,
}

impl Local {
    pub(super) fn new(settings: Settings) -> Local {
        Local {
            settings,
            tasks: TaskTracker::new(),
            callbacks: Callbacks::default(),
            outdated: Outdated::default(),
            traffic: Mutex::default(),
        }
    }

    pub(super) fn traffic(&self, member: u64) -> Arc<Traffic> {
        Arc::clone(self.traffic.lock().entry(member).or_default())
    }
}

/// The connecting side of a connection, after the handshake. Dropping it closes the connection.
pub(super) struct Connection {
    pub(super) negotiated: Negotiated,
    start: Box<dyn FnOnce(Outgoing) -> Incoming + Send>,
}

impl Connection {
    pub(super) fn new(
        negotiated: Negotiated,
        start: impl FnOnce(Outgoing) -> Incoming + Send + 'static,
    ) -> Connection {
        let start = Box::new(start);
        Connection { negotiated, start }
    }

    /// Makes the connection fail when the member's certificate is revoked.
    pub(super) fn until_revoked(self, revoked: Revocation) -> Connection {
        Connection::new(self.negotiated, move |outgoing| {
            batch::until((self.start)(outgoing), async move {
                revoked.await;
                io::Error::other("the member's certificate was revoked")
            })
        })
    }

    /// Adds what the connection carries to `traffic`.
    pub(super) fn counted(self, traffic: Arc<Traffic>) -> Connection {
        Connection::new(self.negotiated, move |outgoing| {
            let incoming = (self.start)(Arc::clone(&traffic).outgoing(outgoing));
            traffic.incoming(incoming)
        })
    }

    /// Starts sending `outgoing`. The result must be polled for that to progress, and dropping it closes the
    /// connection.
    pub(super) fn exchange(self, outgoing: Outgoing) -> Incoming {
        (self.start)(outgoing)
    }
}
