//! The driver's calls about peers that seem to have crashed.

use placement_client::broker::CrashedPeer;
use placement_client::cluster::IsrMember;

use super::Core;

impl Core {
    /// Says that the stream to or from a peer has closed, and that its port has then refused a connection. Returns
    /// whether that is news. Nothing but speed depends on whether the peer has really crashed.
    pub(crate) fn record_crash(&mut self, peer: IsrMember) -> bool {
        let context = &mut self.context;
        if !context.peer(peer.node).is_live_in(peer.epoch) || !context.crashes.record_crash(peer) {
            return false;
        }
        for replica in self.replicas.values_mut() {
            replica.tick_handover(context);
            if let Some(mut leading) = replica.leading(context) {
                leading.report();
            }
        }
        true
    }

    /// The peers to [report](placement_client::broker::Broker::report_crashes) with the revision of the last layout.
    pub(crate) fn crashed_peers(&self) -> Vec<CrashedPeer> {
        self.context.crashes.crashed().collect()
    }
}
