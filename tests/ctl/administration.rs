//! `placement-ctl member`, `leader` and `status --all` as a process, against a mock of the HTTP API.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::{Command, Output};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::{Builder, JoinHandle};

use harness::Ctl;

use super::process::{Sandbox, TIMEOUT, run, run_with_input, text, write};

/// Maximum number of unread requests.
const REQUESTS_MAX: usize = 100;

/// A canned response: status, headers, body.
pub type Canned = (u16, &'static str, String);

/// A mock HTTP server that chooses the response by the request line.
pub struct Server {
    address: SocketAddr,
    requests: Receiver<String>,
    thread: Option<JoinHandle<()>>,
}

impl Server {
    pub fn start(respond: impl Fn(&str) -> Canned + Send + Sync + 'static) -> Server {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("bound");
        let (request_tx, requests) = sync_channel(REQUESTS_MAX);
        let respond = Arc::new(respond);
        let serve = move || {
            for stream in listener.incoming() {
                let stream = stream.expect("a connection");
                if !serve_connection(stream, respond.as_ref(), &request_tx) {
                    break;
                }
            }
        };
        let thread = Builder::new().spawn(serve).expect("a thread");
        Server {
            address,
            requests,
            thread: Some(thread),
        }
    }

    pub fn ctl(&self) -> Ctl {
        Sandbox::new().ctl().http(self.address.to_string())
    }

    /// Runs a command on a pseudo-terminal, where `input` is typed. Both outputs arrive as the standard output.
    pub fn ctl_on_terminal(&self, line: &str, input: &str) -> Output {
        let program = harness::binary::placement_ctl().expect("it builds");
        let program = program.display();
        let line = format!(
            "'{program}' --endpoint {0} --http-endpoint {0} {line}",
            self.address
        );
        let mut script = Command::new("script");
        script.args(["--quiet", "--return", "--command", &line, "/dev/null"]);
        run_with_input(&mut script, input.as_bytes())
    }

    /// Takes the requests received so far.
    pub fn requests(&self) -> Vec<String> {
        self.requests.try_iter().collect()
    }

    pub fn next_request(&self) -> String {
        self.requests.recv_timeout(TIMEOUT).expect("a request")
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // This sentinel stops the thread.
        if let Ok(mut stream) = TcpStream::connect(self.address) {
            let _ = stream.write_all(b"END");
        }
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// Serves one request; an empty connection is the client's reachability probe. Returns false on the sentinel.
fn serve_connection(
    stream: TcpStream,
    respond: &dyn Fn(&str) -> Canned,
    request_log: &SyncSender<String>,
) -> bool {
    let mut reader = BufReader::new(stream);
    let mut line = String::new();
    reader.read_line(&mut line).expect("readable");
    if line.is_empty() || line == "END" {
        return line != "END";
    }
    let mut length = 0;
    let mut header = String::new();
    while reader.read_line(&mut header).expect("readable") > 2 {
        if let Some(value) = header.to_lowercase().strip_prefix("content-length:") {
            length = value.trim().parse().expect("a number");
        }
        header.clear();
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body).expect("the body");
    let request = line.trim_end().trim_end_matches(" HTTP/1.1").to_owned();
    let (status, headers, content) = respond(&request);
    let request = format!("{request} {}", String::from_utf8_lossy(&body));
    request_log
        .send(request.trim_end().to_owned())
        .expect("room");
    let response = format!(
        "HTTP/1.1 {status} X\r\ncontent-type: application/json\r\n{headers}content-length: {}\r\n\r\n{content}",
        content.len()
    );
    // The client may have disconnected.
    let _ = reader.get_mut().write_all(response.as_bytes());
    true
}

const MEMBER: &str = r#"{"id":2,"alias":"two","role":"voter","peer_address":"h:1","client_urls":["http://h:2"],
    "http_url":"http://h:3","instance":"","progress":{"matched":7,"lag_entries":3,"last_contact_ms":12,
    "state":"replicate","snapshot":null}}"#;

fn api(request: &str) -> Canned {
    let body = match request {
        "GET /v1/members" => format!(r#"{{"leader":1,"term":4,"members":[{MEMBER}]}}"#),
        "GET /v1/leader" => format!(r#"{{"leader":2,"term":4,"member":{MEMBER}}}"#),
        "POST /v1/leader/transfer" => r#"{"leader":2}"#.to_owned(),
        "GET /v1/members/two/check" => {
            r#"{"member":2,"may_restart":true,"reasons":["it lags by 3"]}"#.to_owned()
        }
        "GET /v1/members/3/check" => {
            r#"{"member":3,"may_restart":false,"reasons":["no quorum without it"]}"#.to_owned()
        }
        "DELETE /v1/members/two" => r#"{"removed":"two"}"#.to_owned(),
        "GET /v1/status?all=true" => {
            format!(
                r#"{{"members":[{{"member":{MEMBER},"status":null,"error":"connection refused"}}]}}"#
            )
        }
        _ => MEMBER.to_owned(),
    };
    (200, "", body)
}

#[test]
fn commands_send_expected_requests_and_print_responses() {
    let server = Server::start(api);
    let row = "2   two    voter  h:1    http://h:2  http://h:3  3    12 ms ago\n";
    let table = format!("ID  ALIAS  ROLE   PEERS  CLIENTS     HTTP        LAG  CONTACT\n{row}");
    let added = r#"POST /v1/members {"alias":"four","id":4,"peer_address":"h:1"}"#;
    let cases: &[(&[&str], &str, &str)] = &[
        (&["member", "list"], "GET /v1/members", &table),
        (
            &["member", "add", "4", "h:1", "--alias=four"],
            added,
            &table,
        ),
        (
            &["member", "promote", "2"],
            "POST /v1/members/2/promote",
            &table,
        ),
        (
            &["member", "demote", "two"],
            "POST /v1/members/two/demote",
            &table,
        ),
        (
            &["member", "remove", "two"],
            "DELETE /v1/members/two",
            "member two removed\n",
        ),
        (
            &["member", "check", "two"],
            "GET /v1/members/two/check",
            "may restart: yes\nit lags by 3\n",
        ),
        (
            &["leader", "show"],
            "GET /v1/leader",
            "LEADER  ALIAS  TERM  CLIENTS\n2       two    4     http://h:2\n",
        ),
        (
            &["leader", "transfer"],
            "POST /v1/leader/transfer",
            "LEADER\n2\n",
        ),
        (
            &["leader", "transfer", "--to=2"],
            r#"POST /v1/leader/transfer {"to":2}"#,
            "LEADER\n2\n",
        ),
        (
            &["leader", "transfer", "--to", "two"],
            r#"POST /v1/leader/transfer {"to":"two"}"#,
            "LEADER\n2\n",
        ),
    ];
    for (arguments, request, shown) in cases {
        let output = run(&mut server.ctl().with_args(arguments));
        assert_eq!(output.status.code(), Some(0), "{}", text(&output.stderr));
        assert_eq!(server.next_request(), *request);
        assert_eq!(text(&output.stdout), *shown, "{arguments:?}");
    }
    let json = run(&mut server
        .ctl()
        .with_args(&["member", "list", "--output", "json"]))
    .stdout;
    let json: serde_json::Value = serde_json::from_slice(&json).expect("JSON");
    assert_eq!(json["members"][0]["alias"], "two");
    let all = run(&mut server.ctl().with_args(&["status", "--all"]));
    assert!(text(&all.stdout).contains("connection refused"), "{all:?}");
}

#[test]
fn unsafe_restart_check_exits_with_failure() {
    let server = Server::start(api);
    let output = run(&mut server.ctl().with_args(&["member", "check", "3"]));
    assert_eq!(output.status.code(), Some(1));
    assert!(text(&output.stdout).starts_with("may restart: no\n"));
    assert_eq!(
        text(&output.stderr),
        "placement-ctl: member 3 should not be restarted now: no quorum without it\n"
    );
}

#[test]
fn error_responses_are_reported_with_their_outcome() {
    let error_body =
        |code: &str| format!(r#"{{"code":"{code}","message":"it is so","hint":"do that"}}"#);
    let server = Server::start(move |request| match request {
        "DELETE /v1/members/9" => (404, "", error_body("member_not_found")),
        "DELETE /v1/members/8" => (
            504,
            "placement-outcome: unknown\r\n",
            error_body("outcome_unknown"),
        ),
        "DELETE /v1/members/7" => (200, "", "<html>".to_owned()),
        "DELETE /v1/members/6" => (302, "location: http://elsewhere/\r\n", String::new()),
        _ => (
            409,
            "placement-outcome: not-applied\r\n",
            error_body("refused"),
        ),
    });
    let address = server.address;
    for (member, exit_code, message) in [
        (
            "9",
            3,
            format!("{address} answered: it is so (member_not_found); do that\n"),
        ),
        (
            "8",
            1,
            format!(
                "{address} answered: it is so (outcome_unknown); do that; the write may still have been \
                 applied: read before retrying\n"
            ),
        ),
        (
            "5",
            1,
            format!("{address} answered: it is so (refused); do that\n"),
        ),
        (
            "7",
            1,
            format!("unexpected response from {address}: expected value at"),
        ),
        (
            "6",
            1,
            format!("unexpected response from {address}: status 302"),
        ),
    ] {
        let output = run(&mut server.ctl().with_args(&["member", "remove", member]));
        assert_eq!(output.status.code(), Some(exit_code));
        let stderr = text(&output.stderr);
        assert!(
            stderr.starts_with(&format!("placement-ctl: {message}")),
            "{stderr}"
        );
    }
}

#[test]
fn http_fails_over_to_next_endpoint() {
    let server = Server::start(api);
    let down = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let free = down.local_addr().expect("bound");
    drop(down);
    let both = format!("{free},{}", server.address);
    let output =
        run(&mut Sandbox::new()
            .ctl()
            .with_args(&["member", "list", "--http-endpoint", &both]));
    assert_eq!(output.status.code(), Some(0), "{}", text(&output.stderr));
    let neither = format!("{free},{free}");
    let output =
        run(&mut Sandbox::new()
            .ctl()
            .with_args(&["leader", "show", "--http-endpoint", &neither]));
    assert_eq!(output.status.code(), Some(1));
    let stderr = text(&output.stderr);
    let expected = format!(
        "placement-ctl: cannot reach any of the endpoints: {free}: connection refused, {free}: connection refused"
    );
    assert!(stderr.starts_with(&expected), "{stderr}");
    assert!(stderr.contains("--http-endpoint HOST:PORT"), "{stderr}");
}

/// A command that uses these profiles.
fn with_profiles(sandbox: &Sandbox, profiles: &str, arguments: &[&str]) -> Command {
    let file = sandbox.path("config.toml");
    write(&file, profiles);
    let mut command = sandbox.ctl().with_args(arguments);
    command
        .env_remove("PLACEMENT_CTL_ENDPOINT")
        .env("PLACEMENT_CTL_CONFIG", file)
        .env("XDG_STATE_HOME", sandbox.path("state"));
    command
}

#[test]
fn change_goes_only_to_the_selected_center() {
    let production = Server::start(api);
    let production = production.address.to_string();
    let sandbox = Sandbox::new();
    let here = format!("{}:8871", sandbox.address);
    let profiles = format!(
        "[profiles.test]\nendpoint = '{here}'\n[profiles.prod]\nhttp_endpoint = '{production}'\n"
    );
    let remove = ["member", "remove", "two"];
    let in_shell = |named: &str| format!("{named} member remove two\n");
    for (named, input) in [
        (&["--endpoint", &here][..], String::new()),
        (&["--profile", "test"], String::new()),
        (&["--profile", "prod", "--endpoint", &here], String::new()),
        (
            &["--http-endpoint", &production, "shell"],
            in_shell(&format!("--endpoint {here}")),
        ),
        (
            &["--http-endpoint", &production, "shell"],
            in_shell("--profile test"),
        ),
    ] {
        let arguments = if input.is_empty() {
            [named, &remove].concat()
        } else {
            named.to_vec()
        };
        let mut command = with_profiles(&sandbox, &profiles, &arguments);
        command.env("PLACEMENT_CTL_HTTP_ENDPOINT", &production);
        let output = run_with_input(&mut command, input.as_bytes());
        // Nothing listens there.
        let message = text(&output.stderr);
        let expected = format!("cannot reach {}:8971", sandbox.address);
        assert!(message.contains(&expected), "{named:?}: {output:?}");
    }
}

#[test]
fn explicit_http_endpoint_ignores_default_profile_credentials() {
    let server = Server::start(api);
    let address = server.address.to_string();
    let sandbox = Sandbox::new();
    // Using this profile would fail, because its password file is missing.
    let profiles = "default = 'prod'\n[profiles.prod]\nuser = 'ann'\npassword_file = 'absent'\n";
    let list = ["member", "list"];
    let by_flag = [&list[..], &["--http-endpoint", &address]].concat();
    let mut by_variable = with_profiles(&sandbox, profiles, &list);
    by_variable.env("PLACEMENT_CTL_HTTP_ENDPOINT", &address);
    for mut command in [with_profiles(&sandbox, profiles, &by_flag), by_variable] {
        let output = run(&mut command);
        assert_eq!(output.status.code(), Some(0), "{}", text(&output.stderr));
    }
}

#[test]
fn unresponsive_server_times_out() {
    let silent = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = silent.local_addr().expect("bound").to_string();
    for (arguments, may_be_applied) in [
        (["member", "list"].as_slice(), false),
        (&["member", "remove", "2"], true),
    ] {
        let output = run(Sandbox::new().ctl().with_args(arguments).args([
            "--timeout=0.2",
            "--http-endpoint",
            &address,
        ]));
        assert_eq!(output.status.code(), Some(1));
        let stderr = text(&output.stderr);
        assert!(stderr.contains("no response from"), "{stderr}");
        assert_eq!(
            stderr.contains("may still have been applied"),
            may_be_applied,
            "{stderr}"
        );
    }
}

#[test]
fn invalid_usage_fails_before_any_request() {
    for arguments in [
        ["member", "add", "0", "h:1"].as_slice(),
        &["member", "add", "four", "h:1"],
        &["member", "add", "4"],
        &["member", "remove"],
        &["leader"],
        &["status", "--watch"],
        &["member", "list", "--http-endpoint", "nowhere"],
    ] {
        let output = run(&mut Sandbox::new().ctl().with_args(arguments));
        assert_eq!(output.status.code(), Some(2), "{arguments:?}");
    }
}
