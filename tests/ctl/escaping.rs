//! User text never reaches the terminal as control characters, whichever command prints it.

use serde_json::json;

use super::administration::Server;
use super::process::{Sandbox, run, serving, text};

const NAME: &str = "a\nFAKE\u{1b}[31m\u{9b}\u{202e}";

fn assert_escaped(printed: &str) {
    assert!(printed.contains(r"a\nFAKE"), "{printed:?}");
    assert!(!printed.contains("\nFAKE"), "{printed:?}");
    assert!(!printed.contains("\u{1b}[31m"), "{printed:?}");
    assert!(!printed.contains(['\u{9b}', '\u{202e}']), "{printed:?}");
}

#[test]
fn names_stay_text_in_tables_messages_and_json() {
    let sandbox = Sandbox::new();
    let _server = serving(&sandbox, &[]);
    let commands: [&[&str]; 12] = [
        &["role", "add", NAME],
        &["role", "list"],
        &["role", "list", "--output", "json"],
        &["api", "get", "/v1/roles"],
        &["user", "add", NAME, "--no-password"],
        &["user", "grant", NAME, NAME],
        &["user", "list"],
        &["role", "delete", NAME],
        &["member", "remove", NAME],
        &["kv", "get", NAME],
        &["kv", "list", "--limit", NAME],
        &[NAME],
    ];
    for arguments in commands {
        let output = run(&mut sandbox.ctl().with_args(arguments));
        assert_escaped(text(&[output.stdout, output.stderr].concat()));
    }
}

#[test]
fn text_from_the_server_stays_text() {
    let server = Server::start(|request| match request {
        "GET /v1/members/2/check" => {
            let check = json!({ "member": 2, "may_restart": true, "reasons": [NAME] });
            (200, "", check.to_string())
        }
        _ => {
            let failure = json!({ "code": NAME, "message": NAME, "hint": NAME });
            (409, "", failure.to_string())
        }
    });
    assert_escaped(text(
        &run(&mut server.ctl().with_args(&["member", "check", "2"])).stdout,
    ));
    assert_escaped(text(
        &run(&mut server.ctl().with_args(&["cluster", "list"])).stderr,
    ));
}
