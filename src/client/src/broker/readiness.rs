//! Reports whether a broker's shards work.

use super::Broker;
use crate::Error;
use crate::client::{CallOptions, Client};
use crate::cluster::ShardStatus;
use protocol::placement::v1::shard_service_client::ShardServiceClient;
use protocol::placement::v1::{self, ReportShardsRequest, Session, ShardId};
use std::time::Duration;
use tokio::time::Instant;

/// An unchanged report is repeated after this time, for a new leader of the center.
const REPEAT_AFTER: Duration = Duration::from_millis(800);
/// The center's limit for one detail, and the share of a request that all of them may take.
const DETAIL_BYTES_MAX: usize = 1_024;
const DETAILS_BYTES_MAX: usize = 256 << 10;

/// How far a learner has got.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CopyProgress {
    /// The shard.
    pub shard: ShardId,
    /// The size of the learner's log.
    pub copied_bytes: u64,
    /// The size of the leader's log.
    pub total_bytes: u64,
    /// The rate at which the leader appends, if that is known.
    pub write_bytes_per_second: Option<u64>,
}

impl CopyProgress {
    /// The progress of a copy whose write rate is not known.
    pub fn new(shard: ShardId, copied_bytes: u64, total_bytes: u64) -> CopyProgress {
        CopyProgress {
            shard,
            copied_bytes,
            total_bytes,
            write_bytes_per_second: None,
        }
    }
}

/// Tells the center which shards are starting, ready or failing. Use one per [`Broker`].
#[derive(Debug)]
pub struct ShardReporter {
    client: Client,
    session: Session,
    sequence: u64,
    is_asynchronous: bool,
    copies: Option<Vec<v1::CopyProgress>>,
    shards: Vec<ShardStatus>,
    restarts: Vec<v1::ShardRestarts>,
    state_machine_groups: Vec<u32>,
    /// The time without the center that has yet to be reported.
    outage: Duration,
    /// When the center last confirmed that it has `shards`.
    confirmed: Option<Instant>,
    center_time_ms: Option<u64>,
}

impl Broker {
    /// A reporter for this broker's shards.
    pub fn shard_reporter(&self) -> ShardReporter {
        ShardReporter {
            client: self.client.clone(),
            session: self.session.clone(),
            sequence: 0,
            is_asynchronous: false,
            copies: None,
            restarts: Vec::new(),
            state_machine_groups: Vec::new(),
            outage: Duration::ZERO,
            shards: Vec::new(),
            confirmed: None,
            center_time_ms: None,
        }
    }
}

impl ShardReporter {
    /// Declares that leaders acknowledge records before all in-sync replicas have them, so that the center compares
    /// [log ends](Broker::report_log_ends) before a new leader starts. See `docs/reference/failover.md` for the
    /// broker's part. A center below data format 3 elects without the comparison.
    pub fn declare_asynchronous(&mut self) {
        if !std::mem::replace(&mut self.is_asynchronous, true) {
            self.confirmed = None;
        }
    }

    /// Sets the learners for the next reports, and declares that the broker enforces the
    /// [copy rate](crate::cluster::Layout::copy_rate) and the pause of moves.
    pub fn set_copies(&mut self, copies: Vec<CopyProgress>) {
        let convert = |copy: CopyProgress| v1::CopyProgress {
            shard: Some(copy.shard),
            copied_bytes: copy.copied_bytes,
            total_bytes: copy.total_bytes,
            write_bytes_per_second: copy.write_bytes_per_second,
        };
        self.copies = Some(copies.into_iter().map(convert).collect());
    }

    /// Sets for the next reports how often the program of each shard has ended by itself on this broker.
    pub fn set_restarts(&mut self, counts: impl IntoIterator<Item = (ShardId, u32)>) {
        let restarted = counts.into_iter().filter(|(_, count)| *count > 0);
        let restarts = Vec::from_iter(restarted.map(|(shard, count)| v1::ShardRestarts {
            shard: Some(shard),
            count,
        }));
        if restarts != self.restarts {
            self.restarts = restarts;
            self.confirmed = None;
            self.sequence += 1;
        }
    }

    /// Sets for the next reports the ids of the groups whose keys have a state in their shard. The center then adds
    /// shards to them only with [`GroupChange::remap_keys`](crate::cluster::GroupChange::remap_keys).
    pub fn set_state_machine_groups(&mut self, groups: Vec<u32>) {
        if groups != self.state_machine_groups {
            (self.state_machine_groups, self.confirmed) = (groups, None);
        }
    }

    /// Adds a time in which the broker has served without the center. The next report leaves an event.
    pub fn add_outage(&mut self, time: Duration) {
        self.outage += time;
    }

    /// The center's wall clock during the last [`send`](ShardReporter::send), in Unix milliseconds. `None` if that
    /// call got no response or had nothing to send.
    pub fn center_time_ms(&self) -> Option<u64> {
        self.center_time_ms
    }

    /// Reports all shards, as of the layout's `revision`. Call it about ten times a second: it sends only what is due.
    /// Long details are cut. Cancel-safe.
    ///
    /// Every leadership that was lost up to `revision` must have stopped, or be listed with `stopping_ms`.
    ///
    /// # Errors
    /// As for any request. Idempotent.
    pub async fn send(&mut self, revision: u64, mut shards: Vec<ShardStatus>) -> Result<(), Error> {
        self.center_time_ms = None;
        let mut left = DETAILS_BYTES_MAX;
        for ShardStatus { detail, .. } in &mut shards {
            detail.truncate(detail.floor_char_boundary(left.min(DETAIL_BYTES_MAX)));
            left -= detail.len();
        }
        if shards != self.shards {
            (self.shards, self.confirmed) = (shards, None);
            self.sequence += 1;
        }
        if self.confirmed.is_some_and(|it| it.elapsed() < REPEAT_AFTER) {
            return Ok(());
        }
        if self.confirmed.is_none() || self.call(revision, true).await? {
            self.call(revision, false).await?;
        }
        self.confirmed = Some(Instant::now());
        Ok(())
    }

    /// Returns whether the center needs a full report.
    async fn call(&mut self, revision: u64, unchanged: bool) -> Result<bool, Error> {
        let request = ReportShardsRequest {
            session: Some(self.session.clone()),
            sequence: self.sequence,
            revision,
            shards: if unchanged {
                Vec::new()
            } else {
                self.shards.clone()
            },
            unchanged,
            asynchronous: self.is_asynchronous,
            restarts: if unchanged {
                Vec::new()
            } else {
                self.restarts.clone()
            },
            enforces_copy_rate: self.copies.is_some(),
            copies: self.copies.clone().unwrap_or_default(),
            state_machine_groups: self.state_machine_groups.clone(),
            served_without_center_ms: self.outage.as_millis() as u64,
        };
        let pending = self.client.call(
            CallOptions::IDEMPOTENT,
            request,
            |channel, request| async move {
                ShardServiceClient::new(channel)
                    .report_shards(request)
                    .await
            },
        );
        let response = pending.await?;
        self.outage = Duration::ZERO;
        self.center_time_ms = (response.time_ms > 0).then_some(response.time_ms);
        Ok(response.needs_full)
    }
}
