//! Connects a group to its transport. The group starts first, because the handshake needs its data directory's
//! identity. Messages sent until then are dropped, as on any network.

use crate::peer::{Host, Sender, Settings, Transport};
use consensus::{Links, Message, PeerHandle, Peers, peer_channel};
use std::net::TcpListener;
use std::sync::{Arc, OnceLock};
use storage::{Snapshot, StateStore};

/// The transport's end of a group's links.
pub struct Wire {
    sender: Arc<OnceLock<Sender>>,
    inbox: PeerHandle,
}

/// Creates a group's links and the [`Wire`] that will carry them.
pub fn wire() -> (Links, Wire) {
    let (inbox, peer_inbox) = peer_channel();
    let sender = Arc::new(OnceLock::new());
    let links = Links {
        peers: Box::new(LateSender(Arc::clone(&sender))),
        inbox: peer_inbox,
    };
    (links, Wire { sender, inbox })
}

impl Wire {
    /// Starts the connections; from here on the group talks to the members that [`Transport::set_members`] names. Must
    /// be called on a tokio runtime, once.
    ///
    /// # Errors
    /// When the listener cannot be used.
    pub fn connect(
        &self,
        settings: Settings,
        listener: TcpListener,
        host: Arc<dyn Host>,
        state: StateStore,
    ) -> std::io::Result<Transport> {
        let started = Transport::start(settings, listener, host, self.inbox.clone(), state);
        let (transport, sender) = started?;
        // Set once, at the start.
        let _ = self.sender.set(sender);
        Ok(transport)
    }
}

/// Forwards the driver's messages once the transport has started.
struct LateSender(Arc<OnceLock<Sender>>);

impl Peers for LateSender {
    fn send(&mut self, messages: Vec<Message>) {
        if let Some(sender) = self.0.get() {
            sender.send_all(messages);
        }
    }

    fn send_snapshot(&mut self, message: Message, snapshot: Snapshot) -> bool {
        let sender = self.0.get();
        sender.is_some_and(|sender| sender.send_snapshot(message, snapshot))
    }

    fn queue_bytes_max(&self) -> Option<usize> {
        self.0.get().map(Sender::queue_bytes_max)
    }
}
