//! Tests new clusters restored from a backup.

use super::cluster::{Member, leader, three_with, write};
use super::*;
use backup::{Plan, restore};
use protocol::etcdserverpb::maintenance_client::MaintenanceClient;
use protocol::etcdserverpb::{HashKvRequest, SnapshotRequest};
use state_machine::bump::Bump;
use std::collections::BTreeSet;

async fn maintenance(node: &RunningMember) -> MaintenanceClient<tonic::transport::Channel> {
    let address = format!("http://{}", node.addresses().grpc);
    let client = MaintenanceClient::connect(address).await;
    client.expect("it listens")
}

async fn backup(node: &RunningMember) -> Vec<u8> {
    let stream = maintenance(node).await.snapshot(SnapshotRequest {}).await;
    let mut stream = stream.expect("a stream").into_inner();
    let mut file = Vec::new();
    while let Some(piece) = stream.message().await.expect("no error") {
        file.extend_from_slice(&piece.blob);
    }
    file
}

/// Hash of all keys and their history, and the cluster that has it.
async fn hash(node: &RunningMember) -> (u32, i64, u64) {
    let mut client = maintenance(node).await;
    let reply = client.hash_kv(HashKvRequest::default()).await;
    let reply = reply.expect("a hash").into_inner();
    let header = reply.header.expect("a header");
    (reply.hash, header.revision, header.cluster_id)
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn three_members_restore_from_single_member_backup() {
        let directory = tempfile::tempdir().expect("a directory");
        let old = start_ready(config(directory.path())).await;
        for number in 0..20 {
            let path = format!("/v1/kv/k{number}");
            let response = send(old.addresses().http, "PUT", &path, &[], b"kept").await;
            assert_eq!(response.status, 200);
        }
        let file = backup(&old).await;
        let (old_hash, revision, old_cluster) = hash(&old).await;
        old.shutdown(TIMEOUT).await.expect("a clean stop");

        let members = three_with(|config| {
            let plan = Plan {
                data_path: config.data_path.clone(),
                node_id: config.node_id,
                cluster_name: config.cluster_name.clone(),
                nodes: config.nodes.clone(),
                jump: state_machine::bump::Jump {
                    attempt: std::num::NonZeroU8::MIN,
                    time_ms: None,
                },
                bump: Bump {
                    revisions: Some(0),
                    mark_compacted: false,
                },
            };
            restore(&file[..], &plan, |_| {}).expect("restored");
            config
        })
        .await;
        leader(&members).await;
        let mut clusters = BTreeSet::new();
        for member in &members {
            let response = get(member.node.addresses().http, "/v1/kv/k7?raw").await;
            assert_eq!(response.body, b"kept");
            let (hash, at, cluster) = hash(&member.node).await;
            assert_eq!((hash, at), (old_hash, revision));
            clusters.insert(cluster);
        }
        assert_eq!(clusters.len(), 1, "they are one cluster");
        assert!(!clusters.contains(&old_cluster), "and not the old one");
        assert_eq!(write(&members[1], "k", "new").await, revision + 1);
        let mut again = Vec::new();
        for member in members {
            let (config, directory) = member.stop().await;
            again.push(Member::restart(config, directory).await);
        }
        for member in &again {
            member.node.ready(TIMEOUT).await.expect("ready");
        }
        assert_eq!(write(&again[0], "k", "newer").await, revision + 2);
        for member in again {
            member.stop().await;
        }
    }
}
