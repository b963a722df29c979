//! Balances the shards of programs that read several topics. Each topic is balanced by itself, so one program could
//! otherwise get the extra shard of every topic.

use super::shards_held;
use placement_model::entity::*;
use placement_model::{Command, State};
use std::collections::BTreeMap;

/// Returns transfers that move the extra shards of consumer `groups` with one name from the busiest programs to the
/// idlest. Members with the same alias are one program, and the shares within a topic still differ by at most one. A
/// member keeps at least `share_min` shards.
pub(super) fn balance(state: &State, groups: &[GroupId], share_min: u32) -> Vec<Command> {
    /// One member's part of one topic.
    struct Share<'a> {
        member: BrokerId,
        /// The member's program: its alias, and its rank among the topic's members with that alias.
        program: (&'a str, usize),
        shards: u32,
    }
    let mut totals = BTreeMap::new();
    let topics = Vec::from_iter(groups.iter().map(|group| {
        let mut ranks = BTreeMap::new();
        Vec::from_iter(state.consumers(*group).map(|member| {
            let rank = ranks
                .entry(&member.alias)
                .and_modify(|rank| *rank += 1)
                .or_insert(0);
            let program = (member.alias.as_str(), *rank);
            let shards = shards_held(state, member.id);
            *totals.entry(program).or_insert(0) += shards;
            Share {
                member: member.id,
                program,
                shards,
            }
        }))
    }));
    let mut commands = Vec::new();
    let average = totals.values().sum::<u32>() / totals.len().max(1) as u32;
    // A program that has no surplus gives last, because it would need a shard in return.
    for kept in [average + 1, average, 0] {
        for (group, shares) in groups.iter().zip(&topics) {
            let fewest = shares.iter().map(|share| share.shards).min();
            let mut shares = Vec::from_iter(shares);
            shares.sort_by_key(|share| totals[&share.program]);
            let (takers, givers): (Vec<&Share<'_>>, Vec<_>) = shares
                .into_iter()
                .partition(|share| Some(share.shards) == fewest);
            for (giver, taker) in givers.into_iter().rev().zip(takers) {
                if giver.shards > share_min
                    && totals[&giver.program] > kept.max(totals[&taker.program] + 1)
                    && let Some((id, shard)) = state
                        .claimed_shards(*group, giver.member)
                        .find(|(_, shard)| shard.handover.is_none())
                {
                    commands.push(Command::transfer(id, shard, taker.member));
                    totals.entry(giver.program).and_modify(|total| *total -= 1);
                    totals.entry(taker.program).and_modify(|total| *total += 1);
                }
            }
        }
        if !commands.is_empty() {
            break;
        }
    }
    commands
}
