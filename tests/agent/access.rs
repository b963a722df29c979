//! An agent under a center with TLS and authentication.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use harness::process::Process;
use harness::{Ctl, binary, launch, ports, wait};
use tempfile::TempDir;

use super::fleet::DEADLINE;

#[test]
fn agent_logs_in_over_tls() -> Result<()> {
    let dir = TempDir::new_in(binary::scratch()?)?;
    let [grpc, http, peer] = ports::several()?;
    let command = |program, arguments: &str| {
        let mut command = Command::new(program);
        command.current_dir(dir.path()).args(arguments.split(' '));
        command
    };
    let client = Ctl::default()
        .grpc(format!("https://127.0.0.1:{grpc}"))
        .http(format!("https://127.0.0.1:{http}"))
        .in_directory(&dir);
    let ctl = |line: &str| client.retry(&format!("--cacert client-ca.crt {line}"), DEADLINE);
    client.run("cert init --dir .")?;
    client.run("cert issue --dir . member 1")?;
    let flags = format!(
        "--grpc-port {grpc} --http-port {http} --peer-port {peer} --tls-cert node-1.crt --tls-key node-1.key"
    );
    let mut center = launch::command()?;
    center.current_dir(&dir).args(flags.split(' '));
    let _center = launch::serve(center, &dir.path().join("center.out"))?;
    fs::write(dir.path().join("right"), "a long secret\r\n \r\n")?;
    fs::write(dir.path().join("wrong"), "another secret\n")?;
    ctl("role add broker")?;
    for (user, role) in [("root", "root"), ("worker", "broker")] {
        ctl(&format!("user add {user} --new-password-file right"))?;
        ctl(&format!("user grant {user} {role}"))?;
    }
    ctl("user add guest --new-password-file right")?;
    ctl("access restrict")?;

    let start = |name: &str, login: &str| {
        let text = format!(
            r#"
            center = ["127.0.0.1:{grpc}"]
            cluster = "worker:main"
            program = {{ command = ["true"], per_shard = true }}
            tls.ca = "client-ca.crt"
            {login}
            "#
        );
        fs::write(dir.path().join("placement-agent.toml"), text)?;
        let agent = command(binary::placement_agent()?, "--node 1 --data broker");
        Process::spawn("agent", agent, &dir.path().join(format!("{name}.out")))
    };
    let login = |user, file| format!(r#"login = {{ user = "{user}", password_file = "{file}" }}"#);
    let remedy = "must name a user with the role \"broker\"";
    for (name, login, expected) in [
        ("wrong", login("worker", "wrong"), "authentication failed"),
        ("guest", login("guest", "right"), remedy),
        ("anonymous", String::new(), remedy),
    ] {
        let mut refused = start(name, &login)?;
        ensure!(refused.wait(DEADLINE)?.code() == Some(1));
        let printed = refused.printed();
        ensure!(printed.contains(expected), "{name}: {printed}");
    }
    let accepted = start("right", &login("worker", "right"))?;
    wait::until("the registration", DEADLINE, || {
        accepted
            .printed()
            .contains("registered as broker 1")
            .then_some(())
    })
}
