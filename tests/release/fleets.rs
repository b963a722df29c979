//! Agents and example brokers start on their released data directories, and the center knows them.

mod library;

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::process::Process;
use harness::{binary, ports, wait};
use serde_json::{Value, json};

use crate::fixture::{Fixture, GRPC, HTTP};
use crate::format::reaches_base_format;
use crate::pinned::{DEADLINE, Release, V0_2, V0_3, V0_4, V0_5, agent, run};

/// Ends the leases of killed brokers soon.
const SHORT_LEASES: &str = "--placement-lease-ms 5000 --placement-fence-percent 100";

/// The released center with the data directories of one of its fleets.
fn center_with(release: Release, archive: &str) -> Result<Fixture> {
    let mut fixture = Fixture::unpack(release, "killed.tar.gz")?;
    release.unpack(archive, fixture.directory.path())?;
    fixture.start(SHORT_LEASES)?;
    Ok(fixture)
}

fn broker(cluster: &str, id: u32) -> Option<Value> {
    get(&format!("{cluster}/nodes/{id}"))
}

pub fn get(path: &str) -> Option<Value> {
    let url = format!("{HTTP}/v1/clusters/{path}");
    agent().get(url).call().ok()?.body_mut().read_json().ok()
}

/// Starts broker `id`, and waits until it serves in a new epoch under its old directory id.
fn resume(fixture: &Fixture, cluster: &str, id: u32, mut command: Command) -> Result<Process> {
    let before = broker(cluster, id).context("a stored broker")?;
    ensure!(before["directory"].is_string(), "{before}");
    let directory = fixture.directory.path();
    command.current_dir(directory);
    let process = Process::spawn(
        "broker",
        command,
        &directory.join(format!("{cluster}-{id}.out")),
    )?;
    let serves = |now: &Value| now["state"] == "serving" && now["epoch"] != before["epoch"];
    let now = wait::until("the broker to serve", DEADLINE, || {
        broker(cluster, id).filter(serves)
    });
    let now = now.with_context(|| process.printed())?;
    ensure!(now["directory"] == before["directory"], "{now}");
    Ok(process)
}

/// Resumes the agents 1 to `count` of a cluster, with the configuration and hooks from their archive.
fn resume_agents(fixture: &Fixture, cluster: &str, count: u32) -> Result<Vec<Process>> {
    let (kind, _) = cluster.split_once(':').context("KIND:NAME")?;
    let resume_agent = |id| {
        let mut command = Command::new(binary::placement_agent()?);
        let flags = format!("--conf {kind}.toml --node {id} --rack r{id} --data {kind}{id}");
        command.args(flags.split(' '));
        command.args((kind == "store").then(|| format!("--address=127.0.0.1:2100{id}")));
        resume(fixture, cluster, id, command)
    };
    (1..=count).map(resume_agent).collect()
}

/// Waits until a field of a response has a value.
pub fn wait_for(path: &str, pointer: &str, expected: Value) -> Result<()> {
    let waited = wait::until(&format!("{pointer} to be {expected}"), DEADLINE, || {
        (*get(path)?.pointer(pointer)? == expected).then_some(())
    });
    waited.with_context(|| format!("{path}: {}", get(path).unwrap_or_default()))
}

mod slow {
    use super::*;

    #[test]
    fn agents_stop_their_released_shards_and_serve_again() -> Result<()> {
        let fixture = center_with(V0_2, "agents.tar.gz")?;
        let directory = fixture.directory.path();
        let hook =
            r#"["sh", "-c", "echo $PLACEMENT_HOOK $PLACEMENT_SHARD >>$PLACEMENT_DATA/calls"]"#;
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
        reaches_base_format(&directory.join("data"))
    }

    #[test]
    fn example_brokers_serve_their_released_records() -> Result<()> {
        let fixture = center_with(V0_2, "brokers.tar.gz")?;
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
        reaches_base_format(&fixture.directory.path().join("data"))
    }

