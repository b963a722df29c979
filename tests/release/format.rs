//! A new cluster takes the newest data format. In any other, it rises with the first record that needs it.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use storage::FORMAT_MAX;

use anyhow::{Context, Result, ensure};
use harness::cluster::Plan;
use harness::process::Process;
use harness::{Cluster, Server, binary, wait};
use serde_json::{Value, json};

use crate::pinned::{DEADLINE, run};
use crate::requests::{http, put, read_at};

/// The time in which an idle server acts on a cause to raise the format.
pub const RAISE_TIME: Duration = Duration::from_secs(1);
/// The time in which a server repeats an attempt that was refused.
pub const RETRY_TIME: Duration = Duration::from_secs(8);

/// The number in the FORMAT file, which is all that an older release looks at.
pub fn directory_format(data: &Path) -> Result<u8> {
    let text = fs::read_to_string(data.join("FORMAT"))?;
    let number = text.strip_prefix("placement-center data format ");
    Ok(number.context("the line of FORMAT")?.trim_end().parse()?)
}

/// Checks that a directory has `format` throughout `time`.
pub fn keeps_format(data: &Path, format: u8, time: Duration) -> Result<()> {
    let changed = wait::until("another format", time, || {
        Some(directory_format(data).ok()).filter(|now| *now != Some(format))
    });
    ensure!(changed.is_err(), "the format has changed from {format}");
    Ok(())
}

pub fn raise(server: &Server, format: u8) -> Result<Value> {
    http(
        server,
        "PUT",
        "/v1/data-format",
        json!({ "format": format }),
    )
}

fn formats(cluster: &Cluster) -> Result<Vec<u8>> {
    let format = |id| directory_format(&cluster.member(id)?.data());
    cluster.ids().into_iter().map(format).collect()
}

fn refusal(result: Result<Value>) -> String {
    result.expect_err("it is refused").to_string()
}

pub fn three_in_format_1() -> Result<Cluster> {
    Cluster::start(Plan {
        config: "[storage]\ninitial_format = 1".to_owned(),
        ..Plan::default()
    })
}

fn ensure_silent_on_formats(cluster: &Cluster) -> Result<()> {
    for id in cluster.ids() {
        let logged = cluster.member(id)?.everything_logged();
        ensure!(!logged.contains("format"), "{logged}");
    }
    Ok(())
}

fn wait_until_settled(cluster: &Cluster) -> Result<()> {
    for id in cluster.ids() {
        let mark = cluster.member(id)?.data().join("NEW");
        wait::until("a settled format", DEADLINE, || {
            (!mark.exists()).then_some(())
        })?;
    }
    Ok(())
}

#[test]
fn new_cluster_silently_takes_the_newest_format() -> Result<()> {
    let cluster = Cluster::three()?;
    wait_until_settled(&cluster)?;
    assert_eq!(formats(&cluster)?, [FORMAT_MAX; 3]);
    ensure_silent_on_formats(&cluster)?;
    assert_eq!(raise(cluster.member(1)?, 2)?["format"], FORMAT_MAX);
    Ok(())
}

#[test]
fn lowest_initial_format_applies_and_only_once() -> Result<()> {
    let mut cluster = Cluster::start(Plan {
        size: 2,
        config: "[storage]\ninitial_format = {id}".to_owned(),
        ..Plan::default()
    })?;
    wait_until_settled(&cluster)?;
    cluster.join(3, 1)?;
    wait_until_settled(&cluster)?;
    // The others ask for later formats.
    cluster.remove(1, 2, DEADLINE)?;
    cluster.stop(2)?;
    cluster.restart(2)?;
    keeps_format(&cluster.member(2)?.data(), 1, RAISE_TIME)
}

#[test]
fn format_is_raised_on_all_members_or_on_none() -> Result<()> {
    let mut cluster = three_in_format_1()?;
    let leader = cluster.leader(DEADLINE)?;
    let [follower, absent] = cluster.others(leader)[..] else {
        anyhow::bail!("expected three members");
    };
    let revision = put(cluster.member(leader)?, "k", "before")?;
    cluster.kill(absent)?;
    let text = refusal(raise(cluster.member(follower)?, 2));
    ensure!(text.starts_with(&format!("member {absent} ")), "{text}");
    assert_eq!(formats(&cluster)?, [1, 1, 1]);

    cluster.restart(absent)?;
    let server = cluster.member(follower)?;
    wait::until("all members to respond", DEADLINE, || {
        match raise(server, 2) {
            Err(error) if error.to_string().starts_with("member ") => None,
            outcome => Some(outcome),
        }
    })??;
    cluster.converged(&cluster.ids(), DEADLINE)?;
    assert_eq!(formats(&cluster)?, [2, 2, 2]);
    let shown = run(server
        .ctl()
        .command("")?
        .args(["--http-endpoint", &server.http_endpoint()])
        .args(["-o", "json", "data-format", "show"]))?;
    let shown: Value = serde_json::from_slice(&shown)?;
    assert_eq!(shown["members"][2]["format"], 2);
    ensure!(refusal(raise(server, 1)).contains("cannot be lowered"));
    ensure!(refusal(raise(server, 99)).contains("no data format 99"));

    // Once raised, the format needs no member's consent.
    cluster.kill(absent)?;
    raise(cluster.member(follower)?, 2)?;
    cluster.restart(absent)?;
    assert_eq!(read_at(cluster.member(absent)?, revision)?, "before");
    Ok(())
}

