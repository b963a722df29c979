//! Serves an authenticated caller according to its purpose, for as long as it stays admitted.

use super::batch::{
    self, BATCH_BYTES, BATCH_REQUESTS_MAX, Batch, Incoming, Item, RESPONSE_BYTES_MAX,
};
use super::handshake::{HANDSHAKE_TIME, Hello};
use super::port::{Port, Session};
use super::{Answer, LOG_TARGET, Traffic, snapshot};
use bytes::Bytes;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use protocol::placement::internal::v1::peer_hello::Purpose;
use std::io;
use std::sync::Arc;
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;

/// No further requests of a member are read while this many are in progress.
const REQUESTS_IN_FLIGHT_MAX: usize = 16_384;

/// Runs until the exchange is complete, fails or is no longer allowed.
pub(super) async fn run(
    port: &Port,
    mut session: Session,
    incoming: Incoming,
    responses: mpsc::Sender<Batch>,
) -> io::Result<()> {
    let (hello, purpose) = (&session.hello, session.purpose);
    if session.calls_back && purpose == Purpose::Messages {
        port.local.callbacks.register(hello.from, &responses);
    }
    let replaced = async {
        match &session.slot {
            Some(slot) => slot.replaced().await,
            None => std::future::pending().await,
        }
    };
    let expelled = admission_revoked(port, hello, &mut session.members_changes);
    let ended = tokio::select! {
        ended = dispatch(port, purpose, hello.from, incoming, &responses) => ended,
        () = replaced => Ok(()),
        () = session.revoked.cancelled() => Ok(()),
        // A joining server was never admitted.
        reason = expelled, if purpose != Purpose::Join => {
            port.refused(session.address, hello.from, &reason);
            Ok(())
        }
    };
    if let Err(error) = &ended {
        log::debug!(target: LOG_TARGET, "a connection of node {}: {error}", hello.from);
    }
    ended
}

async fn dispatch(
    port: &Port,
    purpose: Purpose,
    from: u64,
    incoming: Incoming,
    responses: &mpsc::Sender<Batch>,
) -> io::Result<()> {
    let traffic = port.local.traffic(from);
    let incoming = Arc::clone(&traffic).incoming(incoming);
    let response = match purpose {
        Purpose::Messages | Purpose::Heartbeats => return messages(port, from, incoming).await,
        Purpose::Requests => return requests(port, from, incoming, responses, &traffic).await,
        Purpose::Join => join(port, incoming).await?,
        Purpose::Snapshot => match port.snapshots.try_acquire() {
            Ok(_permit) => {
                let group = port.group()?;
                snapshot::receive(incoming, from, &group.state, &group.inbox).await?
            }
            Err(_) => snapshot::response("another snapshot is being received".to_owned()),
        },
        // Refused by the handshake.
        Purpose::Unspecified => return Ok(()),
    };
    let sent = responses.send(batch::single(response)).await;
    sent.map_err(|_| batch::closed())
}

/// Waits until the member is no longer admitted, and returns the reason.
async fn admission_revoked(
    port: &Port,
    hello: &Hello,
    members_changes: &mut watch::Receiver<()>,
) -> String {
    loop {
        // Cannot fail: the port holds the sender.
        let _ = members_changes.changed().await;
        if let Err(rejection) = port.admit(hello) {
            return rejection.reason;
        }
    }
}

async fn messages(port: &Port, from: u64, mut incoming: Incoming) -> io::Result<()> {
    while let Some(batch) = incoming.next().await {
        let messages = batch::decode_messages(&batch?, from)?;
        if port.group()?.inbox.deliver(messages).await.is_err() {
            break;
        }
    }
    Ok(())
}

async fn requests(
    port: &Port,
    from: u64,
    mut incoming: Incoming,
    responses: &mpsc::Sender<Batch>,
    traffic: &Traffic,
) -> io::Result<()> {
    let mut in_flight = FuturesUnordered::new();
    loop {
        let has_room = in_flight.len() < REQUESTS_IN_FLIGHT_MAX;
        tokio::select! {
            batch = incoming.next(), if has_room => {
                let Some(batch) = batch.transpose()? else { return Ok(()) };
                if batch.len() > BATCH_REQUESTS_MAX {
                    return Err(batch::malformed("too many requests in a batch"));
                }
                for Item { id, payload } in batch {
                    in_flight.push(response(id, port.host.request(from, payload)));
                }
            }
            Some(first) = in_flight.next() => {
                let room = responses.reserve().await.map_err(|_| batch::closed())?;
                let (mut bytes, mut batch) = (first.payload.len(), vec![first]);
                // Send the other ready responses in the same batch.
                while bytes < BATCH_BYTES
                    && batch.len() < BATCH_REQUESTS_MAX
                    && let Some(Some(next)) = in_flight.next().now_or_never()
                {
                    bytes += next.payload.len();
                    batch.push(next);
                }
                traffic.count_sent(&batch);
                room.send(batch);
            }
        }
    }
}

/// Awaits a response. One that exceeds the size limit would break the connection and all its requests, so it is
/// replaced by an empty one, which the caller treats as an unknown outcome.
async fn response(id: u64, answer: Answer) -> Item {
    let mut payload = answer.await;
    if payload.len() > RESPONSE_BYTES_MAX {
        log::warn!(target: LOG_TARGET, "a response of {} bytes exceeds the peer frame limit", payload.len());
        payload = Bytes::new();
    }
    Item { id, payload }
}

async fn join(port: &Port, mut incoming: Incoming) -> io::Result<Bytes> {
    let permit = port.joining.try_acquire();
    let _permit = permit.map_err(|_| io::Error::other("too many join requests"))?;
    let request = timeout(HANDSHAKE_TIME, batch::next_single(&mut incoming)).await;
    let request = request.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??;
    Ok(port.host.join(request).await)
}