    #[test]
    fn tiny_brokers_serve_their_released_records() -> Result<()> {
        let fixture = center_with(V0_5, "brokers.tar.gz")?;
        let listeners = ports::several::<3>()?;
        let mut brokers = Vec::new();
        for ((id, port), replication) in (1..).zip(listeners).zip(ports::several::<3>()?) {
            let mut command = Command::new(binary::example("tiny_broker")?);
            let flags = format!("--center {GRPC} --node {id} --rack r{id} --data tiny{id}");
            command.args(flags.split(' '));
            command.arg(format!("--listen=127.0.0.1:{port}"));
            command.arg(format!("--replication=127.0.0.1:{replication}"));
            brokers.push(resume(&fixture, "tiny:main", id, command)?);
        }
        let records = fs::read_to_string(fixture.directory.path().join("records.txt"))?;
        assert_eq!(records.lines().count(), 16);
        for line in records.lines() {
            let (shard, expected) = line.split_once('\t').context("a shard and its records")?;
            let url = format!("http://127.0.0.1:{}/{shard}", listeners[0]);
            let found: Value = wait::until(shard, DEADLINE, || {
                agent().get(&url).call().ok()?.body_mut().read_json().ok()
            })?;
            ensure!(
                found == serde_json::from_str::<Value>(expected)?,
                "{shard}: {found}"
            );
        }
        Ok(())
    }

    #[test]
    fn agents_resume_on_their_directories_under_format_4() -> Result<()> {
        let fixture = center_with(V0_5, "agents.tar.gz")?;
        let _stores = resume_agents(&fixture, "store:main", 3)?;
        wait_for("store:main/health", "/unavailable", json!(0))
    }

    #[test]
    fn agents_keep_their_released_addresses_and_adopted_records() -> Result<()> {
        let fixture = center_with(V0_3, "agents.tar.gz")?;
        let records = |id| fs::read(fixture.directory.path().join(format!("store{id}/records")));
        let released = [records(1)?, records(2)?, records(3)?];
        let _workers = resume_agents(&fixture, "worker:main", 2)?;
        let _stores = resume_agents(&fixture, "store:main", 3)?;
        wait_for("worker:main/health", "/healthy", json!(true))?;
        wait_for(
            "worker:main/shards",
            "/shards/0/address",
            json!("127.0.0.1:20061"),
        )?;
        wait_for("store:main/shards", "/shards/0/isr", json!([1, 2]))?;
        wait_for("store:main/shards", "/shards/1/leader", json!(3))?;
        // The `follow` hook rewrites its file.
        wait::until("the released records", DEADLINE, || {
            (1..)
                .zip(&released)
                .all(|(id, before)| records(id).is_ok_and(|now| now == *before))
                .then_some(())
        })
    }

    #[test]
    fn agents_with_a_login_resume_their_jobs_and_their_only_copy() -> Result<()> {
        let fixture = center_with(V0_4, "agents.tar.gz")?;
        let records = || fs::read(fixture.directory.path().join("store1/records"));
        let released = records()?;
        let _workers = resume_agents(&fixture, "worker:main", 2)?;
        let _store = resume_agents(&fixture, "store:main", 1)?;
        wait_for("store:main/shards", "/shards/0/leader", json!(1))?;
        assert_eq!(records()?, released);
        Ok(())
    }

    #[test]
    fn redis_resumes_with_the_keys_that_one_replica_lacks() -> Result<()> {
        let client = binary::require("redis-cli")?;
        let fixture = center_with(V0_4, "agents.tar.gz")?;
        let conf = fixture.directory.path().join("redis.conf");
        fs::write(&conf, fs::read_to_string(&conf)? + "bind 127.0.0.1\n")?;
        let ports = ports::several::<3>()?;
        let mut agents = Vec::new();
        for (id, port) in (1..).zip(ports) {
            let mut command = Command::new(binary::placement_agent()?);
            let flags =
                format!("--conf redis.toml --node {id} --rack r{id} --zone z1 --data redis{id}");
            command.args(flags.split(' '));
            command.arg(format!("--address=127.0.0.1:{port}"));
            agents.push(resume(&fixture, "redis:main", id, command)?);
        }
        for port in ports {
            let mut count = Command::new(&client);
            count.args(["-p", &port.to_string(), "-a", "redis-password", "dbsize"]);
            wait::until("all keys", DEADLINE, || {
                (run(&mut count).ok()? == b"101\n").then_some(())
            })?;
        }
        Ok(())
    }

    /// The restart of its target cancels the stored move.
    #[test]
    fn agents_that_were_killed_during_a_move_relieve_the_full_disk() -> Result<()> {
        let mut fixture = Fixture::unpack(V0_3, "moving.tar.gz")?;
        fs::remove_file(fixture.directory.path().join("stalled"))?;
        fixture.start(SHORT_LEASES)?;
        let _agents = resume_agents(&fixture, "store:load", 2)?;
        wait_for("store:load/shards", "/shards/0/replicas", json!([2]))?;
        wait_for("store:load/load", "/nodes/0/watermark", json!("low"))
    }
}
