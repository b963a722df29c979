//! Keeps new shards from brokers that have registered the same address.

use crate::Result;
use placement_model::entity::BrokerId;
use placement_model::{NewGroup, Rejection, State};
use std::collections::BTreeMap;

/// Checks that an explicit assignment puts no shard on two brokers with the same address.
pub(crate) fn check_addresses(state: &State, group: &NewGroup) -> Result<()> {
    let Some(assignment) = &group.assignment else {
        return Ok(());
    };
    let clashes = state.address_clashes(group.cluster);
    refuse_clash(assignment.iter().find_map(|brokers| {
        let mut seen = BTreeMap::new();
        let other = |node: &BrokerId| {
            seen.insert(clashes.get(node)?, *node)
                .filter(|it| it != node)
                .map(|it| (*node, it))
        };
        brokers.iter().find_map(other)
    }))
}

pub(crate) fn refuse_clash(clash: Option<(BrokerId, BrokerId)>) -> Result<()> {
    clash.map_or(Ok(()), |(node, other)| {
        let text =
            format!("brokers {other} and {node} have the same address; restart one with its own");
        Err(Rejection::Waiting(text).into())
    })
}
