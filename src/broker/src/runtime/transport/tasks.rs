//! Starts the tasks of the transport on the driver's thread.

use std::sync::Arc;

use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::beats::Beats;
use super::tls::Identity;
use super::upstreams::Upstreams;
use super::{RelayService, Transport, crashes, peers};
use crate::runtime::driver::Driver;
use crate::runtime::driver::tasks::OnLayout;

/// What the transport gets from the start of the broker.
pub(crate) struct Links {
    pub(crate) identity: Option<Arc<Identity>>,
    pub(crate) relay: RelayService,
    /// `None` unless the broker watches for silence.
    pub(crate) beats: Option<Beats>,
    /// The accepted connections of other brokers.
    pub(crate) connections: mpsc::Receiver<std::net::TcpStream>,
}

impl Links {
    /// Spawns the tasks that serve and probe other brokers. The result keeps a connection to each leader and
    /// neighbor.
    pub(crate) fn start(self, driver: &Arc<Driver>, tasks: &mut JoinSet<()>) -> OnLayout {
        let (closed_streams, unprobed) = mpsc::channel(crashes::PROBES_MAX);
        let transport = Arc::new(Transport {
            driver: Arc::clone(driver),
            identity: self.identity,
            relay: self.relay,
            closed_streams,
        });
        tasks.spawn(crashes::probe(Arc::clone(driver), unprobed));
        tasks.spawn(peers::serve(Arc::clone(&transport), self.connections));
        let (mut upstreams, mut beats) = (Upstreams::default(), self.beats);
        Box::new(move |layout, leaders| {
            upstreams.update(&transport, layout, leaders);
            if let Some(beats) = &mut beats {
                beats.update(layout, transport.driver.session.member().node);
            }
        })
    }
}
