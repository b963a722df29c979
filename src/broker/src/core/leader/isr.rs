//! Decides which followers belong in a shard's ISR. The decision is a pure function of what the leader knows.
//!
//! A follower that does not keep up always leaves, because commits would wait for it. A corrupt or slow follower still
//! stores new records, so it leaves only if the shard stays writable without it.
//! So does one that seems to have crashed or is silent, since a fault of the leader's network gives the same signs.

use crate::core::node::silences::Presence;
use mutants::mutant;

/// Crashed or silent followers leave only if the ISR keeps this many members, so that the leader still has a successor.
const MEMBERS_WITH_SUCCESSOR: usize = 2;

/// The facts about the leader and its shard on which a change of the ISR is decided.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LeaderStatus {
    pub(crate) min_isr: usize,
    /// The leader cannot read some of its records, so a corrupt follower may have the only copy of them.
    pub(crate) is_corrupt: bool,
    /// The leader's broker is shutting down, so the shard needs every possible successor.
    pub(crate) is_stopping: bool,
    /// No commit waits for the followers, and without them the center could elect no other leader.
    pub(crate) keeps_unresponsive_followers: bool,
    /// Nothing waits for the followers, so the shard waits for its turn to drop a crashed one.
    pub(crate) keeps_crashed_followers: bool,
    /// Nothing waits for the followers, and a silent one may be back before anything does.
    pub(crate) keeps_silent_followers: bool,
}

/// Where the center's last state of the shard lists a follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Listing {
    InIsr,
    /// The follower is one of the shard's replicas, but outside the ISR.
    OutOfSync,
    /// The follower is a learner, or has been removed from the shard.
    NotReplica,
}

/// The facts about one follower on which a change of the ISR is decided.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FollowerStatus {
    pub(crate) node: u32,
    pub(crate) listing: Listing,
    /// The follower has been behind, or has left a probe without a response, for longer than the lag limit.
    pub(crate) is_lagging: bool,
    /// The follower has every record that this leader or an earlier one may have committed, their producers, and
    /// the leader's floor.
    pub(crate) is_complete: bool,
    /// The follower's log refuses writes.
    pub(crate) is_failing: bool,
    /// The follower can neither read nor patch some of its records.
    pub(crate) is_corrupt: bool,
    /// The follower keeps taking much longer than the other replicas.
    pub(crate) is_slow: bool,
    pub(crate) presence: Presence,
    /// The center lists the registration that the leader has heard from as live.
    pub(crate) is_live: bool,
    /// The follower's broker is shutting down.
    pub(crate) is_stopping: bool,
}

/// Why a follower belongs in the ISR or not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Membership {
    /// A member that keeps up.
    InSync,
    /// A member that lags while nothing waits for it. The fault may be the leader's.
    KeptUnresponsive,
    /// A corrupt member that commits need, or that may have records which the leader cannot read.
    KeptCorrupt,
    /// A slow member that commits need, or that may have to replace a broker that is shutting down.
    KeptSlow,
    /// A member that seems to have crashed, and without which too few would remain, or whose turn has not come.
    KeptCrashed,
    /// A silent member for which nothing waits, or without which too few would remain that are heard.
    KeptSilent,
    /// Excluded because the follower seems to have crashed.
    Crashed,
    /// Excluded because the follower is silent.
    Silent,
    /// Excluded for exceeding the lag limit.
    Lagging,
    /// Excluded because the follower cannot write.
    Failing,
    /// Excluded so that the follower can discard its log and copy the leader's.
    Corrupt,
    /// Excluded because the follower would set the latency of every commit.
    Slow,
    /// Kept out because the follower could be elected without all committed records.
    Incomplete,
    /// Kept out because the center would refuse a registration that is not live.
    Fenced,
    /// Kept out because the follower's broker is about to leave.
    Stopping,
    /// Kept out because only the center makes a learner a replica.
    NotReplica,
}

impl Membership {
    pub(crate) fn is_member(self) -> bool {
        use Membership::*;
        match self {
            InSync | KeptUnresponsive | KeptCorrupt | KeptSlow | KeptCrashed | KeptSilent => true,
            Crashed | Silent | Lagging | Failing | Corrupt | Slow | Incomplete | Fenced
            | Stopping | NotReplica => false,
        }
    }
}

