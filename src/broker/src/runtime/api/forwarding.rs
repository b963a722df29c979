//! Forwards a request to its shard's leader, and gives it up when that leader has been replaced.

use std::cell::Cell;
use std::time::Duration;

use placement_client::cluster::{IsrMember, Layout};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::Broker;
use super::membership::is_live;
use super::routing::REDIRECTED;
use crate::cause::Unknown;
use crate::{Error, ShardId};

const RETRY_BACKOFF: Duration = Duration::from_millis(50);
/// How often a running attempt checks whether its leader has been replaced.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How long a replaced leader that is still live gets to respond. It commits the appends in flight before it hands
/// over.
const DEPOSED_GRACE: Duration = Duration::from_secs(1);

/// The live registration that clients reach at `address`.
fn live_at(layout: &Layout, address: &str) -> Option<IsrMember> {
    let mut nodes = layout.nodes.values();
    let node = nodes.find(|node| {
        is_live(node) && node.addresses.first().is_some_and(|first| first == address)
    })?;
    Some(IsrMember {
        node: node.id,
        epoch: node.epoch,
    })
}

impl Broker {
    /// Forwards a request over your own protocol, where [`Broker::anywhere`] has no call for it. `attempt` gets `None`
    /// to serve it here, or the address of the leader to send it to, which must not forward it again.
    ///
    /// The call retries [what was not applied](Error::may_retry) for `time`, except in a sealed shard. An attempt that
    /// takes as long has an unknown outcome, and so has a cancelled call. So has an attempt whose leader is fenced, has
    /// restarted, was replaced for being [silent](Layout::is_silent), or has not responded a second after another
    /// broker took over its shard.
    ///
    /// The attempts of one call run one after another, and concurrent calls have no order.
    ///
    /// # Errors
    /// The error of the last attempt. [`Error::NotFound`] from this broker is returned at once.
    pub async fn at_leader<T, F>(
        &self,
        time: Duration,
        mut attempt: impl FnMut(Option<String>) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let began = Instant::now();
        let (mut leader, mut shard) = (None::<String>, None);
        loop {
            let address = leader.take();
            let is_local = address.is_none();
            let attempting = REDIRECTED.scope(Cell::new(None), {
                let attempting = attempt(address.clone());
                async { (attempting.await, REDIRECTED.with(Cell::get)) }
            });
            let replaced = self.await_replacement(address, shard);
            let outcome = async {
                tokio::select! {
                    biased;
                    outcome = attempting => Some(outcome),
                    () = replaced => None,
                }
            };
            let outcome = self.0.requests.within(time, outcome).await.flatten();
            let result;
            (result, shard) = outcome.ok_or_else(|| Unknown::NoResponse.error())?;
            match result {
                Err(Error::NotLeader(Some(address))) if is_local => leader = Some(address),
                Err(error @ Error::NotFound(_)) if is_local => return Err(error),
                Err(Error::Sealed) => return Err(Error::Sealed),
                Err(error) if error.may_retry() && began.elapsed() < time => {
                    self.pause(RETRY_BACKOFF).await
                }
                result => return result,
            }
        }
    }

    /// Returns once the broker at `address` is no longer expected to respond: its registration has ended, or `shard`
    /// has another leader, and the former one is silent or has had its grace. Never returns without an address.
    async fn await_replacement(&self, address: Option<String>, shard: Option<ShardId>) {
        let Some(address) = address.as_deref() else {
            return std::future::pending().await;
        };
        let first = live_at(&self.0.view.layout(), address);
        loop {
            self.pause(CHECK_INTERVAL).await;
            if first.is_some() && live_at(&self.0.view.layout(), address) != first {
                return;
            }
            if let Some(shard) = shard
                && self.has_other_leader(shard, address).await
            {
                // A lookup sets timers, and the caller's thread may have no runtime.
                let mut grace = JoinSet::new();
                let broker = self.clone();
                let silence = async move {
                    if broker.await_silence(shard, first).await.is_none() {
                        std::future::pending::<()>().await;
                    }
                };
                grace.spawn_on(
                    async { timeout(DEPOSED_GRACE, silence).await },
                    &self.0.requests.runtime,
                );
                grace.join_next().await;
                return;
            }
        }
    }

    /// Waits until the center says that it has taken `shard` from the `former` leader for its silence. `None` if the
    /// center cannot say. The broker's own view lacks the evidence about other brokers, but a table of leaders has it.
    async fn await_silence(&self, shard: ShardId, former: Option<IsrMember>) -> Option<()> {
        let (former, mut leaders) = (former?.node, self.leaders(shard.group).await?);
        // A table that still names the former leader can have evidence from before its last return.
        while leaders.shard(shard.number)?.node == former || !leaders.is_silent(former) {
            leaders.changed().await.ok()?;
        }
        Some(())
    }
}
