//! Tests of formatting, endpoint parsing, help examples and error messages.

use std::ffi::OsString;
use std::time::Duration;

use tonic::{Code, Status};

use super::endpoint::{Endpoint, Endpoints};
use super::error::Error;
use super::kv::put::read_value;
use super::output::{escaped, shortened};
use super::{parse, suggest};

#[test]
fn bytes_are_escaped_onto_one_line() {
    let table: [(&[u8], &str); 6] = [
        (b"plain text", "plain text"),
        ("h\u{e9}llo \u{1f600}".as_bytes(), "h\u{e9}llo \u{1f600}"),
        (b"a\nb\tc\\d", "a\\nb\\tc\\\\d"),
        (b"\x00\x7f", "\\u{0}\\u{7f}"),
        (b"ok\xffok\xc3", "ok\\xffok\\xc3"),
        (b"", ""),
    ];
    for (bytes, expected) in table {
        assert_eq!(escaped(bytes), expected);
    }
}

#[test]
fn long_values_are_shortened_by_characters() {
    assert_eq!(shortened(&[b'a'; 64]), "a".repeat(64));
    assert_eq!(
        shortened(&[b'a'; 65]),
        format!("{}... (65 bytes)", "a".repeat(64))
    );
    let wide = "\u{1f600}".repeat(64);
    assert_eq!(shortened(wide.as_bytes()), wide);
    assert!(shortened(&vec![0xff; 1 << 20]).ends_with("... (1048576 bytes)"));
}

#[test]
fn endpoints_are_host_and_port() {
    for (text, expected) in [
        ("127.0.0.1:8871", "http://127.0.0.1:8871"),
        ("http://node-1:80/", "http://node-1:80"),
        ("[::1]:8871", "http://[::1]:8871"),
    ] {
        let endpoint = text.parse::<Endpoint>().expect(text);
        assert_eq!(endpoint.uri(None).as_deref(), Ok(expected));
    }
    let secure = "https://a:1".parse::<Endpoint>().expect("an endpoint");
    assert!(secure.uri(None).expect_err("no CA").contains("--cacert"));
    for bad in [
        "",
        "host",
        ":1",
        "host:",
        "host:0",
        "host:99999",
        "::1:80",
        "a b:1",
        "a:1/path",
        "u@a:1",
    ] {
        assert!(bad.parse::<Endpoint>().is_err(), "{bad}");
    }
}

#[test]
fn endpoint_lists_are_comma_separated() {
    let listed = |text: &str| -> Vec<String> {
        let endpoints: Endpoints = text.parse().expect(text);
        endpoints.iter().map(Endpoint::to_string).collect()
    };
    assert_eq!(listed("a:1"), ["a:1"]);
    assert_eq!(
        listed("a:1, http://b:2/,[::1]:3"),
        ["a:1", "b:2", "[::1]:3"]
    );
    let many = vec!["a:1"; 101].join(",");
    for bad in ["", "a:1,", ",a:1", "a:1,b", &many] {
        assert!(bad.parse::<Endpoints>().is_err(), "{bad}");
    }
}

#[test]
fn http_endpoints_are_a_hundred_ports_above() {
    let grpc: Endpoints = "127.0.0.1:8871,[::1]:8881,a:65500".parse().expect("three");
    let http = grpc.http();
    let http: Vec<String> = http.iter().map(Endpoint::to_string).collect();
    assert_eq!(http, ["127.0.0.1:8971", "[::1]:8981", "a:65500"]);
}

/// Extracts the `placement-ctl` commands from an example line, without shell syntax.
fn examples(line: &str) -> impl Iterator<Item = Vec<OsString>> {
    let parts = line.split(['&', ';', '|', '<', '>', '(', ')']);
    let ours = parts.filter_map(|part| part.trim().strip_prefix("placement-ctl "));
    ours.map(|words| {
        let words = shlex::split(words).expect("quotes are closed");
        words.into_iter().map(OsString::from).collect()
    })
}

#[test]
fn every_command_has_help_and_valid_examples() {
    let mut root = crate::tree::command();
    root.build();
    let mut wrong = Vec::new();
    suggest::walk(&root, &mut Vec::new(), &mut |path, command| {
        let name = path.join(" ");
        if command.get_about().is_none() {
            wrong.push(format!("{name}: no explanation"));
        }
        let help = command
            .get_after_help()
            .map(ToString::to_string)
            .unwrap_or_default();
        let mut own = 0;
        for words in help.lines().flat_map(examples) {
            let text = words.join(&OsString::from(" "));
            own += usize::from(text.to_string_lossy().contains(&name));
            if let Err(error) = parse(&words) {
                wrong.push(format!("{name}: {text:?}: {error}"));
            }
        }
        if own == 0 {
            wrong.push(format!("{name}: no example in its help"));
        }
    });
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn every_endpoint_that_was_tried_is_named() {
    let (a, b) = ("a:1".parse().expect("one"), "b:2".parse().expect("one"));
    let message = Error::unreachable(&[(&a, "connection refused".to_owned())]).to_string();
    assert!(
        message.starts_with("cannot reach a:1: connection refused; "),
        "{message}"
    );
    let both = [
        (&a, "connection refused".to_owned()),
        (&b, "no connection within 2s".to_owned()),
    ];
    let message = Error::unreachable(&both).to_string();
    assert!(
        message.starts_with(
            "cannot reach any of the endpoints: a:1: connection refused, b:2: no connection within 2s; "
        ),
        "{message}"
    );
}

#[test]
fn failed_write_reports_whether_it_may_have_been_applied() {
    let with_outcome = |outcome: &str| {
        let mut status = Status::unavailable("stopping");
        status
            .metadata_mut()
            .insert("placement-outcome", outcome.parse().expect("ASCII"));
        status
    };
    let table = [
        (with_outcome("unknown"), true, true),
        (with_outcome("not-applied"), true, false),
        (with_outcome("unknown"), false, false),
        (Status::new(Code::DeadlineExceeded, "late"), true, true),
        (Status::new(Code::DeadlineExceeded, "late"), false, false),
        (Status::invalid_argument("no"), true, false),
    ];
    for (status, write, expected) in table {
        let message = Error::from_status("a:1".to_owned(), &status, write).to_string();
        assert_eq!(
            message.contains("may still have been applied"),
            expected,
            "{message}"
        );
    }
    let message = Error::Timeout {
        endpoint: "a:1".to_owned(),
        time: Duration::from_secs(5),
        write: true,
    };
    assert!(
        message
            .to_string()
            .contains("no response from a:1 within 5s; the write may"),
        "{message}"
    );
}

#[test]
fn endless_input_is_rejected() {
    let error = read_value(std::io::repeat(0)).expect_err("it never ends");
    assert_eq!(error.exit_code(), 2);
    assert_eq!(
        read_value(&b"a\nb"[..]).expect("it ends"),
        "a\nb".as_bytes()
    );
}
