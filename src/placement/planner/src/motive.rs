//! The reasons for moves.

/// Why a move is made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Motive {
    /// The shard had no leader.
    Leaderless,
    LeaderDown,
    /// The shard's leader is being drained.
    LeaderLeaves,
    /// The shard's leader is outside the group's preferred zones.
    LeaderZone,
    /// The shard has fewer replicas than its group asks for.
    Missing,
    /// The replica's node is lost.
    Lost,
    /// The shard has more replicas than its group asks for.
    Extra,
    /// The rack or the host holds more replicas of the shard than necessary.
    Crowded,
    /// The node is being drained.
    Drain,
    /// Makes room for a replica that fits nowhere else; that replica is the next move with a different reason.
    Room,
    /// Replicas are unbalanced.
    Replicas,
    /// Leaders are unbalanced.
    Leaders,
    /// The leaders of one group are unbalanced.
    GroupLeaders,
    /// The measured load is unbalanced.
    Load,
}
