//! What a user has registered is that user's, and a closed cluster is hidden.

use super::Teams;
use crate::testing::audit::{is_recorded, record};
use crate::testing::bounded;
use protocol::placement::v1::coordination_service_client::CoordinationServiceClient;
use protocol::placement::v1::placement_service_client::PlacementServiceClient;
use protocol::placement::v1::*;
use tonic::transport::Channel;
use tonic::{Code, Status};

fn cluster(name: &str) -> Option<ClusterName> {
    Some(ClusterName {
        kind: "log".to_owned(),
        name: name.to_owned(),
    })
}

fn registration(name: &str, incarnation: u8) -> RegisterNodeRequest {
    RegisterNodeRequest {
        cluster: cluster(name),
        node: 1,
        incarnation: vec![incarnation; 16].into(),
        ..RegisterNodeRequest::default()
    }
}

fn is_denied<T>(result: Result<T, Status>) -> bool {
    result.is_err_and(|status| status.code() == Code::PermissionDenied)
}

impl Teams {
    fn placement(&self) -> PlacementServiceClient<Channel> {
        PlacementServiceClient::new(self.channel.clone())
    }
}

#[tokio::test]
async fn only_its_user_or_an_administrator_acts_for_a_broker() {
    record();
    let mut teams = Teams::prepare().await;
    teams
        .change("PUT /v1/roles/fleet/clusters/log:own?access=broker", "")
        .await;
    // As the manual advises, it registers as fleet before access is restricted.
    teams.tokens.insert("fleet", "user-666c656574".to_owned());
    let mut client = teams.placement();
    let registered = client
        .register_node(teams.by("fleet", registration("own", 1)))
        .await
        .unwrap();
    let session = Some(Session {
        cluster: cluster("own"),
        node: 1,
        epoch: registered.into_inner().epoch,
    });
    let teams = teams.restrict().await;

    let heartbeat = HeartbeatRequest {
        session: session.clone(),
        ..HeartbeatRequest::default()
    };
    for (user, is_stranger) in [("fleet", false), ("own-broker", true), ("own-admin", false)] {
        let responses = client
            .heartbeat(teams.by(user, tokio_stream::once(heartbeat.clone())))
            .await;
        assert_eq!(
            is_denied(bounded(responses.unwrap().into_inner().message()).await),
            is_stranger,
            "{user}"
        );
    }
    let receipt = AcknowledgeRequest {
        session: session.clone(),
        ..AcknowledgeRequest::default()
    };
    assert!(is_denied(
        CoordinationServiceClient::new(teams.channel.clone())
            .acknowledge(teams.by("own-broker", receipt))
            .await
    ));
    assert!(is_denied(
        client
            .register_node(teams.by("own-broker", registration("own", 2)))
            .await
    ));
    let shutdown = RequestShutdownRequest { session };
    assert!(is_denied(
        client
            .request_shutdown(teams.by("own-broker", shutdown.clone()))
            .await
    ));
    assert!(is_recorded(
        r#"RequestShutdown: permission denied: broker 1 of cluster "log:own" belongs to user "fleet""#
    ));

    client
        .request_shutdown(teams.by("own-admin", shutdown))
        .await
        .unwrap();
    assert!(is_recorded(r#"shut down node 1 of cluster "own": done"#));
    assert!(
        !is_denied(
            client
                .register_node(teams.by("own-broker", registration("own", 2)))
                .await
        ),
        "a broker that has stopped can change its user"
    );
    teams.node.stop().await;
}

#[tokio::test]
async fn lists_and_events_hide_closed_clusters() {
    let teams = Teams::start().await;
    for name in super::CLUSTERS {
        teams
            .placement()
            .register_node(teams.by("root", registration(name, 1)))
            .await
            .unwrap();
    }
    for (user, expected) in [
        ("root", [true, true, true]),
        ("own-read", [true, false, true]),
        ("fleet", [false, false, true]),
    ] {
        for line in ["GET /v1/clusters", "GET /v1/events?since=0"] {
            let body = teams.ask(user, line, "").await.body;
            let shown = super::CLUSTERS
                .map(|name| String::from_utf8_lossy(&body).contains(&format!("log:{name}")));
            assert_eq!(shown, expected, "{line} as {user}");
        }
    }
    teams.node.stop().await;
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn an_instance_without_an_owner_belongs_to_its_user() {
        let teams = Teams::start().await;
        for (user, method, cluster, status) in [
            ("root", "PUT", "open", 200),
            ("plain", "DELETE", "open", 403),
            ("plain", "PUT", "open", 403),
            ("own-admin", "DELETE", "open", 403),
            ("root", "DELETE", "open", 200),
            ("plain", "PUT", "open", 200),
            ("root", "PUT", "open", 200),
            ("plain", "DELETE", "open", 200),
            ("own-registry", "PUT", "own", 200),
            ("own-broker", "DELETE", "own", 403),
            ("own-admin", "DELETE", "own", 200),
        ] {
            let line = format!("{method} /v1/clusters/{cluster}/services/db/instances/one");
            let response = teams
                .ask(
                    user,
                    &line,
                    if method == "PUT" {
                        r#"{"address":"127.0.0.1:1"}"#
                    } else {
                        ""
                    },
                )
                .await;
            assert_eq!(response.status, status, "{line} as {user}: {response:?}");
        }
        teams.node.stop().await;
    }

    #[tokio::test]
    async fn closing_spares_running_brokers_unless_forced_and_ends_watches() {
        let teams = Teams::start().await;
        let mut client = teams.placement();
        client
            .register_node(teams.by("fleet", registration("open", 1)))
            .await
            .unwrap();
        let request = WatchClusterRequest {
            cluster: cluster("open"),
            ..WatchClusterRequest::default()
        };
        let mut updates = client
            .watch_cluster(teams.by("plain", request))
            .await
            .unwrap()
            .into_inner();
        while !bounded(updates.message()).await.unwrap().unwrap().complete {}

        for (cluster, cause) in [
            ("log:open", "locked out"),
            ("log:opne", "check the name"),
            ("open", "KIND:NAME"),
        ] {
            let refused = teams
                .ask(
                    "root",
                    &format!("PUT /v1/clusters/{cluster}/access"),
                    r#"{"closed":true}"#,
                )
                .await;
            assert!(
                refused.json()["message"].to_string().contains(cause),
                "{refused:?}"
            );
        }
        teams
            .change(
                "PUT /v1/clusters/log:open/access",
                r#"{"closed":true,"force":true}"#,
            )
            .await;
        teams
            .change("POST /v1/clusters/log:open/nodes/1/cordon", "")
            .await;
        assert!(is_denied(bounded(updates.message()).await));
        teams.node.stop().await;
    }

    /// The one request about a cluster that does not name it.
    #[tokio::test]
    async fn cancelling_an_operator_needs_access_to_its_cluster() {
        let teams = Teams::start().await;
        let mut client = teams.placement();
        for node in [1, 2] {
            let request = RegisterNodeRequest {
                node: node.into(),
                ..registration("other", node)
            };
            let epoch = client
                .register_node(teams.by("root", request))
                .await
                .unwrap()
                .into_inner()
                .epoch;
            let session = Some(Session {
                cluster: cluster("other"),
                node: node.into(),
                epoch,
            });
            let heartbeat = HeartbeatRequest {
                session,
                applied_revision: u64::MAX,
                ..HeartbeatRequest::default()
            };
            bounded(async {
                loop {
                    let responses = client
                        .heartbeat(teams.by("root", tokio_stream::once(heartbeat.clone())))
                        .await;
                    if responses
                        .unwrap()
                        .into_inner()
                        .message()
                        .await
                        .unwrap()
                        .unwrap()
                        .state()
                        == NodeState::Serving
                    {
                        break;
                    }
                }
            })
            .await;
            if node == 1 {
                teams
                    .change(
                        "POST /v1/clusters/other/groups",
                        r#"{"name":"g","shards":1,"policy":{"replicas":1,"min_isr":1}}"#,
                    )
                    .await;
            }
        }
        teams
            .change(
                "POST /v1/clusters/other/shards/g/0/move",
                r#"{"from":1,"to":2}"#,
            )
            .await;
        let operators = teams
            .ask("root", "GET /v1/clusters/other/operators", "")
            .await
            .json();
        let cancel = CancelOperatorRequest {
            id: operators["operators"][0]["id"].as_u64().unwrap(),
            reason: String::new(),
        };
        assert!(is_denied(
            client
                .cancel_operator(teams.by("own-admin", cancel.clone()))
                .await
        ));
        teams
            .change(
                "PUT /v1/roles/own-admin/clusters/log:other?access=admin",
                "",
            )
            .await;
        assert!(!is_denied(
            client.cancel_operator(teams.by("own-admin", cancel)).await
        ));
        teams.node.stop().await;
    }
}
