//! `placement-ctl` as a process, with and without a server.

use super::process::{Running, Sandbox, run, run_with_input, serving, text};

#[test]
fn keys_are_written_read_listed_and_deleted() {
    let sandbox = Sandbox::new();
    let _server = serving(&sandbox, &[]);
    let ctl = |arguments: &[&str]| run(&mut sandbox.ctl().with_args(arguments));

    let put = ctl(&["kv", "put", "color", "blue"]);
    assert_eq!(
        (put.status.code(), text(&put.stdout)),
        (Some(0), "REVISION\n2\n")
    );
    let get = ctl(&["kv", "get", "color"]);
    assert_eq!(
        (get.status.code(), text(&get.stdout)),
        (Some(0), "blue"),
        "bare into a pipe"
    );
    let table = ctl(&["kv", "get", "color", "--output", "table"]);
    assert_eq!(
        text(&table.stdout),
        "KEY    VALUE  VERSION  CREATED  MODIFIED\ncolor  blue   1        2        2\n"
    );
    ctl(&["kv", "put", "color", "-7"]);
    assert_eq!(ctl(&["kv", "get", "color"]).stdout, b"-7");
    assert_eq!(
        ctl(&["kv", "get", "color", "--revision", "2"]).stdout,
        b"blue"
    );
    ctl(&["kv", "put", "shape", "round"]);
    let list = ctl(&["kv", "list"]);
    assert_eq!(
        text(&list.stdout),
        "KEY    VALUE  VERSION  MODIFIED\ncolor  -7     2        3\nshape  round  1        4\n"
    );
    assert_eq!(
        text(&ctl(&["kv", "list", "--prefix", "sh", "--keys-only"]).stdout),
        "KEY\nshape\n"
    );
    let first = ctl(&["kv", "list", "--limit", "1", "--keys-only"]);
    assert_eq!(text(&first.stdout), "KEY\ncolor\n");
    assert!(text(&first.stderr).contains("--limit 0 lists all"));

    assert_eq!(text(&ctl(&["kv", "del", "color"]).stdout), "REVISION\n5\n");
    for missing in [["kv", "get", "color"], ["kv", "del", "color"]] {
        let output = ctl(&missing);
        assert_eq!(output.status.code(), Some(3));
        assert_eq!(
            text(&output.stderr),
            "placement-ctl: key color does not exist\n"
        );
        assert_eq!(output.stdout, b"");
    }
}

#[test]
fn values_are_bytes() {
    let sandbox = Sandbox::new();
    let _server = serving(&sandbox, &[]);
    let value: Vec<u8> = (0..=255).chain(*b"\r\n\0").collect();
    let put = run_with_input(
        &mut sandbox.ctl().with_args(&["kv", "put", "all", "-"]),
        &value,
    );
    assert_eq!(put.status.code(), Some(0), "{}", text(&put.stderr));
    assert_eq!(
        run(&mut sandbox.ctl().with_args(&["kv", "get", "all"])).stdout,
        value
    );
    let json = run(&mut sandbox
        .ctl()
        .with_args(&["kv", "get", "all", "--output", "json"]))
    .stdout;
    let json: serde_json::Value = serde_json::from_slice(&json).expect("JSON");
    assert!(
        json.get("value").is_none(),
        "what is no text is not given as text"
    );
    assert!(
        json["value_base64"]
            .as_str()
            .is_some_and(|base64| base64.starts_with("AAECAwQF"))
    );
    let table = run(&mut sandbox
        .ctl()
        .with_args(&["kv", "get", "all", "--output=table"]))
    .stdout;
    assert!(
        text(&table).contains("\\u{1}") && text(&table).contains("\\xff\\r\\n"),
        "{}",
        text(&table)
    );
}

#[test]
fn watched_values_are_bytes_too() {
    let sandbox = Sandbox::new();
    let _server = serving(&sandbox, &[]);
    for value in [&b"a\\b\n"[..], b"\xff\0"] {
        run_with_input(
            &mut sandbox.ctl().with_args(&["kv", "put", "k\t", "-"]),
            value,
        );
    }
    run(&mut sandbox.ctl().with_args(&["kv", "del", "k\t"]));
    let arguments = ["kv", "watch", "--from=2", "--output=json"];
    let mut watching = Running::start(&mut sandbox.ctl().with_args(&arguments));
    let mut change = || -> serde_json::Value {
        let change: serde_json::Value = serde_json::from_str(&watching.line()).expect("JSON");
        assert_eq!(change["key"], "k\t", "{change}");
        assert_eq!(change["key_base64"], "awk=");
        change
    };
    let text = change();
    assert_eq!(text["event"], "put");
    assert_eq!(text["revision"], 2);
    assert_eq!(text["value"], "a\\b\n");
    let bytes = change();
    assert!(bytes.get("value").is_none(), "what is no text: {bytes}");
    assert_eq!(bytes["value_base64"], "/wA=");
    assert_eq!(change()["event"], "delete");
}

