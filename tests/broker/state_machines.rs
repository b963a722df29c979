//! The state machines of `tiny_store`, where their snapshots meet other operations.

use std::fs;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use harness::{binary, wait};
use tempfile::TempDir;

use super::DEADLINE;
use super::pressure::preloading;
use super::tiny::{BROKERS, Client, Fleet, beside};

const MIB: usize = 1 << 20;
/// The prefix of the segments of the topic `table`.
const SEGMENTS: &str = "2-0-";
/// The prefix of the segments in which a follower stages its leader's log of that topic.
const STAGED_SEGMENTS: &str = "2-2147483648-";

/// Brokers of `tiny_store` on `slow_disk.c`, with the topic `table` of one shard, which broker 1 leads.
pub(super) struct Store {
    pub(super) fleet: Fleet,
    client: Client,
    data: TempDir,
}

impl Store {
    fn start() -> Result<Store> {
        Store::start_with_flags(&[])
    }

    pub(super) fn start_with_flags(flags: &[&str]) -> Result<Store> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let library = data.path().join("slow_disk.so");
        binary::compile_preload("tests/broker/slow_disk.c", &library)?;
        let program = binary::example("tiny_store")?;
        let launches = (1..=BROKERS).map(|node| {
            let mut launch = preloading(
                &library,
                "SLOW_DISK",
                data.path().join(format!("disk{node}")).display(),
            );
            launch.program = Some(program.clone());
            launch.flags.extend(flags.iter().map(ToString::to_string));
            (node, launch)
        });
        let (fleet, client) = Fleet::start_with(data.path(), launches.collect())?;
        fleet.add_topic("table")?;
        Ok(Store {
            fleet,
            client,
            data,
        })
    }

    /// Sets the disk of a broker, in the words of `slow_disk.c`.
    pub(super) fn set_disk(&self, node: u64, settings: &str) -> Result<()> {
        Ok(fs::write(
            self.data.path().join(format!("disk{node}")),
            settings,
        )?)
    }

    /// The status and the text of the response to one request, after redirects.
    fn send(&self, node: u64, method: &str, path: &str, body: &str) -> Result<(u16, String)> {
        let config = ureq::Agent::config_builder()
            .max_redirects(0)
            .http_status_as_error(false);
        let agent = config
            .timeout_global(Some(Duration::from_secs(30)))
            .build()
            .new_agent();
        let send = |url: &str| {
            agent.run(
                ureq::http::Request::builder()
                    .method(method)
                    .uri(url)
                    .body(body)
                    .unwrap(),
            )
        };
        let mut response = send(&format!("http://{}/{path}", self.client.address(node)))?;
        if let Some(leader) = response.headers().get("location") {
            response = send(leader.to_str()?)?;
        }
        Ok((
            response.status().as_u16(),
            response.body_mut().read_to_string()?,
        ))
    }

    /// Repeats a request on the running brokers until it gets a final status.
    fn insist(&self, method: &str, path: &str, body: &str) -> Result<(u16, String)> {
        wait::until(path, DEADLINE, || {
            let mut responses = self
                .fleet
                .processes
                .keys()
                .filter_map(|node| self.send(*node, method, path, body).ok());
            responses.find(|(status, _)| *status < 500 && *status != 307)
        })
    }

    pub(super) fn expect(&self, method: &str, path: &str, text: &str) -> Result<()> {
        let response = self.insist(method, path, "")?;
        ensure!(response == (200, text.to_owned()), "{response:?}");
        Ok(())
    }

    pub(super) fn put(&self, keys: Range<u64>, bytes: usize) -> Result<()> {
        for key in keys {
            ensure!(
                self.insist("PUT", &format!("table/{key}"), &"7".repeat(bytes))?
                    .0
                    == 200
            );
        }
        Ok(())
    }

    fn disk_mib(&self, node: u64) -> Result<u64> {
        let sizes = self
            .fleet
            .segments(node, SEGMENTS)?
            .into_iter()
            .filter_map(|path| Some(path.metadata().ok()?.len()));
        Ok(sizes.sum::<u64>() >> 20)
    }

    /// Waits until a complete snapshot has let the leader delete the records before `offset`.
    fn has_snapshot_beyond(&self, offset: u64) -> Result<()> {
        wait::until("a snapshot", DEADLINE, || {
            let start = self.fleet.shard("table").ok()?["start_offset"].as_u64()?;
            (start >= offset).then_some(())
        })
    }

    fn recover(&self) -> Result<()> {
        self.fleet
            .center
            .ctl()
            .retry("shard recover table/0 --accept-loss", DEADLINE)
            .map(drop)
    }
}

