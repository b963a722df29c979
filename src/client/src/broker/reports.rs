//! A broker's reports about its shards.

use super::Broker;
use super::fence::metadata_value;
use crate::Error;
use crate::client::CallOptions;
use crate::cluster::{IsrMember, IsrProposal, ShardId, ShardLogEnd, placement};
use bytes::Bytes;
use protocol::metadata::SESSION_METADATA;
use protocol::placement::v1::kv_service_client::KvServiceClient;
use protocol::placement::v1::shard_service_client::ShardServiceClient;
use protocol::placement::v1::{
    self, ReportLogEndsRequest, ReportRecoveredRequest, ReportReplicaRequest,
    ReportStrayReplicasRequest, SetRequest,
};
use std::sync::atomic::Ordering::Relaxed;

/// Maximum logs per request.
const LOGS_PER_REQUEST_MAX: usize = 1_000;
/// Maximum ISR proposals per request.
const PROPOSALS_PER_REQUEST_MAX: usize = 1_000;

/// What a leader tells [`Broker::report_offsets`] about one shard.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShardOffsets {
    /// The shard.
    pub shard: ShardId,
    /// The offsets of its committed records.
    pub committed: std::ops::Range<u64>,
    /// The leader's records that each follower lacks, by broker id, as far as that is known.
    pub follower_lag: std::collections::BTreeMap<u32, u64>,
}

impl ShardOffsets {
    /// Without any follower.
    pub fn new(shard: ShardId, committed: std::ops::Range<u64>) -> ShardOffsets {
        ShardOffsets {
            shard,
            committed,
            follower_lag: Default::default(),
        }
    }
}

/// The center wants the offset of a shard's first record at or after a time, or else of its end.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TimeLookup {
    /// The shard.
    pub shard: ShardId,
    /// The Unix time.
    pub time_ms: u64,
    /// The offset that was found, which the broker fills in.
    pub offset: Option<u64>,
}

fn new_shard_epoch(result: v1::IsrResult) -> Result<u64, Error> {
    Error::check_item(result.code, result.message, result.outcome_unknown)?;
    Ok(result.shard_epoch)
}

impl Broker {
    /// Reports the committed offsets of all shards that this broker leads, for the lag of consumer groups. Call it
    /// about every second. Returns whether the cluster has any consumer group; the next report can be empty otherwise.
    pub async fn report_extents(
        &self,
        extents: &[(ShardId, std::ops::Range<u64>)],
    ) -> Result<bool, Error> {
        let shards = extents
            .iter()
            .map(|(id, committed)| ShardOffsets::new(*id, committed.clone()));
        self.report_offsets(shards.collect(), &mut Vec::new()).await
    }

    /// Like [`Broker::report_extents`], with the followers' lag. `placement-ctl shard show` has both for ten seconds.
    ///
    /// It sends the `lookups` that have an offset, and replaces them by those that a seek or a reset waits for. A
    /// broker that can look up times should do so, and report again at once.
    pub async fn report_offsets(
        &self,
        shards: Vec<ShardOffsets>,
        lookups: &mut Vec<TimeLookup>,
    ) -> Result<bool, Error> {
        let found = std::mem::take(lookups).into_iter().filter_map(|lookup| {
            Some(v1::TimeLookup {
                shard: Some(lookup.shard),
                time_ms: lookup.time_ms,
                offset: lookup.offset?,
            })
        });
        let shards = shards.into_iter().map(|offsets| v1::ShardExtent {
            shard: Some(offsets.shard),
            start: offsets.committed.start,
            end: offsets.committed.end,
            follower_lag: offsets.follower_lag.into_iter().collect(),
        });
        let request = v1::ReportExtentsRequest {
            session: Some(self.session.clone()),
            shards: shards.collect(),
            found: found.collect(),
        };
        let call = |channel, request| async move {
            crate::consumer::service(channel)
                .report_extents(request)
                .await
        };
        let response = self
            .client
            .call(CallOptions::IDEMPOTENT, request, call)
            .await?;
        lookups.extend(response.lookups.iter().filter_map(|lookup| {
            Some(TimeLookup {
                shard: lookup.shard?,
                time_ms: lookup.time_ms,
                offset: None,
            })
        }));
        Ok(response.wanted)
    }

    /// Proposes a new ISR, including the leader, for a shard that this broker leads. Returns the new shard epoch.
    ///
    /// From this call until the outcome is known, a record is committed only when the members of **both** the old and
    /// the new ISR have it.
    ///
    /// # Errors
    /// [`Error::OutcomeUnknown`]: the new ISR may be in effect. Retry until there is a response or the view shows a
    /// newer shard epoch. [`Error::Refused`] with [`Code::Aborted`](crate::Code::Aborted): the shard has changed,
    /// possibly through an earlier attempt at this proposal, so both sets apply until the view shows the newer shard
    /// epoch.
    pub async fn report_isr(
        &self,
        shard: ShardId,
        leader_epoch: u64,
        shard_epoch: u64,
        isr: Vec<IsrMember>,
    ) -> Result<u64, Error> {
        self.propose_isr(v1::ReportIsrRequest {
            leader: None,
            shard: Some(shard),
            leader_epoch,
            shard_epoch,
            isr,
            advance_epoch: false,
            proposals: Vec::new(),
        })
        .await
        .map(|response| response.shard_epoch)
    }