#[test]
fn status_shows_the_member_and_its_cluster() {
    let sandbox = Sandbox::new();
    let _server = serving(&sandbox, &["--node-alias=alpha"]);
    let table = run(&mut sandbox.ctl().with_args(&["status"]));
    assert_eq!(table.status.code(), Some(0), "{}", text(&table.stderr));
    for expected in ["leader", "alpha", "in use", "8192.0 MiB"] {
        assert!(
            text(&table.stdout).contains(expected),
            "{expected}: {}",
            text(&table.stdout)
        );
    }
    let json = run(&mut sandbox.ctl().with_args(&["status", "--output", "json"])).stdout;
    let json: serde_json::Value = serde_json::from_slice(&json).expect("JSON");
    assert_eq!(json["members"][0]["name"], "alpha");
    assert_eq!(json["leader"], json["member_id"]);
}

#[test]
fn server_errors_are_passed_on() {
    let sandbox = Sandbox::new();
    let _server = serving(&sandbox, &[]);
    let future = run(&mut sandbox
        .ctl()
        .with_args(&["kv", "get", "a", "--revision", "99"]));
    assert_eq!(future.status.code(), Some(1));
    let message = text(&future.stderr);
    assert!(
        message.contains("required revision is a future revision"),
        "{message}"
    );
}

#[test]
fn unreachable_endpoint_error_suggests_a_remedy() {
    let sandbox = Sandbox::new();
    let output = run(&mut sandbox.ctl().with_args(&["status"]));
    assert_eq!(output.status.code(), Some(1));
    assert_eq!(
        text(&output.stderr),
        format!(
            "placement-ctl: cannot reach {}:8871: connection refused; is placement-center running there? \
             --endpoint HOST:PORT or PLACEMENT_CTL_ENDPOINT selects another member\n",
            sandbox.address
        )
    );
}

#[test]
fn unresponsive_server_times_out() {
    let sandbox = Sandbox::new();
    let _silent = std::net::TcpListener::bind((sandbox.address.as_str(), 8871))
        .expect("the address is this test's own");
    for arguments in [
        &["--timeout=0.2", "kv", "put", "a", "b"][..],
        &["--timeout=0.2", "status"],
    ] {
        let output = run(&mut sandbox.ctl().with_args(arguments));
        assert_eq!(output.status.code(), Some(1));
        let message = text(&output.stderr);
        assert!(message.contains("within 200ms"), "{message}");
        assert_eq!(
            message.contains("may still have been applied"),
            arguments.contains(&"put"),
            "{message}"
        );
    }
}

#[test]
fn invalid_usage_exits_with_code_2() {
    let sandbox = Sandbox::new();
    let table: [&[&str]; 11] = [
        &[],
        &["kv"],
        &["kv", "put", "a"],
        &["kv", "get", ""],
        &["kv", "get", "a", "--revision", "-1"],
        &["kv", "list", "--limit", "many"],
        &["--timeout", "0", "status"],
        &["--timeout", "inf", "status"],
        &["--endpoint", "https://a:1", "status"],
        &["--endpoint", "nowhere", "status"],
        &["--output", "xml", "status"],
    ];
    for arguments in table {
        let output = run(&mut sandbox.ctl().with_args(arguments));
        assert_eq!(
            output.status.code(),
            Some(2),
            "{arguments:?}: {}",
            text(&output.stderr)
        );
        assert_ne!(output.stderr, b"", "{arguments:?}");
    }
    let output = run(sandbox
        .ctl()
        .with_args(&["status"])
        .env("PLACEMENT_CTL_ENDPOINT", "a b"));
    assert_eq!(output.status.code(), Some(2));
}

#[test]
fn grpc_fails_over_to_next_endpoint() {
    let sandbox = Sandbox::new();
    let _server = serving(&sandbox, &[]);
    // Nothing listens on port 1.
    let endpoints = format!("{0}:1,{0}:8871", sandbox.address);
    let put = run(&mut sandbox.ctl().with_args(&[
        "--endpoint",
        &endpoints,
        "kv",
        "put",
        "color",
        "blue",
    ]));
    assert_eq!(put.status.code(), Some(0), "{}", text(&put.stderr));
}

mod slow {
    use super::*;

    #[test]
    fn long_lists_come_in_pages_of_one_revision() {
        let sandbox = Sandbox::new();
        let _server = serving(&sandbox, &[]);
        let agent = ureq::agent();
        for number in 0..250 {
            let url = format!("http://{}:8971/v1/kv/page%2F{number:03}", sandbox.address);
            // Together the values exceed a page.
            let value = "v".repeat(20_000);
            agent.put(&url).send(value).expect("the key is written");
        }
        let json = run(&mut sandbox.ctl().with_args(&[
            "kv",
            "list",
            "--prefix=page/",
            "--limit=0",
            "--output=json",
        ]))
        .stdout;
        let json: serde_json::Value = serde_json::from_slice(&json).expect("JSON");
        let items = json["items"].as_array().expect("a list");
        let keys: Vec<&str> = items
            .iter()
            .filter_map(|item| item["key"].as_str())
            .collect();
        let expected: Vec<String> = (0..250).map(|number| format!("page/{number:03}")).collect();
        assert_eq!(keys, expected);
        assert_eq!(json["more"], false);
        let some = run(&mut sandbox.ctl().with_args(&[
            "kv",
            "list",
            "--limit=120",
            "--keys-only",
            "--output=json",
        ]))
        .stdout;
        let some: serde_json::Value = serde_json::from_slice(&some).expect("JSON");
        assert_eq!(
            (some["items"].as_array().map(Vec::len), &some["more"]),
            (Some(120), &true.into())
        );
    }
}
