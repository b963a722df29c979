//! What a broker knows of the room on its own disk and on those of its peers, by which its leaders direct compaction.

use std::collections::BTreeMap;

/// The records that a [`DefaultLag`] keeps take at most this part of a disk.
const DISK_PARTS: u64 = 10;

/// The least lag of the compacted groups that have none in their settings.
#[derive(Clone, Copy)]
pub(crate) struct DefaultLag {
    pub(crate) lag_ms: u64,
    /// The most that the lag keeps of one shard.
    pub(crate) shard_bytes_max: u64,
}

/// What a broker's messages say about its disk.
#[derive(Clone, Copy, Default)]
pub(crate) struct Room {
    /// Whether the log has refused the last probe for lack of room.
    pub(crate) is_full: bool,
    /// The most that the default lag may keep of each shard, if the disk cannot afford all that the lag would keep.
    pub(crate) share_bytes: Option<u64>,
}

#[derive(Default)]
pub(crate) struct Disks {
    pub(crate) default_lag: Option<DefaultLag>,
    /// The size of this broker's disk, once the driver has measured that.
    pub(crate) capacity_bytes: Option<u64>,
    pub(crate) own: Room,
    peers: BTreeMap<u32, Room>,
}

impl Room {
    /// The most that the default lag may keep of each shard on this disk.
    pub(crate) fn recent_bytes_max(self) -> u64 {
        if self.is_full {
            return 0;
        }
        self.share_bytes.unwrap_or(u64::MAX)
    }
}

impl Disks {
    /// Takes what a message of broker `node` says about its disk.
    pub(crate) fn record_message(&mut self, node: u32, room: Room) {
        self.peers.insert(node, room);
    }

    pub(crate) fn peer(&self, node: u32) -> Room {
        self.peers.get(&node).copied().unwrap_or_default()
    }

    /// Divides the default lag's part of the disk among the shards that have these uncleaned `sizes`. What the small
    /// ones leave goes to the large ones.
    pub(crate) fn share(&mut self, mut sizes: Vec<u64>) {
        let Some((lag, capacity_bytes)) = self.default_lag.zip(self.capacity_bytes) else {
            return;
        };
        sizes.sort_unstable();
        let mut rest_bytes = capacity_bytes / DISK_PARTS;
        self.own.share_bytes = None;
        for (index, bytes) in sizes.iter().enumerate() {
            let wanted_bytes = lag.shard_bytes_max.min(*bytes);
            let share_bytes = rest_bytes / (sizes.len() - index) as u64;
            if wanted_bytes > share_bytes {
                self.own.share_bytes = Some(share_bytes);
                return;
            }
            rest_bytes -= wanted_bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_shards_share_what_the_small_ones_leave_of_a_tenth() {
        let mut disks = Disks {
            default_lag: Some(DefaultLag {
                lag_ms: 1,
                shard_bytes_max: 60,
            }),
            capacity_bytes: Some(1_000),
            ..Disks::default()
        };
        for (sizes, share_bytes) in [
            (vec![500, 10, 500], Some(45)),
            (vec![500, 10, 30], None),
            (vec![50; 4], Some(25)),
            (vec![], None),
        ] {
            disks.share(sizes);
            assert_eq!(disks.own.share_bytes, share_bytes);
        }
    }
}
