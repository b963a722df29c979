//! `placement-ctl access restrict` as a process, against canned responses of the HTTP API.

use serde_json::{Value, json};

use super::administration::Server;
use super::brokers::{CLUSTER, NODE};
use super::process::run;
use super::process::text;

/// A center with open access and these brokers in the second of its clusters; `null` makes the node list fail.
fn center(nodes: Value) -> Server {
    Server::start(move |request| {
        let body = match request {
            "GET /v1/access" => json!({ "restricted": false, "revision": 1 }),
            "PUT /v1/access" => json!({ "restricted": true }),
            "GET /v1/users" => json!({ "users": [
                { "name": "root", "has_password": true, "roles": ["root"] },
                { "name": "fleet", "has_password": true, "roles": ["app", "broker"] },
                { "name": "ann", "has_password": true, "roles": ["app"] },
            ] }),
            "GET /v1/clusters" => {
                json!({ "clusters": completed(CLUSTER, &json!([{ "cluster": "a:a" }, { "cluster": "a:b" }])) })
            }
            "GET /v1/clusters/a%3Ab/nodes" if nodes.is_null() => {
                let failure = json!({ "code": "no_leader", "message": "no leader", "hint": "" });
                return (503, "", failure.to_string());
            }
            "GET /v1/clusters/a%3Ab/nodes" => {
                json!({ "nodes": completed(&NODE.replace("three", ""), &nodes) })
            }
            _ => json!({ "nodes": [] }),
        };
        (200, "", body.to_string())
    })
}

/// The items, each with the other fields of `base`.
fn completed(base: &str, items: &Value) -> Value {
    let complete = |item: &Value| {
        let mut fields: serde_json::Map<_, _> = serde_json::from_str(base).unwrap();
        fields.extend(item.as_object().unwrap().clone());
        fields
    };
    items.as_array().unwrap().iter().map(complete).collect()
}

fn was_restricted(server: &Server) -> bool {
    server
        .requests()
        .iter()
        .any(|request| request.starts_with("PUT /v1/access"))
}

#[test]
fn script_is_warned_about_brokers_at_risk_and_continues() {
    let server = center(json!([
        { "id": 1, "state": "serving", "user": null, "alias": "one" },
        { "id": 2, "state": "draining", "user": "ann" },
        { "id": 3, "state": "registered", "user": "typo" },
        { "id": 4, "state": "serving" },
        { "id": 5, "state": "serving", "user": "fleet" },
        { "id": 6, "state": "serving", "user": "root" },
        { "id": 7, "state": "fenced", "user": null },
    ]));
    let output = run(&mut server.ctl().with_args(&["access", "restrict"]));
    let rows = text(&output.stderr)
        .lines()
        .filter(|line| line.starts_with("a:"));
    assert_eq!(
        rows.collect::<Vec<_>>(),
        [
            "a:b      1       one    it presents no login",
            "a:b      2       -      its user ann lacks the role broker",
            "a:b      3       -      its user typo does not exist",
            "a:b      4       -      unknown: this server version does not report logins",
        ]
    );
    assert_eq!(text(&output.stdout), "access is restricted to users\n");
    assert!(output.status.success() && was_restricted(&server));
}

#[test]
fn team_cannot_take_the_name_of_a_role_with_rights_in_other_clusters() {
    let server = center(json!([]));
    for name in ["root", "broker", "create-groups"] {
        let output =
            run(&mut server
                .ctl()
                .with_args(&["team", "add", name, "a:b", "--no-password"]));
        assert!(!output.status.success());
        assert!(
            text(&output.stderr).contains("choose another name"),
            "{output:?}"
        );
    }
    assert!(
        server
            .requests()
            .iter()
            .all(|request| request.starts_with("GET"))
    );
}

mod slow {
    use super::*;

    #[test]
    fn terminal_prompts_only_when_brokers_are_at_risk() {
        let broker = |user: Value| json!([{ "id": 1, "state": "serving", "user": user }]);
        for (nodes, flag, reply, asks, restricts) in [
            (broker(Value::Null), "", "\n", true, false),
            (broker(Value::Null), "", "no\n", true, false),
            (broker(Value::Null), "", "Y\n", true, true),
            (broker(Value::Null), "--yes", "", false, true),
            (broker(Value::Null), "-o json", "n\n", false, true),
            (broker(Value::Null), ">/dev/null", "n\n", false, true),
            (broker(json!("fleet")), "", "", false, true),
            (Value::Null, "", "n\n", true, false),
        ] {
            let server = center(nodes);
            let output = server.ctl_on_terminal(&format!("access restrict {flag}"), reply);
            let screen = text(&output.stdout);
            assert_eq!(screen.contains("[y/N]"), asks, "{screen}");
            assert_eq!(was_restricted(&server), restricts, "{screen}");
            assert_eq!(output.status.code(), Some(if restricts { 0 } else { 2 }));
        }
    }
}
