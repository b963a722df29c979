//! An authenticated connection to a member, independent of the protocol that carries it.

use super::batch::{self, Incoming, Outgoing};
use super::callback::Callbacks;
use super::settings::Settings;
use super::traffic::Traffic;
use crate::encryption::Revocation;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::io;
use std::ops::RangeInclusive;
use std::sync::Arc;
use tokio_util::task::TaskTracker;

/// A version of the peer protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Protocol {
    /// Frames on TCP. Used only with a member that supports nothing else.
    V1 = 1,
    /// gRPC.
    Grpc = 2,
}

impl Protocol {
    /// The name on status pages: `v1` or `grpc`.
    pub fn name(self) -> &'static str {
        match self {
            Protocol::V1 => "v1",
            Protocol::Grpc => "grpc",
        }
    }

    /// The version number in the handshake.
    pub(super) const fn number(self) -> u32 {
        self as u32
    }
}

/// The protocol versions of this binary.
pub(super) const SUPPORTED: RangeInclusive<u32> = Protocol::V1.number()..=Protocol::Grpc.number();

/// What the handshake established about a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Negotiated {
    /// The protocol in use.
    pub protocol: Protocol,
    /// The member's product version. Protocol 1 does not report it.
    pub version: Option<String>,
}

/// This member's end of every connection.
pub(super) struct Local {
    pub(super) settings: Settings,
    /// The protocol versions that it supports.
    pub(super) protocols: RangeInclusive<u32>,
    /// Owns the tasks of its connections.
    pub(super) tasks: TaskTracker,
    pub(super) callbacks: Callbacks,
    pub(super) traffic: Mutex<BTreeMap<u64, Arc<Traffic>>>,
}

impl Local {
    pub(super) fn new(settings: Settings) -> Local {
        Local {
            settings,
            protocols: SUPPORTED,
            tasks: TaskTracker::new(),
            callbacks: Callbacks::default(),
            traffic: Mutex::default(),
        }
    }

    pub(super) fn traffic(&self, member: u64) -> Arc<Traffic> {
        Arc::clone(self.traffic.lock().entry(member).or_default())
    }

    pub(super) fn supports(&self, protocol: Protocol) -> bool {
        self.protocols.contains(&protocol.number())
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