#[test]
fn two_replicas_that_lose_their_first_segment_become_whole() -> Result<()> {
    let mut store = Store::start()?;
    // The snapshot replaces this command, so the log starts within its first segment.
    store.put(0..1, MIB)?;
    store.has_snapshot_beyond(1)?;
    store.expect("POST", "table/counter", "1")?;
    store.fleet.restart()?;
    store.fleet.has_in_sync("table", 3)?;
    for node in [2, 3] {
        store.fleet.stop(node)?;
    }
    for node in [2, 3] {
        let paths = store.fleet.segments(node, SEGMENTS)?.into_iter();
        let first = paths.min_by_key(|path| (path.as_os_str().len(), path.clone()));
        fs::remove_file(first.context("a segment")?)?;
        store.fleet.spawn(node)?;
    }
    for node in [2, 3] {
        let printed = || store.fleet.processes[&node].printed();
        wait::until("the repair", DEADLINE / 2, || {
            printed().contains("are repaired").then_some(())
        })
        .with_context(printed)?;
    }
    store.fleet.has_in_sync("table", 3)?;
    store.fleet.kill(1)?;
    for node in [2, 3] {
        store.fleet.stop(node)?;
        store.fleet.spawn(node)?;
        store.fleet.transfer("table", node)?;
        store.expect("GET", "table/0", &"7".repeat(MIB))?;
        store.expect("GET", "table/counter", "1")?;
    }
    Ok(())
}

#[test]
fn follower_behind_the_snapshot_installs_it_and_leads() -> Result<()> {
    let mut store = Store::start()?;
    store.expect("POST", "table/counter?producer=1&sequence=0", "1")?;
    store.fleet.stop(3)?;
    store.expect("POST", "table/counter?producer=1&sequence=1", "2")?;
    (0..4).try_for_each(|_| store.put(0..20, MIB))?;
    store.fleet.spawn(3)?;
    store.fleet.has_in_sync("table", 3)?;
    wait::until("the end of the staged log", DEADLINE, || {
        store
            .fleet
            .segments(3, STAGED_SEGMENTS)
            .ok()?
            .is_empty()
            .then_some(())
    })?;
    store.fleet.transfer("table", 3)?;
    store.expect("POST", "table/counter?producer=1&sequence=1", "2")?;
    store.expect("GET", "table/19", &"7".repeat(MIB))
}

mod slow {
    use super::*;

