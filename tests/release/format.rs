//! A new cluster takes the newest data format, and any other at least the one that every member of this version reads.

use std::fs;
use std::path::Path;
use storage::{FORMAT_BASE, FORMAT_MAX};

use anyhow::{Context, Result, ensure};
use harness::cluster::Plan;
use harness::{Cluster, Server, wait};
use serde_json::{Value, json};

use crate::pinned::{DEADLINE, run};
use crate::requests::{http, put};

/// The number in the FORMAT file, which is all that an older release looks at.
pub fn directory_format(data: &Path) -> Result<u8> {
    let text = fs::read_to_string(data.join("FORMAT"))?;
    let number = text.strip_prefix("placement-center data format ");
    Ok(number.context("the line of FORMAT")?.trim_end().parse()?)
}

/// Waits until a directory has the format that every cluster takes.
pub fn reaches_base_format(data: &Path) -> Result<()> {
    wait::until("the data format", DEADLINE, || {
        (directory_format(data).ok()? == FORMAT_BASE).then_some(())
    })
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
fn settings_for_a_lower_format_only_cause_a_warning() -> Result<()> {
    let cluster = Cluster::start(Plan {
        config: "[storage]\ninitial_format = {id}\nlarge_values_raise_format = false\n\
                 [placement]\nauto_raise_format = false"
            .to_owned(),
        ..Plan::default()
    })?;
    wait_until_settled(&cluster)?;
    assert_eq!(formats(&cluster)?, [FORMAT_BASE; 3]);
    let logged = cluster.member(1)?.everything_logged();
    for key in ["initial_format", "large_values_raise_format"] {
        let warning = format!("storage.{key}: it has no effect");
        ensure!(logged.contains(&warning), "{logged}");
    }
    Ok(())
}

#[test]
fn format_is_shown_and_neither_lowered_nor_raised_too_far() -> Result<()> {
    let server = Server::center()?;
    raise(&server, FORMAT_MAX)?;
    let shown: Value = server.ctl().run("data-format show -o json")?.parse()?;
    assert_eq!(shown["members"][0]["format"], FORMAT_MAX);
    ensure!(refusal(raise(&server, 1)).contains("cannot be lowered"));
    ensure!(refusal(raise(&server, 99)).contains("no data format 99"));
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

mod slow {
    use super::*;

    #[test]
    fn backup_and_restored_directory_have_the_format_of_the_state() -> Result<()> {
        let server = Server::center()?;
        raise(&server, FORMAT_MAX)?;
        run(server
            .ctl()
            .command("")?
            .args(["snapshot", "save", "a.snap"]))?;
        let backup = fs::read(server.dir().join("a.snap"))?;
        // The header's version, and that of the first chunk, which members check when they receive a snapshot.
        assert_eq!((backup[16], backup[57]), (FORMAT_MAX, FORMAT_MAX));
        let restore = "snapshot restore a.snap --data-path restored --node-id 1 --cluster-name restored \
                   --nodes 1=127.0.0.1:1";
        run(server.ctl().command("")?.args(restore.split(' ')))?;
        assert_eq!(
            directory_format(&server.dir().join("restored"))?,
            FORMAT_MAX
        );
        Ok(())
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
    fn lowered_format_file_is_corrected_at_the_next_start() -> Result<()> {
        let mut server = Server::center()?;
        raise(&server, FORMAT_MAX)?;
        server.stop()?;
        let file = server.data().join("FORMAT");
        fs::write(file, "placement-center data format 1\n")?;
        server.restart()?;
        assert_eq!(directory_format(&server.data())?, FORMAT_MAX);
        Ok(())
    }
}
