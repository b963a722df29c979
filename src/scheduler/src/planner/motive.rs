//! The reasons for moves, and their display texts.

use std::fmt;

/// Why a move is made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Motive {
    /// The shard had no leader.
    Leaderless,
    /// Its leader is down.
    LeaderDown,
    /// Its leader is being drained.
    LeaderLeaves,
    /// Its leader is outside the group's preferred zones.
    LeaderZone,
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
    Replicas(Imbalance),
    /// Leaders are unbalanced.
    Leaders(Imbalance),
    /// The leaders of one group are unbalanced.
    GroupLeaders {
        /// Shards of the group that the old leader led.
        from: u32,
        /// Shards of the group that the new one led.
        to: u32,
    },
    /// The measured load is unbalanced.
    Load,
}

/// The loads and shares of two nodes before a move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Imbalance {
    /// The source's load.
    pub from: u32,
    /// Its share, rounded up.
    pub from_share: u32,
    /// The target's load.
    pub to: u32,
    /// Its share, rounded up.
    pub to_share: u32,
}

impl fmt::Display for Motive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Motive::Leaderless => write!(f, "the shard had no leader"),
            Motive::LeaderDown => write!(f, "its leader is down"),
            Motive::LeaderLeaves => write!(f, "its leader is being drained"),
            Motive::LeaderZone => write!(f, "its leader is outside the preferred zones"),
            Motive::Missing => write!(f, "the shard has too few replicas"),
            Motive::Lost => write!(f, "the broker that held this replica is lost"),
            Motive::Extra => write!(f, "the shard has too many replicas"),
            Motive::Crowded { .. } => {
                write!(
                    f,
                    "one rack holds more replicas of the shard than necessary"
                )
            }
            Motive::Load => write!(f, "the measured load is unbalanced"),
            Motive::Drain => write!(f, "the broker is being drained"),
            Motive::Room => write!(f, "makes room for a replica that fits nowhere else"),
            Motive::Replicas(unbalanced) => write!(f, "replicas are unbalanced: {unbalanced}"),
            Motive::Leaders(unbalanced) => write!(f, "leaders are unbalanced: {unbalanced}"),
            Motive::GroupLeaders { from, to } => write!(
                f,
                "leaders of the group are unbalanced: the old leader led {from} of its shards, the new one {to}"
            ),
        }
    }
}

impl fmt::Display for Imbalance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Imbalance {
            from,
            from_share,
            to,
            to_share,
        } = self;
        write!(
            f,
            "the source had {from} (share {from_share}), the target {to} (share {to_share})"
        )
    }
}
