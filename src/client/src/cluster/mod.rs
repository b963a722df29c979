//! A local view of a broker cluster: its brokers and shard leaders. Updated in the background, so lookups need no round
//! trip.

mod elastic;
mod excerpt;
mod groups;
mod layout;
mod leaders;
mod new_group;
mod scheduling;
mod settings;
mod tables;

pub use elastic::{KeyRange, KeyRanges, Lineage, Phase, key_hash};
pub use excerpt::Excerpt;
pub use layout::{COPY_RATE, Layout, MOVES_PAUSED, RESTART_SOAK, shard_of};
pub use leaders::Leaders;
pub use new_group::NewGroup;
pub use protocol::placement::v1::{
    Caps, ClusterName, Config, GetLoadResponse, Group, GroupMode, IsrMember, IsrProposal, Labels,
    Load, LoadSettings, Node, NodeState, Policy, Rules, Shard, ShardId, ShardLeader, ShardLogEnd,
    ShardState, ShardStatus, Unclean,
};
pub use protocol::resource::Resource;
pub(crate) use scheduling::scheduling;
pub use scheduling::{BrokerLoad, Resources, is_assignment_group};
pub use settings::{GroupChange, GroupSettings};
pub use tables::LeaderTables;

use crate::Error;
use crate::backoff::Backoff;
use crate::client::{CallOptions, Client, RESPONSE_BYTES_MAX};
use crate::members::Member;
use excerpt::ChangeLog;
use layout::PendingUpdate;
use parking_lot::Mutex;
use protocol::placement::v1;
use protocol::placement::v1::placement_service_client::PlacementServiceClient;
use std::sync::Arc;
use tokio::sync::{oneshot, watch};
use tokio::time::sleep;
use tonic::Streaming;
use tonic::transport::Channel;

/// A cluster name: the kind of broker, such as `mqtt`, and a name that is unique within that kind.
pub fn cluster(kind: impl Into<String>, name: impl Into<String>) -> ClusterName {
    ClusterName {
        kind: kind.into(),
        name: name.into(),
    }
}

/// A view of a cluster, updated in the background while any clone exists.
///
/// ```no_run
/// # async fn example(client: placement_client::Client) -> Result<(), placement_client::Error> {
/// use placement_client::cluster::cluster;
///
/// let mut view = client.follow(cluster("mqtt", "eu"));
/// let known = view.wait_for(|layout| layout.locate("orders", b"customer-7").is_some()).await?;
/// let shard = known.locate("orders", b"customer-7").expect("waited for it");
/// let leader = known.nodes.get(&shard.leader);
/// println!("shard {:?} is led by {leader:?}", shard.id);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct ClusterView {
    layout: watch::Receiver<Layout>,
    /// Locked only while `layout` is, so that the two agree.
    changes: Arc<Mutex<ChangeLog>>,
    trouble: watch::Receiver<Option<Error>>,
    _held: Arc<oneshot::Sender<()>>,
}

pub(crate) fn placement(channel: Channel) -> PlacementServiceClient<Channel> {
    PlacementServiceClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX)
}

impl Client {
    /// Follows a cluster, waiting for it to be created if necessary.
    pub fn follow(&self, cluster: ClusterName) -> ClusterView {
        self.follow_node(cluster, 0)
    }

    /// Follows a cluster, limited to shards with a replica on broker `node`.
    pub fn follow_node(&self, cluster: ClusterName, node: u32) -> ClusterView {
        let (layout_sender, layout) = watch::channel(Layout::default());
        let (error_sender, trouble) = watch::channel(None);
        let (held, dropped) = oneshot::channel();
        let changes = Arc::default();
        let follower = Follower {
            client: self.clone(),
            cluster,
            node,
            layout: layout_sender,
            changes: Arc::clone(&changes),
            trouble: error_sender,
        };
        self.spawn(async move {
            tokio::select! {
                () = follower.run() => {}
                _ = dropped => {}
            }
        });
        ClusterView {
            layout,
            changes,
            trouble,
            _held: Arc::new(held),
        }
    }
}

