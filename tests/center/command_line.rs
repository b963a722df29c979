//! `placement-center` as a process: exit codes, messages, what it leaves on disk, signals.

use std::net::{TcpListener, TcpStream};
use std::process::Command;

use crate::ctl::process::{Running, Sandbox, run, serving, text, write};

#[test]
fn version_and_help_print_and_exit() {
    let sandbox = Sandbox::new();
    let output = run(&mut sandbox.server(&["--version"]));
    assert_eq!(output.status.code(), Some(0));
    let version = text(&output.stdout);
    assert!(
        version.starts_with(&format!("placement-center {} (", env!("CARGO_PKG_VERSION"))),
        "{version}"
    );
    let output = run(&mut sandbox.server(&["--help"]));
    assert_eq!(output.status.code(), Some(0));
    for expected in [
        "--conf <FILE>",
        "--raft-election-ms",
        "PLACEMENT_CENTER_LOG_PATH",
        "[default: 8871]",
    ] {
        assert!(text(&output.stdout).contains(expected), "{expected}");
    }
}

#[test]
fn check_config_prints_values_and_sources_and_creates_nothing() {
    let sandbox = Sandbox::new();
    write(
        &sandbox.path("a.toml"),
        "grpc_port = 9001\n[log]\nlevel = \"warn\"\n",
    );
    let forms: [&[&str]; 2] = [
        &["--conf=a.toml", "--check-config"],
        &["--conf", "a.toml", "--check-config"],
    ];
    for form in forms {
        let output = run(sandbox
            .server(form)
            .env("PLACEMENT_CENTER_HTTP_PORT", "9002"));
        assert_eq!(output.status.code(), Some(0), "{}", text(&output.stderr));
        let stdout = text(&output.stdout);
        for (value, source) in [
            ("grpc_port = 9001", "# a.toml:1"),
            (
                "http_port = 9002",
                "# environment PLACEMENT_CENTER_HTTP_PORT",
            ),
            ("peer_port = 8872", "# default"),
            ("addr = ", "# flag --addr"),
            ("level = \"warn\"", "# a.toml:3"),
        ] {
            let line = stdout
                .lines()
                .find(|line| line.starts_with(value))
                .expect(value);
            assert!(line.ends_with(source), "{line}");
        }
        assert_eq!(sandbox.files(), ["a.toml"]);
    }
}

#[test]
fn invalid_configuration_exits_with_code_2_and_creates_nothing() {
    let sandbox = Sandbox::new();
    write(&sandbox.path("a.toml"), "\ngrpc_prot = 1\n");
    write(&sandbox.path("file"), "");
    write(&sandbox.path("bad.yaml"), "root: [");
    let table: [(&[&str], &str); 9] = [
        (
            &["--conf=a.toml"],
            "placement-center: unknown key grpc_prot; did you mean grpc_port? (a.toml:2)",
        ),
        (
            &["--conf=absent.toml"],
            "placement-center: cannot read the configuration file absent.toml: No such file",
        ),
        (
            &["--grpc-port=0"],
            "placement-center: grpc_port = \"0\" is not allowed: expected a whole number from 1 to",
        ),
        (
            &["--raft-election-ms=100"],
            "placement-center: raft.election_ms = 100 is not allowed: it must be at least",
        ),
        (
            &["--data-path=file"],
            "placement-center: data_path = \"file\" is not allowed: expected a directory",
        ),
        (
            &["--log-path=file/logs"],
            "placement-center: log.log_path = \"file/logs\" is not allowed",
        ),
        (
            &["--log-config=bad.yaml"],
            "placement-center: the log configuration bad.yaml is not valid: ",
        ),
        (
            &["--log-config=absent.yaml"],
            "placement-center: cannot read the log configuration absent.yaml: No such",
        ),
        (
            &["--no-such-flag"],
            "error: unexpected argument '--no-such-flag'",
        ),
    ];
    for (arguments, expected) in table {
        for check in [&[][..], &["--check-config"]] {
            let output = run(sandbox.server(arguments).args(check));
            let stderr = text(&output.stderr);
            assert_eq!(output.status.code(), Some(2), "{arguments:?}: {stderr}");
            assert!(
                stderr.starts_with(expected),
                "expected {expected}\ngot {stderr}"
            );
            assert!(
                stderr.starts_with("error:") || stderr.lines().count() == 1,
                "{stderr}"
            );
            assert_eq!(sandbox.files(), ["a.toml", "bad.yaml", "file"]);
        }
    }
}

