//! `--check-config` and `doctor` refuse what a start refuses, and what they approve starts.

use std::fs;
use std::net::TcpListener;

use anyhow::{Result, ensure};

use crate::host::{Host, printed, stop, succeed};

/// Both tools must refuse the configuration with these lines, and name the cause.
fn is_refused(host: &Host, lines: &str, cause: &str) -> Result<()> {
    host.configure(lines)?;
    let checks = [
        (host.server().arg("--check-config").output()?, 2),
        (host.ctl("doctor --here --conf node.toml").output()?, 1),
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
        is_refused(&host, &nodes, &format!("has this node's {key}"))?;
    }
    Ok(())
}

#[test]
fn the_doctor_finds_the_client_port_of_another_member() -> Result<()> {
    let (host, other) = (Host::new()?, Host::new()?);
    let _server = other.serve()?;
    let ports = [other.grpc_port, other.http_port, other.peer_port];
    let join = ports.map(|port| format!("127.0.0.1:{port}"));
    host.configure(&format!("node_id = 2\njoin = {join:?}"))?;
    let found = printed(&host.ctl("doctor --conf node.toml").output()?);
    let named = join.map(|address| found.contains(&format!("{address}, which is a gRPC or HTTP")));
    ensure!(named == [true, true, false], "{found}");
    Ok(())
}

#[test]
fn what_a_start_would_refuse_is_refused() -> Result<()> {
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
        is_refused(&host, lines, cause)?;
    }
    host.share(&host.path("data/raft/CURRENT"), 0o000)?;
    is_refused(&host, "", "CURRENT: Permission denied")
}

#[test]
fn a_port_in_use_is_a_warning_and_a_running_server_is_not_disturbed() -> Result<()> {
    let host = Host::new()?;
    let taken = TcpListener::bind(("127.0.0.1", host.http_port))?;
    let output = succeed(host.server().arg("--check-config"))?;
    ensure!(output.contains("(http_port) is in use"), "{output}");
    drop(taken);
    let server = host.serve()?;
    succeed(host.server().arg("--check-config"))?;
    succeed(&mut host.ctl("kv put color blue"))?;
    stop(server).map(drop)
}

#[test]
fn a_file_with_units_and_urls_is_the_same_as_the_clean_one_and_starts() -> Result<()> {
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
fn the_log_configuration_takes_quoted_numbers_a_tilde_and_a_byte_order_mark() -> Result<()> {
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
