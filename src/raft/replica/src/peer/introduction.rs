//! Checks with the other initial members before bootstrapping. This server's disk may have been wiped, and with it its
//! votes, or one of the others may already belong to another cluster.

use super::connection::Local;
use super::dial::Call;
use super::dismissal::Dismissal;
use super::handshake::{OTHER_CLUSTER, OTHER_TOKEN, Refused};
use super::settings::Settings;
use crate::encryption::TlsMismatch;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use protocol::placement::internal::v1::peer_hello::Purpose;
use std::collections::BTreeMap;
use std::io;
use std::net::TcpListener;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Timeout per member in [`introduce`], excluding name resolution. A running member needs a few round trips.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause before a member that does not listen is tried again.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// How an initial member has reacted to this server.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reaction {
    /// The member belongs to the cluster that this server would bootstrap.
    Accepted,
    /// The member belongs to the cluster that this server would bootstrap, and rejects this server for good.
    Dismissed(Dismissal),
    /// The member runs with another cluster id, as the reason of its refusal says.
    OtherCluster(String),
    /// The member runs with another cluster token, and so does not reveal its cluster.
    OtherToken,
    /// The member runs with incompatible TLS settings, as the reason says, and so does not reveal its cluster.
    OtherTls(String),
    /// The member has not responded, or not said which cluster it belongs to.
    Unknown,
}

/// Contacts all initial members concurrently and returns the first dismissal. Members that accept this server or do not
/// respond are ignored.
///
/// # Errors
/// If the listener cannot be used.
pub async fn introduce(
    settings: &Settings,
    founders: &BTreeMap<u64, String>,
    listener: &TcpListener,
) -> io::Result<Option<Dismissal>> {
    let reactions = introduce_to_all(settings, founders, listener, RESPONSE_TIMEOUT).await?;
    Ok(reactions.values().find_map(|reaction| match reaction {
        Reaction::Dismissed(dismissal) => Some(*dismissal),
        _ => None,
    }))
}

/// [Contacts](contact) the other initial members concurrently, each for at most `time`, until one dismisses this
/// server.
///
/// Initial members that start together contact each other, so connections to `listener` are closed immediately
/// meanwhile rather than left waiting.
///
/// # Errors
/// If the listener cannot be used.
pub async fn introduce_to_all(
    settings: &Settings,
    founders: &BTreeMap<u64, String>,
    listener: &TcpListener,
    time: Duration,
) -> io::Result<BTreeMap<u64, Reaction>> {
    let listener = listener.try_clone()?;
    listener.set_nonblocking(true)?;
    let listener = tokio::net::TcpListener::from_std(listener)?;
    let others = founders.iter().filter(|(id, _)| **id != settings.node_id);
    let mut contacts = FuturesUnordered::new();
    for (&id, address) in others {
        contacts.push(async move { (id, contact(settings, id, address, time).await) });
    }
    let contacting = async {
        let mut reactions = BTreeMap::new();
        while let Some((id, reaction)) = contacts.next().await {
            let is_final = matches!(reaction, Reaction::Dismissed(_));
            reactions.insert(id, reaction);
            if is_final {
                break;
            }
        }
        reactions
    };
    let rejecting = async {
        while listener.accept().await.is_ok() {}
        std::future::pending().await
    };
    tokio::select! {
        reactions = contacting => Ok(reactions),
        never = rejecting => never,
    }
}

/// Greets the initial member `to`. One that does not listen is tried again for `time`, excluding name resolution,
/// because it may be restarting.
pub async fn contact(settings: &Settings, to: u64, address: &str, time: Duration) -> Reaction {
    let Ok(sockets) = network::lookup(address).await else {
        return Reaction::Unknown;
    };
    let local = Local::new(settings.clone());
    let call = Call::new(&local, to, Purpose::Messages);
    let greeting = async {
        loop {
            match call.open(&sockets).await {
                Ok(stream) => return call.handshake(stream).await,
                Err(_) => sleep(RETRY_PAUSE).await,
            }
        }
    };
    let refused = match timeout(time, greeting).await {
        Ok(Ok(_)) => return Reaction::Accepted,
        Ok(Err(refused)) => refused,
        Err(_) => return Reaction::Unknown,
    };
    match refused {
        Refused::Dismissed { dismissal, .. } => Reaction::Dismissed(dismissal),
        Refused::ByPeer(refusal) if refusal.reason.starts_with(OTHER_CLUSTER) => {
            Reaction::OtherCluster(refusal.reason)
        }
        Refused::ByPeer(refusal) if refusal.reason == OTHER_TOKEN => Reaction::OtherToken,
        // It has accepted this server before it was itself refused.
        Refused::Outdated(_) => Reaction::Accepted,
        Refused::Io(error) => {
            TlsMismatch::reason_of(&error).map_or(Reaction::Unknown, Reaction::OtherTls)
        }
        Refused::ByPeer(_) | Refused::ByUs(_) => Reaction::Unknown,
    }
}
