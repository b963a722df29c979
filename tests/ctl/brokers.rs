//! The placement commands as a process, against a mock of the HTTP API. Its responses lack the fields that the first
//! release lacks, unless a test needs them.

use super::administration::{Canned, Server};
use super::process::run;
use super::process::text;

pub const NODE: &str = r#"{"id":3,"alias":"three","state":"serving","cordoned":true,"labels":{"rack":"a","zone":""},
    "weight":100,"replicas":20,"leaders":7,"addresses":["h:1","h:2"],"maintenance_until_ms":null,
    "hidden":false,"caps":{},"draining":false,"stopping":false,"in_sync":20,"epoch":1}"#;

pub const CLUSTER: &str = r#"{"cluster":"log:main","id":1,"nodes":3,"groups":1,"shards":2,"balance":"manual",
    "limits":{"node_in":1,"node_out":2,"rack_in":3,"cluster":4,"replace_after_ms":5,"operator_timeout_ms":6}}"#;

/// The fields of a shard other than its name and leader.
const SHARD: &str = r#""preferred":3,"replicas":[3,1],"learners":[],"isr":[3],"elr":[],"leader_epoch":9,
    "shard_epoch":9,"recovering":false"#;

const QUALITY: &str = r#"{"leaderless":1,"missing":0,"crowded":0,"leaving":0,
    "emptiest_permille":0,"fullest_permille":0}"#;

const BLOCKED: &str = "blocked, 20 replicas left: no other broker\n  remedy: add one\n";

fn api(request: &str) -> Canned {
    let path = request.split_once(' ').map_or("", |(_, path)| path);
    let body = match path.strip_prefix("/v1/clusters").unwrap_or_default() {
        "" => format!(r#"{{"clusters":[{CLUSTER}]}}"#),
        "/log%3Amain/nodes" => format!(r#"{{"nodes":[{NODE}]}}"#),
        "/log%3Amain/groups" | "/log%3Amain/groups?size=true" =>
            r#"{"groups":[{"name":"a","shards":2,"policy":{"replicas":3,"min_isr":2,"spread":"rack",
            "strictness":"preferred","priority":0,"unclean":"ask"},"id":1,
            "health":{"writable":2,"unavailable":0,"under_min_isr":0,"stalled":0,"under_replicated":0}}]}"#
            .to_owned(),
        "/log%3Amain/shards?limit=1" => {
            r#"{"shards":[{"shard":"a/0","leader":3,SHARD}],"next":"/next"}"#.to_owned()
        }
        "/log%3Amain/shards?limit=10000&node=3&only=under_replicated" => {
            r#"{"shards":[{"shard":"a/0",SHARD}],"next":"/v1/clusters/page2"}"#.to_owned()
        }
        "/page2" => r#"{"shards":[{"shard":"a/1","leader":1,SHARD}],"next":null}"#.to_owned(),
        "/log%3Amain/shards/a%2Fb/17/explain" => {
            r#"{"nodes":[{"node":1,"role":"member","sync":"yes","replicas":2,"leaders":1,"reason":"leads"}],
            "shard":{"shard":"a/b/17",SHARD},"operator":null,"waits_for":null,"limit":"4 moves to node 1"}"#
                .to_owned()
        }
        "/log%3Amain/shards/lost/0/leader" => r#"{"leader":null,"revision":7}"#.to_owned(),
        "/log%3Amain/shards/a/0/leader" => r#"{"leader":3,"revision":7}"#.to_owned(),
        "/log%3Amain/shards/a/1/leader" => r#"{"leader":1,"revision":7}"#.to_owned(),
        "/log%3Amain/shards/a/0/move" => r#"{"operator":12,"revision":7}"#.to_owned(),
        "/log%3Amain/shards/lost/0/explain" => {
            r#"{"shard":{"shard":"lost/0","leader":null,SHARD},"nodes":[
            {"node":1,"sync":"formerly","replicas":1,"leaders":0,"reason":"cannot take over the lead: does not serve"},
            {"node":3,"sync":"no","replicas":1,"leaders":0,"reason":"cannot take over the lead: is not in sync"}]}"#
                .to_owned()
        }
        path if path.starts_with("/log%3Amain/owners") => {
            r#"{"owners":[{"node":3,"alias":"three","addresses":["h:1"]}],"partition":null,"revision":7}"#.to_owned()
        }
        "/log%3Amain/plans" => {
            r#"{"id":4,"moves":9,"copies":8,"lower_bound":8,"left":0,"transfers":1,"before":QUALITY,"after":QUALITY,
            "blocked":[{"shards":2,"example":"a/0","reason":"no room"}]}"#
                .to_owned()
        }
        "/log%3Amain/intents" => {
            r#"{"intents":[{"kind":"drain","title":"","id":3,"state":"blocked","remaining":20,"unit":"replicas",
            "reason":"no other broker","remedy":"add one"},
            {"kind":"move","title":"","id":12,"state":"progressing","remaining":2,"unit":"steps"}]}"#
                .to_owned()
        }
        "/log%3Amain/plans/4/revert" => r#"{"id":5,"revision":8}"#.to_owned(),
        path if path.starts_with("/log%3Amain/simulate") => {
            r#"{"copies":6,"lower_bound":6,"transfers":0,"before":QUALITY,"after":QUALITY,
            "blocked":[{"shards":1,"example":"a/0","reason":"gone"}],
            "nodes":[{"node":1,"replicas":9,"leaders":3},{"node":null,"replicas":8,"leaders":2}],
            "one_more_lost":{"node":1,"most_leaders":5,"permille_of_fair":1000,"leaderless":0}}"#
                .to_owned()
        }
        _ => r#"{"revision":7}"#.to_owned(),
    };
    (
        200,
        "",
        body.replace("SHARD", SHARD).replace("QUALITY", QUALITY),
    )
}

