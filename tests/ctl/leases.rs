//! Leases, TTLs, prefix deletes and watches of one key with `placement-ctl`, against a server.

use serde_json::Value;

use super::process::{Running, Sandbox, run, serving, text};

/// Runs a command that must succeed, and parses its output.
fn json(sandbox: &Sandbox, line: &str) -> Value {
    let arguments: Vec<&str> = line.split(' ').chain(["-o", "json"]).collect();
    let output = run(&mut sandbox.ctl().with_args(&arguments));
    assert!(output.status.success(), "{line}: {}", text(&output.stderr));
    serde_json::from_slice(&output.stdout).expect("JSON")
}

fn keys(sandbox: &Sandbox) -> Vec<String> {
    let listed = json(sandbox, "kv ls");
    let items = listed["items"].as_array().expect("a list").iter();
    items
        .map(|item| item["key"].as_str().expect("text").to_owned())
        .collect()
}

#[test]
fn del_takes_a_prefix_and_needs_all_for_everything() {
    let sandbox = Sandbox::new();
    let _server = serving(&sandbox, &[]);
    for key in ["a", "a/1", "a/2", "a0", "b"] {
        json(&sandbox, &format!("kv put {key} 1"));
    }
    let wrong: [&[&str]; 8] = [
        &["kv", "del"],
        &["kv", "del", "--prefix"],
        &["kv", "del", "--prefix", ""],
        &["kv", "del", "a", "--all"],
        &["kv", "put", "c", "1", "--ttl", "0"],
        &["kv", "put", "c", "1", "--ttl", "1500ms"],
        &["kv", "put", "c", "1", "--ttl", "5", "--lease", "1f"],
        &["kv", "watch", "a", "--prefix", "b"],
    ];
    for arguments in wrong {
        let output = run(&mut sandbox.ctl().with_args(arguments));
        assert_eq!(output.status.code(), Some(2), "{arguments:?}");
    }
    assert_eq!(json(&sandbox, "kv delete --prefix a/")["deleted"], 2);
    assert_eq!(json(&sandbox, "kv del a/ --prefix")["deleted"], 0);
    json(&sandbox, "kv rm a");
    assert_eq!(keys(&sandbox), ["a0", "b"]);
    assert_eq!(json(&sandbox, "kv del --all")["deleted"], 2);
}

mod slow {
    use super::*;

    #[test]
    fn key_is_deleted_with_its_lease() {
        let sandbox = Sandbox::new();
        let _server = serving(&sandbox, &[]);
        let lease = json(&sandbox, "lease grant 5m");
        assert_eq!(lease["ttl"], 300);
        let id = lease["id"].as_str().expect("an id");
        assert_eq!(json(&sandbox, &format!("lease renew {id}")), lease);
        json(&sandbox, &format!("kv put held 1 --lease {id}"));
        json(&sandbox, &format!("lease rm {id}"));
        assert_eq!(keys(&sandbox), [""; 0]);
        for arguments in [
            &["lease", "renew", id][..],
            &["kv", "put", "a", "1", "--lease", id],
        ] {
            let output = run(&mut sandbox.ctl().with_args(arguments));
            assert_eq!(output.status.code(), Some(3));
            assert!(
                text(&output.stderr).contains("lease not found"),
                "{output:?}"
            );
        }

        json(&sandbox, "kv put brief/other 1");
        let put = json(&sandbox, "kv put brief 1 --ttl 1");
        assert!(put["lease"].is_string(), "{put}");
        let mut watch = Running::start(
            &mut sandbox
                .ctl()
                .with_args(&["kv", "watch", "brief", "--from", "1"]),
        );
        assert_eq!(watch.line(), format!("{} put brief 1", put["revision"]));
        assert!(watch.line().ends_with(" delete brief"));
    }
}
