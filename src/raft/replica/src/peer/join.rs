//! Requests membership from an existing member, before this server has a data directory.

use super::batch;
use super::connection::Local;
use super::dial::Call;
use super::handshake::Refused;
use super::settings::Settings;
use bytes::Bytes;
use futures::{StreamExt, stream};
use prost::Message;
use protocol::placement::internal::v1::peer_hello::Purpose;
use protocol::placement::internal::v1::{JoinReply, JoinRequest};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::time::timeout;

/// Time for the members to commit the addition, after which the next address is tried.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);

/// Why joining failed; one entry per address tried.
#[derive(Debug, thiserror::Error)]
#[error("no member accepted the join request: {}", .0.join("; "))]
pub struct JoinError(pub Vec<String>);

/// Tries each address in turn until one accepts.
///
/// # Errors
/// The error from each address.
pub async fn join(
    settings: &Settings,
    addresses: &[String],
    request: &JoinRequest,
) -> Result<JoinReply, JoinError> {
    let mut errors = Vec::new();
    for address in addresses {
        match Box::pin(join_via(settings, address, request)).await {
            Ok(reply) if reply.refused.is_empty() => return Ok(reply),
            Ok(reply) => errors.push(format!("{address} refuses: {}", reply.refused)),
            Err(error) => errors.push(format!("{address}: {error}")),
        }
    }
    Err(JoinError(errors))
}

async fn join_via(
    settings: &Settings,
    address: &str,
    request: &JoinRequest,
) -> Result<JoinReply, Refused> {
    let sockets = network::lookup(address).await?;
    let exchange = inquire(settings, &sockets, request.encode_to_vec().into());
    let reply = timeout(RESPONSE_TIMEOUT, exchange).await;
    let reply = reply.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??;
    JoinReply::decode(reply).map_err(|_| batch::malformed("undecodable join reply").into())
}

/// Sends `request` to the [`Host::join`](super::Host::join) of the server at one of `sockets`, and returns the reply.
/// Both sides prove the cluster token, but neither has to be a member. The caller must apply a timeout.
///
/// # Errors
/// If the connection or its handshake fails.
pub async fn inquire(
    settings: &Settings,
    sockets: &[SocketAddr],
    request: Bytes,
) -> Result<Bytes, Refused> {
    let local = Local::new(settings.clone());
    let (connection, _) = Call::new(&local, 0, Purpose::Join).connect(sockets).await?;
    let request = stream::iter([batch::single(request)]);
    Ok(batch::next_single(&mut connection.exchange(request.boxed())).await?)
}