#[test]
fn commands_send_expected_requests_and_print_responses() {
    let base = "/v1/clusters/log%3Amain";
    let nodes = "ID  ALIAS  STATE             RACK  WEIGHT  REPLICAS  LEADERS  ADDRESSES\n\
                 3   three  serving,cordoned  a     100     20        7        h:1,h:2\n";
    let groups = "GROUP  SHARDS  REPLICAS  MIN ISR  SPREAD  STRICTNESS  PRIORITY  WRITABLE\n\
                  a      2       3         2        rack    preferred   0         2\n";
    let shards = "SHARD  LEADER  REPLICAS  IN SYNC  EPOCH\n\
                  a/0    3       3,1       3        9\n\
                  there are more: --limit 0 lists all\n";
    let reasons = "BROKER  ROLE    IN SYNC  REPLICAS  LEADERS  WHY\n\
                   1       member  yes      2         1        leads\n\
                   limit reached: 4 moves to node 1\n";
    let plan = "plan 4: 9 moves, 8 of them copy a replica (lower bound: 8)\n\
                to run it: placement-ctl --cluster log:main plan approve 4\n\
                2 shards cannot be repaired, such as a/0: no room\n";
    let simulated = "6 replicas would be created (lower bound: 6); 1 shard would be without a leader\n\
                    BROKER  REPLICAS  LEADERS\n\
                    1       9         3\n\
                    -       8         2\n\
                    after one more loss, a broker would lead at most 5 shards\n\
                    1 shard cannot be repaired, such as a/0: gone\n";
    #[rustfmt::skip]
    let cases = [
        ("node list", "GET", "/nodes", nodes),
        ("node drain 3", "POST", "/nodes/3/drain", &format!("broker 3 is draining\n{BLOCKED}")),
        ("node weight 3 200", "PATCH", r#"/nodes/3 {"weight":200}"#, "broker 3 has weight 200\n"),
        ("node maintenance 3 --minutes 5", "POST", r#"/nodes/3/maintenance {"minutes":5}"#,
            "broker 3 is under maintenance for 5 minutes\ndone\n"),
        ("node maintenance 3 --end", "DELETE", "/nodes/3/maintenance", "maintenance of broker 3 ended\n"),
        ("node remove 3 --force", "DELETE", "/nodes/3?force", "broker 3 removed\ndone\n"),
        ("group list", "GET", "/groups?size=true", groups),
        ("group create a --shards 2 --spread zone", "POST",
            r#"/groups {"name":"a","policy":{"spread":"zone"},"shards":2}"#, "group a created\n"),
        ("group update a/b --priority 5", "PATCH",
            r#"/groups/a%2Fb {"policy":{"priority":5},"shards":null}"#, "group a/b updated\n"),
        ("group delete a", "DELETE", "/groups/a", "group a deleted\n"),
        ("shard list --limit 1", "GET", "/shards?limit=1", shards),
        ("shard explain a/b/17", "GET", "/shards/a%2Fb/17/explain", reasons),
        ("shard transfer a/0 --to 3", "POST", r#"/shards/a/0/leader {"to":3}"#, "shard a/0 is led by broker 3\n"),
        ("shard transfer a/1 --to 3", "POST", r#"/shards/a/1/leader {"to":3}"#, "shard a/1 is led by broker 1\n"),
        ("shard transfer lost/0 --to 3", "POST", r#"/shards/lost/0/leader {"to":3}"#,
            "shard lost/0 has no leader; `shard explain` says why\n"),
        ("shard move a/0 --from 1 --to 3", "POST", r#"/shards/a/0/move {"from":1,"to":3}"#,
            "operator 12 moves shard a/0 from broker 1 to broker 3\nprogressing, 2 steps left\n"),
        ("node owner a/b --count 2", "GET", "/owners?key=a%2Fb&count=2",
            "BROKER  ALIAS  ADDRESSES\n3       three  h:1\n"),
        ("node owner a --partitions 50", "GET", "/owners?key=a&partitions=50",
            "BROKER  ALIAS  ADDRESSES\n3       three  h:1\n"),
        ("operator cancel 42", "POST", r#"/operators/42/cancel {"reason":""}"#, "operator 42 cancelled\n"),
        ("plan make", "POST", r#"/plans {"spread":"rack"}"#, plan),
        ("plan approve 4", "POST", "/plans/4/approve", "plan 4 approved\ndone\n"),
        ("plan revert 4", "POST", "/plans/4/revert",
            "plan 5 reverts it; to run it: placement-ctl --cluster log:main plan approve 5\n"),
        ("simulate --fail rack=b --fail node=3 --add rack=a", "POST",
            concat!(r#"/simulate {"events":[{"lose_domain":"b"},{"lose_node":3},"#,
                r#"{"add_node":{"label":"a","weight":100}}],"spread":"rack"}"#), simulated),
    ];
    for (command, method, request, shown) in cases {
        let server = Server::start(api);
        let mut arguments: Vec<&str> = command.split(' ').collect();
        arguments.extend(["--cluster", "log:main"]);
        let output = run(&mut server.ctl().with_args(&arguments));
        assert_eq!(output.status.code(), Some(0), "{}", text(&output.stderr));
        assert_eq!(server.next_request(), format!("{method} {base}{request}"));
        assert_eq!(text(&output.stdout), shown, "{command}");
    }
}

#[test]
fn only_cluster_is_the_default_and_lists_are_paged() {
    let server = Server::start(api);
    let arguments = "shard list --limit 0 --node 3 --only under-replicated --output json";
    let arguments: Vec<&str> = arguments.split(' ').collect();
    let output = run(&mut server.ctl().with_args(&arguments));
    assert_eq!(output.status.code(), Some(0), "{}", text(&output.stderr));
    assert_eq!(server.next_request(), "GET /v1/clusters");
    let shards: serde_json::Value = serde_json::from_slice(&output.stdout).expect("JSON");
    assert_eq!(shards["shards"][1]["shard"], "a/1");
    assert!(shards["next"].is_null(), "{shards}");
}

#[test]
fn broker_is_found_by_alias() {
    let server = Server::start(api);
    let drained =
        run(&mut server
            .ctl()
            .with_args(&["node", "drain", "three", "--cluster", "log:main"]));
    let expected = format!("broker three is draining\n{BLOCKED}");
    assert_eq!(text(&drained.stdout), expected);
    assert_eq!(server.next_request(), "GET /v1/clusters/log%3Amain/nodes");
    assert_eq!(
        server.next_request(),
        "POST /v1/clusters/log%3Amain/nodes/3/drain"
    );
    let wrong =
        run(&mut server
            .ctl()
            .with_args(&["node", "drain", "thre", "--cluster", "log:main"]));
    assert_eq!(wrong.status.code(), Some(3));
    assert!(
        text(&wrong.stderr).contains("did you mean three?"),
        "{}",
        text(&wrong.stderr)
    );
}

#[test]
fn recover_requires_accepting_the_loss() {
    let server = Server::start(api);
    let base = "/v1/clusters/log%3Amain/shards/lost/0";
    let arguments = "shard recover lost/0 --copy 3 --cluster log:main";
    let mut arguments: Vec<&str> = arguments.split(' ').collect();
    let refused = run(&mut server.ctl().with_args(&arguments));
    assert_eq!(refused.status.code(), Some(2));
    let message = text(&refused.stderr);
    assert!(message.contains("\n1       cannot take over"), "{message}");
    assert!(message.contains("--accept-loss"), "{message}");
    assert_eq!(server.next_request(), format!("GET {base}/explain"));
    assert_eq!(server.next_request(), "GET /v1/clusters/log%3Amain/nodes");
    arguments.push("--accept-loss");
    let done = run(&mut server.ctl().with_args(&arguments));
    assert_eq!(done.status.code(), Some(0), "{}", text(&done.stderr));
    assert_eq!(server.next_request(), format!("GET {base}/explain"));
    assert_eq!(server.next_request(), "GET /v1/clusters/log%3Amain/nodes");
    let copy = r#"{"end":null,"last_epoch":null,"node":3}"#;
    let body = format!(r#"{{"accept_loss":true,"copies":[{copy}],"expected_shard_epoch":9}}"#);
    assert_eq!(server.next_request(), format!("POST {base}/recover {body}"));
    let message = "shard lost/0 recovered from a possibly incomplete replica\n";
    assert_eq!(text(&done.stdout), message);
}

#[test]
fn invalid_usage_gives_a_hint_before_any_request() {
    for (arguments, hint) in [
        ("cluster create main", "such as mqtt:main"),
        ("node weight 3 0", "1..=1000000"),
        ("node maintenance 3", "--minutes"),
        (
            "node maintenance 3 --end --minutes 5",
            "cannot be used with",
        ),
        ("group create a", "--shards"),
        ("group create a --shards 0", "1..=10000"),
        ("group create a --shards 10001", "1..=10000"),
        ("group create a --shards 1 --spread street", "rack"),
        ("shard show a", "such as orders/17"),
        ("shard show a/-1", "such as orders/17"),
        ("shard move a/0 --from 1", "--to"),
        ("shard recover", "<GROUP/N|--group <NAME>|--all>"),
        ("shard recover a/0 --copy 3:7", "such as 3:7:1200"),
        ("node owner a --count 17", "1..=16"),
        ("operator cancel x", "invalid digit"),
        ("plan approve", "<PLAN>"),
        ("cluster balance sometimes", "manual"),
        ("simulate --fail b", "such as rack=b"),
        ("simulate --add node=3", "no id yet"),
        ("simulate --fail rack=b --add zone=a", "one kind"),
    ] {
        let server = Server::start(|_| (500, "", String::new()));
        let arguments: Vec<&str> = arguments.split(' ').collect();
        let output = run(&mut server.ctl().with_args(&arguments));
        assert_eq!(output.status.code(), Some(2), "{arguments:?}");
        assert!(
            text(&output.stderr).contains(hint),
            "{}",
            text(&output.stderr)
        );
    }
}

mod slow {
    use super::*;

    #[test]
    fn recover_asks_an_operator_and_refuses_a_script() {
        let server = Server::start(api);
        for (ending, code) in [
            ("", 0),
            ("| cat", 0),
            ("2>&1 | cat", 0),
            (">/dev/null 2>&1", 0),
            ("-o json", 0),
            ("</dev/null", 2),
        ] {
            let line = format!("shard recover lost/0 --copy 3 --cluster log:main {ending}");
            let output = server.ctl_on_terminal(&line, "lost/0\n");
            assert_eq!(
                text(&output.stdout).contains("to continue:"),
                code == 0,
                "{ending}: {output:?}"
            );
            assert_eq!(output.status.code(), Some(code), "{output:?}");
        }
    }
}
