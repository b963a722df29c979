//! The data format of directories and backups rises with the first record that needs it, and no sooner.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use harness::cluster::Plan;
use harness::{Cluster, Server, wait};
use serde_json::{Value, json};

use crate::pinned::{DEADLINE, run};
use crate::requests::{ctl, http, put, read_at};

/// The number in the FORMAT file, which is all that an older release looks at.
pub fn directory_format(data: &Path) -> Result<u8> {
    let text = fs::read_to_string(data.join("FORMAT"))?;
    let number = text.strip_prefix("placement-center data format ");
    Ok(number.context("the line of FORMAT")?.trim_end().parse()?)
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

#[test]
fn format_is_raised_on_all_members_or_on_none() -> Result<()> {
    let mut cluster = Cluster::three()?;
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
    wait::until("the raise", DEADLINE, || raise(server, 2).ok())?;
    cluster.converged(&cluster.ids(), DEADLINE)?;
    assert_eq!(formats(&cluster)?, [2, 2, 2]);
    let shown = run(ctl(server)?
        .args(["--http-endpoint", &server.http_endpoint()])
        .args(["-o", "json", "data-format", "show"]))?;
    let shown: Value = serde_json::from_slice(&shown)?;
    assert_eq!(shown["members"][2]["format"], 2);
    ensure!(refusal(raise(server, 1)).contains("cannot be lowered"));
    ensure!(refusal(raise(server, 3)).contains("no data format 3"));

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

/// Raises the format of member 1, and writes until only a snapshot can tell a new member.
pub fn raise_and_truncate(cluster: &Cluster) -> Result<()> {
    raise(cluster.member(1)?, 2)?;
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
    assert_eq!(formats(&cluster)?, [2, 2]);
    Ok(())
}

#[test]
fn backups_and_restored_directories_have_the_format_of_the_state() -> Result<()> {
    let server = Server::center()?;
    put(&server, "k", "v")?;
    for format in [1, 2] {
        raise(&server, format)?;
        let (file, data) = (format!("{format}.snap"), format!("restored{format}"));
        run(ctl(&server)?.args(["snapshot", "save", &file]))?;
        let backup = fs::read(server.dir().join(&file))?;
        // The header's version, and that of the first chunk, which members check when they receive a snapshot.
        assert_eq!((backup[16], backup[57]), (format, format));
        let restore = "--node-id 1 --cluster-name restored --nodes 1=127.0.0.1:1";
        run(ctl(&server)?
            .args(["snapshot", "restore", &file, "--data-path", &data])
            .args(restore.split(' ')))?;
        assert_eq!(directory_format(&server.dir().join(data))?, format);
    }
    Ok(())
}

#[test]
fn lowered_format_file_is_corrected_at_the_next_start() -> Result<()> {
    let mut server = Server::center()?;
    raise(&server, 2)?;
    server.stop()?;
    let file = server.data().join("FORMAT");
    fs::write(file, "placement-center data format 1\n")?;
    server.restart()?;
    assert_eq!(directory_format(&server.data())?, 2);
    Ok(())
}
