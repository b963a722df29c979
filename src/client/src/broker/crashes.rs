//! Reports the peers that seem to have crashed or are silent, so that the center need not wait for their leases.

use super::Broker;
use crate::Error;
use crate::client::CallOptions;
use crate::cluster::IsrMember;
use protocol::placement::v1::shard_service_client::ShardServiceClient;
use protocol::placement::v1::{CrashedBroker, ReportCrashesRequest, SilentBrokers};

/// The center's limit for one report.
const CRASHED_MAX: usize = 1_024;

/// Another broker whose replication stream has closed, and whose port then refused a connection; or one that is silent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CrashedPeer {
    /// The peer's registration.
    pub member: IsrMember,
    /// Whether the peer commits nothing and gives no answer about the end of a log without this broker, in the shards
    /// whose ISR has this broker. The center may then start a successor before the peer's lease has expired.
    pub always_confirms: bool,
}

impl CrashedPeer {
    /// A peer whose leaderships wait for its lease.
    pub fn new(member: IsrMember) -> CrashedPeer {
        CrashedPeer {
            member,
            always_confirms: false,
        }
    }
}

fn encode(peers: &[CrashedPeer]) -> Vec<CrashedBroker> {
    let brokers = peers.iter().take(CRASHED_MAX).map(|peer| CrashedBroker {
        node: peer.member.node,
        epoch: peer.member.epoch,
        always_confirms: peer.always_confirms,
    });
    brokers.collect()
}

impl Broker {
    /// Reports the peers that seem to have crashed. Call it after each change and each layout, and twice a second while
    /// there are any. This broker must neither acknowledge nor confirm a leadership that they have lost up to
    /// `revision`. Cancel-safe.
    ///
    /// # Errors
    /// As for any request. Idempotent.
    pub async fn report_crashes(&self, revision: u64, peers: &[CrashedPeer]) -> Result<(), Error> {
        self.report_lost_peers(revision, peers, None).await
    }

    /// Like [`Broker::report_crashes`], with all the peers that are `silent` to this broker, which `revision` covers
    /// too. Call it once more when none is left. A center before version 0.8.0 ignores the silent peers, which then
    /// keep their leaderships until their leases expire.
    ///
    /// # Errors
    /// As [`Broker::report_crashes`].
    pub async fn report_crashes_and_silence(
        &self,
        revision: u64,
        crashed: &[CrashedPeer],
        silent: &[CrashedPeer],
    ) -> Result<(), Error> {
        self.report_lost_peers(revision, crashed, Some(silent))
            .await
    }

    async fn report_lost_peers(
        &self,
        revision: u64,
        crashed: &[CrashedPeer],
        silent: Option<&[CrashedPeer]>,
    ) -> Result<(), Error> {
        let request = ReportCrashesRequest {
            session: Some(self.session.clone()),
            revision,
            crashed: encode(crashed),
            silent: silent.map(|peers| SilentBrokers {
                brokers: encode(peers),
            }),
        };
        let call = |channel, request| async move {
            ShardServiceClient::new(channel)
                .report_crashes(request)
                .await
        };
        self.client
            .call(CallOptions::IDEMPOTENT, request, call)
            .await
            .map(drop)
    }
}