    /// Like [`Broker::report_isr`]. It begins a new shard epoch even if the ISR stays as it is, so
    /// that no unanswered proposal can take effect afterwards.
    ///
    /// # Errors
    /// As [`Broker::report_isr`].
    pub async fn replace_isr(
        &self,
        shard: ShardId,
        leader_epoch: u64,
        shard_epoch: u64,
        isr: Vec<IsrMember>,
    ) -> Result<u64, Error> {
        self.propose_isr(v1::ReportIsrRequest {
            leader: None,
            shard: Some(shard),
            leader_epoch,
            shard_epoch,
            isr,
            advance_epoch: true,
            proposals: Vec::new(),
        })
        .await
        .map(|response| response.shard_epoch)
    }

    /// Like [`Broker::report_isr`] for many shards, with one call for each 1,000. Returns the result of each proposal,
    /// in order. They succeed or fail independently.
    ///
    /// A member of version 0.8.0 applies none, and refuses with
    /// [`Code::InvalidArgument`](crate::Code::InvalidArgument).
    pub async fn report_isrs(&self, proposals: &[IsrProposal]) -> Vec<Result<u64, Error>> {
        let mut results = Vec::with_capacity(proposals.len());
        for proposals in proposals.chunks(PROPOSALS_PER_REQUEST_MAX) {
            let message = v1::ReportIsrRequest {
                proposals: proposals.to_vec(),
                ..v1::ReportIsrRequest::default()
            };
            let error = match self.propose_isr(message).await {
                Ok(response) if response.results.len() == proposals.len() => {
                    results.extend(response.results.into_iter().map(new_shard_epoch));
                    continue;
                }
                Ok(_) => Error::OutcomeUnknown {
                    message: "the response lacks the results of some proposals".to_owned(),
                    leader: None,
                },
                Err(error) => error,
            };
            results.extend(std::iter::repeat_n(Err(error), proposals.len()));
        }
        results
    }

    /// Gives up a report of an ISR, a replica or a recovery after about a second if its member hangs, with an unknown
    /// outcome. By default it waits until the connection fails, so that a short pause of the member costs no result.
    pub fn hurry_reports(&self) {
        self.hurries_reports.store(true, Relaxed);
    }

    fn report_options(&self) -> CallOptions {
        if self.hurries_reports.load(Relaxed) {
            CallOptions::URGENT_WRITE
        } else {
            CallOptions::AT_MOST_ONCE
        }
    }

    async fn propose_isr(
        &self,
        mut message: v1::ReportIsrRequest,
    ) -> Result<v1::ReportIsrResponse, Error> {
        message.leader = Some(self.session.clone());
        let pending = self.client.call(
            self.report_options(),
            message,
            |channel, request| async move { placement(channel).report_isr(request).await },
        );
        pending.await
    }

    /// Reports that a new replica has caught up, in a shard that this broker leads.
    ///
    /// # Errors
    /// As for any request. Idempotent.
    pub async fn report_replica(
        &self,
        shard: ShardId,
        leader_epoch: u64,
        replica: IsrMember,
    ) -> Result<(), Error> {
        let message = ReportReplicaRequest {
            leader: Some(self.session.clone()),
            shard: Some(shard),
            leader_epoch,
            replica: Some(replica),
        };
        let pending = self.client.call(
            self.report_options(),
            message,
            |channel, request| async move { placement(channel).report_replica(request).await },
        );
        pending.await.map(drop)
    }

    /// Reports this broker's log ends for leaderless shards. Repeat every few seconds while they have no leader: an
    /// unclean election picks the leader from these reports. A reported log must not change until the view shows a new
    /// leader epoch.
    ///
    /// # Errors
    /// As for any request. Idempotent.
    pub async fn report_log_ends(&self, logs: &[ShardLogEnd]) -> Result<(), Error> {
        for logs in logs.chunks(LOGS_PER_REQUEST_MAX) {
            let message = ReportLogEndsRequest {
                node: Some(self.session.clone()),
                logs: logs.to_vec(),
            };
            let pending = self.client.call(
                CallOptions::IDEMPOTENT,
                message,
                |channel, request| async move { placement(channel).report_log_ends(request).await },
            );
            pending.await?;
        }
        Ok(())
    }

