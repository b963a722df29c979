//! A center with logins admits no member without a secret.

use anyhow::{Result, ensure};
use harness::cluster::{Plan, TOKEN};
use harness::{Cluster, wait};

use super::{DEADLINE, logged_in, restrict};

const STRANGER: u64 = 4;

#[test]
fn stranger_cannot_join_and_the_members_take_a_token_one_at_a_time() -> Result<()> {
    let mut cluster = Cluster::start(Plan {
        token: "",
        ..Plan::default()
    })?;
    let ids = cluster.ids();
    let root = restrict(&cluster.ctl(&ids)?)?;
    cluster.begin_joining(STRANGER, 1)?;
    let refusal = wait::until("an answer", DEADLINE, || {
        let log = cluster.member(STRANGER).ok()?.everything_logged();
        (log.contains("needs a secret") || log.contains("joined")).then_some(log)
    })?;
    ensure!(
        refusal.contains("needs a secret"),
        "the stranger has joined: {refusal}"
    );
    cluster.kill(STRANGER)?;
    assert_eq!(
        root.run("member list --no-headers")?.lines().count(),
        ids.len()
    );
    let (code, findings) = root.outcome("doctor")?;
    ensure!(
        code != 0 && findings.contains("The first token"),
        "{findings}"
    );

    let file = cluster.member(1)?.dir().join("token");
    let config = format!("cluster_token_file = {file:?}");
    for lines in [
        format!("none\n{TOKEN}"),
        format!("{TOKEN}\nnone"),
        TOKEN.to_owned(),
    ] {
        std::fs::write(&file, lines)?;
        for &id in &ids {
            root.until_ok(&format!("member check {id}"))?;
            cluster.stop(id)?;
            cluster.member_mut(id)?.set_config(config.clone());
            cluster.restart(id)?;
            logged_in(&cluster.ctl(&[id])?, "root").until_ok("kv put color blue")?;
        }
    }
    let findings = root.outcome("doctor")?.1;
    ensure!(!findings.contains("The first token"), "{findings}");
    cluster.member_mut(STRANGER)?.set_config(config);
    cluster.restart(STRANGER).map(drop)
}
