//! Tests of the cluster settings: token, bootstrap, joining and derived addresses.

use std::fs;

use super::{TOKEN, load, load_error};
use placement_center::config::settings::Effective;

fn node(arguments: &[&str]) -> placement_center::config::Config {
    load(arguments, &[], None).expect("valid").settings.node
}

#[test]
fn nodes_defaults_to_this_member() {
    let config = node(&["--node-id=7", "--peer-port=9000"]);
    assert_eq!(config.nodes_text(), "{ 7 = \"127.0.0.1:9000\" }");
    let config = node(&["--advertise-peer=localhost:1"]);
    assert_eq!(config.nodes_text(), "{ 1 = \"localhost:1\" }");
}

#[test]
fn join_excludes_nodes() {
    let config = node(&[
        "--node-id=4",
        "--peer-port=9000",
        "--join=127.0.0.1:8872,[::1]:8872",
    ]);
    assert!(config.nodes.is_empty());
    assert_eq!(config.join, ["127.0.0.1:8872", "[::1]:8872"]);
    let both = ["--nodes=1=localhost:1", "--join=localhost:2"];
    let message = load_error(&both, &[], None);
    assert!(
        message.starts_with("join = [\"localhost:2\"] is not allowed"),
        "{message}"
    );
    assert!(message.ends_with("(flag --join)"), "{message}");
}

#[test]
fn existing_data_directory_ignores_bootstrap_settings() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let data = format!("--data-path={}", directory.path().display());
    let both = [
        data.as_str(),
        "--node-id=4",
        "--nodes=1=localhost:1",
        "--join=localhost:2",
    ];
    load_error(&both, &[], None);
    fs::write(directory.path().join("identity"), "of somebody").expect("writable");
    let effective = load(&both, &[], None).expect("both are ignored");
    assert_eq!(effective.ignored(), ["nodes", "join"]);
    let effective = load(&[&data, "--node-id=4"], &[], None).expect("neither was given");
    assert!(effective.ignored().is_empty());
}

#[test]
fn the_peer_listener_follows_addr_only_with_a_token() {
    let open = ["--addr=192.0.2.1", "--insecure-listen"];
    assert!(node(&open).peer_addr.is_loopback());
    assert_eq!(
        node(&[open[0], open[1], TOKEN]).peer_addr.to_string(),
        "192.0.2.1"
    );
    assert_eq!(
        node(&["--addr=127.8.8.8"]).peer_addr.to_string(),
        "127.8.8.8"
    );
    let message = load_error(&["--peer-addr=192.0.2.1", "--insecure-listen"], &[], None);
    assert!(
        message.starts_with("cluster_token = \"\" is not allowed"),
        "{message}"
    );
    let message = load_error(&["--addr=0.0.0.0", "--insecure-listen", TOKEN], &[], None);
    assert!(
        message.starts_with("nodes = ") && message.contains("a wildcard cannot be connected to"),
        "{message}"
    );
}

#[test]
fn the_token_is_never_shown() {
    const SECRET: &str = "hunter2hunter2hunter2";
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let token_file = directory.path().join("token");
    fs::write(&token_file, format!("{SECRET}\n")).expect("writable");
    let by_file = format!("--cluster-token-file={}", token_file.display());
    let line = format!("cluster_token = \"{SECRET}\"\n");
    let flag = format!("--cluster-token={SECRET}");
    let shown = |effective: Result<Effective, _>| {
        let effective: Effective = effective.expect("valid");
        assert_eq!(effective.settings.node.cluster_token.expose(), SECRET);
        format!("{}{effective:?}", effective.to_toml())
    };
    for text in [
        shown(load(&[&flag], &[], None)),
        shown(load(
            &[],
            &[("PLACEMENT_CENTER_CLUSTER_TOKEN", SECRET)],
            None,
        )),
        shown(load(&[], &[], Some(&line))),
        shown(load(&[&by_file], &[], None)),
        load_error(&[&flag, &by_file], &[], None),
        load_error(
            &[],
            &[],
            Some(&format!("cluster_token = \"{SECRET} {SECRET}\"")),
        ),
        load_error(&[], &[], Some(&format!("cluster_token = [\"{SECRET}\"]"))),
        load_error(&[], &[("PLACEMENT_CENTER_CLUSTER_TOKEN", "hunter2")], None),
        load_error(&[], &[], Some(&format!("cluster_token = \"{SECRET}"))),
        load_error(&[], &[], Some(&format!("{line}{line}"))),
        load_error(&[], &[], Some(&format!("cluster_tokem = \"{SECRET}\""))),
    ] {
        assert!(!text.contains("hunter2"), "{text}");
    }
}

