//! A center with logins admits no member without a secret.

use anyhow::{Result, ensure};
use harness::cluster::{Plan, TOKEN};
use harness::{Cluster, wait};

use super::{DEADLINE, logged_in, restrict};

const JOINER: u64 = 4;

mod slow {
    use super::*;

    #[test]
    fn join_needs_a_token_which_the_members_take_one_at_a_time() -> Result<()> {
        let mut cluster = Cluster::start(Plan {
            token: "",
            ..Plan::default()
        })?;
        let ids = cluster.ids();
        let root = restrict(&cluster.ctl(&ids)?)?;
        cluster.begin_joining(JOINER, 1)?;
        let has_joined = || {
            root.run("member list --no-headers")
                .is_ok_and(|list| list.lines().count() > ids.len())
        };
        wait::until("an answer", DEADLINE, || {
            let log = cluster.member(JOINER).ok()?.everything_logged();
            (log.contains("needs a secret") || has_joined()).then_some(())
        })?;
        cluster.kill(JOINER)?;
        let members = root.run("member list --no-headers")?;
        ensure!(
            members.lines().count() == ids.len(),
            "it has joined without a token: {members}"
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
        cluster.member_mut(JOINER)?.set_config(config);
        cluster.restart(JOINER).map(drop)
    }
}
