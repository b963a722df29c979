//! The interactive tools of `placement-ctl`: profiles, `watch`, `shell`, `doctor`, `bench` and local clusters.

use super::process::{Running, Sandbox, run, run_with_input, serving, text, write};

/// Runs the client with profiles as the only source of endpoints.
fn by_profile(sandbox: &Sandbox, arguments: &[&str]) -> std::process::Command {
    let mut command = sandbox.ctl().with_args(arguments);
    command.env_remove("PLACEMENT_CTL_ENDPOINT");
    command.env("PLACEMENT_CTL_CONFIG", sandbox.path("config.toml"));
    command
}

#[test]
fn a_profile_names_a_center() {
    let sandbox = Sandbox::new();
    let _server = serving(&sandbox, &[]);
    let file = format!(
        "default = 'here'\n[profiles.here]\nendpoint = '{}:8871'\n[profiles.away]\nendpoint = ['{}:1']\n",
        sandbox.address, sandbox.address
    );
    write(&sandbox.path("config.toml"), &file);
    for (arguments, code) in [
        (&["status"][..], 0),
        (&["--profile", "here", "status"], 0),
        (&["--profile", "away", "status"], 1),
        (&["--profile", "her", "status"], 2),
    ] {
        let output = run(&mut by_profile(&sandbox, arguments));
        assert_eq!(
            output.status.code(),
            Some(code),
            "{arguments:?}: {}",
            text(&output.stderr)
        );
    }
    let output = run(&mut by_profile(&sandbox, &["--profile", "her", "status"]));
    assert!(
        text(&output.stderr).contains("did you mean here?"),
        "{}",
        text(&output.stderr)
    );
    let away = format!("{}:1", sandbox.address);
    let output = run(by_profile(&sandbox, &["status"]).env("PLACEMENT_CTL_ENDPOINT", away));
    assert_eq!(
        output.status.code(),
        Some(1),
        "an address wins over the default profile"
    );
}

#[test]
fn a_watched_command_is_repeated_and_plain_in_a_pipe() {
    let sandbox = Sandbox::new();
    let _server = serving(&sandbox, &[]);
    let arguments = ["watch", "--interval", "0.01", "kv", "list", "--limit", "5"];
    let mut watching = Running::start(&mut sandbox.ctl().with_args(&arguments));
    let first = watching.line();
    assert_eq!(first, "KEY  VALUE  VERSION  MODIFIED", "nothing but text");
    assert_eq!((watching.line(), watching.line()), (String::new(), first));
    watching.signal("INT");
    assert!(!watching.wait().success());

    let removal = run(&mut sandbox.ctl().with_args(&["watch", "kv", "del", "a"]));
    assert_eq!(removal.status.code(), Some(2), "{}", text(&removal.stderr));
}

#[test]
fn the_shell_reads_commands() {
    let sandbox = Sandbox::new();
    let _server = serving(&sandbox, &[]);
    let shell = |input: &str| {
        let mut command = sandbox.ctl().with_args(&["shell"]);
        run_with_input(
            command.env("XDG_STATE_HOME", sandbox.path("state")),
            input.as_bytes(),
        )
    };
    let done = shell(
        "# a comment\nkv put 'two words' blue\n\nplacement-ctl kv get 'two words'\nexit\nkv del x\n",
    );
    assert_eq!(done.status.code(), Some(0), "{}", text(&done.stderr));
    assert_eq!(text(&done.stdout), "REVISION\n2\nblue");
    let failed = shell("kv get absent\nkv put late 1\n");
    assert_eq!(
        failed.status.code(),
        Some(3),
        "a script stops at its first error"
    );
    assert_eq!(
        run(&mut sandbox.ctl().with_args(&["kv", "get", "late"]))
            .status
            .code(),
        Some(3)
    );
    assert_eq!(shell("kv 'put\n").status.code(), Some(2));
}

#[test]
fn shell_on_a_terminal_completes_and_runs_every_pasted_line() {
    let sandbox = Sandbox::new();
    let _server = serving(&sandbox, &[]);
    let line = format!(
        "'{}' --endpoint {}:8871 shell",
        harness::binary::placement_ctl()
            .expect("it builds")
            .display(),
        sandbox.address
    );
    let mut script = std::process::Command::new("script");
    script
        .args(["--quiet", "--return", "--command", &line, "/dev/null"])
        .env("TERM", "xterm")
        .env("XDG_STATE_HOME", sandbox.path("state"));
    let output = run_with_input(&mut script, b"kv get absent\nkv pu\tcolor blue\nexit\n");
    assert!(output.status.success(), "{}", text(&output.stdout));
    assert_eq!(
        run(&mut sandbox.ctl().with_args(&["kv", "get", "color"])).stdout,
        b"blue"
    );
    let history = std::fs::read_to_string(sandbox.path("state/placement-ctl/history"));
    assert!(history.expect("saved").contains("\nkv put color blue\n"));
}

