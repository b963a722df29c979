//! A change of a topic that would lose data is refused, or made at a time at which it is safe.

use anyhow::{Result, ensure};
use harness::{Ctl, binary, wait};
use placement_client::cluster::{GroupChange, NewGroup, Policy, cluster};
use placement_client::{Code, Options};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::DEADLINE;
use super::tiny::Fleet;

fn group(ctl: &Ctl, name: &str) -> Result<Value> {
    Ok(serde_json::from_str(
        &ctl.run(&format!("group show {name} -o json"))?,
    )?)
}

fn is_refused(ctl: &Ctl, line: &str, remedy: &str) -> Result<()> {
    let (code, text) = ctl.outcome(line)?;
    ensure!(code == 1 && text.contains(remedy), "{line}: {code}: {text}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn setting_without_an_effect_is_refused_unless_the_program_reads_it() -> Result<()> {
    let data = TempDir::new_in(binary::scratch()?)?;
    let (fleet, _) = Fleet::start(data.path())?;
    let ctl = fleet.center.ctl();
    ctl.run("group settings orders retention=1h")?;
    for (setting, remedy) in [
        ("retention.ms=604800000", "retention=7d"),
        ("retension=7d", "did you mean retention?"),
        ("retention=10G", "write 10GiB"),
        ("compaction=true", "compaction=1d"),
        ("compaction.min_lag=60", "such as 90m"),
        ("compaction.min-lag=1h", "did you mean compaction.min_lag?"),
        ("min_isr=2", "--min-isr"),
    ] {
        is_refused(&ctl, &format!("group settings orders {setting}"), remedy)?;
        is_refused(
            &ctl,
            &format!("group create new --shards 1 --setting {setting}"),
            remedy,
        )?;
    }
    let (client, name) = (
        Options::new([fleet.center.url()]).client()?,
        cluster("tiny", "main"),
    );
    let change = GroupChange::new("orders").setting("retention.ms", "1");
    let refused = client.update_group(&name, change.clone()).await;
    assert_eq!(refused.unwrap_err().code(), Some(Code::InvalidArgument));
    let new = NewGroup::new("new", 1).setting("retention.ms", "1");
    ensure!(client.create_groups(&name, [new]).await?[0].is_err());
    let again = NewGroup::new("orders", 1).setting("retention.ms", "1");
    let refused = client.create_groups(&name, [again]).await?.remove(0);
    assert_eq!(refused.unwrap_err().code(), Some(Code::AlreadyExists));
    assert_eq!(
        group(&ctl, "orders")?["settings"],
        json!({ "retention": "1h" })
    );

    is_refused(
        &ctl,
        "broker config placement.own_setting=retention.ms",
        "placement.own_settings",
    )?;
    ctl.run("broker config placement.own_settings=segment.ms,retention.ms")?;
    client.update_group(&name, change).await?;
    let output = ctl.output("group settings orders segment.ms=1")?;
    ensure!(
        output.status.success() && output.stderr.is_empty(),
        "{output:?}"
    );
    ensure!(!ctl.run("cluster health")?.contains("retention.ms"));

    ctl.run("broker config --remove placement.own_settings")?;
    ensure!(ctl.run("cluster health --check")?.contains("retention.ms"));
    ctl.run("group settings orders retention.ms=1 owner=ann")?;
    is_refused(
        &ctl,
        "group settings orders retention.ms=2",
        "placement.own_settings",
    )
}

mod slow {
    use super::*;

    #[test]
    fn compacted_topic_grows_only_with_a_flag() -> Result<()> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let (fleet, _) = Fleet::start(data.path())?;
        let ctl = fleet.center.ctl();
        ctl.run("group update orders --shards 5")?;
        ctl.run("group settings orders compaction=1d")?;
        is_refused(&ctl, "group update orders --shards 6 --yes", "--remap-keys")?;
        is_refused(
            &ctl,
            "group update orders --shards 6",
            "correct the request",
        )?;
        ctl.run("group update orders --shards 5 --priority 1")?;
        ctl.run("group update orders --shards 6 --remap-keys")?;
        assert_eq!(group(&ctl, "orders")?["shards"], 6);
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn min_isr_rises_to_a_majority_once_the_added_replicas_are_in_sync() -> Result<()> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let (mut fleet, _) = Fleet::start(data.path())?;
        let ctl = fleet.center.ctl();
        let min_isr = |name| anyhow::Ok(group(&ctl, name)?["policy"]["min_isr"].clone());
        ctl.run("group create rest grpc named withdrawn pair --shards 2 --replicas 1")?;
        ctl.run("cluster pause-moves")?;
        for flags in [
            "rest --replicas 3",
            "rest --priority 1",
            "named --replicas 3 --min-isr 1",
            "withdrawn --replicas 3",
            "withdrawn --min-isr 1",
            "pair --replicas 2",
        ] {
            ctl.run(&format!("group update {flags}"))?;
        }
        let policy = Policy {
            replicas: 3,
            ..Policy::default()
        };
        let client = Options::new([fleet.center.url()]).client()?;
        let change = GroupChange::new("grpc").policy(policy);
        client
            .update_group(&cluster("tiny", "main"), change)
            .await?;
        fleet.center.kill()?;
        fleet.center.restart()?;
        // A higher min ISR would stop writes now.
        assert_eq!([min_isr("rest")?, min_isr("grpc")?], [1, 1]);

        ctl.until_ok("cluster resume-moves")?;
        ctl.retry("cluster health --check", DEADLINE)?;
        for name in ["rest", "grpc"] {
            wait::until("the min ISR", DEADLINE, || {
                (min_isr(name).ok()? == 2).then_some(())
            })?;
            assert_eq!(group(&ctl, name)?["settings"], Value::Null);
        }
        assert_eq!(
            [min_isr("named")?, min_isr("withdrawn")?, min_isr("pair")?],
            [1, 1, 1]
        );
        ctl.run("group update pair --replicas 4 --wait")?;
        assert_eq!(min_isr("pair")?, 3);
        let (code, text) = ctl.outcome("group update rest --replicas 2")?;
        ensure!(code == 0 && text.contains("rest --min-isr 1"), "{text}");
        Ok(())
    }
}
