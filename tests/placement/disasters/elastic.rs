//! Elastic groups through kills and a restore, under load, and as released clients see them.

use super::rig::{DEADLINE, Rig};
use anyhow::{Context, Result, ensure};
use harness::wait;
use placement_client::cluster::cluster;
use protocol::placement::v1::{self as released, change::Change};
use serde_json::json;
use tokio::runtime::Runtime;
use tokio::time::{Duration, timeout};

const TOPIC: &str = "events";
const READERS: &str = "billing";

impl Rig {
    fn elastic(brokers: u32, flags: &str) -> Result<Rig> {
        let rig = Rig::start(1, brokers, 1, &[])?;
        rig.ctl()
            .run(&format!("group create events --shards 1 --elastic {flags}"))?;
        Ok(rig)
    }

    /// Runs a command once more records are acknowledged.
    fn after_records(&self, line: &str, printed: &str) -> Result<String> {
        let size = || {
            self.brokers
                .acknowledged(TOPIC)
                .metadata()
                .map_or(0, |file| file.len())
        };
        let before = size();
        wait::until("more records", DEADLINE, || {
            (size() > before + 10_000).then_some(())
        })?;
        self.expect(line, 0, &[printed])
    }

    fn await_shards(&self, open: usize, is_sealed_right: impl Fn(u64) -> bool) -> Result<()> {
        let found = wait::until("the shards", DEADLINE, || {
            let shards = &self.get("/groups/events").ok()?["elastic"];
            (shards["open"].as_array()?.len() == open
                && is_sealed_right(shards["sealed"].as_u64()?))
            .then_some(())
        });
        found.with_context(|| self.ctl().run("shard list").unwrap_or_default())
    }

    fn check_consumed(&self) -> Result<()> {
        let mut check = self.brokers.command("check")?;
        check
            .arg("--acknowledged")
            .arg(self.brokers.acknowledged(TOPIC))
            .arg("--consumed")
            .arg(self.brokers.consumed(READERS));
        let output = wait::until("all records are consumed", DEADLINE, || {
            self.get("/groups/events/consumers/billing")
                .ok()
                .filter(|group| group["lag"] == 0)?;
            check
                .output()
                .ok()
                .filter(|output| !String::from_utf8_lossy(&output.stderr).contains("not consumed"))
        })
        .with_context(|| {
            self.ctl()
                .run("consumer show events billing")
                .unwrap_or_default()
        })?;
        ensure!(output.status.success(), "{output:?}");
        Ok(())
    }
}

enum Holder {
    Hangs,
    PollsAgain,
}

/// Runs `deletion` while one of two consumers has the records of a sealed parent in hand.
fn check_children_wait_for_the_holder(deletion: &str, holder: Holder) -> Result<()> {
    let rig = Rig::elastic(3, "")?;
    rig.load(TOPIC)?.stop()?;
    rig.ctl().run("shard split events/0")?;
    let runtime = Runtime::new()?;
    let join = || {
        runtime.block_on(async {
            let center = placement_client::Client::new(rig.center.urls())?;
            center
                .consume(cluster("example", "test"), TOPIC, READERS)
                .await
        })
    };
    let poll = |member: &mut placement_client::Consumer| {
        let polled =
            runtime.block_on(async { timeout(Duration::from_millis(100), member.poll()).await });
        polled.ok()?.ok()?.pop()
    };
    let [mut slow, mut other] = [join()?, join()?];
    let parent = wait::until("the parent", DEADLINE, || poll(&mut slow))?;
    assert_eq!(parent.number(), 0);
    rig.ctl().run(&format!(
        "consumer update {TOPIC} {READERS} --poll-limit 8s"
    ))?;
    let mut deleting = rig.center.ctl(&[1])?.command(deletion)?.spawn()?;
    wait::until("a child", DEADLINE, || {
        if matches!(holder, Holder::PollsAgain) {
            poll(&mut slow);
        }
        poll(&mut other)
    })?;
    ensure!(!parent.is_held(), "a child has started beside its parent");
    ensure!(deleting.wait()?.success());
    rig.await_shards(2, |sealed| sealed == 0)?;
    rig.until("events", &["billing had not finished it"])
        .map(drop)
}

