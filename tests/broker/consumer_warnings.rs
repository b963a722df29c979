//! The warnings about consumer groups, with real brokers. The controller's simulation has their many cases.

use anyhow::{Context, Result, bail, ensure};
use harness::wait;
use placement_client::StartAt;
use serde_json::{Value, json};
use tokio::time::{Duration, Instant};

use super::DEADLINE;
use super::subscriptions::{Rig, subscription};
use crate::center::access::{ask, basic, restrict};

impl Rig {
    fn doctor(&self) -> Result<String> {
        Ok(self.fleet.center.ctl().outcome("doctor")?.1)
    }

    fn show_consumers(&self, name: &str) -> Result<Value> {
        let shown = self.ctl(&format!("consumer show orders {name} -o json"))?;
        Ok(serde_json::from_str(&shown)?)
    }

    fn warning(&self, name: &str) -> Result<Value> {
        Ok(self.show_consumers(name)?["warning"].take())
    }

    fn metrics(&self) -> Result<String> {
        let url = format!("{}/metrics", self.fleet.center.http_url());
        Ok(ureq::get(url).call()?.body_mut().read_to_string()?)
    }
}

#[test]
fn hung_consumer_that_retention_passes_stays_stalled_and_has_both_warnings() -> Result<()> {
    Rig::run("--shards 1", async |rig| {
        rig.write(5)?;
        let options = subscription("hung").poll_limit(Duration::from_secs(2));
        let mut hung = rig.client.subscribe(options).await?;
        hung.poll().await?[0].commit(1).await?;
        rig.ctl("group settings orders retention=1s")?;
        let mut page = String::new();
        // The writes go on, so that there is lag.
        wait::until("both warnings", DEADLINE, || {
            rig.write(1).ok()?;
            page = rig.metrics().ok()?;
            let has = |name| page.contains(&format!(r#""hung",warning="{name}"}} 1"#));
            let shown = rig.show_consumers("hung").ok()?;
            let is_listed = shown["warnings"].as_array()?.contains(&"expired".into());
            (has("stalled") && has("expired") && shown["warning"] == "stalled" && is_listed)
                .then_some(())
        })
        .with_context(|| format!("{:?}", rig.show_consumers("hung")))?;
        ensure!(rig.doctor()?.contains("has deleted: hung of orders"));
        Ok(())
    })
}

#[test]
fn metrics_name_consumer_groups_only_to_those_who_may_read_them() -> Result<()> {
    Rig::run("--shards 1", async |rig| {
        rig.join().await?.poll().await?[0].commit(0).await?;
        let center = &rig.fleet.center;
        restrict(&center.ctl())?.run("cluster close tiny:main --force")?;
        for (login, names) in [
            (String::new(), false),
            (basic("ann"), false),
            (basic("root"), true),
        ] {
            let (_, page) = ask(center, &login, "GET /metrics", "")?;
            ensure!(page.contains("\nplacement_consumer_members{"), "{page}");
            assert_eq!(
                ["billing", "orders"].map(|name| page.contains(name)),
                [names; 2]
            );
        }
        Ok(())
    })
}

mod slow {
    use super::*;

    #[test]
    fn consumers_that_retention_has_passed_are_named() -> Result<()> {
        Rig::run("--shards 1", async |rig| {
            rig.write(5)?;
            let mut consumers = Vec::new();
            for (name, position, offset) in [
                ("billing", StartAt::Earliest, 1),
                ("strict", StartAt::Error, 1),
                ("prompt", StartAt::Error, 5),
            ] {
                let options = subscription(name).on_expired(position);
                let mut consumer = rig.client.subscribe(options).await?;
                consumer.poll().await?[0].commit(offset).await?;
                consumers.push(consumer);
            }
            wait::until("a sample", DEADLINE, || {
                rig.show("orders").ok()?["lag_history"]
                    .as_array()?
                    .last()?
                    .as_u64()
            })?;
            rig.ctl("group settings orders retention=1s")?;
            while consumers[0].poll().await?[0].offset() != Some(5) {
                wait::back_off().await;
            }
            let warnings = ["billing", "strict", "prompt"].map(|name| rig.warning(name).ok());
            let expected = ["skipped".into(), "expired".into(), Value::Null];
            assert_eq!(warnings, expected.map(Some));
            assert_eq!(rig.show("orders")?["expired_records"], 4);
            let findings = rig.doctor()?;
            let is_named = |name| findings.contains(&format!("{name} of orders"));
            assert_eq!(
                ["billing", "strict", "prompt"].map(is_named),
                [true, true, false],
                "{findings}"
            );
            let page = rig.metrics()?;
            for series in [
                r#""strict",warning="expired"} 1"#,
                r#""prompt",warning="none"} 0"#,
            ] {
                ensure!(page.contains(series), "{series}");
            }
            Ok(())
        })
    }

    /// The producer speeds up, so each sample finds more lag than the last.
    #[test]
    fn rising_lag_is_no_warning_but_a_missing_commit_is() -> Result<()> {
        Rig::run("--shards 1", async |rig| {
            let mut prompt = rig.client.subscribe(subscription("prompt")).await?;
            let mut poisoned = rig.client.subscribe(subscription("poisoned")).await?;
            let mut end = 0;
            for round in 1..=26 {
                rig.write(round)?;
                prompt.poll().await?[0].commit(end).await?;
                end += round as u64;
                poisoned.poll().await?;
                wait::rest(Duration::from_secs(3)).await;
                assert_eq!(rig.warning("prompt")?, Value::Null, "in round {round}");
            }
            assert_eq!(rig.warning("poisoned")?, "growing");
            assert_eq!(
                rig.show_consumers("poisoned")?["warnings"],
                json!(["growing", "stuck"])
            );
            for (name, is_stuck) in [("poisoned", true), ("prompt", false)] {
                let shown = rig.ctl(&format!("consumer show orders {name}"))?;
                assert_eq!(shown.contains("STUCK"), is_stuck, "{shown}");
            }
            let listed = rig.ctl("consumer list")?;
            let row = listed.lines().find(|line| line.contains("poisoned"));
            let cells = Vec::from_iter(row.unwrap_or_default().split_whitespace());
            ensure!(cells.ends_with(&["growing", "stuck"]), listed);
            ensure!(rig.doctor()?.contains("no commit: poisoned of orders"));
            Ok(())
        })
    }

    /// The lag falls between two bursts. The period of the job is the subject.
    #[test]
    fn consumer_that_falls_behind_a_periodic_job_is_growing() -> Result<()> {
        // A busy machine writes three records a second, and a burst must be far shorter than the period.
        const BURST: usize = 40;
        const PERIOD_SECONDS: u64 = 60;
        const SECONDS_PER_READ: u64 = 3;
        const LIMIT_SECONDS: u64 = 230;
        Rig::run("--shards 1", async |rig| {
            let mut slow = rig.client.subscribe(subscription("slow")).await?;
            wait::until("a sample before the first burst", DEADLINE, || {
                rig.show_consumers("slow").ok()?["lag_history"]
                    .as_array()?
                    .last()?
                    .as_u64()
            })?;
            let (began, mut bursts, mut quiet_second) = (Instant::now(), 0, 0);
            while let second @ ..LIMIT_SECONDS = began.elapsed().as_secs() {
                if second >= bursts * PERIOD_SECONDS {
                    rig.write(BURST)?;
                    bursts += 1;
                }
                slow.poll().await?[0]
                    .commit(second / SECONDS_PER_READ)
                    .await?;
                if rig.warning("slow")? != "growing" {
                    quiet_second = second;
                } else if second >= quiet_second + PERIOD_SECONDS / 2 {
                    slow.leave().await?;
                    let warnings = &rig.show_consumers("slow")?["warnings"];
                    ensure!(*warnings == json!(["abandoned"]), "{warnings}");
                    return Ok(());
                }
                wait::rest(Duration::from_secs(1)).await;
            }
            bail!("no lasting warning: {}", rig.show_consumers("slow")?)
        })
    }
}
