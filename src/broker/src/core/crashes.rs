//! The driver's calls about peers that seem to have crashed, or are silent.

use std::collections::BTreeSet;

use placement_client::broker::CrashedPeer;
use placement_client::cluster::IsrMember;

use super::Core;
use super::message::Beat;
use super::node::silences::{Change, LIMIT_MS_MIN};

impl Core {
    /// Says that the stream to or from a peer has closed, and that its port has then refused a connection. Returns
    /// whether that is news. Nothing but speed depends on whether the peer has really crashed.
    pub(crate) fn record_crash(&mut self, peer: IsrMember) -> bool {
        let context = &mut self.context;
        if !context.peer(peer.node).is_live_in(peer.epoch) || !context.crashes.record_crash(peer) {
            return false;
        }
        self.leave_lost_peers();
        true
    }

    /// Ends the waits for the peers that have crashed or are silent. That must precede the report that names them.
    pub(super) fn leave_lost_peers(&mut self) {
        for replica in self.replicas.values_mut() {
            replica.tick_handover(&mut self.context);
            if let Some(mut leading) = replica.leading(&mut self.context) {
                leading.report();
            }
        }
    }

    /// The peers to [report](placement_client::broker::Broker::report_crashes) with the revision of the last layout.
    pub(crate) fn crashed_peers(&self) -> Vec<CrashedPeer> {
        self.context.crashes.crashed().collect()
    }

    /// The crashed peers that the center still counts as live.
    pub(crate) fn crashed_members(&self) -> Vec<IsrMember> {
        let members = self.context.crashes.crashed_members();
        let live = members.filter(|peer| self.context.peer(peer.node).is_live_in(peer.epoch));
        live.collect()
    }

    /// The peers whose beats are missing, and the followers whose link is broken.
    pub(crate) fn unheard_peers(&self) -> BTreeSet<u32> {
        let context = &self.context;
        let unheard = context.silences.unheard();
        unheard.chain(context.contacts.lost()).collect()
    }

    /// Has this broker send beats, and act on the neighbors whose beats fail for `limit_ms`. Call it before the first
    /// layout.
    pub(crate) fn watch_for_silence(&mut self, limit_ms: u64) {
        self.context.silences.limit_ms = Some(limit_ms.max(LIMIT_MS_MIN));
    }

    /// The limit in effect, if this broker watches for silence.
    pub(crate) fn silence_limit_ms(&self) -> Option<u64> {
        self.context.silences.limit_ms
    }

    /// The beats to send, [several times](super::BEATS_PER_LIMIT) in each limit.
    pub(crate) fn beats(&self) -> impl Iterator<Item = Beat> {
        self.context.silences.beats()
    }

    /// Handles a beat from the registration `from`.
    pub(crate) fn receive_beat(&mut self, from: IsrMember, beat: &Beat) {
        if beat.to == self.context.me
            && let Some(pause_ms) = self.context.silences.record_beat(from, beat)
        {
            self.context.record_stall(from.node, pause_ms);
        }
    }

    /// Takes the silences that have begun or ended. Each calls for a report.
    pub(crate) fn take_silence_changes(&mut self) -> Vec<Change> {
        std::mem::take(&mut self.context.silences.changes)
    }

    /// The silent peers that the center has yet to fence, to report like the crashed ones.
    pub(crate) fn silent_peers(&self) -> Vec<CrashedPeer> {
        let context = &self.context;
        let silent = context.silences.silent();
        let live = silent.filter(|member| context.peer(member.node).is_live);
        live.map(|member| context.crashes.describe(member))
            .collect()
    }
}
