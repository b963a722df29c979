//! Tests a member that cannot reach the others, because it has just started or they are down.

use super::cluster::{Member, leader, member_config, read, three, three_with, until, write};
use super::*;
use crate::tests::placement::grpc::rig::cluster;
use protocol::etcdserverpb::auth_client::AuthClient;
use protocol::etcdserverpb::kv_client::KvClient;
use protocol::etcdserverpb::*;
use protocol::placement::v1::coordination_service_client::CoordinationServiceClient;
use protocol::placement::v1::placement_service_client::PlacementServiceClient;
use protocol::placement::v1::{
    CreateClusterRequest, RegisterNodeRequest, WatchClusterRequest, WatchRegistryRequest,
};
use tonic::{Code, Status, Streaming};

fn grpc(member: &Member) -> String {
    format!("http://{}", member.node.addresses().grpc)
}

/// Adds the user root and enables authentication.
async fn enable_auth(member: &Member) {
    let mut auth = AuthClient::connect(grpc(member)).await.expect("it listens");
    let root = || "root".to_owned();
    let user = AuthUserAddRequest {
        name: root(),
        password: root(),
        options: None,
    };
    auth.user_add(user).await.expect("added");
    let grant = AuthUserGrantRoleRequest {
        user: root(),
        role: root(),
    };
    auth.user_grant_role(grant).await.expect("granted");
    let enable = AuthEnableRequest {};
    auth.auth_enable(enable).await.expect("restricted");
}

/// Polls a root-only route of a starting member until it returns 401; it must never succeed.
async fn assert_never_open(node: &RunningMember) {
    let knows = async {
        loop {
            let response = get(node.addresses().http, "/v1/config").await;
            match response.status {
                401 => return,
                503 => {}
                _ => panic!("{response:?}"),
            }
        }
    };
    timeout(TIMEOUT, knows).await.expect("in time");
}

#[tokio::test(flavor = "multi_thread")]
async fn lone_member_serves_serializable_reads() {
    let members = three().await;
    write(&members[0], "kept", "value").await;
    // The write may be acknowledged before this member applies it.
    read(&members[0], "kept").await.expect("it is there");
    let mut stopped = Vec::new();
    for member in members {
        stopped.push(member.stop().await);
    }
    let (mut config, directory) = stopped.remove(0);
    // A read that waited for a leader would not return.
    (config.raft.election, config.limits.request_timeout) = (NEVER, NEVER);
    let member = Member::restart(config, directory).await;
    let request = RangeRequest {
        key: "kept".into(),
        serializable: true,
        ..RangeRequest::default()
    };
    let mut kv = KvClient::connect(grpc(&member)).await.expect("it listens");
    until("it has replayed its log", async || {
        let response = kv.range(request.clone()).await;
        response.is_ok_and(|response| response.into_inner().count == 1)
    })
    .await;
    member.stop().await;
}

/// The error with which a watch ends.
async fn end<T>(mut stream: Streaming<T>) -> Status {
    let ending = async {
        loop {
            match stream.message().await {
                Ok(message) => drop(message.expect("it ends with a status")),
                Err(status) => return status,
            }
        }
    };
    timeout(TIMEOUT, ending).await.expect("it ends in time")
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn starting_member_rejects_clients_until_auth_state_is_known() {
        // A starting member waits a few election timeouts for the others.
        let mut members = three_with(|mut config| {
            config.raft.election = Duration::from_secs(3);
            config
        })
        .await;
        let away = (leader(&members).await + 1) % 3;
        let (config, directory) = members.remove(away).stop().await;
        enable_auth(&members[0]).await;
        let mut others = Vec::new();
        for member in members {
            others.push(member.stop().await);
        }
        let back = Member::restart(config, directory).await;
        let starting = async {
            let mut members = Vec::new();
            for (config, directory) in others {
                members.push(Member::restart(config, directory).await);
            }
            members
        };
        let ((), mut members) = tokio::join!(assert_never_open(&back.node), starting);
        let directory = tempfile::tempdir().expect("a directory");
        let joining = Config {
            join: vec![format!("127.0.0.1:{}", members[0].config.peer_port)],
            ..member_config(4, &directory)
        };
        let node = start(joining).await.expect("joined");
        assert_never_open(&node).await;
        node.shutdown(TIMEOUT).await.expect("a clean stop");
        members.push(back);
        for member in members {
            member.stop().await;
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn cluster_watch_survives_election_and_ends_without_quorum() {
        let mut members = three().await;
        let old = leader(&members).await;
        let watched = members.remove((old + 1) % 3);
        let address = grpc(&watched);
        let mut placement = PlacementServiceClient::connect(address.clone())
            .await
            .expect("it listens");
        let create = CreateClusterRequest { cluster: cluster() };
        placement.create_cluster(create).await.expect("created");
        let request = WatchClusterRequest {
            cluster: cluster(),
            ..WatchClusterRequest::default()
        };
        let mut changes = placement.watch_cluster(request).await.expect("a stream");
        let request = WatchRegistryRequest {
            cluster: cluster(),
            ..WatchRegistryRequest::default()
        };
        let mut registry = CoordinationServiceClient::connect(address)
            .await
            .expect("it listens");
        let registry = registry.watch_registry(request).await.expect("a stream");

        let admin = members[0].admin();
        admin.transfer(None).await.expect("another one leads");
        let broker = RegisterNodeRequest {
            cluster: cluster(),
            node: 1,
            incarnation: vec![1; 16].into(),
            ..RegisterNodeRequest::default()
        };
        placement.register_node(broker).await.expect("registered");
        let stream = async {
            loop {
                let stream = changes
                    .get_mut()
                    .message()
                    .await
                    .expect("the watch goes on");
                if !stream.expect("it goes on").changes.is_empty() {
                    return;
                }
            }
        };
        timeout(TIMEOUT, stream).await.expect("a broker event");

        for member in members {
            member.stop().await;
        }
        let ends = (end(changes.into_inner()), end(registry.into_inner()));
        let (changes, registry) = tokio::join!(ends.0, ends.1);
        assert_eq!(changes.code(), Code::Unavailable, "{changes:?}");
        assert_eq!(registry.code(), Code::Unavailable, "{registry:?}");
        watched.stop().await;
    }
}
