//! The reasons for moves, and their display texts.

use std::fmt;

/// Why a move is made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The shard had no leader.
    Leaderless,
    /// Its leader is down.
    LeaderDown,
    /// Its leader is being drained.
    LeaderLeaves,
    /// The shard has fewer replicas than its group asks for.
    Missing,
    /// The replica's node is lost.
    Lost,
    /// The shard has more replicas than its group asks for.
    Extra,
    /// The rack holds more replicas of the shard than necessary.
    Crowded {
        /// The rack.
        rack: u32,
    },
    /// The node is being drained.
    Drain,
    /// Makes room for a replica that fits nowhere else; that replica is the next move with a different reason.
    Room,
    /// Replicas are unbalanced.
    Replicas(Uneven),
    /// Leaders are unbalanced.
    Leaders(Uneven),
    /// The leaders of one group are unbalanced.
    GroupLeaders {
        /// Shards of the group that the old leader led.
        from: u32,
        /// Shards of the group that the new one led.
        to: u32,
    },
    /// Reverts an earlier plan.
    Revert,
}

/// The loads and shares of two nodes before a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Uneven {
    /// The source's load.
    pub from: u32,
    /// Its share, rounded up.
    pub from_share: u32,
    /// The target's load.
    pub to: u32,
    /// Its share, rounded up.
    pub to_share: u32,
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Reason::Leaderless => write!(f, "the shard had no leader"),
            Reason::LeaderDown => write!(f, "its leader is down"),
            Reason::LeaderLeaves => write!(f, "its leader is being emptied"),
            Reason::Missing => write!(f, "the shard has too few replicas"),
            Reason::Lost => write!(f, "the node that held this replica is lost"),
            Reason::Extra => write!(f, "the shard has more replicas than wanted"),
            Reason::Crowded { .. } => {
                write!(f, "one rack holds more copies of the shard than necessary")
            }
            Reason::Revert => write!(f, "an earlier plan is taken back"),
            Reason::Drain => write!(f, "the node is being emptied"),
            Reason::Room => write!(f, "makes room for a replica that fits nowhere else"),
            Reason::Replicas(uneven) => write!(f, "replicas are uneven: {uneven}"),
            Reason::Leaders(uneven) => write!(f, "leaders are uneven: {uneven}"),
            Reason::GroupLeaders { from, to } => write!(
                f,
                "leaders of the group are uneven: the old leader led {from} of its shards, the new one {to}"
            ),
        }
    }
}

impl fmt::Display for Uneven {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Uneven {
            from,
            from_share,
            to,
            to_share,
        } = self;
        write!(
            f,
            "the giving node had {from} with a share of {from_share}, the taking one {to} with {to_share}"
        )
    }
}