    #[test]
    fn table_that_a_restore_has_lost_is_not_created_anew() -> Result<()> {
        let mut store = Store::start()?;
        let backup = store.data.path().join("backup");
        store
            .fleet
            .center
            .ctl()
            .run(&format!("snapshot save {}", backup.display()))?;
        for (sequence, count) in ["1", "2", "3"].into_iter().enumerate() {
            store.expect(
                "POST",
                &format!("new/counter?producer=1&sequence={sequence}"),
                count,
            )?;
        }
        // Only the broker that has created the table has waited for that.
        for node in 1..BROKERS {
            let file = store
                .data
                .path()
                .join(format!("{node}/placement-identity-retention"));
            wait::until("the stored name", DEADLINE, || {
                fs::read(&file)
                    .ok()?
                    .windows(3)
                    .any(|name| name == b"new")
                    .then_some(())
            })?;
        }
        // Broker 4 stands for one that has never seen the table.
        store.fleet.kill(4)?;
        fs::remove_dir_all(store.data.path().join("4"))?;
        store.fleet.restore(&backup)?;

        let remedy = "group create new --shards 4 --recover-id 3";
        // Without a pause, a request reaches the center between the others' registrations and their first reports.
        let began = Instant::now();
        while began.elapsed() < DEADLINE {
            match store.send(4, "POST", "new/counter", "") {
                Ok((200, text)) => bail!("the lost counter returns {text}"),
                Ok((_, text)) if text.contains(remedy) => break,
                _ => std::thread::yield_now(),
            }
        }
        for node in 1..=BROKERS {
            let (status, text) = wait::until("a verdict", DEADLINE, || {
                let response = store.send(node, "POST", "new/counter", "").ok()?;
                (response.0 == 200 || response.1.contains(remedy)).then_some(response)
            })?;
            ensure!(
                status == 503,
                "the lost counter returns {text} on broker {node}"
            );
        }
        store.fleet.shows("cluster health", remedy)?;
        let ctl = store.fleet.center.ctl();
        ensure!(
            ctl.run("group create new --shards 4")
                .unwrap_err()
                .to_string()
                .contains(remedy)
        );
        ctl.retry("group create other --shards 1", DEADLINE)?;
        ctl.retry(remedy, DEADLINE)?;
        store.expect("POST", "new/counter?producer=1&sequence=3", "4")?;
        wait::until("the end of the warning", DEADLINE, || {
            (!ctl.run("cluster health").ok()?.contains(remedy)).then_some(())
        })
    }

    #[test]
    fn table_that_has_lost_shards_or_its_successor_in_a_restore_is_unavailable() -> Result<()> {
        let mut store = Store::start()?;
        let (ctl, backup) = (store.fleet.center.ctl(), store.data.path().join("backup"));
        ctl.run("group create again --shards 1")?;
        ctl.run(&format!("snapshot save {}", backup.display()))?;
        for line in [
            "group update table --shards 3 --remap-keys",
            "group delete again --yes",
            "group create again --shards 1",
        ] {
            ctl.run(line)?;
        }
        let paths = ["table/a", "table/b", "table/c", "again/a"];
        for path in paths {
            wait::until(path, DEADLINE, || {
                store
                    .expect("POST", &format!("{path}?producer=1&sequence=0"), "1")
                    .ok()
            })?;
        }
        store.fleet.restore(&backup)?;

        let grown = "group create table --shards 3 --recover-id 2";
        store.fleet.shows(
            "cluster health",
            &format!("run `placement-ctl {grown}`, and do not delete"),
        )?;
        store
            .fleet
            .shows("cluster health", "delete group again, which has the id 3")?;
        wait::until("a failing table", DEADLINE, || {
            ctl.run("shard list --only failing")
                .ok()
                .filter(|list| list.contains("table"))
        })?;
        for path in paths {
            ensure!(store.send(1, "GET", path, "")?.0 == 503);
        }
        for line in [
            grown,
            "group delete again --yes",
            "group create again --shards 1 --recover-id 4",
        ] {
            ctl.retry(line, DEADLINE)?;
        }
        paths
            .into_iter()
            .try_for_each(|path| store.expect("GET", path, "1"))
    }

    #[test]
    fn state_that_has_shrunk_frees_its_disk() -> Result<()> {
        /// The segment that has the small snapshot stays, with the large records before the snapshot. How many those
        /// are depends on when the earlier snapshots began.
        const SEGMENT_MIB: u64 = 16 + 2;
        let store = Store::start()?;
        store.put(0..60, MIB)?;
        store.put(0..60, 1)?;
        for node in 1..=3 {
            wait::until("a small log", DEADLINE / 2, || {
                (store.disk_mib(node).ok()? <= SEGMENT_MIB).then_some(())
            })
            .with_context(|| format!("{:?} MiB", store.disk_mib(node)))?;
        }
        store.expect("GET", "table/59", "7")
    }

