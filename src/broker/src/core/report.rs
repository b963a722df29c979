//! A leader's requests to the center, and the center's responses.

use placement_client::Outcome;
use placement_client::broker::Broker;
use placement_client::cluster::IsrMember;

use crate::ShardId;

/// A leader's request to the center.
#[derive(Clone, Debug)]
pub struct Report {
    pub(super) shard: ShardId,
    pub(super) leader_epoch: u64,
    pub(super) shard_epoch: u64,
    pub(super) subject: Subject,
}

/// What a [`Report`] says.
#[derive(Clone, Debug)]
pub(super) enum Subject {
    /// A proposal for the ISR, the leader included.
    Isr(Vec<IsrMember>),
    /// This learner has caught up, and can become a replica.
    CaughtUp(IsrMember),
    /// The shard is sealed, and its log ends at this offset.
    Sealed(u64),
    /// The sealed shard can be deleted if its descendants hold this many bytes.
    Expired(u64),
    /// The leader has synced its log after an unclean election.
    Recovered,
}

/// The center's response to a [`Report`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Verdict {
    /// The report took effect. For an ISR, the value is the new shard epoch.
    Accepted(u64),
    /// The report was refused or not sent.
    NotApplied,
    /// The report may take effect at any time.
    Unknown,
}

impl Report {
    /// Sends the report, at most once.
    pub async fn send(&self, broker: &Broker) -> Verdict {
        let Report {
            shard,
            leader_epoch,
            shard_epoch,
            ..
        } = *self;
        if !broker.lease().is_exclusive() {
            return Verdict::NotApplied;
        }
        let result = match &self.subject {
            Subject::Isr(isr) => {
                broker
                    .replace_isr(shard, leader_epoch, shard_epoch, isr.clone())
                    .await
            }
            Subject::CaughtUp(learner) => broker
                .report_replica(shard, leader_epoch, *learner)
                .await
                .map(|()| 0),
            Subject::Sealed(end) => broker
                .seal_shard(shard, leader_epoch, shard_epoch, *end)
                .await
                .map(|()| 0),
            Subject::Expired(bytes) => broker
                .expire_shard(shard, leader_epoch, *bytes)
                .await
                .map(|()| 0),
            Subject::Recovered => broker
                .report_recovered(shard, leader_epoch)
                .await
                .map(|()| 0),
        };
        match result.map_err(|error| error.outcome()) {
            Ok(shard_epoch) => Verdict::Accepted(shard_epoch),
            Err(Outcome::NotApplied) => Verdict::NotApplied,
            Err(Outcome::Unknown) => Verdict::Unknown,
        }
    }
}
