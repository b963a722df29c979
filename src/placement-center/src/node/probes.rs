//! The optional listener without TLS that serves health and metrics, for probes and scrapers that have no certificate.

use super::tasks::Tasks;
use admin_service::Http;
use admin_service::monitoring::{self, Monitoring};
use frontend::server::http::{self, Bounds};
use frontend::tls::ClientAcceptor;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

/// Anyone can connect, so the limit must fit in the file descriptors that are reserved from clients.
const CONNECTIONS_MAX: usize = 128;
/// One address cannot lock the probes out.
const CONNECTIONS_PER_ADDRESS_MAX: usize = 32;

/// Serves on `listener`, if there is one, until `stop`.
pub(super) fn serve(
    listener: Option<TcpListener>,
    shared: &Http<Monitoring>,
    tasks: &mut Tasks,
    stop: &CancellationToken,
) {
    let Some(listener) = listener else {
        return;
    };
    let bounds = Bounds {
        connections_per_address_max: CONNECTIONS_PER_ADDRESS_MAX,
        ..Bounds::with_connections(CONNECTIONS_MAX)
    };
    let routes = monitoring::probe_routes().with_state(shared.clone());
    let router = http::guarded(routes.into_bare_router(), shared.limits.clone());
    let serving = http::serve(
        listener,
        ClientAcceptor::default(),
        router,
        bounds,
        Arc::clone(&shared.raft.memory),
        stop.clone(),
    );
    tasks.spawn("metrics listener", async move {
        serving.await;
        Ok::<(), !>(())
    });
}
