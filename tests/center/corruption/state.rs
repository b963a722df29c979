//! State with a bad checksum, or that has diverged from the other members.

use anyhow::{Context, Result};
use harness::cluster::Plan;
use harness::{Cluster, Ctl, Kind, Options, Server, client, wait};
use protocol::etcdserverpb::maintenance_client::MaintenanceClient;
use protocol::etcdserverpb::{AlarmType, CompactionRequest, DefragmentRequest};
use storage::{DataDir, Family, OpenOptions, Read};

use super::helpers::*;

/// The column families of data format 1.
const COLUMN_FAMILIES: &[Family] = &[
    Family("kv_current"),
    Family("kv_history"),
    Family("kv_revision"),
    Family("kv_count"),
    Family("kv_meta"),
    Family("lease"),
    Family("lease_key"),
    Family("members"),
    Family("placement"),
    Family("auth"),
    Family("registry"),
];

fn checked_cluster() -> Result<Cluster> {
    Cluster::start(Plan {
        config: FREQUENT_CHECKS.to_owned(),
        ..Plan::default()
    })
}

/// Starts a member and flips a byte in an uncached block of a large table file in `directory`.
async fn with_corrupt_table(directory: &str) -> Result<Server> {
    let options = Options {
        config: FREQUENT_CHECKS.to_owned(),
        ..Options::default()
    };
    let mut server = Server::start(Kind::Center, options)?;
    put(&server, 0..500).await?;
    server.stop()?;
    server.restart()?;
    // Leaves nothing to compact: a compaction that met the corruption would stop the member.
    let mut maintenance = MaintenanceClient::new(client::connect(&server.url()).await?);
    maintenance.defragment(DefragmentRequest {}).await?;
    await_check(&server, 200)?;
    let mut tables = Vec::new();
    for file in files(&server.data().join(directory))? {
        if file.extension().is_some_and(|kind| kind == "sst") {
            tables.push((size(&file)?, file));
        }
    }
    // A running check keeps the input of the compaction on disk. The output is about as large, and newer.
    let (largest, _) = tables.iter().max().context("a table file")?;
    let newest = tables.iter().rfind(|(length, _)| 2 * length > *largest);
    let (length, table) = newest.context("a table file")?;
    flip(table, length / 2)?;
    Ok(server)
}

#[tokio::test(flavor = "multi_thread")]
async fn corrupt_log_table_is_detected_proactively() -> Result<()> {
    let server = with_corrupt_table("raft").await?;
    assert!(await_check(&server, 503)?.contains("checksum mismatch"));
    Ok(())
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn corrupt_table_fails_health_checks_before_any_read() -> Result<()> {
        let server = with_corrupt_table("state").await?;
        assert!(await_check(&server, 503)?.contains("checksum mismatch"));
        let status = |path| probe(&server, path).map(|(status, _)| status);
        for path in ["/readyz", "/health", "/v1/kv/key/0001", "/v1/clusters"] {
            assert_eq!(status(path), Some(503), "{path}");
        }
        let (_, metrics) = probe(&server, "/metrics").context("metrics")?;
        assert!(metrics.contains("placement_alarm{alarm=\"CORRUPT\"} 1"));
        assert!(is_corrupt(&values(&server).await));
        await_alarms(&server, &[(1, AlarmType::Corrupt)]).await?;
        let doctor = Ctl::of(&[&server]).output("doctor")?;
        let printed = String::from_utf8_lossy(&doctor.stdout);
        assert!(
            !doctor.status.success() && printed.contains("member 1 is corrupt"),
            "{printed}"
        );
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn diverged_member_raises_corrupt_alarm_until_replaced() -> Result<()> {
        let mut cluster = checked_cluster()?;
        let leader = cluster.leader(DEADLINE)?;
        let (diverged, healthy) = (cluster.others(leader)[0], cluster.others(leader)[1]);
        put(cluster.member(leader)?, 0..20).await?;
        cluster.converged(&cluster.ids(), DEADLINE)?;
        cluster.stop(diverged)?;
        {
            // Write through the database, so that all checksums stay valid.
            let (_directory, mut stores) = DataDir::open(
                &cluster.member(diverged)?.data(),
                &OpenOptions::new(COLUMN_FAMILIES),
            )?;
            let other = stores.state.view().get(COLUMN_FAMILIES[0], b"key/0001")?;
            let mut batch = stores.writer.begin();
            batch.put(
                COLUMN_FAMILIES[0],
                b"key/0002",
                &other.context("a stored key")?,
            );
            batch.commit_housekeeping()?;
            stores.state.flush()?;
        }
        cluster.respawn(diverged)?;
        await_alarms(cluster.member(leader)?, &[(diverged, AlarmType::Corrupt)]).await?;
        await_check(cluster.member(diverged)?, 503)?;
        assert!(is_corrupt(&values(cluster.member(diverged)?).await));
        put(cluster.member(healthy)?, 20..21).await?;
        assert_keys(cluster.member(healthy)?, 21).await?;
        let check = cluster.get_json(leader, &format!("/v1/members/{healthy}/check"))?;
        assert_eq!(check["may_restart"], false, "{check}");

        cluster.remove(diverged, leader, DEADLINE)?;
        await_alarms(cluster.member(leader)?, &[]).await
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn state_hashes_agree_under_writes_and_compactions() -> Result<()> {
        let cluster = checked_cluster()?;
        let leader = cluster.leader(DEADLINE)?;
        let hashes = || {
            let all = cluster.get_json(leader, "/v1/status?all=true").ok()?;
            let members = all["members"].as_array()?.iter();
            let hashes: Vec<_> = members
                .map(|member| member["status"]["integrity"]["state_hash"].clone())
                .collect();
            let is_comparable = hashes
                .iter()
                .all(|hash| hash["index"].is_u64() && hash["index"] == hashes[0]["index"]);
            is_comparable.then_some(hashes)
        };
        let mut kv = client::kv(&cluster.url(leader)?).await?;
        let mut seen = Vec::new();
        for _ in 0..200 {
            put(cluster.member(leader)?, 0..50).await?;
            let revision = client::revision(&mut kv).await? - 10;
            kv.compact(CompactionRequest {
                revision,
                physical: false,
            })
            .await?;
            let hashes = wait::until("hashes at one index", DEADLINE, hashes)?;
            assert!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
            seen.push(hashes[0]["hash"].clone());
            seen.dedup();
            if seen.len() == 8 {
                return await_alarms(cluster.member(leader)?, &[]).await;
            }
        }
        anyhow::bail!("the hash does not follow the writes: {seen:?}")
    }
}
