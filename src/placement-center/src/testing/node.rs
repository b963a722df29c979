//! A complete server in a temporary directory, for route tests.

use super::http_client::{TIMEOUT, TestResponse, send};
use crate::node::{Listeners, RunningMember};
use crate::testing::log_level::FacadeLevel;
use admin_service::monitoring::log_level::LogLevel;
use config::Config;
use protocol::etcdserverpb::CompactionRequest;
use protocol::etcdserverpb::kv_client::KvClient;
use std::net::SocketAddr;
use std::sync::Arc;
use tempfile::TempDir;

pub struct TestMember {
    node: RunningMember,
    pub http: SocketAddr,
    pub grpc: SocketAddr,
    /// Removed after the node.
    _directory: TempDir,
}

impl TestMember {
    pub async fn start() -> TestMember {
        TestMember::with(|_| (), Arc::new(FacadeLevel)).await
    }

    pub async fn with(
        configure: impl FnOnce(&mut Config),
        log_level: Arc<dyn LogLevel>,
    ) -> TestMember {
        let directory = tempfile::tempdir().expect("a directory");
        let mut config = Config {
            data_path: directory.path().join("data"),
            grpc_port: 0,
            http_port: 0,
            peer_port: 0,
            ..Config::default()
        };
        configure(&mut config);
        let listeners = Listeners::bind(&config).expect("free ports");
        let node = RunningMember::start(config, listeners, log_level)
            .await
            .expect("start");
        node.ready(TIMEOUT).await.expect("ready");
        tokio::time::timeout(TIMEOUT, announced(&node))
            .await
            .expect("announced");
        let addresses = node.addresses();
        TestMember {
            node,
            http: addresses.http,
            grpc: addresses.grpc,
            _directory: directory,
        }
    }

    pub async fn get(&self, path: &str) -> TestResponse {
        send(self.http, "GET", path, &[], b"").await
    }

    pub async fn put(&self, path: &str, value: &[u8]) -> TestResponse {
        send(self.http, "PUT", path, &[], value).await
    }

    pub async fn put_if(&self, path: &str, condition: &str, value: &[u8]) -> TestResponse {
        send(self.http, "PUT", path, &[condition], value).await
    }

    pub async fn delete(&self, path: &str) -> TestResponse {
        send(self.http, "DELETE", path, &[], b"").await
    }

    /// Compacts history below `revision`, over gRPC because REST has no route for it.
    pub async fn compact(&self, revision: i64) {
        let mut client = KvClient::connect(format!("http://{}", self.grpc))
            .await
            .expect("connect");
        client
            .compact(CompactionRequest {
                revision,
                physical: true,
            })
            .await
            .expect("compacted");
    }

    pub async fn stop(self) {
        self.node.shutdown(TIMEOUT).await.expect("a clean stop");
    }
}

/// Waits until the member has announced its addresses, after which it makes no writes of its own.
async fn announced(node: &RunningMember) {
    let admin = node.admin();
    loop {
        let members = admin.members().await.expect("it leads").members;
        if members.iter().all(|member| !member.instance.is_empty())
            && !node.cluster.state.is_directory_new()
        {
            return;
        }
        tokio::task::yield_now().await;
    }
}
