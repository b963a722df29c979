//! What measuring costs the agent: the CPU time of two agents with the same number of shards, of which one measures.
//! They run side by side, and each shard is a shell with one child.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use harness::process::Process;
use harness::usage::Usage;
use harness::{Server, binary, wait};
use serde_json::{Value, json};

const SHARDS: u32 = 300;
const ROUNDS: u32 = 3;
const ROUND_TIME: Duration = Duration::from_secs(30);
const START_TIME: Duration = Duration::from_secs(120);

fn get(url: &str) -> Option<Value> {
    ureq::get(url).call().ok()?.body_mut().read_json().ok()
}

fn main() -> Result<()> {
    let center = Server::center()?;
    let directory = tempfile::tempdir_in(binary::scratch()?)?;
    let url = |measures: bool, path: &str| {
        format!(
            "{}/v1/clusters/measures:{measures}/{path}",
            center.http_url()
        )
    };
    let start = |measures: bool| -> Result<Process> {
        let mut command = Command::new(binary::placement_agent()?);
        command
            .env("TMPDIR", directory.path())
            .args([
                format!("--center={}", center.endpoint()),
                format!("--cluster=measures:{measures}"),
                format!("--measure-load={measures}"),
            ])
            .args(["--", "sh", "-c", "sleep 1800; true"]);
        let agent = Process::spawn(
            "agent",
            command,
            &directory.path().join(measures.to_string()),
        )?;
        let group = json!({"name": "jobs", "shards": SHARDS, "mode": "assignment"});
        wait::until("a group", START_TIME, || {
            ureq::post(url(measures, "groups")).send_json(&group).ok()
        })?;
        wait::until("its processes", START_TIME, || {
            get(&url(measures, "health"))
                .filter(|health| health["writable"] == SHARDS && health["starting"] == 0)
        })?;
        Ok(agent)
    };
    let plain = start(false)?;
    let measuring = start(true)?;
    let times = || anyhow::Ok([Usage::of(plain.pid())?.cpu, Usage::of(measuring.pid())?.cpu]);
    println!("| Round | Agent, % of a core | With measuring | Difference |\n|--:|--:|--:|--:|");
    for round in 1..=ROUNDS {
        let before = times()?;
        let started = Instant::now();
        std::thread::sleep(ROUND_TIME);
        let after = times()?;
        let [without, with] = [0, 1].map(|agent| {
            100.0 * (after[agent] - before[agent]).div_duration_f64(started.elapsed())
        });
        println!(
            "| {round} | {without:.2} | {with:.2} | {:.2} |",
            with - without
        );
    }
    let load = get(&url(true, "load")).unwrap_or_default();
    ensure!(
        load["nodes"][0]["reports"] == "fresh",
        "nothing was measured: {load}"
    );
    Ok(())
}
