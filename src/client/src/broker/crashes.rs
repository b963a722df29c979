//! Reports the peers that seem to have crashed, so that the center need not wait for their leases.

use super::Broker;
use crate::Error;
use crate::client::CallOptions;
use crate::cluster::IsrMember;
use native_api::shard_service_client::ShardServiceClient;
use native_api::{CrashedBroker, ReportCrashesRequest};

/// The center's limit for one report.
const CRASHED_MAX: usize = 1_024;

/// Another broker whose replication stream has closed, and whose port then refused a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CrashedPeer {
    /// That broker's registration.
    pub member: IsrMember,
    /// It commits nothing and gives no answer about the end of a log without this broker, in the shards whose ISR has
    /// this broker. The center may then start a successor before its lease has expired.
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

impl Broker {
    /// Reports the peers that seem to have crashed. Call it after each change and each layout, and twice a second while
    /// there are any. This broker must neither acknowledge nor confirm a leadership that they have lost up to
    /// `revision`. Cancel-safe.
    ///
    /// # Errors
    /// As for any request; a center before version 0.7.0 refuses it. Idempotent.
    pub async fn report_crashes(&self, revision: u64, peers: &[CrashedPeer]) -> Result<(), Error> {
        let crashed = peers.iter().take(CRASHED_MAX).map(|peer| CrashedBroker {
            node: peer.member.node,
            epoch: peer.member.epoch,
            always_confirms: peer.always_confirms,
        });
        let request = ReportCrashesRequest {
            session: Some(self.session.clone()),
            revision,
            crashed: crashed.collect(),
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
