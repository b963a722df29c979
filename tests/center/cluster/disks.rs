//! Full and failing disks. The affected member exits with the cause, or waits, and loses nothing; the others continue,
//! and the history stays linearizable. Needs root and loop devices.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::cluster::Plan;
use harness::load::{self, Load};
use harness::random::Random;
use harness::{Cluster, client, wait};
use protocol::etcdserverpb::RangeRequest;

use super::helpers::DEADLINE;
use super::record::{Clients, Mix};

/// Enough for the preallocated log files and the test's state.
const DISK_BYTES: u64 = 320 << 20;

/// Responses between two steps of a test.
const RESPONSES: u64 = 150;

/// Small files, so that a full disk is noticed soon.
const SMALL_FILES: &str = "[storage]\nwrite_buffer_mib = 1";

/// Three members with a dedicated disk each.
fn on_disks(config: &str) -> Result<Cluster> {
    let plan = Plan {
        disks: BTreeMap::from([1, 2, 3].map(|id| (id, DISK_BYTES))),
        config: config.to_owned(),
        ..Plan::default()
    };
    Cluster::start(plan)
}

/// Waits for a member to exit with `reason`.
fn expect_disk_exit(cluster: &mut Cluster, id: u64, reason: &str) -> Result<()> {
    let process = cluster.member_mut(id)?.process();
    let status = process.wait(DEADLINE)?;
    let printed = process.printed();
    ensure!(status.code() == Some(1), "{status}: {printed}");
    ensure!(
        printed.contains(reason) && !printed.contains("panicked"),
        "{printed}"
    );
    Ok(())
}

/// Retains so little log that a member that was down needs a snapshot.
const SHORT_LOG: &str = "[raft]\nlog_retention_entries = 1\n[storage]\nwrite_buffer_mib = 1";

/// Snapshot size, in incompressible 1 MiB values.
const VALUES: u64 = 115;

/// Free space: enough to start, but too little for the snapshot even after the old log files are deleted.
const ROOM_BYTES: u64 = 50 << 20;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root and loop devices: make test"]
async fn probes_report_a_frozen_disk() -> Result<()> {
    let mut cluster = Cluster::start(Plan {
        size: 1,
        disks: BTreeMap::from([(1, DISK_BYTES)]),
        config: "[limits]\nrequest_timeout_ms = 500".to_owned(),
        ..Plan::default()
    })?;
    let url = cluster.member(1)?.http_url();
    let config = ureq::Agent::config_builder().timeout_global(Some(DEADLINE));
    let agent = config.http_status_as_error(false).build().new_agent();
    let becomes = |path: &str, text: &str| {
        wait::until(&format!("{path} to say {text}"), DEADLINE, || {
            let mut response = agent.get(format!("{url}{path}")).call().ok()?;
            response
                .body_mut()
                .read_to_string()
                .ok()?
                .contains(text)
                .then_some(())
        })
    };
    let mut kv = client::kv(&cluster.url(1)?).await?;
    let frozen = cluster.disk(1)?.freeze()?;
    ensure!(kv.put(client::put("key", "value")).await.is_err());
    becomes("/readyz", "progress failed: writing the Raft log")?;
    becomes("/livez", "not_stuck failed: writing the Raft log")?;
    drop(frozen);
    becomes("/livez?verbose", "livez check passed")?;
    becomes("/readyz?verbose", "readyz check passed")
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "needs root and loop devices: make test"]
    async fn leader_exits_on_full_disk_and_recovers() -> Result<()> {
        let mut cluster = on_disks(SMALL_FILES)?;
        let clients = Clients::start(&cluster.urls(), Mix::default()).await?;
        clients.wait_for_responses(RESPONSES, DEADLINE).await?;
        let full = cluster.leader(DEADLINE)?;
        cluster.disk(full)?.fill(0)?;
        // The log's files are preallocated, so only a flush hits the limit. Small values take long to cause one.
        let plan = load::Plan {
            value_bytes: 4096,
            rest: Duration::from_millis(100),
            ..load::Plan::of_cluster(&cluster.urls(), "full")
        };
        let load = Load::start(&plan).await?;
        // The member frees tens of megabytes when it deletes or trims those files, so the disk is kept full.
        let exited = wait::until("the exit of the member", DEADLINE, || {
            cluster.disk(full).ok()?.fill(0).ok()?;
            cluster.member_mut(full).ok()?.process().ended().ok()?
        });
        let printed = cluster.member_mut(full)?.process().printed();
        exited.with_context(|| format!("after {} writes: {printed}", load.acknowledged()))?;
        expect_disk_exit(&mut cluster, full, "No space left on device")?;
        let record = load.finish(DEADLINE).await?;
        ensure!(record.refused.is_empty(), "{:?}", record.refused.first());
        cluster.leader_among(&cluster.others(full), DEADLINE)?;
        clients.wait_for_responses(RESPONSES, DEADLINE).await?;
        cluster.disk(full)?.free_space()?;
        cluster.restart(full)?;
        clients.wait_for_responses(RESPONSES, DEADLINE).await?;
        clients.finish(DEADLINE).await?.ensure_linearizable()?;
        cluster.converged(&cluster.ids(), DEADLINE)?;
        Ok(())
    }

    /// RocksDB stalls writes while a flush lags. If that flush fails for lack of space, a writer that waits inside
    /// RocksDB is woken only when there is space again.
    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "needs root and loop devices: make test"]
    async fn member_exits_when_its_disk_fills_during_a_write_stall() -> Result<()> {
        /// Either the flush or the write-ahead log meets the end of the disk first, so each round moves that end.
        const ROUNDS: u64 = 4;
        for round in 0..ROUNDS {
            let mut cluster = Cluster::start(Plan {
                size: 1,
                disks: BTreeMap::from([(1, DISK_BYTES)]),
                ..Plan::default()
            })?;
            cluster.disk(1)?.fill((20 + round) << 20)?;
            let plan = load::Plan {
                value_bytes: 100_000,
                ..load::Plan::standard(&cluster.url(1)?, "full")
            };
            let _load = Load::start(&plan).await?;
            expect_disk_exit(&mut cluster, 1, "No space left on device")?;
        }
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "needs root and loop devices: make test"]
    async fn leader_exits_on_io_error_and_recovers_synced_data() -> Result<()> {
        let mut cluster = on_disks("")?;
        let clients = Clients::start(&cluster.urls(), Mix::default()).await?;
        clients.wait_for_responses(RESPONSES, DEADLINE).await?;
        let broken = cluster.leader(DEADLINE)?;
        // From here on all I/O fails with EIO, and unsynced data is lost.
        cluster.disk(broken)?.cut_power()?;
        expect_disk_exit(&mut cluster, broken, "Input/output error")?;
        cluster.leader_among(&cluster.others(broken), DEADLINE)?;
        clients.wait_for_responses(RESPONSES, DEADLINE).await?;
        cluster.disk(broken)?.remount()?;
        cluster.restart(broken)?;
        clients.wait_for_responses(RESPONSES, DEADLINE).await?;
        clients.finish(DEADLINE).await?.ensure_linearizable()?;
        cluster.converged(&cluster.ids(), DEADLINE)?;
        Ok(())
    }
}

