//! The agent names what keeps Redis from starting, and makes it save as it stops.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use harness::process::Process;
use harness::server::START_DEADLINE;
use harness::{binary, ports, wait};
use tempfile::TempDir;

use super::host::{printed, stop, succeed};

/// An agent with this `redis.conf`, whose center is down.
fn agent(directory: &TempDir, conf: &str) -> Result<Command> {
    let server = binary::require("redis-server")?;
    let [center, port] = ports::several()?;
    let keys = format!(
        "center = '127.0.0.1:{center}'\ncluster = 'redis:main'\nnode = 1\ndata = 'data'\n\
         address = '127.0.0.1:{port}'\nredis = {{ conf = 'redis.conf', server = {server:?} }}"
    );
    fs::write(directory.path().join("placement-agent.toml"), keys)?;
    fs::write(directory.path().join("redis.conf"), conf)?;
    let mut command = Command::new(binary::placement_agent()?);
    command.current_dir(directory);
    Ok(command)
}

fn run_until_logged(directory: &TempDir, conf: &str, text: &str) -> Result<Process> {
    let command = agent(directory, &format!("bind 127.0.0.1\n{conf}"))?;
    let process = Process::spawn("placement-agent", command, &directory.path().join("output"))?;
    let logged = wait::until(text, START_DEADLINE, || {
        process.printed().contains(text).then_some(())
    });
    ensure!(logged.is_ok(), "no {text:?} in {}", process.printed());
    Ok(process)
}

#[test]
fn check_names_what_would_stop_redis() -> Result<()> {
    let directory = TempDir::new()?;
    fs::write(
        directory.path().join("more.conf"),
        "# a typo\nrequirepas secret",
    )?;
    for (conf, cause) in [
        ("\u{feff}# saved on Windows", "byte order mark"),
        (
            "hz 10\ninclude more.conf",
            "more.conf:2: Redis rejects \"requirepas\"",
        ),
        (
            "maxmemory lots",
            "redis.conf:1: Redis rejects \"maxmemory\"",
        ),
        ("dir missing", "No such file"),
        (
            "unixsocket /run/no-such/redis.sock",
            "RuntimeDirectory=no-such",
        ),
        ("logfile missing/redis.log", "missing does not exist"),
        ("aclfile missing.acl", "missing.acl"),
        ("loadmodule ./missing.so", "missing.so"),
        (
            "bind 127.0.0.1 203.0.113.77",
            "not an address of this machine",
        ),
        ("shutdown-on-sigterm nosave", "loses data"),
        (
            "requirepass secret\nuser default on >other +@all",
            "refuses the agent",
        ),
        ("user default on >secret +@all", "it needs a password"),
        (
            "user default on nopass +@all -replicaof",
            "may not run REPLICAOF",
        ),
        ("user default on nopass +@all -psync", "may not run PSYNC"),
        (
            "requirepass secret\nmasterauth old-secret",
            "refuses replicas",
        ),
    ] {
        let output = agent(&directory, conf)?.arg("--check-config").output()?;
        let text = printed(&output);
        ensure!(
            output.status.code() == Some(2) && text.contains(cause) && !text.contains("secret"),
            "{conf}: {text}"
        );
    }
    Ok(())
}

#[test]
fn check_names_an_unusable_sentinel_address() -> Result<()> {
    let directory = TempDir::new()?;
    for (listen, cause) in [
        ("127.0.0.1:7001", "Redis itself listens"),
        ("203.0.113.77:7002", "not an address of this machine"),
    ] {
        let flags = [
            "--check-config",
            "--address=127.0.0.1:7001",
            "--sentinel-listen",
            listen,
        ];
        let text = printed(&agent(&directory, "")?.args(flags).output()?);
        ensure!(text.contains(cause), "{text}");
    }
    Ok(())
}

#[test]
fn check_creates_none_of_the_servers_files() -> Result<()> {
    let directory = TempDir::new()?;
    let root = directory.path().display();
    let conf = format!(
        "dir {root}\nlogfile {root}/log\npidfile {root}/pid\nunixsocket {root}/socket\nappendonly yes"
    );
    let text = succeed(agent(&directory, &conf)?.arg("--check-config"))?;
    assert_eq!(text, "placement-agent.toml is valid\n");
    assert_eq!(fs::read_dir(&directory)?.count(), 2);
    Ok(())
}

#[test]
fn agent_logs_why_redis_has_exited() -> Result<()> {
    let directory = TempDir::new()?;
    let conf = "logfile redis.log\nunixsocket missing/redis.sock";
    stop(run_until_logged(
        &directory,
        conf,
        "Unix socket: bind: No such file",
    )?)
    .map(drop)
}

mod slow {
    use super::*;

    #[test]
    fn server_without_persistence_or_config_command_saves_as_it_stops() -> Result<()> {
        let directory = TempDir::new()?;
        let conf = "save ''\nrename-command CONFIG ''";
        let output = stop(run_until_logged(&directory, conf, "not registered yet")?)?;
        ensure!(directory.path().join("data/dump.rdb").exists(), "{output}");
        Ok(())
    }
}
