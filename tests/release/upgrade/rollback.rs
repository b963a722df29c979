//! A rollback works while the release reads the data format.

use std::fs;

use anyhow::{Result, ensure};
use harness::load::LARGE_VALUE_BYTES;
use harness::{Cluster, Kind, Options, Server, cluster, wait};

use super::{RELEASED_FORMAT, old_server, wait_until_restart_is_safe};
use crate::format::reaches_base_format;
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
        }
    }
    cluster.converged(&cluster.ids(), DEADLINE)?;
    for id in cluster.ids() {
        cluster.kill(id)?;
        cluster.member_mut(id)?.set_program(Some(old.clone()));
        cluster.restart(id)?;
        for (revision, value) in &written {
            assert_eq!(read_at(cluster.member(id)?, *revision)?, *value);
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
    let mut written = Vec::new();
    let mut letters = 'a'..='z';
    for program in [None, Some(old_server()?), None] {
        // A stop flushes the state, and the next start flushes the log, which it has to replay after a kill.
        for (is_killed, letter) in [false, true].into_iter().zip(&mut letters) {
            let value = letter.to_string().repeat(LARGE_VALUE_BYTES);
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
            assert!(has_blob_files(cluster.member(1)?, "state")?);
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
fn release_opens_a_new_directory_of_its_format() -> Result<()> {
    let options = Options {
        config: format!("[storage]\ninitial_format = {RELEASED_FORMAT}"),
        ..Options::default()
    };
    let mut server = Server::start(Kind::Center, options)?;
    let revision = put(&server, "k", "v")?;
    reaches_base_format(&server.data())?;
    server.stop()?;
    server.set_program(Some(old_server()?));
    server.restart()?;
    assert_eq!(read_at(&server, revision)?, "v");
    Ok(())
}
