//! The first server of a set bootstraps or is restored alone. Clients' writes wait until a majority of the set have
//! been voters, because one disk would hold the only copy until then.
//!
//! Every new data directory of a set begins with the marker. A member that joins a cluster that has formed, or that
//! grows, learns from the leader's status that there is nothing to wait for.

use super::{Cluster, NodeStatus};
use backup::FORMING;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// How long a majority waits for the rest of the set. Two voters of three would lose their quorum with one disk.
const STRAGGLER_TIME: Duration = Duration::from_secs(3);

/// Decides from the number of voters when a set has formed.
struct Tracker {
    set_size: usize,
    majority_since: Option<Duration>,
}

impl Tracker {
    fn has_formed(&mut self, voters: usize, now: Duration) -> bool {
        if voters > self.set_size / 2 {
            self.majority_since.get_or_insert(now);
        }
        voters >= self.set_size
            || self
                .majority_since
                .is_some_and(|since| now >= since + STRAGGLER_TIME)
    }
}

/// Resolves once the set has formed, and deletes the marker. A failure to delete it is only logged, because the next
/// start counts the voters again.
pub async fn finish(cluster: Arc<Cluster>, set_size: usize, data_path: PathBuf) {
    let started = Instant::now();
    let mut tracker = Tracker {
        set_size,
        majority_since: None,
    };
    loop {
        let status = cluster.handle.status();
        if status.outgoing.is_empty() && tracker.has_formed(status.voters.len(), started.elapsed())
        {
            break;
        }
        if let Some(leader) = status.leader.filter(|leader| *leader != cluster.node_id)
            && cluster
                .status_of(leader)
                .await
                .is_ok_and(|leader| !NodeStatus::is_forming(&leader))
        {
            break;
        }
        sleep(CHECK_INTERVAL).await;
    }
    if let Ok(Err(error)) = spawn_blocking(move || FORMING.clear(&data_path)).await {
        log::warn!("{:#}", anyhow::Error::from(error));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first second at which a set with these numbers of voters has formed.
    fn formed_at(set_size: usize, voters: &[usize]) -> Option<usize> {
        let mut tracker = Tracker {
            set_size,
            majority_since: None,
        };
        (0..voters.len())
            .find(|second| tracker.has_formed(voters[*second], Duration::from_secs(*second as u64)))
    }

    #[test]
    fn set_forms_when_it_is_complete_or_soon_after_a_majority() {
        assert_eq!(formed_at(1, &[1]), Some(0));
        assert_eq!(formed_at(3, &[1, 2, 3]), Some(2));
        assert_eq!(formed_at(3, &[1, 2, 2, 2, 2, 2]), Some(4));
        assert_eq!(formed_at(2, &[1; 9]), None);
        assert_eq!(formed_at(5, &[2; 9]), None);
    }
}
