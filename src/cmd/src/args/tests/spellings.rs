//! Values as people type them in flags and variables.

use super::{TOKEN, load, load_error};

#[test]
fn the_range_applies_after_the_conversion() {
    let message = load_error(&["--raft-heartbeat-ms=2m"], &[], None);
    let expected = "raft.heartbeat_ms = \"2m\" is not allowed: expected a whole number from 1 to 60000 (milliseconds)";
    assert!(message.starts_with(expected), "{message}");
}

#[test]
fn variables_of_an_env_file_may_keep_quotes_and_line_ends() {
    let variables = [
        ("PLACEMENT_CENTER_RAFT_ELECTION_MS", "\"2s\"\r"),
        ("PLACEMENT_CENTER_DATA_PATH", "'/var/lib/pc'\r"),
        ("PLACEMENT_CENTER_CLUSTER_TOKEN", "0123456789abcdef\n"),
    ];
    let flags = ["--raft-election-ms=2000", "--data-path=/var/lib/pc", TOKEN];
    assert_eq!(
        load(&[], &variables, None).expect("valid").settings,
        load(&flags, &[], None).expect("valid").settings
    );
}

#[test]
fn unexpandable_path_is_rejected() {
    for path in ["~ann/data", "$STATE/data"] {
        let message = load_error(&[&format!("--data-path={path}")], &[], None);
        assert!(message.contains("only ~ and $HOME"), "{message}");
    }
}

#[test]
fn https_without_tls_gets_a_warning() {
    let warnings = |flags: &[&str]| load(flags, &[], None).expect("valid").warnings();
    assert_eq!(warnings(&["--advertise-client=http://a:1"]), [""; 0]);
    let https = "--advertise-client=https://a:1";
    assert!(warnings(&[https])[0].contains("only tls.cert turns TLS on"));
    assert_eq!(warnings(&[https, "--tls-cert=c", "--tls-key=k"]), [""; 0]);
}

#[test]
fn lookalike_characters_are_named() {
    for (line, code) in [
        ("node_id =\u{a0}1", "U+00A0"),
        ("addr = \u{201c}::1\u{201d}", "U+201C"),
    ] {
        let message = load_error(&[], &[], Some(&format!("# it\u{2019}s fine\n{line}\n")));
        assert!(message.contains(&format!("line 2 has {code}")), "{message}");
    }
}

#[test]
fn lease_that_an_election_outlasts_gets_a_warning() {
    let warnings = |flags: &[&str]| load(flags, &[], None).expect("valid").warnings();
    let slow = "--raft-election-ms=2s";
    assert!(warnings(&[slow])[0].contains("raise placement.lease_ms from 4000 to 5200"));
    assert_eq!(warnings(&[slow, "--placement-lease-ms=5200"]), [""; 0]);
}