mod slow {
    use super::*;

    #[test]
    fn keys_are_consumed_in_order_although_a_sealing_leader_is_dead() -> Result<()> {
        let mut rig = Rig::elastic(4, "")?;
        let _members = [
            rig.brokers.consume(TOPIC, READERS)?,
            rig.brokers.consume(TOPIC, READERS)?,
        ];
        let mut load = rig
            .brokers
            .load_with(TOPIC, &["--rate", "300", "--keys", "40"])?;
        rig.after_records("shard split events/0", "events/0 became events/1, events/2")?;
        rig.after_records("shard roll events/1", "became events/3")?;
        let leader = wait::until("a leader", DEADLINE, || {
            rig.get("/shards/events/2").ok()?["leader"].as_u64()
        })?;
        rig.brokers.kill(leader as u32)?;
        rig.expect("shard merge events/2 events/3", 0, &["became events/4"])?;
        rig.after_records("locate events key-1 -o json", "events/4")?;
        load.stop()?;
        rig.check_consumed()?;
        let consumed = std::fs::read_to_string(rig.brokers.consumed(READERS))?;
        std::fs::write(
            rig.brokers.consumed(READERS),
            Vec::from_iter(consumed.lines().rev()).join("\n"),
        )?;
        ensure!(
            rig.check_consumed()
                .is_err_and(|error| error.to_string().contains("after a later record"))
        );
        Ok(())
    }

    #[test]
    fn group_follows_its_load_and_retention_deletes_the_sealed_shards() -> Result<()> {
        let rig = Rig::elastic(
            3,
            "--target-rate 500B --max-shards 4 --merge-after 1s --setting retention=1GiB",
        )?;
        rig.ctl().run("load settings --report-interval-ms 500")?;
        rig.expect(
            "group settings events placement.max_shard=8",
            1,
            &["placement.max_shards"],
        )?;
        let load = rig.brokers.load_with(TOPIC, &["--rate", "200"])?;
        rig.await_shards(4, |sealed| sealed > 0)?;
        rig.until(
            "cluster health",
            &["needs a split, but the group has its maximum"],
        )?;
        rig.expect("shard explain events/1", 0, &["% of the target"])?;
        rig.get("/shards/events/0")?;
        rig.ctl().run("group settings events retention=2KiB")?;
        rig.await_shards(4, |sealed| sealed == 0)?;
        drop(load);
        rig.await_shards(1, |sealed| sealed >= 4)?;
        rig.ctl().run("group settings events retention=1s")?;
        rig.await_shards(1, |sealed| sealed == 0)?;
        rig.healthy()
    }

    #[test]
    fn children_of_an_expired_shard_wait_for_a_consumer_that_hangs() -> Result<()> {
        check_children_wait_for_the_holder("group settings events retention=1s", Holder::Hangs)
    }

    #[test]
    fn children_of_a_deleted_shard_wait_for_a_consumer_that_hangs() -> Result<()> {
        check_children_wait_for_the_holder("shard delete events/0 --yes", Holder::Hangs)
    }

    #[test]
    fn retention_takes_a_shard_from_a_consumer_that_never_commits() -> Result<()> {
        check_children_wait_for_the_holder("group settings events retention=1s", Holder::PollsAgain)
    }

    #[test]
    fn refused_split_names_the_broker_that_cannot_take_a_child() -> Result<()> {
        let rig = Rig::elastic(3, "")?;
        rig.ctl().run("broker cordon 2")?;
        rig.until("shard split events/0", &["broker 2 is cordoned"])?;
        rig.ctl().run("broker uncordon 2")?;
        rig.ctl().run("broker caps 3 --replicas 2")?;
        rig.expect(
            "shard split events/0",
            1,
            &["broker 3 is at its replica cap"],
        )?;
        Ok(())
    }

