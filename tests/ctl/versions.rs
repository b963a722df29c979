//! `placement-ctl` against centers of later versions: a proxy rewrites the responses of a real one.

use anyhow::Result;
use harness::{Brokers, Cluster, wait};
use serde_json::{Value, json};

use super::administration::Server;
use super::process::run;
use super::process::{TIMEOUT, text};

/// The fields whose values are enums.
const ENUMS: &str = "state status role sync kind balance spread strictness unclean severity reports watermark resource";

const READS: [&str; 17] = [
    "cluster list",
    "cluster show",
    "cluster health",
    "cluster limits",
    "broker list",
    "broker show 1",
    "group list",
    "group show orders",
    "group rules orders",
    "shard list",
    "shard explain orders/0",
    "load show",
    "load settings",
    "member list",
    "leader show",
    "status --all",
    "broker caps 1",
];

type Rewrite = fn(&mut serde_json::Map<String, Value>);

fn rewrite_objects(json: &mut Value, rewrite: Rewrite) {
    match json {
        Value::Array(items) => items
            .iter_mut()
            .for_each(|item| rewrite_objects(item, rewrite)),
        Value::Object(fields) => {
            fields
                .values_mut()
                .for_each(|field| rewrite_objects(field, rewrite));
            rewrite(fields);
        }
        _ => {}
    }
}

fn proxy(center: &Cluster, rewrite: Rewrite) -> Result<Server> {
    let url = center.member(1)?.http_url();
    Ok(Server::start(move |request| {
        let path = request.strip_prefix("GET ").expect("a read");
        let agent = ureq::Agent::config_builder()
            .proxy(None)
            .build()
            .new_agent();
        let mut json = agent
            .get(format!("{url}{path}"))
            .call()
            .unwrap()
            .body_mut()
            .read_json()
            .unwrap();
        rewrite_objects(&mut json, rewrite);
        (200, "", json.to_string())
    }))
}

#[track_caller]
fn printed(server: &Server, line: &str) -> String {
    let output = run(&mut server.ctl().with_args(&line.split(' ').collect::<Vec<_>>()));
    server.requests();
    assert!(output.status.success(), "{line}: {}", text(&output.stderr));
    text(&output.stdout).to_owned()
}

mod slow {
    use super::*;

    #[test]
    fn newer_responses_are_read_and_wrong_ones_refused() -> Result<()> {
        let center = Cluster::three()?;
        let mut brokers = Brokers::under(&center)?;
        for (broker, rack) in (1..).zip(["a", "b", "c"]) {
            brokers.add(broker, rack)?;
        }
        brokers.create_group("orders", 3)?;
        // The drain stays blocked, which is an intent and a problem.
        for line in [
            "load settings --report-interval-ms 400",
            "group rules orders --forbid a=b",
            "broker drain 1",
        ] {
            center.ctl(&[1])?.run(line)?;
        }
        let same = proxy(&center, |_| {})?;
        wait::until("the load in the list of brokers", TIMEOUT, || {
            let list = printed(&same, "broker list");
            (list.contains("LOAD\n") && list.contains("% ")).then_some(())
        })?;

        let newer = proxy(&center, |fields| {
            for name in ENUMS.split(' ') {
                if let Some(Value::String(value)) = fields.get_mut(name) {
                    "novel".clone_into(value);
                }
            }
            fields.insert("added".to_owned(), json!("later"));
        })?;
        for line in READS {
            printed(&newer, line);
            let json: Value = serde_json::from_str(&printed(&newer, &format!("{line} -o json")))?;
            assert_eq!(json["added"], "later", "{line}");
        }
        for line in ["broker list", "group list", "member list", "cluster health"] {
            assert!(printed(&newer, line).contains("novel"), "{line}");
        }

        let wrong = proxy(&center, |fields| _ = fields.remove("cordoned"))?;
        let output = run(&mut wrong.ctl().with_args(&["broker", "list"]));
        assert!(!output.status.success());
        assert!(
            text(&output.stderr).contains("nodes[0]: missing field `cordoned`"),
            "{output:?}"
        );
        Ok(())
    }
}
