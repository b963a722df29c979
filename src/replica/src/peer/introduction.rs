//! Asking the other founders, before this node founds a cluster with them, whether they know better: its disk may have
//! been wiped, and with it what it promised them.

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

/// What each gets for its answer, after the name lookup. A member that runs needs a few round trips; one that is down
/// must not hold up the others.
const ANSWER_TIME: Duration = Duration::from_secs(1);

/// Says hello to all founders at once and returns the first word that this node is to end. Who does not answer, or has
/// nothing against this node, does not count.
///
/// Founders that start together ask each other. So whoever comes to `listener` meanwhile is let go at once: he need not
/// wait for an answer that this node cannot give yet.
///
/// # Errors
/// When the listener cannot be used.
pub async fn introduce(
    settings: &Settings,
    founders: &BTreeMap<u64, String>,
    listener: &TcpListener,
) -> io::Result<Option<Dismissal>> {
    let listener = listener.try_clone()?;
    listener.set_nonblocking(true)?;
    let listener = tokio::net::TcpListener::from_std(listener)?;
    let others = founders.iter().filter(|(id, _)| **id != settings.node_id);
    let mut answers: FuturesUnordered<_> = others
        .map(|(id, address)| ask(settings, *id, address))
        .collect();
    let asking = async {
        while let Some(answer) = answers.next().await {
            if answer.is_some() {
                return answer;
            }
        }
        None
    };
    let turning_away = async {
        while listener.accept().await.is_ok() {}
        std::future::pending().await
    };
    tokio::select! {
        answer = asking => Ok(answer),
        never = turning_away => never,
    }
}

async fn ask(settings: &Settings, to: u64, address: &str) -> Option<Dismissal> {
    let sockets = network::lookup(address).await.ok()?;
    let call = Call::new(settings, to, Purpose::Messages);
    match timeout(ANSWER_TIME, call.connect(&sockets)).await.ok()? {
        Err(Refused::Dismissed { dismissal, .. }) => Some(dismissal),
        Ok(_) | Err(_) => None,
    }
}
