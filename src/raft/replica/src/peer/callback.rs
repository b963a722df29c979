//! Connections to a member that this one cannot dial: its name still resolves to an old address, or a firewall lets
//! connections through in one direction only.
//!
//! This member sends a random token back on the other's Raft stream. The other opens a TCP connection to this one and
//! presents the token, and then the two swap roles: TLS, the handshake and the call run as if this member had dialed.
//! The token only pairs the connection with its request, and proves nothing.

use super::batch::{self, Batch};
use super::settings::random;
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::io;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot, watch};

/// The first byte of a callback. Neither TLS nor HTTP/2 starts with it.
pub(super) const MARKER: u8 = 0xcb;
const TOKEN_BYTES: usize = 16;
/// Callbacks to one member that are opened at once: one for each purpose.
pub(super) const CALLBACKS_MAX: usize = 4;

type Token = [u8; TOKEN_BYTES];

/// This member's side of callbacks, in both directions.
pub(super) struct Callbacks {
    /// The response streams of the members that are connected to this one and can call back.
    callers: watch::Sender<BTreeMap<u64, mpsc::WeakSender<Batch>>>,
    awaited: Mutex<HashMap<Token, oneshot::Sender<TcpStream>>>,
    /// Connections that this member has opened on request, for its peer port to serve.
    opened_tx: mpsc::Sender<TcpStream>,
    opened_rx: tokio::sync::Mutex<mpsc::Receiver<TcpStream>>,
}

impl Default for Callbacks {
    fn default() -> Callbacks {
        let (opened_tx, opened_rx) = mpsc::channel(CALLBACKS_MAX);
        Callbacks {
            callers: watch::Sender::default(),
            awaited: Mutex::default(),
            opened_tx,
            opened_rx: opened_rx.into(),
        }
    }
}

impl Callbacks {
    /// Notes that `member` takes requests on `responses`, for as long as that is open.
    pub(super) fn register(&self, member: u64, responses: &mpsc::Sender<Batch>) {
        self.callers.send_modify(|callers| {
            callers.retain(|_, responses| responses.strong_count() > 0);
            callers.insert(member, responses.downgrade());
        });
    }

    /// Resolves once `member` can be asked to call back. Cancel-safe.
    pub(super) async fn available(&self, member: u64) {
        let is_open = |responses: &mpsc::WeakSender<Batch>| responses.strong_count() > 0;
        let mut callers = self.callers.subscribe();
        // Cannot fail: `self` holds the sender.
        let _ = callers
            .wait_for(|callers| callers.get(&member).is_some_and(is_open))
            .await;
    }

    /// Resolves when `member` next connects to this one. Cancel-safe.
    pub(super) async fn reconnected(&self, member: u64) {
        let mut callers = self.callers.subscribe();
        let of_member = |callers: &BTreeMap<u64, mpsc::WeakSender<Batch>>| {
            callers.get(&member).and_then(mpsc::WeakSender::upgrade)
        };
        let known = of_member(&callers.borrow()).map(|known| known.downgrade());
        let is_new = |current: mpsc::Sender<Batch>| {
            let known = known.as_ref().and_then(mpsc::WeakSender::upgrade);
            known.is_none_or(|known| !known.same_channel(&current))
        };
        let _ = callers
            .wait_for(|callers| of_member(callers).is_some_and(is_new))
            .await;
    }

    /// Asks `member` for a connection. The caller must apply a timeout.
    pub(super) async fn request(&self, member: u64) -> io::Result<TcpStream> {
        let responses = self.callers.borrow().get(&member).cloned();
        let responses = responses.and_then(|responses| responses.upgrade());
        let responses = responses.ok_or(io::ErrorKind::NotConnected)?;
        let (token, (stream_tx, stream_rx)) = (random::<TOKEN_BYTES>()?, oneshot::channel());
        {
            let mut awaited = self.awaited.lock();
            awaited.retain(|_, stream_tx| !stream_tx.is_closed());
            awaited.insert(token, stream_tx);
        }
        let sent = responses.send(batch::single(token.to_vec())).await;
        drop(responses);
        sent.map_err(|_| batch::closed())?;
        stream_rx.await.map_err(|_| batch::closed())
    }

    /// Passes a connection that starts with [`MARKER`] to its request. The caller must apply a timeout.
    pub(super) async fn accept(&self, mut stream: TcpStream) -> io::Result<()> {
        let mut first = [0; 1 + TOKEN_BYTES];
        stream.read_exact(&mut first).await?;
        // Without a request, the link has connected otherwise in the meantime.
        if let Some(stream_tx) = self.awaited.lock().remove(&first[1..]) {
            let _ = stream_tx.send(stream);
        }
        Ok(())
    }

    /// Fulfills `request` with a new connection to the member that sent it.
    pub(super) async fn answer(&self, request: Batch, mut stream: TcpStream) -> io::Result<()> {
        let token = request.first().map_or(&[][..], |item| &item.payload);
        stream.write_all(&[&[MARKER], token].concat()).await?;
        let sent = self.opened_tx.send(stream).await;
        sent.map_err(|_| batch::closed())
    }

    /// The next connection that [`Callbacks::answer`] has opened. Cancel-safe.
    pub(super) async fn opened(&self) -> Option<TcpStream> {
        self.opened_rx.lock().await.recv().await
    }
}
