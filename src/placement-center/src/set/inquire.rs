//! Asks the other servers of the set over their peer ports.

use super::SetMember;
use super::decide::Peer;
use crate::node::inquiry::{Inquiry, Report, ServerState, encode};
use anyhow::{Context, Result, bail, ensure};
use futures::future::join_all;
use replica::peer::{self, Settings};
use std::time::Duration;
use tokio::time::timeout;

/// The time for one server's response. The name lookup has its own limit.
const RESPONSE_TIME: Duration = Duration::from_secs(4);
/// The time for a response that waits for a membership change.
const REMOVAL_TIME: Duration = Duration::from_secs(15);

/// What one round of inquiries found out about a server.
pub(super) struct Observation<'a> {
    pub(super) address: &'a str,
    pub(super) peer: Peer,
    /// Why the server gave no usable response.
    pub(super) failure: Option<String>,
}

impl SetMember {
    /// Asks all of `addresses` but this server's, concurrently.
    pub(super) async fn survey<'a>(
        &self,
        settings: &Settings,
        addresses: &'a [String],
    ) -> Vec<Observation<'a>> {
        let mut inquiries = Vec::new();
        for address in addresses.iter().filter(|address| **address != self.address) {
            inquiries.push(async move {
                let state = self.state_of(settings, address).await;
                Observation {
                    address,
                    peer: *state.as_ref().unwrap_or(&Peer::Unknown),
                    failure: state.err().map(|error| error.to_string()),
                }
            });
        }
        join_all(inquiries).await
    }

    async fn state_of(&self, settings: &Settings, address: &str) -> Result<Peer> {
        let report = call(settings, address, None).await?;
        Ok(match report.state {
            ServerState::Empty { first } if first == self.config.set.members[0] => {
                report.refusal.map_or(Peer::Empty, |_| Peer::BackedUp)
            }
            ServerState::Empty { first } => {
                bail!("its set.members differs, and begins with {first}")
            }
            ServerState::Unready => Peer::Unknown,
            ServerState::Ready => Peer::Ready,
            ServerState::Stopping => Peer::Stopping,
        })
    }

    /// Has the member at `through` remove the one that had this server's address, if there is one.
    pub(super) async fn remove_predecessor(
        &self,
        settings: &Settings,
        through: &str,
    ) -> Result<()> {
        let report = call(settings, through, Some(self.address.clone())).await?;
        report.refusal.map_or(Ok(()), |reason| bail!(reason))
    }
}

async fn call(settings: &Settings, address: &str, replaces: Option<String>) -> Result<Report> {
    let time = if replaces.is_some() {
        REMOVAL_TIME
    } else {
        RESPONSE_TIME
    };
    let inquiry = encode(&Inquiry {
        to: address.to_owned(),
        replaces,
    });
    let sockets = network::lookup(address).await.context("not in DNS")?;
    let response = timeout(time, Box::pin(peer::inquire(settings, &sockets, inquiry))).await;
    let report: Report = serde_json::from_slice(&response.context("no response")??)?;
    ensure!(report.from == address, "{} responds there", report.from);
    Ok(report)
}