    /// Reports that this broker, elected in an unclean election, has finished truncating its log.
    ///
    /// # Errors
    /// As for any request. Idempotent.
    pub async fn report_recovered(&self, shard: ShardId, leader_epoch: u64) -> Result<(), Error> {
        let message = ReportRecoveredRequest {
            leader: Some(self.session.clone()),
            shard: Some(shard),
            leader_epoch,
        };
        let pending = self.client.call(
            self.report_options(),
            message,
            |channel, request| async move { placement(channel).report_recovered(request).await },
        );
        pending.await.map(drop)
    }

    fn led(&self, shard: ShardId, leader_epoch: u64) -> v1::LedShard {
        v1::LedShard {
            leader: Some(self.session.clone()),
            shard: Some(shard),
            leader_epoch,
        }
    }

    /// Reports the end of a sealing shard. This leader must refuse appends, the ISR must have at least `min_isr`
    /// members, and each must have synced exactly the leader's log.
    pub async fn seal_shard(
        &self,
        shard: ShardId,
        leader_epoch: u64,
        shard_epoch: u64,
        end: u64,
    ) -> Result<(), Error> {
        let message = v1::SealShardRequest {
            shard: Some(self.led(shard, leader_epoch)),
            shard_epoch,
            end,
        };
        let call = |channel, request| async move {
            ShardServiceClient::new(channel).seal_shard(request).await
        };
        self.client
            .call(CallOptions::AT_MOST_ONCE, message, call)
            .await
            .map(drop)
    }

    /// Replaces an elastic shard that this broker leads by an empty one. Returns its number, or `None` if the shard is
    /// still sealing after a second.
    pub async fn roll_shard(
        &self,
        shard: ShardId,
        leader_epoch: u64,
    ) -> Result<Option<u32>, Error> {
        let call = |channel, request| async move {
            ShardServiceClient::new(channel).roll_shard(request).await
        };
        Ok(self
            .client
            .call(
                CallOptions::AT_MOST_ONCE,
                self.led(shard, leader_epoch),
                call,
            )
            .await?
            .children
            .pop())
    }

    /// Deletes a sealed shard that this broker leads. Refused unless its descendants hold `newer_bytes`, which may be
    /// 0, on every path to an open shard.
    pub async fn expire_shard(
        &self,
        shard: ShardId,
        leader_epoch: u64,
        newer_bytes: u64,
    ) -> Result<(), Error> {
        let message = v1::ExpireShardRequest {
            shard: Some(self.led(shard, leader_epoch)),
            newer_bytes,
        };
        let call = |channel, request| async move {
            ShardServiceClient::new(channel).expire_shard(request).await
        };
        self.client
            .call(CallOptions::AT_MOST_ONCE, message, call)
            .await
            .map(drop)
    }

    /// Reports replicas that this broker stores and that its view does not list, and returns those that the center has
    /// removed. **Delete no others**: a center that was restored from an older backup does not know every shard. Repeat
    /// the call every few seconds while any are left.
    ///
    /// `leader_epoch` of a log is the last one in which the view listed the shard, or 0. Before deleting, check that
    /// the view does not list the shard again.
    ///
    /// # Errors
    /// As for any request. Idempotent.
    pub async fn removed_replicas(&self, strays: &[ShardLogEnd]) -> Result<Vec<ShardId>, Error> {
        let mut removed = Vec::new();
        for logs in strays.chunks(LOGS_PER_REQUEST_MAX) {
            let request = ReportStrayReplicasRequest {
                node: Some(self.session.clone()),
                cluster_uuid: self.cluster_uuid.clone(),
                logs: logs.to_vec(),
            };
            let pending = self.client.call(
                CallOptions::IDEMPOTENT,
                request,
                |channel, request| async move {
                    placement(channel).report_stray_replicas(request).await
                },
            );
            removed.extend(pending.await?.removed);
        }
        Ok(removed)
    }

    /// Writes a key only while this registration is valid, and returns the revision. The registration outlasts a
    /// transfer, so write a shard's data with [`Broker::shard_writer`].
    ///
    /// # Errors
    /// [`Error::Refused`] with [`Code::FailedPrecondition`](crate::Code::FailedPrecondition) after it was fenced,
    /// else as [`Client::put`](crate::Client::put).
    pub async fn put(&self, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Result<i64, Error> {
        let message = SetRequest {
            key: key.into(),
            value: value.into(),
            expected_mod_revision: None,
        };
        let fence = metadata_value(self.session_fence())?;
        let pending = self.client.call(
            CallOptions::AT_MOST_ONCE,
            message,
            |channel, mut request| {
                request
                    .metadata_mut()
                    .insert(SESSION_METADATA, fence.clone());
                async move { KvServiceClient::new(channel).set(request).await }
            },
        );
        let revision = pending.await?.revision;
        self.client.saw(revision);
        Ok(revision)
    }
}