    #[test]
    fn backup_has_the_lineage_and_offsets_and_later_shards_are_recovered() -> Result<()> {
        let mut rig = Rig::elastic(4, "")?;
        let member = rig.brokers.consume(TOPIC, READERS)?;
        let mut load = rig
            .brokers
            .load_with(TOPIC, &["--rate", "300", "--keys", "40"])?;
        rig.after_records("shard split events/0", "events/2")?;
        rig.until("consumer show events billing", &["finished"])?;
        drop(member);
        let stored = |rig: &Rig| {
            anyhow::Ok(json!([
                rig.get("/shards/events/0")?["lineage"],
                rig.get("/shards/events/2")?["lineage"],
                rig.get("/groups/events/consumers/billing")?["shards"][0]["offset"]
            ]))
        };
        let before = stored(&rig)?;
        rig.back_up()?;
        rig.after_records("shard split events/1", "events/4")?;
        rig.after_records("shard merge events/4 events/2", "events/5")?;
        rig.after_records("shard list", "sealed")?;
        load.stop()?;
        rig.restore(4)?;
        rig.healthy()?;
        assert_eq!(stored(&rig)?, before);
        rig.ctl()
            .run("group create events --elastic --shards 6 --recover-id 2")?;
        let _member = rig.brokers.consume(TOPIC, READERS)?;
        rig.check_consumed()
    }

    #[test]
    fn consumers_skip_no_record_that_is_written_after_an_unclean_election() -> Result<()> {
        let mut rig = Rig::elastic(3, "--replicas 1")?;
        let _member = rig.brokers.consume(TOPIC, READERS)?;
        rig.load(TOPIC)?.stop()?;
        rig.check_consumed()?;
        let leader = rig.get("/shards/events/0")?["leader"]
            .as_u64()
            .context("a leader")? as u32;
        rig.brokers.kill(leader)?;
        std::fs::remove_dir_all(rig.brokers.data(leader).join("logs"))?;
        rig.brokers.start(leader)?;
        rig.center
            .member(1)?
            .ctl()
            .retry("shard recover events/0 --accept-loss", DEADLINE)?;
        assert_eq!(
            rig.get("/groups/events/consumers/billing")?["shards"][0]["offset"],
            0
        );
        std::fs::remove_file(rig.brokers.acknowledged(TOPIC))?;
        rig.load(TOPIC)?.stop()?;
        rig.ctl().run("shard split events/0")?;
        rig.check_consumed()
    }

    #[tokio::test]
    async fn released_clients_cannot_compute_a_wrong_shard() -> Result<()> {
        let rig = Rig::elastic(3, "")?;
        rig.ctl().run("shard split events/0 --into 3")?;
        let name = cluster("example", "test");
        let center = placement_client::Client::new(rig.center.urls())?;
        let leaders = center.leaders(name.clone(), TOPIC).await?;
        for key in (0..20).map(|key| key.to_string()) {
            let found = rig.get(&format!("/groups/events/locate?key={key}"))?;
            assert_eq!(
                [&found["number"], &found["shards"]],
                [leaders.locate(key).unwrap().number, 0]
                    .map(|number| json!(number))
                    .each_ref()
            );
        }
        ensure!(rig.get("/groups/events/leaders?elastic")?["ranges"][2]["number"] == 3);
        ensure!(rig.get("/groups/events/leaders").is_err() && leaders.read(|all| all.is_empty()));

        let channel = harness::client::connect(&rig.center.url(1)?).await?;
        let request = released::WatchLeadersRequest {
            cluster: Some(name.clone()),
            group: TOPIC.to_owned(),
            ..Default::default()
        };
        let refusal = released::shard_service_client::ShardServiceClient::new(channel.clone())
            .watch_leaders(request)
            .await
            .unwrap_err();
        ensure!(refusal.message().contains("elastic"), "{refusal}");
        let request = released::WatchClusterRequest {
            cluster: Some(name),
            ..Default::default()
        };
        let mut watch = released::placement_service_client::PlacementServiceClient::new(channel)
            .watch_cluster(request)
            .await?
            .into_inner();
        let groups = watch
            .message()
            .await?
            .unwrap()
            .changes
            .into_iter()
            .filter_map(|change| match change.change? {
                Change::Group(group) => Some(group.id),
                Change::Shard(shard) => Some(shard.id?.group),
                _ => None,
            });
        assert_eq!(Vec::from_iter(groups), [1, 1]);
        Ok(())
    }
}
