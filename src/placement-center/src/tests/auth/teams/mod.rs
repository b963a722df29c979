//! Teams that share a center: grants, closed clusters, and what belongs to a user.

mod matrix;
mod ownership;
mod unprivileged;

use super::http::ask;
use crate::testing::bounded;
use crate::testing::http_client::TestResponse;
use crate::testing::node::TestMember;
use serde_json::json;
use std::collections::BTreeMap;
use tonic::Request;
use tonic::transport::Channel;

/// `plain` has no grant and `fleet` has the role `broker`. The next five have the grant in their name on `log:own`.
const USERS: [&str; 8] = [
    "plain",
    "fleet",
    "own-read",
    "own-consume",
    "own-registry",
    "own-broker",
    "own-admin",
    "root",
];
/// Of the kind `log`. All but the last are closed.
const CLUSTERS: [&str; 3] = ["own", "other", "open"];

struct Teams {
    node: TestMember,
    channel: Channel,
    tokens: BTreeMap<&'static str, String>,
}

impl Teams {
    /// Every user has a role of its own name, with access to all keys. Authentication is still disabled.
    async fn prepare() -> Teams {
        let node = TestMember::start().await;
        let endpoint = Channel::from_shared(format!("http://{}", node.grpc)).unwrap();
        let teams = Teams {
            channel: bounded(endpoint.connect()).await.unwrap(),
            node,
            tokens: BTreeMap::new(),
        };
        for user in USERS {
            teams
                .change(
                    "POST /v1/users",
                    &json!({"name": user, "password": user}).to_string(),
                )
                .await;
            teams
                .change("POST /v1/roles", &json!({"name": user}).to_string())
                .await;
            teams
                .change(&format!("PUT /v1/users/{user}/roles/{user}"), "")
                .await;
            teams
                .change(
                    &format!("PUT /v1/roles/{user}/permissions?prefix=&access=readwrite"),
                    "",
                )
                .await;
            if let Some(access) = user.strip_prefix("own-") {
                teams
                    .change(
                        &format!("PUT /v1/roles/{user}/clusters/log:own?access={access}"),
                        "",
                    )
                    .await;
            }
        }
        teams.change("POST /v1/roles", r#"{"name":"broker"}"#).await;
        teams.change("PUT /v1/users/fleet/roles/broker", "").await;
        teams.restore_clusters().await;
        teams
    }

    async fn restrict(mut self) -> Teams {
        self.change("PUT /v1/access", r#"{"restricted":true}"#)
            .await;
        for user in USERS {
            self.log_in(user).await;
        }
        self
    }

    async fn log_in(&mut self, user: &'static str) {
        let login = json!({"name": user, "password": user}).to_string();
        let reply = self.ask("", "POST /v1/login", &login).await.json();
        self.tokens
            .insert(user, reply["token"].as_str().unwrap().to_owned());
    }

    async fn start() -> Teams {
        Teams::prepare().await.restrict().await
    }

    async fn restore_clusters(&self) {
        for name in CLUSTERS {
            self.ask(
                "root",
                "POST /v1/clusters",
                &json!({"kind": "log", "name": name}).to_string(),
            )
            .await;
            self.change(
                &format!("PUT /v1/clusters/log:{name}/access"),
                &json!({"closed": name != "open"}).to_string(),
            )
            .await;
        }
    }

    async fn ask(&self, user: &str, line: &str, body: &str) -> TestResponse {
        let header = self.tokens.get(user).map(|token| format!("token: {token}"));
        ask(&self.node, line, header.as_deref().as_slice(), body).await
    }

    async fn change(&self, line: &str, body: &str) {
        let response = self.ask("root", line, body).await;
        assert!(response.status < 300, "{line}: {response:?}");
    }

    fn by<T>(&self, user: &str, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(token) = self.tokens.get(user) {
            request
                .metadata_mut()
                .insert("token", token.parse().unwrap());
        }
        request
    }
}

#[tokio::test]
async fn role_create_groups_adds_only_that_to_broker_access() {
    let teams = Teams::start().await;
    teams
        .change("POST /v1/roles", r#"{"name":"create-groups"}"#)
        .await;
    for user in ["own-broker", "own-registry"] {
        teams
            .change(&format!("PUT /v1/users/{user}/roles/create-groups"), "")
            .await;
    }
    let group = r#"{"name":"jobs","shards":1,"mode":"assignment"}"#;
    let adopted = r#"{"name":"old","shards":1,"adopt_from":1}"#;
    for (user, line, body, status) in [
        (
            "own-registry",
            "POST /v1/clusters/log:own/groups",
            group,
            403,
        ),
        (
            "own-broker",
            "POST /v1/clusters/log:open/groups",
            group,
            403,
        ),
        (
            "own-broker",
            "POST /v1/clusters/log:own/groups",
            adopted,
            403,
        ),
        ("own-broker", "POST /v1/clusters/log:own/groups", group, 201),
        (
            "own-broker",
            "DELETE /v1/clusters/log:own/groups/jobs",
            "",
            403,
        ),
    ] {
        assert_eq!(
            teams.ask(user, line, body).await.status,
            status,
            "{user}: {line} {body}"
        );
    }
}
