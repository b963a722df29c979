//! etcd's `Cluster` service on a single member: error texts and the responses to changes.

use crate::testing::*;
use admin_service::Grpc;
use admin_service::members::service::MembersService;
use admin_service::members::{
    AddMember, Admin, AdminFuture, AuditLogs, MemberRef, MemberView, MembersView, NodeStatus,
    RestartCheck,
};
use frontend::error::admin::AdminError;
use protocol::etcdserverpb::cluster_server::Cluster;
use protocol::etcdserverpb::*;
use replica::peer::LinkStatus;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tonic::{Code, Request};

fn addition(url: &str) -> MemberAddRequest {
    MemberAddRequest {
        peer_ur_ls: vec![url.to_owned()],
        is_learner: true,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn members_are_added_updated_and_removed() {
    let node = Fixture::start().await;
    let mut client = node.cluster().await;
    let added = client.member_add(addition("http://10.0.0.8:1")).await;
    let added = added.unwrap().into_inner();
    let header = added.header.unwrap();
    assert_eq!((header.cluster_id, header.revision), (CLUSTER_ID, 0));
    let eighth = Member {
        id: NODE_ID + 1,
        peer_ur_ls: vec!["http://10.0.0.8:1".to_owned()],
        is_learner: true,
        ..Member::default()
    };
    assert_eq!(added.member, Some(eighth.clone()));
    assert_eq!((added.members.len(), &added.members[1]), (2, &eighth));
    let update = MemberUpdateRequest {
        id: eighth.id,
        peer_ur_ls: vec!["http://10.0.0.9:1".to_owned()],
    };
    let updated = client.member_update(update.clone()).await.unwrap();
    assert_eq!(
        updated.into_inner().members[1].peer_ur_ls,
        update.peer_ur_ls
    );
    let list = client.member_list(MemberListRequest { linearizable: true });
    let list = list.await.unwrap().into_inner().members;
    assert_eq!(list[1].peer_ur_ls, update.peer_ur_ls);
    let removal = MemberRemoveRequest { id: eighth.id };
    let removed = client.member_remove(removal).await.unwrap().into_inner();
    assert_eq!(removed.members.len(), 1);
    // Member ids are never reused.
    let next = client.member_add(addition("http://10.0.0.8:1")).await;
    assert_eq!(next.unwrap().into_inner().member.unwrap().id, NODE_ID + 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn errors_match_etcd() {
    let node = Fixture::start().await;
    let mut client = node.cluster().await;
    let bad_urls = not_applied(
        Code::InvalidArgument,
        "etcdserver: given member URLs are invalid",
    );
    for url in ["", "zzz", "http://", "http://a:1/x"] {
        assert_eq!(error_of(client.member_add(addition(url)).await), bad_urls);
    }
    let missing = not_applied(Code::NotFound, "etcdserver: member not found");
    for id in [0, 99] {
        let update = MemberUpdateRequest {
            id,
            peer_ur_ls: vec!["http://a:1".to_owned()],
        };
        assert_eq!(error_of(client.member_update(update).await), missing);
        let removal = MemberRemoveRequest { id };
        assert_eq!(error_of(client.member_remove(removal).await), missing);
        let promotion = MemberPromoteRequest { id };
        assert_eq!(error_of(client.member_promote(promotion).await), missing);
    }
    let refused = |text: &str| not_applied(Code::FailedPrecondition, text);
    let removal = MemberRemoveRequest { id: NODE_ID };
    assert_eq!(
        error_of(client.member_remove(removal).await),
        refused("etcdserver: re-configuration failed due to not enough started members")
    );
    let promotion = MemberPromoteRequest { id: NODE_ID };
    assert_eq!(
        error_of(client.member_promote(promotion).await),
        refused("etcdserver: can only promote a learner member")
    );
    client.member_add(addition("http://b:1")).await.unwrap();
    client.member_add(addition("http://c:1")).await.unwrap();
    let promotion = MemberPromoteRequest { id: NODE_ID + 1 };
    assert_eq!(
        error_of(client.member_promote(promotion).await),
        refused("etcdserver: can only promote a learner member which is in sync with leader")
    );
    let taken = refused("etcdserver: Peer URLs already exists");
    assert_eq!(
        error_of(client.member_add(addition("http://c:1")).await),
        taken
    );
    let update = MemberUpdateRequest {
        id: NODE_ID + 1,
        peer_ur_ls: vec!["http://c:1".to_owned()],
    };
    assert_eq!(error_of(client.member_update(update).await), taken);
}

/// An `Admin` that accepts any removal and then behaves as if it had no leader.
struct IsolatedAdmin {
    cluster: Arc<dyn Admin>,
    is_alone: AtomicBool,
}

impl Admin for IsolatedAdmin {
    fn members(&self) -> AdminFuture<'_, MembersView> {
        if self.is_alone.load(Relaxed) {
            Box::pin(std::future::ready(Err(AdminError::NoLeader)))
        } else {
            self.cluster.members()
        }
    }

    fn remove(&self, _member: MemberRef) -> AdminFuture<'_, ()> {
        self.is_alone.store(true, Relaxed);
        Box::pin(std::future::ready(Ok(())))
    }

    fn add(&self, member: AddMember) -> AdminFuture<'_, MemberView> {
        self.cluster.add(member)
    }

    fn promote(&self, member: MemberRef) -> AdminFuture<'_, MemberView> {
        self.cluster.promote(member)
    }

    fn demote(&self, member: MemberRef) -> AdminFuture<'_, MemberView> {
        self.cluster.demote(member)
    }

    fn transfer(&self, to: Option<MemberRef>) -> AdminFuture<'_, u64> {
        self.cluster.transfer(to)
    }

    fn check(&self, member: MemberRef) -> AdminFuture<'_, RestartCheck> {
        self.cluster.check(member)
    }

    fn links(&self) -> Vec<LinkStatus> {
        self.cluster.links()
    }

    fn status(&self) -> AdminFuture<'_, NodeStatus> {
        self.cluster.status()
    }

    fn status_all(&self) -> AdminFuture<'_, Vec<(MemberView, Result<NodeStatus, String>)>> {
        self.cluster.status_all()
    }

    fn audit_all(&self, count: usize) -> AdminFuture<'_, AuditLogs> {
        self.cluster.audit_all(count)
    }
}

/// A service whose member loses its leader after removing a member.
fn isolated_service(node: &Fixture) -> Grpc<MembersService> {
    let admin = Arc::new(IsolatedAdmin {
        cluster: Arc::clone(&node.services.members.admin),
        is_alone: AtomicBool::new(false),
    });
    let raft = Arc::clone(&node.raft);
    Grpc::new(
        &node.services.frontend,
        &Arc::new(MembersService::new(raft, admin, &config::Config::default())),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn self_removal_returns_the_remaining_members() {
    let node = Fixture::start().await;
    let mut client = node.cluster().await;
    client.member_add(addition("http://b:1")).await.unwrap();
    let removal = |id| Request::new(MemberRemoveRequest { id });
    let removed = isolated_service(&node)
        .member_remove(removal(NODE_ID))
        .await;
    let left = removed.unwrap().into_inner().members;
    let left: Vec<u64> = left.iter().map(|member| member.id).collect();
    assert_eq!(left, [NODE_ID + 1]);
    // The change was applied; only the member list is unavailable.
    let removed = isolated_service(&node)
        .member_remove(removal(NODE_ID + 1))
        .await;
    let (_, _, outcome) = error_of(removed);
    assert_eq!(outcome, "unknown");
}