/// Returns each follower's broker id with its membership, in the order of `followers`.
pub(crate) fn decide(
    leader: LeaderStatus,
    followers: &[FollowerStatus],
) -> impl Iterator<Item = (u32, Membership)> + Clone {
    let candidates = followers.iter().filter(move |follower| {
        by_progress(leader, follower).is_member() && !follower.presence.is_lost()
    });
    let suffices_with_leader = |follower_count: usize| 1 + follower_count >= leader.min_isr;

    let members_min = leader.min_isr.max(MEMBERS_WITH_SUCCESSOR);
    let has_enough = 1 + candidates.clone().count() >= members_min;
    let drops_crashed =
        (has_enough || mutant!(DropsEveryCrashed)) && !leader.keeps_crashed_followers;

    // The followers of a leader that is cut off fall silent one after another, and only all together can replace it.
    let heard = candidates
        .clone()
        .filter(|follower| follower.presence == Presence::Heard || mutant!(CountsOverdueFollowers));
    let drops_silent = 1 + heard.count() >= members_min && !leader.keeps_silent_followers;

    let intact = candidates.clone().filter(|follower| !follower.is_corrupt);
    let drops_corrupt = suffices_with_leader(intact.count()) && !leader.is_corrupt;

    let remaining = candidates.filter(|follower| !(drops_corrupt && follower.is_corrupt));
    let dependable = remaining.filter(|follower| !follower.is_slow && !follower.is_stopping);
    let drops_slow = suffices_with_leader(dependable.count()) && !leader.is_stopping;

    followers.iter().map(move |follower| {
        let is_outside = follower.listing != Listing::InIsr;
        let membership = match (by_progress(leader, follower), follower.presence) {
            (excluded, _) if !excluded.is_member() => excluded,
            (_, Presence::Crashed) if drops_crashed || is_outside => Membership::Crashed,
            (_, Presence::Crashed) => Membership::KeptCrashed,
            (_, Presence::Silent) if drops_silent || is_outside => Membership::Silent,
            (_, Presence::Silent) => Membership::KeptSilent,
            _ if follower.is_corrupt && drops_corrupt => Membership::Corrupt,
            _ if follower.is_slow && drops_slow => Membership::Slow,
            _ if follower.is_corrupt => Membership::KeptCorrupt,
            _ if follower.is_slow => Membership::KeptSlow,
            (member, _) => member,
        };
        (follower.node, membership)
    })
}

/// The membership that a follower has by itself, whatever the state of the other followers.
fn by_progress(leader: LeaderStatus, follower: &FollowerStatus) -> Membership {
    match follower.listing {
        Listing::NotReplica => Membership::NotReplica,
        _ if follower.is_failing => Membership::Failing,
        Listing::InIsr if follower.is_lagging && leader.keeps_unresponsive_followers => {
            Membership::KeptUnresponsive
        }
        // Below the min ISR nothing is appended, so even a follower that has hung is complete. Only its lag shows that.
        _ if follower.is_lagging => Membership::Lagging,
        // The center itself takes a fenced or stopping broker out of the ISR.
        Listing::InIsr => Membership::InSync,
        Listing::OutOfSync if !follower.is_live => Membership::Fenced,
        Listing::OutOfSync if follower.is_stopping => Membership::Stopping,
        Listing::OutOfSync if !follower.is_complete => Membership::Incomplete,
        Listing::OutOfSync => Membership::InSync,
    }
}

#[cfg(test)]
mod tests {
    use super::Membership::*;
    use super::*;

    /// Reads a leader from its min ISR and words that name how it differs from a healthy one.
    fn leader(min_isr: usize, words: &str) -> LeaderStatus {
        let mut status = LeaderStatus {
            min_isr,
            is_corrupt: false,
            is_stopping: false,
            keeps_unresponsive_followers: false,
            keeps_crashed_followers: false,
            keeps_silent_followers: false,
        };
        for word in words.split_whitespace() {
            match word {
                "corrupt" => status.is_corrupt = true,
                "stopping" => status.is_stopping = true,
                "unhurried" => status.keeps_silent_followers = true,
                "idle" => status.keeps_unresponsive_followers = true,
                _ => panic!("unknown word {word}"),
            }
        }
        status
    }

    /// Reads a follower from words that name how it differs from a healthy member of the ISR.
    fn follower(node: u32, words: &str) -> FollowerStatus {
        let mut status = FollowerStatus {
            node,
            listing: Listing::InIsr,
            is_lagging: false,
            is_complete: true,
            is_failing: false,
            is_corrupt: false,
            is_slow: false,
            presence: Presence::Heard,
            is_live: true,
            is_stopping: false,
        };
        for word in words.split_whitespace() {
            match word {
                "outside" => status.listing = Listing::OutOfSync,
                "learner" => status.listing = Listing::NotReplica,
                "lagging" => status.is_lagging = true,
                "incomplete" => status.is_complete = false,
                "failing" => status.is_failing = true,
                "corrupt" => status.is_corrupt = true,
                "slow" => status.is_slow = true,
                "crashed" => status.presence = Presence::Crashed,
                "silent" => status.presence = Presence::Silent,
                "overdue" => status.presence = Presence::Overdue,
                "fenced" => status.is_live = false,
                "stopping" => status.is_stopping = true,
                _ => panic!("unknown word {word}"),
            }
        }
        status
    }