    #[test]
    fn follower_that_rebuilds_its_state_does_not_take_over() -> Result<()> {
        let mut store = Store::start()?;
        store.put(0..8, MIB)?;
        store.fleet.stop(3)?;
        store.set_disk(3, "0 0 3000")?;
        store.fleet.spawn(3)?;
        store.fleet.has_registered(3)?;
        store.fleet.has_in_sync("table", 3)?;
        store.fleet.stop(1)?;
        let leader = store.fleet.shard("table")?["leader"].clone();
        ensure!(leader == 2, "broker {leader} leads");
        store.expect("POST", "table/counter", "1")?;
        store
            .fleet
            .shows("cluster health", "rebuilding its state")?;

        store.fleet.spawn(1)?;
        store.fleet.has_in_sync("table", 3)?;
        let ctl = store.fleet.center.ctl();
        ctl.run("restart start 2 --soak 0s")?;
        let has_restarted = || {
            store.fleet.processes[&2]
                .printed()
                .contains("transferring leadership")
                .then_some(())
        };
        ensure!(
            wait::until("a restart", Duration::from_secs(5), has_restarted).is_err(),
            "the restart has not waited"
        );
        store.set_disk(3, "0 0 0")?;
        wait::until("the restart", DEADLINE, has_restarted)
    }

    #[test]
    fn corrupt_snapshot_of_the_only_replica_is_replaced() -> Result<()> {
        let mut store = Store::start()?;
        let ctl = store.fleet.center.ctl();
        ctl.run("group update table --replicas 1 --min-isr 1 --yes --wait")?;
        let node = store.fleet.shard("table")?["leader"]
            .as_u64()
            .context("a leader")?;
        // One command of this size causes one snapshot. No other is due then, which would replace the corrupt records
        // before the scrubber reads them.
        store.put(0..1, MIB)?;
        store.has_snapshot_beyond(1)?;
        let restart = |store: &mut Store| {
            store.fleet.stop(node)?;
            store.fleet.spawn(node)?;
            store.expect("GET", "table/0", &"7".repeat(MIB))
        };
        restart(&mut store)?;
        for path in store.fleet.segments(node, SEGMENTS)? {
            let file = fs::OpenOptions::new().write(true).open(path)?;
            for position in (MIB as u64 / 2..file.metadata()?.len()).step_by(MIB) {
                file.write_all_at(b"!!", position)?;
            }
        }
        store.fleet.has_printed(node, "the replica is corrupt")?;
        store
            .fleet
            .has_printed(node, "are repaired or have expired")?;
        restart(&mut store)
    }

    #[test]
    fn follower_keeps_its_state_until_it_has_the_next() -> Result<()> {
        let mut store = Store::start()?;
        store.expect("POST", "table/counter", "1")?;
        store.fleet.stop(3)?;
        (0..3).try_for_each(|_| store.put(0..6, MIB))?;
        // The follower's log has one record, so it can no longer catch up from the leader's.
        store.has_snapshot_beyond(2)?;
        store.fleet.network.throttle(1, 3, 200_000);
        store.fleet.spawn(3)?;
        wait::until("a part of the copy", DEADLINE, || {
            let staged = store.fleet.segments(3, STAGED_SEGMENTS).ok()?;
            (!staged.is_empty()).then_some(())
        })?;
        (1..=3).try_for_each(|node| store.fleet.kill(node))?;
        store.fleet.spawn(3)?;
        store.recover()?;
        let read = || store.send(3, "GET", "table/counter", "");
        wait::until("the old state", DEADLINE / 4, || {
            read().ok().filter(|(_, text)| text == "1")
        })
        .with_context(|| format!("{:?}", read()))?;
        let (status, _) = store.send(3, "GET", "table/0", "")?;
        ensure!(status == 404, "the copy was complete before the kill");
        Ok(())
    }

