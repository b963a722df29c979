//! What a broker knows of the room on its own disk and on those of its peers, by which its leaders direct compaction.

use std::collections::BTreeSet;

#[derive(Default)]
pub(crate) struct Disks {
    /// Whether this broker's log has refused the last probe for lack of room.
    pub(crate) is_full: bool,
    /// The peers whose last message has said the same.
    full_peers: BTreeSet<u32>,
}

impl Disks {
    /// Takes what a message of broker `node` says about its disk.
    pub(crate) fn record_message(&mut self, node: u32, is_full: bool) {
        if is_full {
            self.full_peers.insert(node);
        } else {
            self.full_peers.remove(&node);
        }
    }

    pub(crate) fn is_peer_full(&self, node: u32) -> bool {
        self.full_peers.contains(&node)
    }
}
