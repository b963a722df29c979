//! Announces this member's addresses and data directory id to the cluster at each start.

use super::error::NotAMember;
use frontend::error::ServiceError;
use frontend::raft::Deadline;
use frontend::raft::Raft;
use state_machine::machine::{self, Reply};
use state_machine::members::{Announced, MemberRecord};
use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Delay before retrying a failed announcement.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Announces this member until the cluster accepts it, then waits for `stop`. `listener` is the bound peer address, or
/// `None` if `advertise_peer` is set.
pub(super) async fn announce(
    raft: Arc<Raft>,
    record: MemberRecord,
    listener: Option<SocketAddr>,
    stop: CancellationToken,
) -> Result<(), NotAMember> {
    let id = record.id;
    loop {
        let announced = tokio::select! {
            () = stop.cancelled() => return Ok(()),
            announced = announce_once(&raft, record.clone(), listener) => announced,
        };
        match announced {
            Ok(Reply::Announce(Announced::Accepted)) => break,
            Ok(Reply::Announce(Announced::AliasTaken)) => {
                log::warn!(
                    "another member has the same node_alias; this one is known only by its node_id {id}"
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
            Ok(_) => log::warn!("unexpected response to this member's announcement"),
            // No leader yet, or the outcome is unknown. Announcements are idempotent.
            Err(failure) => log::debug!("announce this node: {failure}"),
        }
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            () = tokio::time::sleep(RETRY_DELAY) => {}
        }
    }
    stop.run_until_cancelled(trust_auth_state(&raft)).await;
    stop.cancelled().await;
    Ok(())
}

async fn announce_once(
    raft: &Raft,
    mut record: MemberRecord,
    listener: Option<SocketAddr>,
) -> Result<Reply, ServiceError> {
    let time = raft.limits.request_timeout;
    let mut caught_up = Ok(());
    // This node's entry in `nodes` may be older than a `member update`, which it must not undo.
    if let Some(listener) = listener
        && !reaches(&record.peer_address, listener).await
    {
        caught_up = raft.read_barrier(Deadline::after(time)).await;
        if let Some(recorded) = raft.members().get(record.id)
            && recorded.peer_address != record.peer_address
            && reaches(&recorded.peer_address, listener).await
        {
            let (listed, kept) = (&record.peer_address, &recorded.peer_address);
            log::info!(
                "`nodes` lists this node at {listed}, where it does not listen; it keeps the address {kept}"
            );
            record.peer_address.clone_from(kept);
        }
    }
    let command = &machine::encode_announce(record);
    let result = match caught_up {
        Ok(()) => raft.write(command.clone(), Deadline::after(time)).await,
        Err(failure) => Err(failure),
    };
    // The leader may still be dialling this member's old address, until it learns the new one.
    if result.is_err() && raft.handle.status().leader.is_none() {
        return raft.write_via_any_member(command, time).await;
    }
    result
}

/// Whether the address reaches the listener directly.
async fn reaches(address: &str, listener: SocketAddr) -> bool {
    let is_own = |socket: &SocketAddr| {
        if listener.ip().is_unspecified() {
            socket.port() == listener.port() && UdpSocket::bind((socket.ip(), 0)).is_ok()
        } else {
            *socket == listener
        }
    };
    let sockets = network::lookup(address).await;
    sockets.is_ok_and(|sockets| sockets.iter().any(is_own))
}

/// Marks the local authentication state as trusted once this member has caught up.
async fn trust_auth_state(raft: &Raft) {
    loop {
        let deadline = Deadline::after(raft.limits.request_timeout);
        match raft.read_barrier(deadline).await {
            Ok(()) => return raft.auth().clear_stale(),
            Err(failure) => log::debug!("check whether authentication is enabled: {failure}"),
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}
