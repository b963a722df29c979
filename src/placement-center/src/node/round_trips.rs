//! Measures the round trip to every connected member, for the metrics page.

use crate::raft::peers::Requester;
use crate::server::Frontend;
use futures::future::join_all;
use replica::peer::LinkState;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

/// An unassigned request kind, to which every version replies immediately with an empty response.
const PROBE: u8 = 0;
const INTERVAL: Duration = Duration::from_secs(2);
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

/// Probes until stopped.
pub(super) async fn measure_round_trips(
    frontend: Arc<Frontend>,
    stop: CancellationToken,
) -> Result<(), Infallible> {
    let requester = &frontend.raft.peers;
    let probing = async {
        loop {
            sleep(INTERVAL).await;
            let links = requester.links();
            let connected = links
                .iter()
                .filter(|link| link.state == LinkState::Connected);
            let probes = connected.map(|link| async {
                let probe = timeout(PROBE_TIMEOUT, round_trip(requester, link.node_id));
                if let Ok(Some(took)) = probe.await {
                    frontend.metrics.observe_round_trip(link.node_id, took);
                }
            });
            join_all(probes).await;
        }
    };
    stop.run_until_cancelled(probing).await;
    Ok(())
}

async fn round_trip(requester: &Requester, member: u64) -> Option<Duration> {
    // The first request may have to connect, so the second one is timed.
    requester.request(member, PROBE, &[]).await.ok()?.ok()?;
    let sent = Instant::now();
    requester.request(member, PROBE, &[]).await.ok()?.ok()?;
    Some(sent.elapsed())
}