#[test]
fn doctor_reports_healthy_and_stopped_center() {
    let sandbox = Sandbox::new();
    let server = serving(&sandbox, &[]);
    write(
        &sandbox.path("node.toml"),
        &format!("addr = '{}'\n", sandbox.address),
    );
    let doctor = |arguments: &[&str]| {
        let arguments = [&["doctor", "--conf", "node.toml"], arguments].concat();
        run(sandbox
            .ctl()
            .with_args(&arguments)
            .current_dir(sandbox.directory.path()))
    };
    let found = doctor(&[]);
    let message = text(&found.stdout);
    for expected in [
        "configuration",
        "disk sync time",
        "the server listens on",
        "replica digests",
        "log age",
        "clock",
    ] {
        assert!(message.contains(expected), "{expected}: {message}");
    }
    assert!(
        !message.contains("BAD") || message.contains("disk sync time"),
        "{message}"
    );
    drop(server);
    let gone = doctor(&["--output", "json"]);
    assert_eq!(gone.status.code(), Some(1));
    let findings: serde_json::Value = serde_json::from_slice(&gone.stdout).expect("JSON");
    let findings = findings.as_array().expect("a list");
    let members = findings
        .iter()
        .find(|finding| finding["what"] == "members")
        .expect("it was looked at");
    assert_eq!(members["verdict"], "bad");
    assert!(
        members["todo"]
            .as_str()
            .is_some_and(|todo| todo.contains("start placement-center"))
    );

    write(&sandbox.path("node.toml"), "data_pth = 'x'\n");
    let wrong = doctor(&["--here"]);
    assert_eq!(wrong.status.code(), Some(1));
    assert!(
        text(&wrong.stdout).contains("data_path"),
        "{}",
        text(&wrong.stdout)
    );
}

#[test]
fn bench_reports_latencies_and_deletes_its_keys() {
    let sandbox = Sandbox::new();
    let _server = serving(&sandbox, &[]);
    let bench = |arguments: &[&str]| {
        let common = [
            "bench",
            "--seconds",
            "0.5",
            "--clients",
            "4",
            "--keys",
            "10",
            "--output",
            "json",
        ];
        let output = run(&mut sandbox.ctl().with_args(&[&common, arguments].concat()));
        assert_eq!(output.status.code(), Some(0), "{}", text(&output.stderr));
        serde_json::from_slice::<serde_json::Value>(&output.stdout).expect("JSON")
    };
    let open = bench(&["--rate", "100", "--reads", "50"]);
    assert_eq!(
        (&open["load"], &open["rate"]),
        (&"open".into(), &100.into())
    );
    let count = |kind: &str| open[kind]["count"].as_u64().expect("a number");
    assert_eq!((count("reads"), count("writes")), (25, 25), "{open}");
    assert!(
        open["writes"]["milliseconds"]["p99"].as_f64() > Some(0.0),
        "{open}"
    );
    let closed = bench(&[]);
    assert_eq!(
        (&closed["load"], closed["reads"].is_null()),
        (&"closed".into(), true)
    );
    let left = run(&mut sandbox.ctl().with_args(&["kv", "list", "--keys-only"]));
    assert_eq!(text(&left.stdout), "KEY\n");
}

#[test]
fn members_are_started_and_stopped_on_this_machine() {
    let sandbox = Sandbox::new();
    let folder = sandbox.path("cluster").display().to_string();
    let ctl = |arguments: &[&str]| run(&mut sandbox.ctl().with_args(arguments));
    let nothing = ctl(&["cluster", "stop", "--folder", &folder]);
    assert_eq!(nothing.status.code(), Some(1), "{}", text(&nothing.stderr));
    // The server rejects unknown flags, and its message is passed on.
    let wrong = ctl(&[
        "cluster",
        "start",
        "--members",
        "1",
        "--folder",
        &folder,
        "--",
        "--no-such-flag",
    ]);
    assert_eq!(wrong.status.code(), Some(1));
    assert!(
        text(&wrong.stderr).contains("--no-such-flag"),
        "{}",
        text(&wrong.stderr)
    );
}
