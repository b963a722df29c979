//! Handles the items of a request side by side, so that they share their waits for the center and for the disks.

use std::collections::BTreeMap;

use futures::StreamExt;
use futures::stream::FuturesUnordered;

/// The items of one request that are handled at a time. Their calls share a connection with the broker's heartbeats.
const RUNNING_MAX: usize = 128;

/// Returns the result of `handle` for each item, in the order of the items. Items with the same key are handled one
/// after another, so that each sees the effect of the earlier ones.
pub fn side_by_side<T, K, F>(
    items: Vec<T>,
    key_of: impl Fn(&T) -> K,
    handle: impl Fn(T) -> F + Send + Sync,
) -> impl Future<Output = Vec<F::Output>> + Send
where
    T: Send,
    K: Ord,
    F: Future + Send,
    F::Output: Send,
{
    let mut by_key = BTreeMap::<K, Vec<(usize, T)>>::new();
    for (index, item) in items.into_iter().enumerate() {
        by_key.entry(key_of(&item)).or_default().push((index, item));
    }
    let mut chains = Vec::from_iter(by_key.into_values());
    chains.sort_by_key(|chain| chain[0].0);
    async move {
        let mut results: Vec<(usize, F::Output)> = Vec::new();
        let mut running = FuturesUnordered::new();
        for chain in chains {
            running.push(in_turn(chain, &handle));
            if running.len() == RUNNING_MAX {
                results.extend(running.next().await.unwrap_or_default());
            }
        }
        while let Some(ended) = running.next().await {
            results.extend(ended);
        }
        results.sort_by_key(|(index, _)| *index);
        Vec::from_iter(results.into_iter().map(|(_, result)| result))
    }
}

async fn in_turn<T, F: Future>(
    chain: Vec<(usize, T)>,
    handle: &impl Fn(T) -> F,
) -> Vec<(usize, F::Output)> {
    let mut results = Vec::new();
    for (index, item) in chain {
        let result = handle(item).await;
        results.push((index, result));
    }
    results
}
