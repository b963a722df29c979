//! `--check-config` and `doctor` accept exactly the configurations with which the server starts.

use std::fs;
use std::net::TcpListener;

use anyhow::{Result, ensure};

use super::host::{Host, printed, stop, succeed};

/// Checks that both tools reject the configuration `lines` and name `cause`.
fn ensure_rejected(host: &Host, lines: &str, cause: &str) -> Result<()> {
    host.configure(lines)?;
    let checks = [
        (host.server().arg("--check-config").output()?, 2),
        (host.ctl().output("doctor --here --conf node.toml")?, 1),
    ];
    for (output, code) in checks {
        let text = printed(&output);
        ensure!(output.status.code() == Some(code), "{lines}: {text}");
        ensure!(text.contains(cause), "{lines}: no {cause:?} in {text}");
    }
    Ok(())
}

#[test]
fn client_ports_in_nodes_are_named_as_the_cause() -> Result<()> {
    let host = Host::new()?;
    for (port, key) in [(host.grpc_port, "grpc_port"), (host.http_port, "http_port")] {
        let nodes = [1, 2, 3].map(|id| format!("{id} = \"127.0.0.{id}:{port}\""));
        let nodes = format!("nodes = {{ {} }}", nodes.join(", "));
        ensure_rejected(&host, &nodes, &format!("has this node's {key}"))?;
    }
    Ok(())
}

#[test]
fn port_in_use_is_warning_and_running_server_is_undisturbed() -> Result<()> {
    let host = Host::new()?;
    let taken = TcpListener::bind(("127.0.0.1", host.http_port))?;
    let output = succeed(host.server().arg("--check-config"))?;
    ensure!(output.contains("(http_port) is in use"), "{output}");
    drop(taken);
    let server = host.serve()?;
    succeed(host.server().arg("--check-config"))?;
    host.ctl().run("kv put color blue")?;
    stop(server).map(drop)
}

#[test]
fn units_and_urls_are_normalized() -> Result<()> {
    let host = Host::new()?;
    let values = |lines: String| -> Result<String> {
        host.configure(&lines)?;
        succeed(host.server().arg("--check-config"))
    };
    let peer = host.peer_port;
    let clean = values(format!(
        "addr = '127.0.0.1'\nnode_id = 7\nnodes = {{ 7 = '127.0.0.1:{peer}' }}\ndata_path = {:?}\n\
         limits.request_timeout_ms = 10000\nstorage.quota_mib = 1024",
        host.path("home/data")
    ))?;
    let written = values(format!(
        "addr = 'localhost'\nnode_id = '7'\nnodes = {{ 7 = 'http://127.0.0.1:{peer}' }}\ndata_path = '~/data'\n\
         limits.request_timeout_ms = '10s'\nstorage.quota_mib = '1GiB'"
    ))?;
    ensure!(written == clean, "{written}");
    stop(host.serve()?).map(drop)
}

#[test]
fn log_config_accepts_quoted_numbers_tilde_and_bom() -> Result<()> {
    let host = Host::new()?;
    let lines = [
        "\u{feff}root: { level: info, appenders: [file] }",
        "appenders:",
        "  file:",
        "    kind: rolling_file",
        "    path: ~/server.log",
        "    policy:",
        "      trigger: { kind: size, limit: 1 mb }",
        "      roller: { kind: fixed_window, pattern: '~/server.{}.log', base: '1', count: '3' }",
    ];
    fs::write(host.path("log.yaml"), lines.join("\r\n"))?;
    host.share(&host.path("log.yaml"), 0o440)?;
    host.configure("log.log_config = 'log.yaml'")?;
    stop(host.serve()?)?;
    ensure!(host.path("home/server.log").exists() && !host.path("~").exists());
    Ok(())
}

#[test]
fn default_log_configuration_is_found_from_a_closed_directory() -> Result<()> {
    let host = Host::new()?;
    host.volume("config", 0o600)?;
    succeed(host.server().arg("--check-config"))?;
    fs::write(host.path("log4rs.yaml"), "misspelled: 1")?;
    host.share(&host.path("log4rs.yaml"), 0o640)?;
    ensure_rejected(&host, "", "misspelled")
}

mod slow {
    use super::*;

    #[test]
    fn doctor_detects_client_port_in_join_list() -> Result<()> {
        let (host, other) = (Host::new()?, Host::new()?);
        let _server = other.serve()?;
        let ports = [other.grpc_port, other.http_port, other.peer_port];
        let join = ports.map(|port| format!("127.0.0.1:{port}"));
        host.configure(&format!("node_id = 2\njoin = {join:?}"))?;
        let found = printed(&host.ctl().output("doctor --conf node.toml")?);
        let named =
            join.map(|address| found.contains(&format!("{address}, which is a gRPC or HTTP")));
        ensure!(named == [true, true, false], "{found}");
        Ok(())
    }

    #[test]
    fn checks_reject_what_startup_rejects() -> Result<()> {
        let host = Host::new()?;
        stop(host.serve()?)?;
        fs::write(host.volume("other", 0o2775)?.join("notes.txt"), "")?;
        let format = host.volume("newer", 0o2775)?.join("FORMAT");
        fs::write(&format, "placement-center data format 99\n")?;
        host.share(&format, 0o660)?;
        let table = [
            ("node_id = 2", "belongs to node 1"),
            ("data_path = \"other\"", "it holds notes.txt"),
            ("data_path = \"newer\"", "has format 99"),
            (
                "data_path = \"new\"\nlog.log_path = \"./new/logs\"",
                "is inside data_path",
            ),
            // An address reserved for documentation, which no machine has.
            ("addr = \"192.0.2.1\"\ninsecure_listen = true", "192.0.2.1"),
            ("tls.cert = \"a.crt\"\ntls.key = \"a.key\"", "a.crt"),
            ("log.log_config = \"absent.yaml\"", "absent.yaml"),
        ];
        for (lines, cause) in table {
            ensure_rejected(&host, lines, cause)?;
        }
        host.share(&host.path("data/raft/CURRENT"), 0o000)?;
        ensure_rejected(&host, "", "CURRENT: Permission denied")
    }
}