    #[test]
    fn each_follower_gets_its_reason() {
        for (min_isr, leader_words, follower_words, expected) in [
            (2, "", ["", ""], [InSync, InSync]),
            // A member that does not keep up leaves, even if the shard falls below its min ISR.
            (2, "", ["lagging", "failing"], [Lagging, Failing]),
            (1, "idle", ["lagging", ""], [KeptUnresponsive, InSync]),
            (1, "idle", ["lagging failing", ""], [Failing, InSync]),
            // The conditions for joining do not apply to members.
            (2, "", ["fenced", "stopping"], [InSync, InSync]),
            (2, "", ["incomplete", "outside"], [InSync, InSync]),
            (2, "", ["outside incomplete", ""], [Incomplete, InSync]),
            (2, "", ["outside fenced", ""], [Fenced, InSync]),
            (2, "", ["outside stopping", ""], [Stopping, InSync]),
            (2, "", ["outside failing", ""], [Failing, InSync]),
            (1, "idle", ["outside lagging", ""], [Lagging, InSync]),
            (3, "", ["learner", ""], [NotReplica, InSync]),
            // A corrupt follower leaves only if the shard can do without it.
            (2, "", ["corrupt", ""], [Corrupt, InSync]),
            (3, "", ["corrupt", ""], [KeptCorrupt, InSync]),
            (2, "", ["corrupt", "lagging"], [KeptCorrupt, Lagging]),
            (2, "", ["corrupt", "corrupt"], [KeptCorrupt, KeptCorrupt]),
            (2, "corrupt", ["corrupt", ""], [KeptCorrupt, InSync]),
            (3, "", ["outside corrupt", ""], [KeptCorrupt, InSync]),
            // A slow follower also stays while another broker of the ISR shuts down.
            (2, "", ["slow", ""], [Slow, InSync]),
            (3, "", ["slow", ""], [KeptSlow, InSync]),
            (2, "", ["slow", "slow"], [KeptSlow, KeptSlow]),
            (1, "", ["slow", "slow"], [Slow, Slow]),
            (2, "", ["slow", "stopping"], [KeptSlow, InSync]),
            (2, "stopping", ["slow", ""], [KeptSlow, InSync]),
            (2, "", ["outside slow", "failing"], [KeptSlow, Failing]),
            // A crashed follower leaves only if the shard stays writable, and its leader keeps a successor.
            (2, "", ["crashed", ""], [Crashed, InSync]),
            (3, "", ["crashed", ""], [KeptCrashed, InSync]),
            (1, "", ["crashed", "crashed"], [KeptCrashed, KeptCrashed]),
            (1, "", ["crashed", "lagging"], [KeptCrashed, Lagging]),
            (2, "", ["crashed", "slow"], [Crashed, KeptSlow]),
            (3, "", ["outside crashed", ""], [Crashed, InSync]),
            (2, "", ["crashed", "overdue"], [Crashed, InSync]),
            // A silent follower also stays while nothing waits for it, or the others may be about to fall silent.
            (2, "", ["silent", ""], [Silent, InSync]),
            (3, "", ["silent", ""], [KeptSilent, InSync]),
            (2, "unhurried", ["silent", ""], [KeptSilent, InSync]),
            (1, "", ["silent", "overdue"], [KeptSilent, InSync]),
            (1, "", ["silent", "crashed"], [KeptSilent, KeptCrashed]),
            (2, "", ["silent", "slow"], [Silent, KeptSlow]),
            (3, "", ["outside silent", ""], [Silent, InSync]),
            // Of a corrupt and a slow follower, only one can leave.
            (2, "", ["corrupt", "slow"], [Corrupt, KeptSlow]),
            (2, "corrupt", ["corrupt", "slow"], [KeptCorrupt, Slow]),
        ] {
            let followers = [
                follower(7, follower_words[0]),
                follower(9, follower_words[1]),
            ];
            assert_eq!(
                Vec::from_iter(decide(leader(min_isr, leader_words), &followers)),
                [(7, expected[0]), (9, expected[1])],
                "min ISR {min_isr}, leader {leader_words:?}, followers {follower_words:?}"
            );
        }
    }
}
