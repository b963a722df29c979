//! Maps keys without shards to their owning brokers. The result is computed per request and never stored: it is not a
//! lease.

use super::PlacementService;
use super::translate;
use crate::error::ServiceError;
use crate::raft::Deadline;
use bytes::Bytes;
use protocol::placement::v1::{KeyOwners, LocateOwnerRequest, LocateOwnerResponse};
use scheduler::entity::{ClusterId, NodeId, NodeKey};
use scheduler::planner::{OWNERS_MAX, Owner, PARTS_MAX, Parts, owners_of, shard_of};

/// Limits on the keys of a request. Each key is scored against every broker.
const KEYS_MAX: usize = 100;
const KEY_BYTES_MAX: usize = 4096;

/// Partitions assigned between yields: a few milliseconds of work with a thousand brokers.
const PARTITIONS_PER_YIELD: usize = 256;

impl PlacementService {
    pub(crate) async fn locate_owner(
        &self,
        mut request: LocateOwnerRequest,
        deadline: Deadline,
    ) -> Result<LocateOwnerResponse, ServiceError> {
        let cluster = self.cluster(request.cluster.take(), deadline).await?;
        self.owners(cluster, &request, deadline).await
    }

    /// Returns the owners of the request's keys among the brokers of `cluster`.
    ///
    /// # Errors
    /// The request exceeds a limit, or the state cannot be read in time.
    pub(crate) async fn owners(
        &self,
        cluster: ClusterId,
        request: &LocateOwnerRequest,
        deadline: Deadline,
    ) -> Result<LocateOwnerResponse, ServiceError> {
        check(request)?;
        let known =
            self.read_placement(deadline, |state| (state.owners(cluster), state.revision()));
        let (candidates, revision) = known.await?;
        let owners = match request.partitions {
            0 => key_owners(&candidates, request).await,
            _ => partition_owners(&candidates, request).await,
        };
        let mut named: Vec<u32> = owners.iter().flat_map(|it| &it.nodes).copied().collect();
        named.sort_unstable();
        named.dedup();
        let nodes = self.placement().read(|state| {
            let known = named.into_iter().filter_map(|node| {
                let node = NodeId(node);
                state.node(NodeKey { cluster, node })
            });
            known.map(translate::node).collect()
        });
        Ok(LocateOwnerResponse {
            owners,
            nodes,
            revision,
        })
    }
}

fn check(request: &LocateOwnerRequest) -> Result<(), ServiceError> {
    let is_long = |key: &Bytes| key.len() > KEY_BYTES_MAX;
    let reason = if !(1..=KEYS_MAX).contains(&request.keys.len()) {
        "a request must have 1 to 100 keys"
    } else if request.keys.iter().any(is_long) {
        "a key has at most 4096 bytes"
    } else if request.owners > OWNERS_MAX {
        "a key has at most 16 owners"
    } else if request.partitions > PARTS_MAX {
        "there are at most 4096 partitions"
    } else if request.partitions > 0 && request.owners > 1 {
        "a partition has one owner"
    } else {
        return Ok(());
    };
    Err(ServiceError::Invalid(reason))
}

async fn key_owners(candidates: &[Owner], request: &LocateOwnerRequest) -> Vec<KeyOwners> {
    let count = usize::try_from(request.owners.max(1)).unwrap_or(usize::MAX);
    let mut owners = Vec::with_capacity(request.keys.len());
    for key in &request.keys {
        let best = owners_of(key, candidates, count).into_iter();
        owners.push(KeyOwners {
            nodes: best.map(|at| candidates[at].id).collect(),
            partition: 0,
        });
        // Lets other tasks run, and cancels the work if the client is gone.
        tokio::task::yield_now().await;
    }
    owners
}

/// A partition's owner depends only on the partitions before it, so later ones are not computed.
async fn partition_owners(candidates: &[Owner], request: &LocateOwnerRequest) -> Vec<KeyOwners> {
    let partition = |key: &Bytes| shard_of(key, request.partitions).unwrap_or_default();
    let wanted: Vec<u32> = request.keys.iter().map(partition).collect();
    let needed = wanted.iter().max().map_or(0, |last| *last as usize + 1);
    let mut parts = Parts::new(request.partitions, candidates).take(needed);
    let mut assigned = Vec::with_capacity(needed);
    loop {
        let before = assigned.len();
        assigned.extend(parts.by_ref().take(PARTITIONS_PER_YIELD));
        if assigned.len() == before {
            break;
        }
        tokio::task::yield_now().await;
    }
    let owners = wanted.into_iter().map(|partition| {
        let owner = assigned.get(partition as usize);
        KeyOwners {
            nodes: owner.into_iter().map(|at| candidates[*at].id).collect(),
            partition,
        }
    });
    owners.collect()
}
