//! Fake brokers that only register, watch their cluster and send heartbeats.

use crate::testing::{Fixture, Options, bounded};
use config::PlacementConfig;
use protocol::placement::v1::placement_service_client::PlacementServiceClient;
use protocol::placement::v1::*;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::{AbortHandle, JoinSet};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

pub(crate) struct Rig {
    pub(crate) fixture: Fixture,
    pub(crate) sessions: BTreeMap<u32, Session>,
    brokers: JoinSet<()>,
    handles: BTreeMap<u32, AbortHandle>,
}

/// A stream of heartbeats, one at a time.
pub(crate) struct Heartbeats {
    session: Session,
    requests_tx: mpsc::Sender<HeartbeatRequest>,
    responses: Streaming<HeartbeatResponse>,
    sequence: u64,
}

pub(crate) fn cluster() -> Option<ClusterName> {
    Some(ClusterName {
        kind: "log".to_owned(),
        name: "main".to_owned(),
    })
}

pub(crate) fn registration(node: u32, run: u8) -> RegisterNodeRequest {
    RegisterNodeRequest {
        cluster: cluster(),
        node,
        incarnation: vec![run; 16].into(),
        ..RegisterNodeRequest::default()
    }
}

pub(crate) fn group(name: &str, shards: u32) -> CreateGroupRequest {
    CreateGroupRequest {
        cluster: cluster(),
        name: name.to_owned(),
        shards,
        ..CreateGroupRequest::default()
    }
}

impl Rig {
    pub(crate) async fn start() -> Rig {
        Rig::start_with(Options::default()).await
    }

    /// Starts with the brokers 1 to `count`.
    pub(crate) async fn with_brokers(count: u32) -> Rig {
        let mut rig = Rig::start().await;
        for node in 1..=count {
            rig.broker(node).await;
        }
        rig
    }

    pub(super) async fn start_with(options: Options) -> Rig {
        let placement = PlacementConfig {
            lease: Duration::from_millis(600),
            heartbeat: Duration::from_millis(100),
            drift: Duration::from_millis(50),
            ..PlacementConfig::default()
        };
        let options = Options {
            placement,
            ..options
        };
        Rig {
            fixture: Fixture::start_with(options).await,
            sessions: BTreeMap::new(),
            brokers: JoinSet::new(),
            handles: BTreeMap::new(),
        }
    }

    pub(crate) async fn client(&self) -> PlacementServiceClient<Channel> {
        self.fixture.placement().await
    }

    pub(crate) async fn heartbeats(&self, node: u32, epoch: u64) -> Heartbeats {
        let session = Session {
            cluster: cluster(),
            node,
            epoch,
        };
        Heartbeats::open(self.client().await, session).await
    }

    /// Starts a broker; it serves when this returns.
    pub(crate) async fn broker(&mut self, node: u32) {
        self.run(node, 1).await;
    }

    /// Shuts a broker down gracefully and starts it again.
    pub(crate) async fn restart(&mut self, node: u32) {
        let mut client = self.client().await;
        let session = Some(self.sessions[&node].clone());
        let request = RequestShutdownRequest { session };
        bounded(async {
            while !client
                .request_shutdown(request.clone())
                .await
                .unwrap()
                .into_inner()
                .may_stop
            {}
        })
        .await;
        self.kill(node).await;
        self.run(node, 2).await;
    }

    async fn run(&mut self, node: u32, run: u8) {
        let mut client = self.client().await;
        let registered = client.register_node(registration(node, run)).await.unwrap();
        let epoch = registered.into_inner().epoch;
        let mut heartbeats = self.heartbeats(node, epoch).await;
        let request = WatchClusterRequest {
            cluster: cluster(),
            after_revision: 0,
            only_node: node,
            ..Default::default()
        };
        let mut updates = client.watch_cluster(request).await.unwrap().into_inner();
        let (serves_tx, mut serves_rx) = mpsc::channel(1);
        let running = async move {
            let mut beat = tokio::time::interval(Duration::from_millis(100));
            let mut revision = 0;
            loop {
                tokio::select! {
                    _ = beat.tick() => {
                        let Ok(response) = heartbeats.beat(revision).await else { return };
                        if response.state() == NodeState::Serving {
                            let _ = serves_tx.try_send(());
                        }
                    }
                    received = updates.message() => match received {
                        Ok(Some(received)) => revision = received.revision.max(revision),
                        _ => return,
                    },
                }
            }
        };
        self.handles.insert(node, self.brokers.spawn(running));
        self.sessions.insert(
            node,
            Session {
                cluster: cluster(),
                node,
                epoch,
            },
        );
        bounded(serves_rx.recv()).await.expect("the broker runs");
    }

    /// Stops a broker abruptly.
    pub(crate) async fn kill(&mut self, node: u32) {
        self.handles[&node].abort();
    }

    pub(crate) async fn shards(&self, group: &str) -> Vec<Shard> {
        let request = ListShardsRequest {
            cluster: cluster(),
            group: group.to_owned(),
            ..ListShardsRequest::default()
        };
        let listed = self.client().await.list_shards(request).await;
        listed.unwrap().into_inner().shards
    }
}

impl Heartbeats {
    pub(crate) async fn open(
        mut client: PlacementServiceClient<Channel>,
        session: Session,
    ) -> Heartbeats {
        let (requests_tx, requests_rx) = mpsc::channel(1);
        let responses = client.heartbeat(ReceiverStream::new(requests_rx)).await;
        Heartbeats {
            session,
            requests_tx,
            responses: responses.unwrap().into_inner(),
            sequence: 0,
        }
    }

    pub(crate) async fn beat(&mut self, applied: u64) -> Result<HeartbeatResponse, Status> {
        self.sequence += 1;
        let request = HeartbeatRequest {
            session: (self.sequence == 1).then(|| self.session.clone()),
            sequence: self.sequence,
            applied_revision: applied,
            config_version: applied,
            load: Some(Load {
                cpu_percent: 17,
                ..Load::default()
            }),
        };
        // If the stream has ended, its response carries the reason.
        let _ = self.requests_tx.send(request).await;
        let response = bounded(self.responses.message()).await?;
        let response = response.ok_or_else(|| Status::cancelled("the stream ended"))?;
        assert_eq!(response.sequence, self.sequence);
        Ok(response)
    }
}