    #[test]
    fn unclean_election_of_an_empty_replica_erases_no_other() -> Result<()> {
        let mut store = Store::start()?;
        store.expect("POST", "table/counter", "1")?;
        (1..=3).try_for_each(|node| store.fleet.kill(node))?;
        fs::remove_dir_all(store.data.path().join("1"))?;
        store.fleet.spawn(1)?;
        store.recover()?;
        [2, 3]
            .into_iter()
            .try_for_each(|node| store.fleet.spawn(node))?;
        store
            .fleet
            .has_printed(2, "shard table/0: follows broker 1")?;
        store.fleet.shows(
            "cluster health",
            "stop this leader and recover the shard again",
        )?;
        let (status, text) = store.send(1, "GET", "table/counter", "")?;
        ensure!(status == 503, "the empty replica returns {status}: {text}");
        store.fleet.stop(1)?;
        store.recover()?;
        store.expect("GET", "table/counter", "1")
    }

    #[test]
    fn more_shards_need_a_flag_also_while_the_brokers_are_down() -> Result<()> {
        let mut store = Store::start()?;
        store
            .fleet
            .shows("topic show table", "placement.state_machine")?;
        let ctl = store.fleet.center.ctl();
        let is_refused = || {
            let (code, text) = ctl.outcome("topic update table --shards 3 --yes")?;
            ensure!(
                code == 1 && text.contains("has a state machine") && text.contains("--remap-keys"),
                "{text}"
            );
            Ok(())
        };
        is_refused()?;
        let nodes = Vec::from_iter(store.fleet.processes.keys().copied());
        nodes.iter().try_for_each(|node| store.fleet.kill(*node))?;
        store.fleet.center.kill()?;
        store.fleet.center.restart()?;
        is_refused()?;
        nodes.iter().try_for_each(|node| store.fleet.spawn(*node))?;
        ctl.until_ok("topic update table --shards 3 --remap-keys")?;
        store.fleet.shows("events", "from 1 to 3 shards")
    }

    #[test]
    fn request_with_the_sequence_of_another_is_not_acknowledged() -> Result<()> {
        let store = Store::start()?;
        let send = |method, sequence: u64, body| {
            store
                .insist(
                    method,
                    &format!("table/key?producer=1&sequence={sequence}"),
                    body,
                )
                .map(|(status, _)| status)
        };
        let statuses = [
            send("PUT", 0, "text")?,
            send("PUT", 0, "text")?,
            send("PUT", 0, "other")?,
            send("POST", 1, "")?,
            send("PUT", 1, "5")?,
            send("PUT", 2, "5")?,
        ];
        assert_eq!(statuses, [200, 200, 409, 400, 409, 200]);
        store.expect("GET", "table/key", "5")
    }
}

mod stress {
    use super::*;

    #[test]
    fn transfers_during_snapshots_keep_the_disk_bounded() -> Result<()> {
        const STATE_MIB: u64 = 12;
        /// Five times the state, a segment, and the commands that arrive during snapshots.
        const BOUND_MIB: u64 = 5 * STATE_MIB + 16 + 30;
        let store = Store::start()?;
        store.put(0..STATE_MIB, MIB)?;
        (1..=3).try_for_each(|node| store.set_disk(node, "60 0 0"))?;
        let writes = AtomicU64::new(0);
        let write = || {
            let key = writes.fetch_add(1, Relaxed) % STATE_MIB;
            store.put(key..key + 1, MIB).unwrap();
        };
        beside(1, write, || {
            let began = Instant::now();
            for node in [2, 3, 1]
                .into_iter()
                .cycle()
                .take_while(|_| began.elapsed() < DEADLINE / 3)
            {
                store.fleet.transfer("table", node)?;
                // A leader has time to begin a snapshot on its slow disk, but not to finish it.
                wait::pace(Duration::from_millis(500));
                let mib = store.disk_mib(node)?;
                ensure!(mib <= BOUND_MIB, "a state of {STATE_MIB} MiB takes {mib}");
            }
            Ok(())
        })?;
        store.expect("GET", "table/0", &"7".repeat(MIB))
    }
}