#[test]
fn a_port_in_use_is_named_and_leaves_nothing_behind() {
    let sandbox = Sandbox::new();
    let _taken = TcpListener::bind((sandbox.address.as_str(), 8971))
        .expect("the address is this test's own");
    let output = run(&mut sandbox.server(&[]));
    assert_eq!(output.status.code(), Some(1));
    let stderr = text(&output.stderr);
    assert!(
        stderr.contains("port 8971 on 127.") && stderr.contains("--http-port"),
        "{stderr}"
    );
    assert_eq!(sandbox.files(), [""; 0]);
}

#[test]
fn announces_addresses_and_stops_on_either_signal() {
    let sandbox = Sandbox::new();
    for signal in ["TERM", "INT"] {
        let mut server =
            Running::start(&mut sandbox.server(&["--data-path=d/data", "--log-path=d/logs"]));
        let expected = format!(
            "placement-center {} serving: gRPC http://{a}:8871, HTTP http://{a}:8971, data d/data",
            env!("CARGO_PKG_VERSION"),
            a = sandbox.address
        );
        assert_eq!(server.line(), expected);
        server.signal(signal);
        assert_eq!(server.wait().code(), Some(0));
        let (_, stderr) = server.outputs();
        assert_eq!(text(&stderr), "", "a clean run logs no warnings");
    }
    assert_eq!(sandbox.files(), ["d"]);
    let log = std::fs::read_to_string(sandbox.path("d/logs/server.log"))
        .expect("the log moved with log_path");
    assert!(
        log.contains("SIGTERM received") && log.contains("SIGINT received"),
        "{log}"
    );
}

/// Client connections must not use up the file descriptors that storage needs.
#[test]
fn a_low_soft_limit_of_open_files_is_raised() {
    const SOFT_LIMIT: usize = 256;
    let sandbox = Sandbox::new();
    let server = sandbox.server(&[]);
    let mut limited = Command::new("sh");
    limited
        .current_dir(sandbox.directory.path())
        .args(["-c", "ulimit -S -n \"$0\" && exec \"$@\""])
        .arg(SOFT_LIMIT.to_string())
        .arg(server.get_program())
        .args(server.get_args());
    let mut running = Running::start(&mut limited);
    let line = running.line();
    assert!(line.contains(" serving: "), "{line}");
    let grpc = (sandbox.address.as_str(), 8871);
    let connections: Vec<TcpStream> = (0..SOFT_LIMIT + 50)
        .map(|_| TcpStream::connect(grpc).expect("it listens"))
        .collect();
    let url = format!("http://{}:8971/v1/kv/color", sandbox.address);
    let written = ureq::put(&url).send("blue").expect("it answers");
    assert_eq!(written.status(), 200);
    drop(connections);
    running.signal("TERM");
    assert_eq!(running.wait().code(), Some(0));
    let (_, stderr) = running.outputs();
    assert_eq!(text(&stderr), "", "no connection was turned away");
}

#[test]
fn log_level_can_be_changed_over_http() {
    let sandbox = Sandbox::new();
    let _server = serving(&sandbox, &[]);
    let url = format!("http://{}:8971/v1/log-level", sandbox.address);
    let response = ureq::put(&url)
        .content_type("application/json")
        .send("{\"level\":\"debug\"}");
    assert_eq!(response.expect("the level is accepted").status(), 200);
    let message = ureq::get(&url)
        .call()
        .expect("it answers")
        .into_body()
        .read_to_string()
        .expect("text");
    assert!(message.contains("debug"), "{message}");
}

#[test]
fn false_wins_under_either_name_of_auto_raise_format() {
    const OLD: &str = "failover_raises_format";
    const NEW: &str = "auto_raise_format";
    let sandbox = Sandbox::new();
    let flag = |line: &str| format!("--placement-{}", line.replace('_', "-"));
    for (on, off) in [(OLD, NEW), (NEW, OLD)] {
        let (on, off) = (format!("{on}=true"), format!("{off}=false"));
        for (file, flags) in [
            (format!("{on}\n{off}"), vec![]),
            (on.clone(), vec![flag(&off)]),
            (off.clone(), vec![flag(&on)]),
            (String::new(), vec![flag(&off), flag(&on)]),
        ] {
            write(&sandbox.path("a.toml"), &format!("[placement]\n{file}"));
            let output = run(sandbox
                .server(&["--conf=a.toml", "--check-config"])
                .args(&flags));
            let printed = [text(&output.stdout), text(&output.stderr)].concat();
            assert!(
                printed.contains("auto_raise_format = false"),
                "true wins: {file} {flags:?}"
            );
            let names_both = |line: &str| {
                [OLD, NEW, "false applies"]
                    .iter()
                    .all(|part| line.contains(part))
            };
            assert!(printed.lines().any(names_both), "{printed}");
        }
    }
}