impl ClusterView {
    /// The current layout, which blocks updates while it is held. Release it before an `await`, and before any call
    /// that reads this view again: that would wait forever behind a blocked update.
    pub fn layout(&self) -> watch::Ref<'_, Layout> {
        self.layout.borrow()
    }

    /// Copies the current layout. With the [version](Excerpt::version) of an earlier copy, it leaves out the shards
    /// that are unchanged since, if it can.
    pub fn excerpt(&self, since: Option<u64>) -> Excerpt {
        let layout = self.layout();
        let changes = self.changes.lock();
        changes.excerpt(&layout, since)
    }

    /// Like [`ClusterView::excerpt`], but brings an `earlier` copy from this view or a clone up to date. Only the
    /// shards and groups that have changed are copied then, unless a broker has changed, or very much else.
    pub fn next_excerpt(&self, earlier: Option<Excerpt>) -> Excerpt {
        let layout = self.layout();
        let changes = self.changes.lock();
        changes.next_excerpt(&layout, earlier)
    }

    /// Waits for a change since the last call and returns the current layout.
    ///
    /// # Errors
    /// [`Error::Lost`], when the client was shut down.
    pub async fn changed(&mut self) -> Result<watch::Ref<'_, Layout>, Error> {
        let changed = self.layout.changed().await;
        changed.map_err(|_| ended())?;
        Ok(self.layout.borrow_and_update())
    }

    /// Waits until `holds` is true of the layout.
    ///
    /// # Errors
    /// As [`ClusterView::changed`].
    pub async fn wait_for(
        &mut self,
        holds: impl FnMut(&Layout) -> bool,
    ) -> Result<watch::Ref<'_, Layout>, Error> {
        self.layout.wait_for(holds).await.map_err(|_| ended())
    }

    /// The error that currently prevents updates, if any. The layout remains available but becomes stale.
    pub fn trouble(&self) -> Option<Error> {
        self.trouble.borrow().clone()
    }
}

fn ended() -> Error {
    Error::Lost("the cluster watch task has stopped".to_owned())
}

struct Follower {
    client: Client,
    cluster: ClusterName,
    node: u32,
    layout: watch::Sender<Layout>,
    changes: Arc<Mutex<ChangeLog>>,
    trouble: watch::Sender<Option<Error>>,
}

impl Follower {
    /// Retries forever: the cluster may be created, or the user granted access, later.
    async fn run(self) {
        let mut backoff = Backoff::new(1);
        loop {
            let message = v1::WatchClusterRequest {
                elastic: true,
                cluster: Some(self.cluster.clone()),
                after_revision: self.layout.borrow().revision,
                only_node: self.node,
            };
            let call =
                |channel, request| async move { placement(channel).watch_cluster(request).await };
            match self
                .client
                .call_member(CallOptions::STREAM, message, call)
                .await
            {
                Ok((cursor, stream)) => {
                    self.trouble.send_replace(None);
                    let members = self.client.rotation();
                    tokio::select! {
                        has_received = self.read(members.at(cursor).1, stream) => if has_received {
                            backoff.reset();
                        },
                        () = members.passed_over(cursor), if self.node != 0 => continue,
                        () = members.hangs(cursor), if self.node == 0 => continue,
                    }
                    self.client.advance(cursor);
                }
                Err(error) => drop(self.trouble.send_replace(Some(error))),
            }
            sleep(backoff.next_delay()).await;
        }
    }

    /// Applies the stream's messages until it ends. Returns whether there were any.
    async fn read(&self, member: &Member, mut stream: Streaming<v1::WatchClusterResponse>) -> bool {
        let mut update = PendingUpdate::default();
        let mut received = false;
        while let Ok(Some(message)) = stream.message().await {
            received = true;
            member.mark_heard();
            self.layout.send_if_modified(|layout| {
                let mut changes = self.changes.lock();
                update.push(layout, &mut changes, message)
            });
        }
        received
    }
}
