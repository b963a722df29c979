//! Keeps new members from forming a second, empty center beside one that `nodes` lists.

use futures::future::join_all;
use replica::peer::{self, Reaction, Settings};
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;
use tokio::time::sleep;

/// How long an initial member has to respond. It covers a restart, because an operator who has changed `nodes` tends to
/// start all servers at once. A member that is down delays the first start by this much.
pub(super) const CONTACT_TIME: Duration = Duration::from_secs(3);
/// The pause between two contacts with a member of another center.
const CONTACT_PAUSE: Duration = Duration::from_millis(500);

/// `nodes` lists servers that belong to another center than the one that this server would bootstrap.
#[derive(Debug)]
pub struct OtherCenter {
    settings: Settings,
    /// Never empty.
    peers: Vec<ForeignPeer>,
}

#[derive(Debug)]
struct ForeignPeer {
    id: u64,
    address: String,
    /// Completes a sentence that begins with the peer.
    evidence: String,
}

impl OtherCenter {
    /// Evaluates the reactions of the initial members at `addresses`.
    pub(super) fn among(
        settings: Settings,
        addresses: &BTreeMap<u64, String>,
        reactions: &BTreeMap<u64, Reaction>,
    ) -> Option<OtherCenter> {
        let peers = addresses.iter().filter_map(|(&id, address)| {
            let evidence = match reactions.get(&id)? {
                Reaction::OtherCluster(reason) => format!("belongs to another center ({reason})"),
                Reaction::OtherToken => {
                    "may belong to another center (cluster token mismatch)".to_owned()
                }
                _ => return None,
            };
            let address = address.clone();
            Some(ForeignPeer {
                id,
                address,
                evidence,
            })
        });
        let peers = Vec::from_iter(peers);
        (!peers.is_empty()).then_some(OtherCenter { settings, peers })
    }

    /// Waits until each of those addresses has a member of this server's own center. A server that stops responding
    /// still has its data, and may only be restarting.
    pub async fn wait_until_gone(&self) {
        let waits = self.peers.iter().map(async |foreign| {
            loop {
                sleep(CONTACT_PAUSE).await;
                let reaction =
                    peer::contact(&self.settings, foreign.id, &foreign.address, CONTACT_TIME);
                if matches!(reaction.await, Reaction::Accepted | Reaction::Dismissed(_)) {
                    return;
                }
            }
        });
        join_all(waits).await;
    }
}

impl fmt::Display for OtherCenter {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for ForeignPeer {
            id,
            address,
            evidence,
        } in &self.peers
        {
            write!(formatter, "node {id} at {address} {evidence}. ")?;
        }
        write!(
            formatter,
            "Starting would create a second, empty center. To grow the existing one, keep its data directory, and on \
             this server replace `nodes` with `join = [{:?}]`, set `advertise_peer` and that center's token, and start \
             with an empty data directory. For a new center, give all members the same cluster_name, nodes and token",
            self.peers[0].address
        )
    }
}

impl std::error::Error for OtherCenter {}
