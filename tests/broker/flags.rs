//! `Flags`, as the examples have them.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::process::{Process, Signal};
use harness::{Server, binary, ports, wait};
use serde_json::Value;

use super::DEADLINE;

const SECRET: &str = "not-for-the-log";
const ADDRESSES: &str = "--listen 127.0.0.1:0 --replication 127.0.0.1:0";

/// An example's command, from its name and its arguments, with only these environment variables.
fn example(line: &str, environment: &[(&str, &str)]) -> Result<Command> {
    let mut words = line.split(' ');
    let mut command = Command::new(binary::example(words.next().unwrap_or_default())?);
    command.args(words).env_clear();
    command.envs(environment.iter().copied());
    Ok(command)
}

/// Waits until the center lists a broker as serving, and returns the listing.
fn await_broker(center: &Server, cluster: &str, node: u32) -> Result<Value> {
    let line = format!("--cluster {cluster} broker show {node} -o json");
    let shown = || center.ctl().run(&line).ok();
    let text = wait::until(&line, DEADLINE, || {
        shown().filter(|text| text.contains("serving"))
    })?;
    Ok(serde_json::from_str(&text)?)
}

#[test]
fn broker_starts_from_the_environment_and_a_pod_name() -> Result<()> {
    let center = Server::center()?;
    let [listen, replication] = ports::several()?.map(|port| format!("127.0.0.1:{port}"));
    let data = center.dir().join("broker").display().to_string();
    let environment = [
        ("PLACEMENT_BROKER_NODE", "my-broker-12"),
        ("PLACEMENT_BROKER_DATA", &data),
        ("PLACEMENT_BROKER_LISTEN", &listen),
        ("PLACEMENT_BROKER_ADVERTISE", "localhost:9301"),
        ("PLACEMENT_BROKER_REPLICATION", &replication),
        ("PLACEMENT_BROKER_RACK", "overridden"),
        ("PLACEMENT_BROKER_CENTER", &center.endpoint()),
        ("PLACEMENT_BROKER_CACERT", ""),
        ("PLACEMENT_BROKER_SERVICE_HOST", "10.96.0.7"),
        ("PLACEMENT_BROKER_PORT", "tcp://10.96.0.7:9301"),
        ("PLACEMENT_BROKER_PORT_9301_TCP_PROTO", "tcp"),
        ("PLACEMENT_CTL_CACERT", "the-administrators.crt"),
    ];
    let command = example("tiny_broker --rack north", &environment)?;
    let process = Process::spawn("broker", command, &center.dir().join("broker.out"))?;
    let shown = await_broker(&center, "tiny:main", 12)?.to_string();
    ensure!(
        shown.contains("north") && shown.contains("localhost:9301"),
        shown
    );
    let is_ready = || ureq::get(format!("http://{listen}/readyz")).call().ok();
    wait::until("readiness", DEADLINE, is_ready)?;
    drop(process);
    Ok(())
}

#[test]
fn misspelled_variable_is_refused_with_those_that_work() -> Result<()> {
    let directory = tempfile::TempDir::new_in(binary::scratch()?)?;
    // The address ends a broker that accepts the variable.
    let line = format!("tiny_broker --center :// --data data --node 1 {ADDRESSES}");
    let mut command = example(&line, &[("PLACEMENT_BROKER_RACKS", SECRET)])?;
    let output = command.current_dir(&directory).output()?;
    let printed = String::from_utf8(output.stderr)?;
    let names = ["PLACEMENT_BROKER_RACKS", "PLACEMENT_BROKER_RACK,"];
    ensure!(
        output.status.code() == Some(2) && names.iter().all(|name| printed.contains(name)),
        printed
    );
    ensure!(!printed.contains(SECRET), printed);
    Ok(())
}

#[test]
fn broker_names_its_host_and_outlives_sighup() -> Result<()> {
    let center = Server::center()?;
    let [listen, replication] = ports::several()?;
    let line = format!(
        "tiny_broker --node 1 --data broker --listen 127.0.0.1:{listen} --replication 127.0.0.1:{replication} \
         --center {}",
        center.endpoint()
    );
    let mut command = example(&line, &[])?;
    command.current_dir(center.dir());
    let mut process = Process::spawn("broker", command, &center.dir().join("broker.out"))?;
    let shown = await_broker(&center, "tiny:main", 1)?;
    let url = format!("http://127.0.0.1:{listen}/readyz");
    wait::until("readiness", DEADLINE, || ureq::get(&url).call().ok())?;
    process.signal(Signal::Hangup)?;
    process.signal(Signal::Terminate)?;
    let status = process.wait(DEADLINE)?;
    ensure!(status.success(), "{status}");

    let machine = std::fs::read_to_string("/proc/sys/kernel/hostname")?;
    let expected = Some(machine.trim()).filter(|name| !name.starts_with("localhost"));
    ensure!(
        shown["labels"]["host"] == expected.unwrap_or_default(),
        shown
    );
    Ok(())
}

