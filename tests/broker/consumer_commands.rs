//! What operators do to consumers: commands across topics, resets, and the deletion of a shard that is in use.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::wait;
use placement_client::Subscription;
use placement_client::cluster::cluster;
use serde_json::{Value, json};
use tokio::time::{Duration, timeout};

use super::DEADLINE;
use super::subscriptions::Rig;
use super::tiny::BROKERS;

const TOPICS: [&str; 3] = ["orders", "refunds", "returns"];

fn all_topics() -> Subscription {
    Subscription::new(cluster("tiny", "main"), TOPICS, "billing")
}

impl Rig {
    fn add_topics(&self) -> Result<()> {
        for topic in &TOPICS[1..] {
            self.ctl(&format!("group create {topic} --shards 1"))?;
        }
        Ok(())
    }

    /// One field of the consumer group in each topic.
    fn in_each_topic(&self, pointer: &str) -> Result<Value> {
        let field = |topic: &&str| {
            Ok(self
                .show(topic)?
                .pointer(pointer)
                .cloned()
                .unwrap_or_default())
        };
        TOPICS.iter().map(field).collect()
    }

    fn refusal(&self, command: &str) -> String {
        format!("{:?}", self.ctl(command).err())
    }
}

#[test]
fn both_parents_of_a_merge_are_deleted_while_one_consumer_holds_them() -> Result<()> {
    Rig::run("--shards 2 --elastic", async |rig| {
        rig.write(20)?;
        let mut holder = rig.join().await?;
        rig.fleet
            .center
            .ctl()
            .retry("shard merge orders/0 orders/1", DEADLINE)?;
        assert_eq!(holder.poll().await?.len(), 2);
        let center = rig.fleet.center.http_url();
        for number in [0, 1] {
            let url = format!("{center}/v1/clusters/tiny:main/shards/orders/{number}");
            ureq::delete(&url).call().context(url)?;
        }
        while holder.poll().await?.iter().any(|shard| shard.number() != 2) {
            wait::back_off().await;
        }
        Ok(())
    })
}

mod slow {
    use super::*;

    #[test]
    fn one_command_acts_on_a_consumer_in_all_its_topics() -> Result<()> {
        Rig::run("--shards 1", async |rig| {
            rig.add_topics()?;
            let mut hung = rig.client.subscribe(all_topics()).await?;
            hung.poll().await?;
            let shown = rig.ctl("consumer show --all-topics billing")?;
            ensure!(TOPICS.iter().all(|topic| shown.contains(topic)), "{shown}");
            rig.ctl("consumer update orders billing --all-topics --poll-limit 30m")?;
            assert_eq!(
                rig.in_each_topic("/poll_limit_ms")?,
                json!(vec![1_800_000; 3])
            );

            let member = rig.show("refunds")?["members"][0]["id"].clone();
            let mut other = rig.client.subscribe(all_topics()).await?;
            rig.ctl(&format!("consumer evict --all-topics billing {member}"))?;
            while other.poll().await?.len() < TOPICS.len() {
                wait::back_off().await;
            }
            other.leave().await?;
            hung.leave().await?;

            let last = rig
                .client
                .consume(cluster("tiny", "main"), "returns", "billing")
                .await?;
            let refusal = rig.refusal("consumer delete --all-topics billing");
            ensure!(refusal.contains("members in topic returns"), "{refusal}");
            assert_eq!(rig.in_each_topic("/name")?, json!(vec!["billing"; 3]));
            last.leave().await?;
            let refusal = rig.refusal("consumer delete --all-topics audit billing");
            ensure!(refusal.contains("reads no topic audit"), "{refusal}");
            rig.ctl("consumer delete --all-topics billing")?;
            let refusal = rig.refusal("consumer show --all-topics billing");
            ensure!(refusal.contains("no topic has"), "{refusal}");
            Ok(())
        })
    }

    #[test]
    fn reset_shows_its_offsets_and_changes_no_topic_if_one_refuses() -> Result<()> {
        Rig::run("--shards 1", async |rig| {
            rig.add_topics()?;
            rig.write(7)?;
            rig.client.subscribe(all_topics()).await?.leave().await?;
            wait::until("the ends", DEADLINE, || {
                (rig.in_each_topic("/lag").ok()? == json!([7, 0, 0])).then_some(())
            })?;
            let words = |command| -> Result<String> {
                Ok(Vec::from_iter(rig.ctl(command)?.split_whitespace()).join(" "))
            };
            let printed = words("consumer reset orders billing --to 2")?;
            ensure!(printed.ends_with("orders/0 - 2"), "{printed}");
            let printed = words("consumer reset --all-topics billing --to latest --dry-run")?;
            ensure!(printed.contains("orders/0 2 7 refunds/0 - 0"), "{printed}");
            let refusal = rig.refusal("consumer reset --all-topics billing --to 5");
            ensure!(
                refusal.contains("refunds/0 has the offsets 0 to 0"),
                "{refusal}"
            );
            assert_eq!(
                rig.in_each_topic("/shards/0/offset")?,
                json!([2, null, null])
            );

            rig.ctl("consumer reset --all-topics billing --to latest")?;
            assert_eq!(rig.in_each_topic("/shards/0/offset")?, json!([7, 0, 0]));
            let events = rig.ctl("events")?;
            ensure!(
                events.contains("billing of orders was reset: shard 0 from 2 to 7"),
                "{events}"
            );
            assert_eq!(events.matches("was reset").count(), 4, "{events}");
            Ok(())
        })
    }

