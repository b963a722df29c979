//! The warnings about consumer groups, with real brokers. The scheduler's simulation has their many cases.

use anyhow::{Result, ensure};
use harness::wait;
use placement_client::StartAt;
use serde_json::Value;
use tokio::time::Duration;

use super::DEADLINE;
use super::subscriptions::{Rig, subscription};

impl Rig {
    fn doctor(&self) -> Result<String> {
        Ok(self.fleet.center.ctl().outcome("doctor")?.1)
    }

    fn warning(&self, name: &str) -> Result<Value> {
        let shown = self.ctl(&format!("consumer show orders {name} -o json"))?;
        Ok(serde_json::from_str::<Value>(&shown)?["warning"].take())
    }
}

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
        let metrics = format!("{}/metrics", rig.fleet.center.http_url());
        let page = ureq::get(metrics).call()?.body_mut().read_to_string()?;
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
            rig.write(3 * round)?;
            prompt.poll().await?[0].commit(end).await?;
            end += 3 * round as u64;
            poisoned.poll().await?;
            wait::rest(Duration::from_secs(3)).await;
            assert_eq!(rig.warning("prompt")?, Value::Null, "in round {round}");
        }
        assert_eq!(rig.warning("poisoned")?, "stuck");
        ensure!(rig.doctor()?.contains("no commit: poisoned of orders"));
        Ok(())
    })
}
