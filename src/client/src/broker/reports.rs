//! What a broker reports of its shards.

use super::Broker;
use crate::Error;
use crate::client::Ask;
use crate::cluster::{IsrMember, ShardId, ShardLogEnd, placement};
use bytes::Bytes;
use protocol::placement::v1::kv_service_client::KvServiceClient;
use protocol::placement::v1::{
    ReportIsrRequest, ReportLogEndsRequest, ReportRecoveredRequest, ReportReplicaRequest,
    ReportStrayReplicasRequest, SetRequest,
};
use tonic::metadata::{Ascii, MetadataValue};

/// Most logs that one request tells of.
const LOGS_PER_REQUEST_MAX: usize = 1_000;

impl Broker {
    /// Proposes another in-sync set for a shard that this broker leads, the leader included, and returns the new shard
    /// epoch.
    ///
    /// From the moment this is called, and until it is known which of the two sets holds, a record counts as committed
    /// only when the members of **both** have it.
    ///
    /// # Errors
    /// [`Error::OutcomeUnknown`]: the set may hold. Propose it again, until there is an answer or the view shows a newer
    /// shard epoch. [`Error::Refused`] with [`Code::Aborted`](crate::Code::Aborted): the shard has changed, perhaps by
    /// an earlier attempt at this very proposal. So both sets count until the view shows the newer shard epoch.
    pub async fn report_isr(
        &self,
        shard: ShardId,
        leader_epoch: u64,
        shard_epoch: u64,
        isr: Vec<IsrMember>,
    ) -> Result<u64, Error> {
        let question = ReportIsrRequest {
            leader: Some(self.session.clone()),
            shard: Some(shard),
            leader_epoch,
            shard_epoch,
            isr,
        };
        let asked = self
            .client
            .ask(Ask::WRITE, question, |channel, request| async move {
                placement(channel).report_isr(request).await
            });
        Ok(asked.await?.shard_epoch)
    }

    /// Says that a copy that was being made has caught up, in a shard that this broker leads.
    ///
    /// # Errors
    /// As for any request. May be repeated.
    pub async fn report_replica(
        &self,
        shard: ShardId,
        leader_epoch: u64,
        replica: IsrMember,
    ) -> Result<(), Error> {
        let question = ReportReplicaRequest {
            leader: Some(self.session.clone()),
            shard: Some(shard),
            leader_epoch,
            replica: Some(replica),
        };
        let asked = self
            .client
            .ask(Ask::WRITE, question, |channel, request| async move {
                placement(channel).report_replica(request).await
            });
        asked.await.map(drop)
    }

    /// Says how far this broker's copies go of shards that have no leader. To be repeated every few seconds while that
    /// is so: whoever leads such a shard next, although records may be missing, is chosen by what the copies say. Such
    /// a log must stay as it is until the view shows another leader epoch.
    ///
    /// # Errors
    /// As for any request. May be repeated.
    pub async fn report_log_ends(&self, logs: &[ShardLogEnd]) -> Result<(), Error> {
        for logs in logs.chunks(LOGS_PER_REQUEST_MAX) {
            let question = ReportLogEndsRequest {
                node: Some(self.session.clone()),
                logs: logs.to_vec(),
            };
            let asked = self
                .client
                .ask(Ask::READ, question, |channel, request| async move {
                    placement(channel).report_log_ends(request).await
                });
            asked.await?;
        }
        Ok(())
    }

    /// Says that this broker, chosen to lead although records may be missing, has cut its log to what it has.
    ///
    /// # Errors
    /// As for any request. May be repeated.
    pub async fn report_recovered(&self, shard: ShardId, leader_epoch: u64) -> Result<(), Error> {
        let question = ReportRecoveredRequest {
            leader: Some(self.session.clone()),
            shard: Some(shard),
            leader_epoch,
        };
        let asked = self
            .client
            .ask(Ask::WRITE, question, |channel, request| async move {
                placement(channel).report_recovered(request).await
            });
        asked.await.map(drop)
    }

    /// Reports replicas that this broker stores and that its view does not list, and returns those that the center has
    /// removed. **Delete no others**: a center that was restored from an older backup does not know every shard. Repeat
    /// the call every few seconds while any are left.
    ///
    /// `leader_epoch` of a log is the last one in which the view listed the shard, or 0. Before deleting, check that
    /// the view does not list the shard again.
    ///
    /// # Errors
    /// As for any request; a center of version 0.1.0 refuses it. May be repeated.
    pub async fn removed_replicas(&self, strays: &[ShardLogEnd]) -> Result<Vec<ShardId>, Error> {
        let mut removed = Vec::new();
        for logs in strays.chunks(LOGS_PER_REQUEST_MAX) {
            let request = ReportStrayReplicasRequest {
                node: Some(self.session.clone()),
                cluster_uuid: self.cluster_uuid.clone(),
                logs: logs.to_vec(),
            };
            let asked = self
                .client
                .ask(Ask::READ, request, |channel, request| async move {
                    placement(channel).report_stray_replicas(request).await
                });
            removed.extend(asked.await?.removed);
        }
        Ok(removed)
    }

    /// Writes a key of the center's store, unless this registration was given up: a broker that was fenced, and does
    /// not know it, spoils nothing that its successor has written. Returns the revision.
    ///
    /// # Errors
    /// [`Error::Refused`] with [`Code::FailedPrecondition`](crate::Code::FailedPrecondition) after it was fenced,
    /// else as [`Client::put`](crate::Client::put).
    pub async fn put(&self, key: impl Into<Bytes>, value: impl Into<Bytes>) -> Result<i64, Error> {
        let question = SetRequest {
            key: key.into(),
            value: value.into(),
            expected_mod_revision: None,
        };
        let fence = self.fence()?;
        let asked = self
            .client
            .ask(Ask::WRITE, question, |channel, mut request| {
                request
                    .metadata_mut()
                    .insert("placement-session", fence.clone());
                async move { KvServiceClient::new(channel).set(request).await }
            });
        let revision = asked.await?.revision;
        self.client.saw(revision);
        Ok(revision)
    }

    fn fence(&self) -> Result<MetadataValue<Ascii>, Error> {
        let (cluster, session) = (self.cluster(), &self.session);
        let text = format!(
            "{}/{}/{}/{}",
            cluster.kind, cluster.name, session.node, session.epoch
        );
        text.parse()
            .map_err(|_| Error::Invalid(format!("{text:?} cannot be sent")))
    }
}