mod stress {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "needs root and loop devices: make test"]
    async fn oversized_snapshot_leaves_old_state_intact() -> Result<()> {
        let mut cluster = on_disks(SHORT_LOG)?;
        let leader = cluster.leader(DEADLINE)?;
        let absent = cluster.others(leader)[0];
        let mut kv = client::kv(&cluster.url(leader)?).await?;
        kv.put(client::put("key", "old")).await?;
        cluster.converged(&cluster.ids(), DEADLINE)?;
        let applied = cluster.raft_status(absent)?.applied;
        cluster.kill(absent)?;
        kv.put(client::put("key", "new")).await?;
        let mut random = Random::new(1);
        for number in 0..VALUES {
            let value: Vec<u8> = (0..1 << 17)
                .flat_map(|_| random.bits().to_le_bytes())
                .collect();
            kv.put(client::put(format!("large/{number}"), value))
                .await?;
        }
        let cut = || Some(cluster.raft_status(leader).ok()?.first > applied + 1).filter(|cut| *cut);
        wait::until("log truncation", DEADLINE, cut)?;
        cluster.disk(absent)?.fill(ROOM_BYTES)?;
        cluster.respawn(absent)?;
        wait::until("the refusal of the snapshot", DEADLINE, || {
            let printed = cluster.member_mut(absent).ok()?.process().printed();
            let refused = |line: &str| {
                line.contains("rejected a snapshot") && line.contains("No space left on device")
            };
            printed.lines().any(refused).then_some(())
        })?;
        let status = cluster.raft_status(absent)?;
        ensure!(status.applied == applied, "{status:?}, not {applied}");
        let local = RangeRequest {
            serializable: true,
            ..client::get("key")
        };
        let mut behind = client::kv(&cluster.url(absent)?).await?;
        let response = behind.range(local).await?.into_inner();
        let found = response.kvs.first().context("the old state")?;
        ensure!(found.value == "old", "{found:?}");
        cluster.disk(absent)?.free_space()?;
        cluster.ready(absent)?;
        cluster.converged(&cluster.ids(), DEADLINE)?;
        Ok(())
    }
}
