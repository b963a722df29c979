//! Trouble that follows a replicated shard from leader to leader is its workload's. Another failover would only cost
//! writes and a replica, so it waits for longer each time.

use super::BACKOFF_MS;
use crate::entity::*;
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(super) struct Recurrences {
    shards: BTreeMap<ShardId, Recurrence>,
    pass: u64,
}

#[derive(Debug)]
struct Recurrence {
    leader: NodeId,
    detail: String,
    /// The pass in which it last failed, and the time of that.
    last: (u64, Millis),
    /// Since when it has failed in every pass.
    since: Millis,
    /// How long that must last before a failover.
    backoff: Millis,
}

impl Recurrences {
    pub(super) fn begin_pass(&mut self, now: Millis) {
        self.pass += 1;
        self.shards
            .retain(|_, recurrence| now < recurrence.last.1 + BACKOFF_MS.1);
    }

    /// Notes that a shard fails on its leader in this pass. Returns whether a failover is due.
    pub(super) fn note(&mut self, id: ShardId, leader: NodeId, detail: &str, now: Millis) -> bool {
        let (since, backoff) = match self.shards.get(&id) {
            Some(known) if known.leader == leader && known.last.0 + 1 == self.pass => {
                (known.since, known.backoff)
            }
            Some(known) if known.leader == leader => (now, known.backoff),
            Some(known) if is_alike(&known.detail, detail) => {
                (now, (2 * known.backoff).clamp(BACKOFF_MS.0, BACKOFF_MS.1))
            }
            _ => (now, 0),
        };
        self.shards.insert(
            id,
            Recurrence {
                leader,
                detail: detail.to_owned(),
                last: (self.pass, now),
                since,
                backoff,
            },
        );
        now >= since + backoff
    }
}

/// Whether two brokers give the same cause, apart from numbers such as times and addresses.
pub(super) fn is_alike(one: &str, other: &str) -> bool {
    let is_kept = |byte: &u8| !byte.is_ascii_digit();
    !one.is_empty()
        && one
            .bytes()
            .filter(is_kept)
            .eq(other.bytes().filter(is_kept))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_failure_on_a_successor_must_last_ever_longer() {
        let mut recurrences = Recurrences::default();
        let id = ShardId {
            group: GroupId(1),
            number: 0,
        };
        for (second, failure, is_due) in [
            (0, Some((1, "no answer for 3001 ms")), true),
            (5, Some((2, "no answer for 3020 ms")), false),
            (8, None, false),
            (20, Some((2, "no answer for 3000 ms")), false),
            (30, Some((2, "no answer for 3000 ms")), true),
            (31, Some((3, "no answer for 3000 ms")), false),
            (50, Some((3, "no answer for 3000 ms")), false),
            (51, Some((3, "no answer for 3000 ms")), true),
            (52, Some((1, "the disk is full")), true),
            (400, Some((2, "the disk is full")), true),
        ] {
            let now = second * 1_000;
            recurrences.begin_pass(now);
            let found = failure
                .is_some_and(|(leader, detail)| recurrences.note(id, NodeId(leader), detail, now));
            assert_eq!(found, is_due, "second {second}");
        }
    }
}
