//! Creates and deletes many groups.

use std::collections::BTreeSet;

use placement_model::{Rejection, SHARDS_MAX};

use super::service::Groups;
use crate::Result;
use crate::bulk::concurrently;
use crate::names::ClusterName;
use frontend::error::ServiceError;
use placement_model::unlogged::requests::{BATCH_GROUPS_MAX, BATCH_SHARDS_MAX};

impl Groups<'_> {
    /// Runs `change` for each item, and returns the results in order. `describe` gives an item's name, and the number
    /// of shards that it adds.
    pub async fn each<I, F: Future>(
        self,
        cluster: &ClusterName,
        items: Vec<I>,
        describe: fn(&I) -> (&str, u32),
        change: impl FnMut(I) -> F,
    ) -> Result<Vec<F::Output>> {
        // A caller without access gets one refusal.
        match self.store.cluster(cluster).await {
            Ok(_) | Err(ServiceError::NotFound(_)) => {}
            Err(error) => return Err(error),
        }
        check(&Vec::from_iter(items.iter().map(describe))).map_err(Rejection::Invalid)?;
        let changes = Vec::from_iter(items.into_iter().map(change));
        Ok(concurrently(self.leader, changes).await)
    }
}

fn check(groups: &[(&str, u32)]) -> std::result::Result<(), String> {
    // A group that is too large fails by itself.
    let shards: usize = groups
        .iter()
        .filter(|(_, shards)| *shards <= SHARDS_MAX)
        .map(|(_, shards)| *shards as usize)
        .sum();
    if groups.len() > BATCH_GROUPS_MAX || shards > BATCH_SHARDS_MAX {
        return Err(format!(
            "a request has at most {BATCH_GROUPS_MAX} groups and {BATCH_SHARDS_MAX} shards"
        ));
    }
    let mut seen = BTreeSet::new();
    match groups.iter().find(|(name, _)| !seen.insert(name)) {
        Some((name, _)) => Err(format!("group {name:?} is named twice")),
        None => Ok(()),
    }
}
