//! What the audit log has about keys, and who can read it.

use std::fs;
use std::os::unix::fs::MetadataExt;

use anyhow::{Result, ensure};
use harness::{Cluster, Server, wait};
use placement_client::Options;
use serde_json::Value;

use super::{DEADLINE, PASSWORD, ask, basic, restrict};

/// The audit log, once it has all that came before this call.
fn audit_log(server: &Server) -> Result<String> {
    ask(
        server,
        &basic("root"),
        "POST /v1/roles",
        r#"{"name":"last"}"#,
    )?;
    let read = || fs::read_to_string(server.dir().join("log/audit.log")).ok();
    wait::until("the last line", DEADLINE, || {
        read().filter(|log| log.contains("last"))
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_by_people_and_denied_writes_are_logged_without_values() -> Result<()> {
    const DENIALS: usize = 1_000;
    let server = Server::center()?;
    restrict(&server.ctl())?.run("kv put by/ctl confidential")?;
    ask(
        &server,
        &basic("root"),
        "PUT /v1/kv/by/rest",
        "confidential",
    )?;
    ask(&server, &basic("root"), "DELETE /v1/kv?prefix=wiped/", "")?;
    let client = |user| Options::new([server.url()]).user(user, PASSWORD).client();
    client("root")?.put("by/program", "confidential").await?;
    let ann = client("ann")?;
    for _ in 0..DENIALS {
        ensure!(ann.put("by/ann", "confidential").await.is_err());
    }
    let log = audit_log(&server)?;
    for key in ["by/ctl", "by/rest", "wiped/"] {
        let line = log.lines().find(|line| line.contains(key));
        ensure!(
            line.is_some_and(|line| line.contains("root") && line.ends_with("done")),
            "{key}: {log}"
        );
    }
    ensure!(
        !log.contains("confidential") && !log.contains("by/program"),
        "{log}"
    );
    ensure!(
        (1..DENIALS / 2).contains(&log.matches("by/ann").count()),
        "{log}"
    );
    Ok(())
}

#[test]
fn other_users_cannot_read_the_logs() -> Result<()> {
    let server = Server::center()?;
    audit_log(&server)?;
    for file in ["audit.log", "server.log"] {
        let mode = fs::metadata(server.dir().join("log").join(file))?.mode();
        ensure!(mode.is_multiple_of(8), "{file} has the mode {mode:o}");
    }
    Ok(())
}

/// Sends a request that names `doubtful` to a leader without a quorum, and checks its entry.
fn expect_unknown_outcome(line: &str, body: &str) -> Result<()> {
    let mut cluster = Cluster::three()?;
    let leader = cluster.leader(DEADLINE)?;
    ask(cluster.member(leader)?, "", "PUT /v1/kv/first", "")?;
    for id in cluster.others(leader) {
        cluster.pause(id)?;
    }
    let failure = ask(cluster.member(leader)?, "", line, body)?;
    for id in cluster.others(leader) {
        cluster.resume(id)?;
    }
    let entry = wait::until("the entry", DEADLINE, || {
        let page: Value = cluster.get_json(leader, "/v1/audit").ok()?;
        let mut entries = page["entries"].as_array()?.iter();
        entries
            .find(|entry| entry.to_string().contains("doubtful"))
            .cloned()
    })?;
    ensure!(
        entry["unknown"] == true && entry["done"] == false,
        "{entry} after {failure:?}"
    );
    Ok(())
}

mod slow {
    use super::*;

    #[test]
    fn change_that_times_out_is_not_shown_as_refused() -> Result<()> {
        expect_unknown_outcome("POST /v1/roles", r#"{"name":"doubtful"}"#)?;
        expect_unknown_outcome("PUT /v1/kv/doubtful", "")
    }
}
