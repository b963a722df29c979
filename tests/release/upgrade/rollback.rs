//! A rollback works while the release reads the data format, and is refused by name afterwards.

use std::fs;

use anyhow::{Result, ensure};
use harness::load::LARGE_VALUE_BYTES;
use harness::{Cluster, Server, cluster, wait};
use serde_json::json;

use super::{old_server, old_server_reads_format_2, wait_until_restart_is_safe};
use crate::format::{RAISE_TIME, RETRY_TIME, keeps_format, raise, raise_and_truncate, short_log};
use crate::pinned::DEADLINE;
use crate::requests::{put, read_at};

#[test]
#[ignore = "needs a released server: make upgrade-test"]
fn all_members_roll_back_while_the_release_reads_the_format() -> Result<()> {
    let old = old_server()?;
    let mut cluster = Cluster::start(cluster::Plan {
        program: Some(old.clone()),
        ..cluster::Plan::default()
    })?;
    let reads_format_2 = old_server_reads_format_2()?;
    let mut written = Vec::new();
    for program in [None, Some(old.clone()), None] {
        for id in cluster.ids() {
            wait_until_restart_is_safe(&cluster, id)?;
            cluster.stop(id)?;
            cluster.member_mut(id)?.set_program(program.clone());
            cluster.restart(id)?;
            let server = cluster.member(id)?;
            let value = written.len().to_string();
            let revision = wait::until("a write", DEADLINE, || put(server, "k", &value).ok())?;
            written.push((revision, value));
            if program.is_none() && id < 3 && !reads_format_2 {
                let refusal = raise(server, 2).expect_err("an old member remains");
                ensure!(refusal.to_string().starts_with("member "), "{refusal}");
            }
        }
    }
    wait::until("the raise", DEADLINE, || {
        raise(cluster.member(1).ok()?, 2).ok()
    })?;
    cluster.converged(&cluster.ids(), DEADLINE)?;
    for id in cluster.ids() {
        cluster.kill(id)?;
        cluster.member_mut(id)?.set_program(Some(old.clone()));
        if !reads_format_2 {
            let refusal = format!("{:#}", cluster.restart(id).expect_err("it is too old"));
            ensure!(
                refusal.contains("has format 2, this ") && refusal.contains(" reads format 1"),
                "{refusal}"
            );
            cluster.member_mut(id)?.set_program(None);
        }
        cluster.restart(id)?;
        for (revision, value) in &written {
            assert_eq!(read_at(cluster.member(id)?, *revision)?, *value);
        }
    }
    Ok(())
}

#[test]
#[ignore = "needs a released server: make upgrade-test"]
fn format_1_member_that_cannot_read_the_snapshot_stays_a_learner() -> Result<()> {
    let mut cluster = Cluster::start(short_log())?;
    raise_and_truncate(&cluster)?;
    cluster.set_program(Some(old_server()?));
    cluster.begin_joining(2, 1)?;
    // Longer than a learner must keep up to be promoted.
    wait::until("five refused snapshots", DEADLINE, || {
        let logged = cluster.member(1).ok()?.everything_logged();
        (logged
            .matches(&format!("it has version {}", storage::FORMAT_MAX))
            .count()
            >= 5)
            .then_some(())
    })?;
    assert_eq!(cluster.get_json(1, "/v1/status")?["learners"], json!([2]));
    put(cluster.member(1)?, "k", "still writable")?;
    cluster.member_mut(2)?.set_program(None);
    cluster.restart(2).map(drop)
}

#[test]
#[ignore = "needs a released server: make upgrade-test"]
fn format_1_members_that_were_killed_after_a_large_value_roll_back() -> Result<()> {
    let value = "v".repeat(LARGE_VALUE_BYTES);
    for size in [1, 3] {
        let mut cluster = Cluster::start(cluster::Plan {
            size,
            program: Some(old_server()?),
            ..cluster::Plan::default()
        })?;
        let revision = put(cluster.member(1)?, "k", &value)?;
        for program in [None, Some(old_server()?)] {
            for id in cluster.ids() {
                cluster.kill(id)?;
                cluster.member_mut(id)?.set_program(program.clone());
            }
            for id in cluster.ids() {
                cluster.respawn(id)?;
            }
            cluster.ready(1)?;
            ensure!(read_at(cluster.member(1)?, revision)? == value);
            keeps_format(&cluster.member(1)?.data(), 1, RETRY_TIME)?;
        }
    }
    Ok(())
}

fn has_blob_files(server: &Server, database: &str) -> Result<bool> {
    let mut files = fs::read_dir(server.data().join(database))?.flatten();
    Ok(files.any(|file| file.path().extension().is_some_and(|kind| kind == "blob")))
}

#[test]
#[ignore = "needs a released server: make upgrade-test"]
fn release_reads_the_blob_files_of_this_build() -> Result<()> {
    let mut cluster = Cluster::start(cluster::Plan {
        size: 1,
        program: Some(old_server()?),
        ..cluster::Plan::default()
    })?;
    // In format 1, only the log has blob files, and a large value would raise the format.
    let is_format_2 = old_server_reads_format_2()?;
    let value_bytes = LARGE_VALUE_BYTES - usize::from(!is_format_2);
    if is_format_2 {
        raise(cluster.member(1)?, 2)?;
    }
    let mut written = Vec::new();
    let mut letters = 'a'..='z';
    for program in [None, Some(old_server()?), None] {
        // A stop flushes the state, and the next start flushes the log, which it has to replay after a kill.
        for (is_killed, letter) in [false, true].into_iter().zip(&mut letters) {
            let value = letter.to_string().repeat(value_bytes);
            written.push((put(cluster.member(1)?, "k", &value)?, value));
            if is_killed {
                cluster.kill(1)?
            } else {
                cluster.stop(1).map(drop)?
            }
            cluster.restart(1)?;
        }
        if program.is_some() {
            assert!(has_blob_files(cluster.member(1)?, "raft")?);
            assert_eq!(has_blob_files(cluster.member(1)?, "state")?, is_format_2);
        }
        cluster.kill(1)?;
        cluster.member_mut(1)?.set_program(program);
        cluster.restart(1)?;
        for (revision, value) in &written {
            ensure!(
                read_at(cluster.member(1)?, *revision)? == *value,
                "at {revision}"
            );
        }
    }
    Ok(())
}

#[test]
#[ignore = "needs a released server: make upgrade-test"]
fn release_opens_a_new_directory_with_an_initial_format() -> Result<()> {
    let mut server = Server::in_format_1()?;
    let revision = put(&server, "k", "v")?;
    keeps_format(&server.data(), 1, RAISE_TIME)?;
    server.stop()?;
    server.set_program(Some(old_server()?));
    server.restart()?;
    assert_eq!(read_at(&server, revision)?, "v");
    Ok(())
}
