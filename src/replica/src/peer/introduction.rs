//! Checks with the other initial members before bootstrapping. This server's disk may have been wiped, and with it its
//! votes.

use super::connection::Local;
use super::dial::Call;
use super::dismissal::Dismissal;
use super::handshake::Refused;
use super::settings::Settings;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use protocol::placement::internal::v1::peer_hello::Purpose;
use std::collections::BTreeMap;
use std::io;
use std::net::TcpListener;
use std::time::Duration;
use tokio::time::timeout;

/// Timeout per member, excluding name resolution. A running member needs a few round trips; one that is down must not
/// delay startup.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Contacts all initial members concurrently and returns the first dismissal. Members that accept this server or do not
/// respond are ignored.
///
/// Initial members that start together contact each other, so connections to `listener` are closed immediately
/// meanwhile rather than left waiting.
///
/// # Errors
/// If the listener cannot be used.
pub async fn introduce(
    settings: &Settings,
    founders: &BTreeMap<u64, String>,
    listener: &TcpListener,
) -> io::Result<Option<Dismissal>> {
    let listener = listener.try_clone()?;
    listener.set_nonblocking(true)?;
    let listener = tokio::net::TcpListener::from_std(listener)?;
    let local = Local::new(settings.clone());
    let others = founders.iter().filter(|(id, _)| **id != settings.node_id);
    let mut responses: FuturesUnordered<_> = others
        .map(|(id, address)| contact(&local, *id, address))
        .collect();
    let contacting = async {
        while let Some(response) = responses.next().await {
            if response.is_some() {
                return response;
            }
        }
        None
    };
    let rejecting = async {
        while listener.accept().await.is_ok() {}
        std::future::pending().await
    };
    tokio::select! {
        response = contacting => Ok(response),
        never = rejecting => never,
    }
}

async fn contact(local: &Local, to: u64, address: &str) -> Option<Dismissal> {
    let sockets = network::lookup(address).await.ok()?;
    let call = Call::new(local, to, Purpose::Messages);
    match timeout(RESPONSE_TIMEOUT, call.connect(&sockets))
        .await
        .ok()?
    {
        Err(Refused::Dismissed { dismissal, .. }) => Some(dismissal),
        Ok(_) | Err(_) => None,
    }
}