/// One member that truncates its log soon.
pub fn short_log() -> Plan {
    Plan {
        size: 1,
        config: "[raft]\nlog_retention_entries = 1\n[storage]\nwrite_buffer_mib = 1".to_owned(),
        ..Plan::default()
    }
}

/// Lets member 1 take the newest format, and writes until only a snapshot can tell a new member.
pub fn raise_and_truncate(cluster: &Cluster) -> Result<()> {
    wait_until_settled(cluster)?;
    let raised_at = cluster.raft_status(1)?.applied;
    let value = "v".repeat(100_000);
    wait::until("log truncation", DEADLINE, || {
        put(cluster.member(1).ok()?, "k", &value).ok()?;
        (cluster.raft_status(1).ok()?.first > raised_at).then_some(())
    })
}

#[test]
fn snapshot_raises_the_format_of_a_new_member() -> Result<()> {
    let mut cluster = Cluster::start(short_log())?;
    raise_and_truncate(&cluster)?;
    cluster.join(2, 1)?;
    assert_eq!(formats(&cluster)?, [FORMAT_MAX; 2]);
    ensure_silent_on_formats(&cluster)?;
    Ok(())
}

#[test]
fn backups_and_restored_directories_have_the_format_of_the_state() -> Result<()> {
    let server = Server::in_format_1()?;
    put(&server, "k", "v")?;
    for format in [1, 2, 3] {
        raise(&server, format)?;
        let (file, data) = (format!("{format}.snap"), format!("restored{format}"));
        run(server.ctl().command("")?.args(["snapshot", "save", &file]))?;
        let backup = fs::read(server.dir().join(&file))?;
        // The header's version, and that of the first chunk, which members check when they receive a snapshot.
        assert_eq!((backup[16], backup[57]), (format, format));
        let restore = "--node-id 1 --cluster-name restored --nodes 1=127.0.0.1:1";
        run(server
            .ctl()
            .command("")?
            .args(["snapshot", "restore", &file, "--data-path", &data])
            .args(restore.split(' ')))?;
        assert_eq!(directory_format(&server.dir().join(data))?, format);
    }
    Ok(())
}

#[test]
fn lowered_format_file_is_corrected_at_the_next_start() -> Result<()> {
    let mut server = Server::in_format_1()?;
    raise(&server, 2)?;
    server.stop()?;
    let file = server.data().join("FORMAT");
    fs::write(file, "placement-center data format 1\n")?;
    server.restart()?;
    assert_eq!(directory_format(&server.data())?, 2);
    Ok(())
}

#[test]
fn slow_stop_from_before_the_start_of_a_member_raises_no_format() -> Result<()> {
    let mut cluster = three_in_format_1()?;
    let leader = cluster.leader(DEADLINE)?;
    let absent = cluster.others(leader)[0];
    let server = cluster.member(leader)?;
    let directory = server.dir().to_owned();
    let script = "[ $PLACEMENT_NUMBER != 0 ] || trap 'sleep 6; touch slow; sleep 600' TERM
        touch runs-$PLACEMENT_NUMBER-on-$PLACEMENT_NODE; sleep 600 & wait";
    let configuration = format!(
        "center = [{:?}]\ncluster = 'worker:main'\ntiming.stop_ms = 600000\n\
         program = {{ command = ['sh', '-c', {script:?}], per_shard = true }}",
        server.endpoint()
    );
    fs::write(directory.join("placement-agent.toml"), configuration)?;
    let start_agent = |id: u32| {
        let mut command = Command::new(binary::placement_agent()?);
        command.args([format!("--node={id}"), format!("--data=agent{id}")]);
        command.current_dir(&directory);
        Process::spawn("agent", command, &directory.join(format!("agent{id}.out")))
    };
    let ctl = server.ctl();
    let administer = |line: &str| ctl.retry(line, DEADLINE);
    let wait_for_file =
        |name: &str| wait::until(name, DEADLINE, || directory.join(name).metadata().ok());
    let _old_owner = start_agent(1)?;
    administer("group create jobs --shards 2 --mode assignment")?;
    administer("cluster balance manual")?;
    wait_for_file("runs-0-on-1")?;
    let _new_owner = start_agent(2)?;
    wait::until("broker 2", DEADLINE, || {
        let broker = cluster
            .get_json(leader, "/v1/clusters/worker:main/nodes/2")
            .ok()?;
        (broker["state"] == "serving").then_some(())
    })?;
    cluster.kill(absent)?;
    administer("shard transfer jobs/0 --to 2")?;
    administer("shard transfer jobs/1 --to 2")?;
    wait_for_file("slow")?;

    cluster.restart(absent)?;
    keeps_format(&cluster.member(leader)?.data(), 1, RETRY_TIME)?;
    raise(cluster.member(leader)?, 2)?;
    wait_for_file("runs-1-on-2").map(drop)
}