    #[test]
    fn offset_with_a_plus_is_refused_and_skip_moves_forward() -> Result<()> {
        Rig::run("--shards 1", async |rig| {
            rig.write(7)?;
            rig.join().await?.leave().await?;
            wait::until("the end", DEADLINE, || {
                (rig.show("orders").ok()?["lag"] == 7).then_some(())
            })?;
            for (flags, offset) in [
                ("--to 1", json!(1)),
                ("--skip 1 --shard 0", json!(2)),
                ("--skip 3 --dry-run", json!(2)),
                ("--skip 18446744073709551615", json!(7)),
                ("--to earliest", Value::Null),
                ("--skip 3 --all-topics", json!(3)),
            ] {
                rig.ctl(&format!("consumer reset orders billing {flags}"))?;
                assert_eq!(
                    rig.show("orders")?["shards"][0]["offset"],
                    offset,
                    "{flags}"
                );
            }
            for flags in ["", "--to +1", "--skip 0", "--skip 1 --to 1"] {
                let line = format!("consumer reset orders billing {flags}");
                assert_eq!(rig.fleet.center.ctl().outcome(&line)?.0, 2, "{flags}");
            }
            Ok(())
        })
    }

    #[test]
    fn offset_that_no_leader_can_check_gets_a_warning() -> Result<()> {
        const WARNING: &str = "warning: the offset could not be checked";
        Rig::run("--shards 1", async |mut rig| {
            rig.write(7)?;
            rig.join().await?.leave().await?;
            wait::until("the end", DEADLINE, || {
                (rig.show("orders").ok()?["lag"] == 7).then_some(())
            })?;
            let printed = rig.ctl("consumer reset orders billing --to 3")?;
            ensure!(!printed.contains(WARNING), "{printed}");
            (1..=BROKERS).try_for_each(|node| rig.fleet.kill(node))?;
            // A restart makes the center forget the last reports.
            rig.fleet.center.kill()?;
            rig.fleet.center.restart()?;
            let ctl = rig.fleet.center.ctl();
            for flags in ["--dry-run", "--all-topics", ""] {
                let line = format!("consumer reset orders billing --to 9999 {flags}");
                let printed = wait::until(&line, DEADLINE, || ctl.run(&line).ok())?;
                ensure!(printed.contains(WARNING), "{flags}: {printed}");
            }
            assert_eq!(rig.show("orders")?["shards"][0]["offset"], 9999);
            let printed = rig.ctl("consumer reset orders billing --to earliest")?;
            ensure!(!printed.contains(WARNING), "{printed}");
            Ok(())
        })
    }

    #[test]
    fn times_are_read_as_people_type_them() -> Result<()> {
        Rig::run("--shards 1", async |rig| {
            let today = Command::new("date").args(["--utc", "+%F"]).output()?;
            let today = String::from_utf8(today.stdout)?;
            rig.write(7)?;
            rig.join().await?.leave().await?;
            wait::until("the end", DEADLINE, || {
                (rig.show("orders").ok()?["lag"] == 7).then_some(())
            })?;
            // Today began yesterday in that zone. As a time of day, it would lie after the records.
            let midnight = format!("{}+23:59", today.trim());
            for (time, offset) in [
                (midnight.as_str(), json!(0)),
                ("now", json!(7)),
                ("-7D", json!(0)),
                ("Latest", json!(7)),
                ("2020-12-31T08:00Z", json!(0)),
                ("Earliest", Value::Null),
            ] {
                rig.ctl(&format!("consumer reset orders billing --to {time}"))?;
                assert_eq!(rig.show("orders")?["shards"][0]["offset"], offset, "{time}");
            }
            Ok(())
        })
    }

    /// With one plain request, as programs of version 0.5.0 make it.
    #[test]
    fn shard_is_deleted_at_once_and_its_children_wait_for_its_holder() -> Result<()> {
        Rig::run("--shards 1 --elastic", async |rig| {
            rig.write(5)?;
            rig.fleet
                .center
                .ctl()
                .retry("shard split orders/0", DEADLINE)?;
            let mut slow = rig.join().await?;
            let parent = slow.poll().await?.pop().context("the parent")?;
            let mut other = rig.join().await?;
            let url = format!(
                "{}/v1/clusters/tiny:main/shards/orders/0",
                rig.fleet.center.http_url()
            );
            ureq::delete(&url).call().context("the deletion")?;
            ensure!(matches!(
                ureq::get(&url).call(),
                Err(ureq::Error::StatusCode(404))
            ));
            let early = timeout(Duration::from_secs(3), other.poll()).await;
            ensure!(early.is_err(), "a child has started beside its parent");
            ensure!(parent.commit(5).await.is_err());
            assert_eq!(slow.poll().await?.len(), 1);
            assert_eq!(other.poll().await?.len(), 1);
            ensure!(!rig.ctl("events")?.contains("was reset"));
            Ok(())
        })
    }

    #[test]
    fn deletion_that_has_to_wait_for_another_parent_moves_no_offset() -> Result<()> {
        Rig::run("--shards 2 --elastic", async |rig| {
            rig.write(20)?;
            let mut members = [rig.join().await?, rig.join().await?];
            while members[0].poll().await?.len() > 1 {
                wait::back_off().await;
            }
            let second = members[1].poll().await?.pop().context("a parent")?;
            rig.fleet
                .center
                .ctl()
                .retry("shard merge orders/0 orders/1", DEADLINE)?;
            let delete = |number: u32| {
                let center = rig.fleet.center.http_url();
                ureq::delete(format!(
                    "{center}/v1/clusters/tiny:main/shards/orders/{number}"
                ))
                .call()
            };
            delete(1 - second.number())?;
            ensure!(delete(second.number()).is_err());
            assert_eq!(rig.show("orders")?["shards"][0]["offset"], Value::Null);
            second.commit(0).await?;
            let _ = timeout(Duration::from_secs(1), members[0].poll()).await;
            wait::until("the deletion", DEADLINE, || delete(second.number()).ok()).map(drop)
        })
    }
}
