//! Requests to other members. The first byte of a request names the feature that handles it.

use bytes::{BufMut, Bytes, BytesMut};
use consensus::Priority;
use replica::peer::{LinkStatus, RequestError, Transport};
use state_machine::machine;
use std::sync::{Arc, OnceLock};
use tokio::sync::oneshot;

/// The kinds of request between members; the first byte of each request.
pub const COMMAND: u8 = 1;
pub const ADMINISTRATION: u8 = 2;
pub const LEASES: u8 = 3;
pub const BROKERS: u8 = 4;
pub const CLOCK: u8 = 5;
pub const STRANDED_REPLY: u8 = 6;

/// The pending reply to a forwarded request.
pub type Forwarded = oneshot::Receiver<Result<Bytes, RequestError>>;

/// Sends requests to other members. Requests fail until the transport runs.
#[derive(Clone, Default)]
pub struct Requester(Arc<OnceLock<Transport>>);

impl Requester {
    /// The state of the link to each other member.
    pub fn links(&self) -> Vec<LinkStatus> {
        self.transport().map(Transport::status).unwrap_or_default()
    }

    pub fn set(&self, transport: Transport) {
        let _ = self.0.set(transport);
    }

    /// The transport, once it runs.
    pub fn transport(&self) -> Option<&Transport> {
        self.0.get()
    }

    /// Sends a request of the given kind.
    pub fn request(&self, to: u64, kind: u8, body: &[u8]) -> Forwarded {
        if let Some(transport) = self.0.get() {
            let mut request = BytesMut::with_capacity(1 + body.len());
            request.put_u8(kind);
            request.put_slice(body);
            let priority = match kind {
                COMMAND => machine::priority(body),
                _ => Priority::Urgent,
            };
            return transport.request(to, priority, request.freeze());
        }
        let (response_tx, response_rx) = tokio::sync::oneshot::channel();
        // Cannot fail: the receiver is still in scope.
        let _ = response_tx.send(Err(RequestError::NotSent));
        response_rx
    }
}
