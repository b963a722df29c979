//! Agents and example brokers start on their released data directories, and the center knows them.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::process::Process;
use harness::{binary, ports, wait};
use serde_json::Value;

use crate::fixture::{Fixture, GRPC, HTTP};
use crate::pinned::{DEADLINE, V0_2, agent, run};

/// The released center with the data directories of one of its fleets. The killed brokers' leases end soon.
fn center_with(archive: &str) -> Result<Fixture> {
    let mut fixture = Fixture::unpack(V0_2, "killed.tar.gz")?;
    V0_2.unpack(archive, fixture.directory.path())?;
    fixture.start("--placement-lease-ms 5000 --placement-fence-percent 100")?;
    Ok(fixture)
}

fn broker(cluster: &str, id: u32) -> Option<Value> {
    let url = format!("{HTTP}/v1/clusters/{cluster}/nodes/{id}");
    agent().get(url).call().ok()?.body_mut().read_json().ok()
}

/// Starts broker `id`, and waits until it serves in a new epoch under its old directory id.
fn resume(fixture: &Fixture, cluster: &str, id: u32, mut command: Command) -> Result<Process> {
    let before = broker(cluster, id).context("a stored broker")?;
    ensure!(before["directory"].is_string(), "{before}");
    let directory = fixture.directory.path();
    command.current_dir(directory);
    let process = Process::spawn("broker", command, &directory.join(format!("{id}.out")))?;
    let serves = |now: &Value| now["state"] == "serving" && now["epoch"] != before["epoch"];
    let now = wait::until("the broker to serve", DEADLINE, || {
        broker(cluster, id).filter(serves)
    });
    let now = now.with_context(|| process.printed())?;
    ensure!(now["directory"] == before["directory"], "{now}");
    Ok(process)
}

#[test]
fn agents_stop_their_released_shards_and_serve_again() -> Result<()> {
    let fixture = center_with("agents.tar.gz")?;
    let directory = fixture.directory.path();
    let hook = r#"["sh", "-c", "echo $PLACEMENT_HOOK $PLACEMENT_SHARD >>$PLACEMENT_DATA/calls"]"#;
    let configuration = format!(
        "center = [\"{GRPC}\"]\ncluster = \"worker:main\"\n[hooks]\nlead = {hook}\nstop = {hook}\n"
    );
    fs::write(directory.join("placement-agent.toml"), configuration)?;
    let mut agents = Vec::new();
    for (id, shards) in [(1, ["jobs/2", "jobs/3"]), (2, ["jobs/0", "jobs/1"])] {
        let mut command = Command::new(binary::placement_agent()?);
        command.args([format!("--node={id}"), format!("--data=agent{id}")]);
        agents.push(resume(&fixture, "worker:main", id, command)?);
        // Only the records in its directory tell the agent which shards the program may still be working on.
        let calls = directory.join(format!("agent{id}/calls"));
        wait::until("the stop hooks", DEADLINE, || {
            let calls = fs::read_to_string(&calls).ok()?;
            let stopped = |shard: &&str| calls.contains(&format!("stop {shard}\n"));
            shards.iter().all(stopped).then_some(())
        })?;
    }
    Ok(())
}

#[test]
fn example_brokers_serve_their_released_records() -> Result<()> {
    let fixture = center_with("brokers.tar.gz")?;
    let example = |name: &str| {
        let mut command = Command::new(binary::example("broker")?);
        command.args([name, "--center", GRPC]);
        anyhow::Ok(command)
    };
    let mut brokers = Vec::new();
    for (id, port) in (1..).zip(ports::several::<3>()?) {
        let mut command = example("serve")?;
        let flags = format!("--node {id} --rack r{id} --data b{id} --listen 127.0.0.1:{port}");
        command.args(flags.split(' '));
        brokers.push(resume(&fixture, "example:demo", id, command)?);
    }
    let mut check = example("check")?;
    let printed = run(check
        .args(["--acknowledged", "acked"])
        .current_dir(&fixture.directory))?;
    let printed = String::from_utf8(printed)?;
    ensure!(printed.contains("1719"), "{printed}");
    Ok(())
}