#[test]
fn check_config_output_loads_without_the_token() {
    let first = load(&[TOKEN], &[], None).expect("valid");
    let second = load(&[], &[], Some(&first.to_toml())).expect("the token is a comment");
    assert!(!second.settings.node.cluster_token.is_set());
}

#[cfg(unix)]
#[test]
fn non_utf8_token_is_not_shown() {
    use placement_center::config::settings::Layers;
    use std::os::unix::ffi::OsStringExt;
    let bytes = [b"hunter2hunter2hunter2".as_slice(), &[0xff]].concat();
    let layers = Layers {
        environment: vec![(
            "PLACEMENT_CENTER_CLUSTER_TOKEN".into(),
            std::ffi::OsString::from_vec(bytes),
        )],
        ..Layers::default()
    };
    let message = Effective::load(&layers).expect_err("not UTF-8").to_string();
    assert!(!message.contains("hunter2"), "{message}");
}

#[test]
fn invalid_token_file_is_rejected() {
    let directory = tempfile::tempdir().expect("a temporary directory can be made");
    let path = directory.path().join("token");
    let flag = format!("--cluster-token-file={}", path.display());
    for (content, expected) in [
        ("", "it is empty"),
        ("\n", "it is empty"),
        ("short", "it does not contain a valid token: expected 16 to"),
        (
            "0123456789abcdef\n0123456789abcdef",
            "it does not contain a valid token",
        ),
    ] {
        fs::write(&path, content).expect("writable");
        let message = load_error(&[&flag], &[], None);
        assert!(
            message.starts_with("cluster_token_file = ") && message.contains(expected),
            "{message}"
        );
        assert!(content.is_empty() || !message.contains("0123"), "{message}");
    }
    fs::write(&path, b"\xff0123456789abcdef").expect("writable");
    assert!(load_error(&[&flag], &[], None).contains("cannot read it"));
    assert!(load_error(&["--cluster-token-file=/dev/zero"], &[], None).contains("is longer than"));
}

#[test]
fn cluster_setting_errors_give_key_and_line() {
    let table = [
        ("join = 5", "join = 5 is not allowed: expected addresses"),
        (
            "join = [5]",
            "join = [5] is not allowed: expected addresses",
        ),
        (
            "join = [\"a\"]",
            "join = \"a\" is not allowed: expected \"host:port\"",
        ),
        (
            "advertise_client = \"unix://a:1\"",
            "advertise_client = \"unix://a:1\" is not allowed: expected \"host:port\"",
        ),
        (
            "cluster_token = 5",
            "cluster_token = (not shown) is not allowed: expected text",
        ),
        (
            "cluster_token = \"hunter2\"",
            "cluster_token = (not shown) is not allowed: expected 16 to",
        ),
        (
            "cluster_token_file = \"/absent\"",
            "cluster_token_file = \"/absent\" is not allowed: cannot read it: No such",
        ),
        (
            "nodes = { 1 = \"a:1\", 2 = \"b:1\" }",
            "cluster_token = \"\" is not allowed: a:1 is not loopback",
        ),
    ];
    for (text, expected) in table {
        let message = load_error(&[], &[], Some(&format!("# a comment\n{text}\n")));
        assert!(
            message.contains(expected),
            "{text}\n  got:      {message}\n  expected: {expected}"
        );
        assert!(
            message.contains("test.toml:2") || message.contains("(default)"),
            "{message}"
        );
    }
}
