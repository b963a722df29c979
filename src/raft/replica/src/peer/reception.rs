//! The peer port of a server that has no data directory yet. It authenticates callers as a member's port does, and
//! serves only their join calls.

use super::connection::Local;
use super::handshake::NO_MEMBER;
use super::port::Port;
use super::settings::Settings;
use super::{Answer, HandshakeRejection, Hello, Host, server};
use bytes::Bytes;
use std::sync::Arc;
use tokio::net::TcpListener;

struct Reception<F>(F);

impl<F: Fn() -> Bytes + Send + Sync + 'static> Host for Reception<F> {
    fn admit(&self, _hello: &Hello) -> Result<(), HandshakeRejection> {
        Err(NO_MEMBER.to_owned().into())
    }

    fn request(&self, _from: u64, _request: Bytes) -> Answer {
        Box::pin(std::future::ready(Bytes::new()))
    }

    fn join(&self, _request: Bytes) -> Answer {
        Box::pin(std::future::ready(self.0()))
    }
}

/// Responds to each [`inquire`](super::inquire) with the result of `respond`. It runs until it is dropped, which closes
/// the listener and its connections. The ids in `settings` are ignored.
pub async fn serve_inquiries(
    settings: Settings,
    listener: TcpListener,
    respond: impl Fn() -> Bytes + Send + Sync + 'static,
) {
    let local = Local::new(Settings {
        node_id: 0,
        ..settings
    });
    let port = Port::without_group(Arc::new(local), Arc::new(Reception(respond)));
    let _stop = port.stop.clone().drop_guard();
    server::run(Arc::new(port), listener).await;
}