#[test]
fn broker_logs_in_with_a_password_over_tls() -> Result<()> {
    let directory = tempfile::TempDir::new_in(binary::scratch()?)?;
    let (center, ctl) = super::access::start_center(&directory)?;
    let [listen, replication] = ports::several()?;
    let line = format!(
        "tiny_broker --node 1 --data data --listen 127.0.0.1:{listen} --replication 127.0.0.1:{replication} \
         --center {} --cacert certs/client-ca.crt --user ann --password-file password",
        center.endpoint()
    );
    ctl.run("role grant-cluster brokers broker tiny:main")?;
    let mut command = example(&line, &[])?;
    command.current_dir(&directory);
    let process = Process::spawn("broker", command, &directory.path().join("broker.out"))?;
    let is_ready = || {
        ureq::get(format!("http://127.0.0.1:{listen}/readyz"))
            .call()
            .ok()
    };
    wait::until("readiness", DEADLINE, is_ready).with_context(|| process.printed())?;
    Ok(())
}

#[test]
fn example_broker_takes_the_center_before_and_after_its_command() -> Result<()> {
    let center = Server::center()?;
    let flag = format!("--center {}", center.endpoint());
    for (node, start) in [(1, format!("{flag} serve")), (2, format!("serve {flag}"))] {
        let ([port], data) = (
            ports::several()?,
            center.dir().join(format!("broker{node}")),
        );
        let line = format!("broker {start} --node {node} --rack north --listen 127.0.0.1:{port}");
        let mut command = example(&line, &[("PLACEMENT_BROKER_CENTER", "127.0.0.1:0")])?;
        command.arg("--data").arg(&data);
        let _process = Process::spawn("broker", command, &data.with_extension("out"))?;
        let shown = await_broker(&center, "example:demo", node)?.to_string();
        ensure!(shown.contains("north"), shown);
    }
    Ok(())
}

#[test]
fn bad_input_names_its_flag_and_no_secret() -> Result<()> {
    let directory = tempfile::TempDir::new_in(binary::scratch()?)?;
    std::fs::write(directory.path().join("file"), "no certificate")?;
    let [absent] = ports::several()?.map(|port| format!("127.0.0.1:{port}"));
    let tiny = format!("tiny_broker --center {absent} --data data {ADDRESSES} --node");
    let unlisted = format!("tiny_store --center {absent} --data data --node 1");
    let serve = format!("broker serve --center {absent} --data data --node 1");
    for (line, code, flag) in [
        (format!("{tiny} 0"), 1, "--node"),
        (format!("{tiny} tiny-0"), 1, "ordinals"),
        (format!("{tiny} tiny"), 2, "--node"),
        (format!("{tiny}=-1"), 2, "--node"),
        (format!("{tiny} 1 --advertise host"), 2, "--advertise"),
        (
            format!("{tiny} 1 --bind-replication 1"),
            1,
            "--bind-replication",
        ),
        (format!("{tiny} 1 --center ://"), 1, "--center"),
        (
            format!("{tiny} 1 --cacert absent"),
            1,
            "--cacert: cannot read",
        ),
        (format!("{tiny} 1 --cacert file"), 1, "--cacert"),
        (format!("{tiny} 1 --cert file --key file"), 2, "--cacert"),
        (
            format!("{tiny} 1 --cacert file --cert file --key {SECRET}"),
            1,
            "--key",
        ),
        (format!("{tiny} 1 --user ann"), 2, "--password-file"),
        (
            format!("{tiny} 1 --user ann --password-file {SECRET}"),
            1,
            "--password-file",
        ),
        (format!("{tiny} 1 --safe-stop soon"), 2, "--safe-stop"),
        (
            format!("{unlisted} --listen 127.0.0.1:0"),
            2,
            "--replication",
        ),
        (
            format!("{unlisted} --listen 1 --replication 127.0.0.1:0"),
            1,
            "--listen",
        ),
        (format!("{serve} --listen localhost:0"), 2, "--listen"),
    ] {
        let mut command = example(&line, &[])?;
        command.current_dir(directory.path());
        let output = tempfile::NamedTempFile::new_in(directory.path())?;
        let mut process = Process::spawn("broker", command, output.path())?;
        let status = process.wait(DEADLINE)?;
        let printed = process.printed();
        // The usage names the required flags in any case.
        let error = printed.split("Usage:").next().unwrap_or_default();
        ensure!(
            status.code() == Some(code) && error.contains(flag) && !printed.contains(SECRET),
            "{line}: {status}\n{printed}"
        );
    }
    Ok(())
}

#[test]
fn help_names_the_variables_and_shows_no_secret() -> Result<()> {
    let secrets =
        ["PLACEMENT_BROKER_KEY", "PLACEMENT_BROKER_PASSWORD_FILE"].map(|name| (name, SECRET));
    for (line, start) in [
        ("tiny_broker --help", "A replicated message broker"),
        ("broker serve --help", "Run a broker until SIGTERM"),
    ] {
        let help = String::from_utf8(example(line, &secrets)?.output()?.stdout)?;
        ensure!(help.starts_with(start) && !help.contains(SECRET), help);
        ensure!(secrets.iter().all(|(name, _)| help.contains(name)), help);
    }
    Ok(())
}
