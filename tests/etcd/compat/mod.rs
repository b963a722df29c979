//! Third-party programs against three members, across a leader failure. `make compat-test` installs the programs into
//! `COMPAT_DIR` and runs these tests.

mod kubernetes;
mod rabbitmq;

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::process::Process;
use harness::{Cluster, wait};

/// Timeout for a program to start or recover.
const DEADLINE: Duration = Duration::from_secs(180);
/// Delay between attempts, each of which starts a process.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// A path under `COMPAT_DIR`.
fn installed(path: &str) -> Result<PathBuf> {
    let directory = std::env::var_os("COMPAT_DIR").context("run `make compat-test`")?;
    let path = PathBuf::from(directory).join(path);
    ensure!(path.exists(), "{} is not installed", path.display());
    Ok(path)
}

/// Runs a command that must succeed and returns its standard output.
fn output(command: &mut Command) -> Result<String> {
    let output = command.output()?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success(),
        "{:?}: {errors}",
        command.get_args()
    );
    Ok(String::from_utf8(output.stdout)?)
}

/// Repeats `attempt` until it succeeds; fails with its last error.
async fn eventually<T>(mut attempt: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    let end = std::time::Instant::now() + DEADLINE;
    loop {
        match attempt().await {
            Err(_) if std::time::Instant::now() < end => wait::rest(RETRY_INTERVAL).await,
            result => return result,
        }
    }
}

/// Waits until a program prints `text`; fails with its output if it ends or takes too long.
async fn await_start(process: &mut Process, text: &str) -> Result<()> {
    let has_started = eventually(async || {
        let has_started = process.printed().contains(text);
        ensure!(has_started || process.ended()?.is_some(), "still starting");
        Ok(has_started)
    });
    let has_started = has_started.await.unwrap_or(false);
    ensure!(has_started, "no {text:?} in:\n{}", process.printed());
    Ok(())
}

/// The leader according to member `via`. Uses `Status`, since the HTTP API may require a login.
async fn leader(cluster: &Cluster, via: u64) -> Result<u64> {
    let mut client = etcd_client::Client::connect([cluster.url(via)?], None).await?;
    let leader = client.status().await?.leader();
    ensure!(leader != 0, "member {via} has no leader");
    Ok(leader)
}

/// Kills the leader, waits for the next one and returns the id of the killed member.
async fn kill_leader(cluster: &mut Cluster) -> Result<u64> {
    let killed = eventually(async || leader(cluster, 1).await).await?;
    cluster.kill(killed)?;
    let next = eventually(async || {
        let next = leader(cluster, cluster.others(killed)[0]).await?;
        ensure!(next != killed, "no new leader");
        Ok(next)
    });
    println!(
        "killed member {killed}, the leader; member {} leads",
        next.await?
    );
    Ok(killed)
}
