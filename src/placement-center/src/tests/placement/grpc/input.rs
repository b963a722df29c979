//! Invalid, oversized and empty input is rejected with a specific error and changes nothing.

use super::rig::{Rig, cluster, group, registration};
use crate::testing::{error_of, not_applied};
use protocol::placement::v1::*;
use tonic::Code;

fn named(kind: &str, name: &str) -> Option<ClusterName> {
    let (kind, name) = (kind.to_owned(), name.to_owned());
    Some(ClusterName { kind, name })
}

#[tokio::test]
async fn registrations_are_checked() {
    let rig = Rig::start().await;
    let mut client = rig.client().await;
    let kind = "cluster kind must be 1 to 64 characters of a-z, 0-9 and -";
    let cases = [
        (
            RegisterNodeRequest {
                cluster: None,
                ..registration(1, 1)
            },
            "cluster is required",
        ),
        (
            RegisterNodeRequest {
                cluster: named("", "a"),
                ..registration(1, 1)
            },
            kind,
        ),
        (
            RegisterNodeRequest {
                cluster: named("MQTT", "a"),
                ..registration(1, 1)
            },
            kind,
        ),
        (
            RegisterNodeRequest {
                cluster: named("mqtt", ""),
                ..registration(1, 1)
            },
            "cluster name is required",
        ),
        (registration(0, 1), "node ids start at 1"),
        (
            RegisterNodeRequest {
                incarnation: "short".into(),
                ..registration(1, 1)
            },
            "incarnation must be 16 bytes",
        ),
        (
            RegisterNodeRequest {
                weight: u32::MAX,
                ..registration(1, 1)
            },
            "invalid: a weight must be from 1 to 1000000",
        ),
        (
            RegisterNodeRequest {
                addresses: vec!["a".to_owned(); 9],
                ..registration(1, 1)
            },
            "invalid: at most 8 addresses of 1 to 256 bytes",
        ),
    ];
    for (request, text) in cases {
        let refused = client.register_node(request).await;
        assert_eq!(error_of(refused), not_applied(Code::InvalidArgument, text));
    }
}

#[tokio::test]
async fn groups_are_checked() {
    let mut rig = Rig::start().await;
    rig.broker(1).await;
    let mut client = rig.client().await;
    let with = |policy| CreateGroupRequest {
        policy: Some(policy),
        ..group("a", 1)
    };
    let invalid = Code::InvalidArgument;
    let cases = [
        (
            group("a", 0),
            invalid,
            "invalid: 1 to 10000 shards can be created at a time",
        ),
        (
            group("a", u32::MAX),
            invalid,
            "invalid: 1 to 10000 shards can be created at a time",
        ),
        (
            with(Policy {
                replicas: 256,
                ..Policy::default()
            }),
            invalid,
            "replicas, min_isr and priority must be at most 255",
        ),
        (
            with(Policy {
                spread: 9,
                ..Policy::default()
            }),
            invalid,
            "unknown failure domain",
        ),
        (
            with(Policy {
                unclean: -1,
                ..Policy::default()
            }),
            invalid,
            "unknown unclean election policy",
        ),
        (
            with(Policy {
                replicas: 1,
                min_isr: 2,
                ..Policy::default()
            }),
            invalid,
            "invalid: min_isr must be from 1 to 1",
        ),
        (
            group("a", 1),
            Code::FailedPrecondition,
            "not enough brokers for 3 replicas: 1 eligible",
        ),
    ];
    for (request, code, text) in cases {
        assert_eq!(
            error_of(client.create_group(request).await),
            not_applied(code, text)
        );
    }
    let get = GetGroupRequest {
        cluster: cluster(),
        name: "a".to_owned(),
    };
    let text = "there is no group \"a\"";
    assert_eq!(
        error_of(client.get_group(get).await),
        not_applied(Code::NotFound, text)
    );
    let list = ListShardsRequest {
        cluster: cluster(),
        limit: 10_001,
        ..ListShardsRequest::default()
    };
    let text = "limit must be at most 10000";
    assert_eq!(
        error_of(client.list_shards(list).await),
        not_applied(invalid, text)
    );
    let list = ListGroupsRequest {
        cluster: named("log", "other"),
        ..ListGroupsRequest::default()
    };
    let text = "there is no cluster log/other";
    assert_eq!(
        error_of(client.list_groups(list).await),
        not_applied(Code::NotFound, text)
    );
}

#[tokio::test]
async fn shard_page_can_start_after_any_id() {
    let mut rig = Rig::start().await;
    rig.broker(1).await;
    let mut client = rig.client().await;
    for name in ["a", "b"] {
        let policy = Some(Policy {
            replicas: 1,
            ..Policy::default()
        });
        let group = CreateGroupRequest {
            policy,
            ..group(name, 2)
        };
        client.create_group(group).await.unwrap();
    }
    for (number, left) in [(0, 3), (1, 2), (u32::MAX - 1, 2), (u32::MAX, 2)] {
        let list = ListShardsRequest {
            cluster: cluster(),
            after: Some(ShardId { group: 1, number }),
            ..ListShardsRequest::default()
        };
        let page = client.list_shards(list).await.unwrap().into_inner();
        assert_eq!(page.shards.len(), left, "behind {number}");
    }
}

#[tokio::test]
async fn heartbeat_needs_a_known_session() {
    let rig = Rig::start().await;
    let mut client = rig.client().await;
    let nameless = tokio_stream::iter([HeartbeatRequest::default()]);
    let mut responses = client.heartbeat(nameless).await.unwrap().into_inner();
    let text = "the first heartbeat of a stream must name the session";
    assert_eq!(
        error_of(responses.message().await),
        not_applied(Code::InvalidArgument, text)
    );
    client.register_node(registration(1, 1)).await.unwrap();
    let mut unregistered = rig.heartbeats(2, 7).await;
    let text = "node 2 is not registered";
    assert_eq!(
        error_of(unregistered.beat(0).await),
        not_applied(Code::NotFound, text)
    );
}
