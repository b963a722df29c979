//! Telling the cluster, at each start, where this node is reached and on which data directory it runs.

use super::error::NotAMember;
use crate::machine::{self, Reply};
use crate::members::{self, Announced, MemberRecord};
use crate::service::{Context, Deadline, Failure};
use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Pause before an announcement that was not answered is made again.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Announces this node until the cluster has taken note, then waits for the stop. `listener` is the bound peer
/// address, unless `advertise_peer` says what to announce.
pub(super) async fn announce(
    (context, members): (Arc<Context>, Arc<members::Published>),
    (record, listener): (MemberRecord, Option<SocketAddr>),
    stop: CancellationToken,
) -> Result<(), NotAMember> {
    let id = record.id;
    loop {
        let announced = tokio::select! {
            () = stop.cancelled() => return Ok(()),
            announced = say(&context, &members, record.clone(), listener) => announced,
        };
        match announced {
            Ok(Reply::Announce(Announced::Accepted)) => break,
            Ok(Reply::Announce(Announced::AliasTaken)) => {
                log::warn!(
                    "another member has the same node_alias; this one is known by its node_id {id} alone"
                );
                break;
            }
            Ok(Reply::Announce(Announced::Removed)) => return Err(NotAMember::Removed(id)),
            Ok(Reply::Announce(Announced::OtherInstance)) => {
                return Err(NotAMember::OtherInstance(id));
            }
            Ok(Reply::Announce(Announced::OlderIncarnation)) => {
                return Err(NotAMember::OlderIncarnation(id));
            }
            Ok(Reply::Announce(Announced::Malformed)) => return Err(NotAMember::Malformed(id)),
            Ok(_) => log::warn!("the announcement of this node got the answer of another command"),
            // No leader yet, or an outcome that is unknown: saying it twice does no harm.
            Err(failure) => log::debug!("announce this node: {failure}"),
        }
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            () = tokio::time::sleep(RETRY_PAUSE) => {}
        }
    }
    stop.run_until_cancelled(trust_access(&context)).await;
    stop.cancelled().await;
    Ok(())
}

async fn say(
    context: &Context,
    members: &members::Published,
    mut record: MemberRecord,
    listener: Option<SocketAddr>,
) -> Result<Reply, Failure> {
    let time = context.limits().request_timeout;
    let mut caught_up = Ok(());
    // This node's entry in `nodes` may be older than a `member update`, which it must not undo.
    if let Some(listener) = listener
        && !leads_to(&record.peer_address, listener).await
    {
        caught_up = context.read_barrier(Deadline::after(time)).await;
        if let Some(recorded) = members.members().get(record.id)
            && recorded.peer_address != record.peer_address
            && leads_to(&recorded.peer_address, listener).await
        {
            let (listed, kept) = (&record.peer_address, &recorded.peer_address);
            log::info!(
                "`nodes` lists this node at {listed}, where it does not listen; it keeps the address {kept}"
            );
            record.peer_address.clone_from(kept);
        }
    }
    let command = &machine::encode_announce(record);
    let said = match caught_up {
        Ok(()) => context.write(command.clone(), Deadline::after(time)).await,
        Err(failure) => Err(failure),
    };
    // Perhaps the leader still calls where this node was before, and will until it hears of the new address.
    if said.is_err() && context.handle().status().leader.is_none() {
        return context.write_by_any(command, time).await;
    }
    said
}

/// Whether an address leads directly to the listener.
async fn leads_to(address: &str, listener: SocketAddr) -> bool {
    let is_own = |socket: &SocketAddr| match listener.ip().is_unspecified() {
        true => socket.port() == listener.port() && UdpSocket::bind((socket.ip(), 0)).is_ok(),
        false => *socket == listener,
    };
    let sockets = network::lookup(address).await;
    sockets.is_ok_and(|sockets| sockets.iter().any(is_own))
}

/// Ends the doubt whether access is restricted, once this node has caught up with the others.
async fn trust_access(context: &Context) {
    loop {
        let deadline = Deadline::after(context.limits().request_timeout);
        match context.read_barrier(deadline).await {
            Ok(()) => return context.auth().trust(),
            Err(failure) => log::debug!("learn whether access is restricted: {failure}"),
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}
