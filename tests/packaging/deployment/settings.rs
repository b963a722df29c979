//! Settings that a server would ignore or misread, and SIGHUP, which reloads none of them.

use std::fs;

use anyhow::{Result, ensure};
use harness::process::Signal;
use harness::server::START_DEADLINE;
use harness::{launch, wait};

use super::host::{Host, printed, stop, succeed};

#[test]
fn file_with_a_relative_data_path_starts_no_empty_center_from_another_directory() -> Result<()> {
    let host = Host::new()?;
    host.configure("data_path = './data'")?;
    let [first, second] = ["first", "second"].map(|name| host.volume(name, 0o2775));
    let (first, second) = (first?, second?);
    let serve = |directory: &std::path::Path, flags: &[&str]| {
        let mut command = host.command("placement-center");
        command
            .current_dir(directory)
            .arg("--conf")
            .arg(host.path("node.toml"))
            .args(flags);
        launch::serve(command, &host.path("output.txt"))
    };
    let is_refused = |data: &std::path::Path| {
        let error = serve(&second, &[]).err().map(|error| error.to_string());
        ensure!(
            error.is_some_and(|text| text.contains(&format!("{data:?}"))),
            "an empty center serves"
        );
        ensure!(!second.join("data").exists());
        Ok(())
    };
    let server = serve(&first, &[])?;
    host.ctl().run("kv put color blue")?;
    stop(server)?;
    is_refused(&first.join("data"))?;

    // Data that was never recorded is found near the file, and stays in use from its own directory.
    fs::rename(first.join("data"), host.path("data"))?;
    is_refused(&host.path("data"))?;
    stop(serve(&second, &["--data-path=./data"])?)?;
    let _server = host.serve()?;
    assert_eq!(host.ctl().run("kv get color")?.trim(), "blue");
    Ok(())
}

#[test]
fn unknown_variables_are_refused_unless_kubernetes_sets_them() -> Result<()> {
    let host = Host::new()?;
    for (name, hint) in [
        ("PLACEMENT_CENTER_DATA_DIR", "PLACEMENT_CENTER_DATA_PATH"),
        ("placement_center_data_path", "PLACEMENT_CENTER_DATA_PATH"),
        ("PLACEMENT_CENTER_PORT", "unknown environment variable"),
        ("PLACEMENT_CENTER_QUORUM", "--help"),
    ] {
        let output = host
            .server()
            .arg("--check-config")
            .env(name, "1")
            .output()?;
        ensure!(
            output.status.code() == Some(2) && printed(&output).contains(hint),
            "{name}: {output:?}"
        );
    }
    let mut command = host.server();
    for service in ["PLACEMENT_CENTER", "PLACEMENT_CENTER_DNS"] {
        for (suffix, value) in [
            ("SERVICE_HOST", "10.0.0.1"),
            ("SERVICE_PORT", "53"),
            ("SERVICE_PORT_DNS_TCP", "53"),
            ("PORT", "udp://10.0.0.1:53"),
            ("PORT_53_UDP", "udp://10.0.0.1:53"),
            ("PORT_53_UDP_PROTO", "udp"),
            ("PORT_53_UDP_PORT", "53"),
            ("PORT_53_UDP_ADDR", "10.0.0.1"),
        ] {
            command.env(format!("{service}_{suffix}"), value);
        }
    }
    succeed(command.arg("--check-config")).map(drop)
}

#[test]
fn settings_without_effect_fail_a_first_start_but_stop_no_member() -> Result<()> {
    let host = Host::new()?;
    let cases = [
        ("--backup-interval-ms=10m", "without backup.path"),
        ("--dns-clusters=redis:main", "without dns.port"),
        ("--metrics-addr=127.0.0.2", "without metrics_port"),
        ("--storage-write-buffer-mib=128", "acts as 64"),
        (
            "--advertise-client=https://127.0.0.1:1",
            "only tls.cert turns TLS on",
        ),
    ];
    let check = |code| {
        cases.iter().try_for_each(|(flag, reason)| {
            let output = host.server().args(["--check-config", flag]).output()?;
            ensure!(
                output.status.code() == Some(code) && printed(&output).contains(reason),
                "{flag}: {output:?}"
            );
            Ok(())
        })
    };
    check(2)?;
    stop(host.serve()?)?;
    check(0)
}

#[test]
fn container_refuses_a_variable_that_it_would_replace() -> Result<()> {
    let host = Host::new()?;
    let mut command = host.command("placement-center");
    command.args(["member", "run", "--check-config"]).envs([
        ("MEMBER_NAME", "center-0"),
        ("MEMBER_COUNT", "1"),
        ("PLACEMENT_CENTER_DATA_PATH", "data"),
        ("PLACEMENT_CENTER_SET_BOOTSTRAP", "false"),
    ]);
    let output = command.output()?;
    ensure!(
        output.status.code() == Some(2) && printed(&output).contains("would be ignored"),
        "{output:?}"
    );
    Ok(())
}

#[test]
fn logger_that_is_listed_twice_is_refused() -> Result<()> {
    let host = Host::new()?;
    let shipped = include_str!("../../../config/log4rs.yaml");
    let twice = format!("{shipped}  audit:\n    level: off\n");
    fs::write(host.path("log4rs.yaml"), twice)?;
    let output = host.server().arg("--check-config").output()?;
    ensure!(
        output.status.code() == Some(2) && printed(&output).contains("duplicate"),
        "{output:?}"
    );
    Ok(())
}

#[test]
fn sighup_does_not_end_a_server_without_a_terminal() -> Result<()> {
    let host = Host::new()?;
    let mut server = host.serve()?;
    server.signal(Signal::Hangup)?;
    wait::until("the reaction", START_DEADLINE, || {
        let logged = fs::read_to_string(host.path("logs/server.log")).unwrap_or_default();
        (logged.contains("SIGHUP received") || server.ended().ok()?.is_some()).then_some(())
    })?;
    ensure!(server.ended()?.is_none(), "the server has ended");
    host.ctl().run("kv put color blue").map(drop)
}
