//! The leader's disk hangs while the others work, or all disks are slow. `HANG_SECONDS` sets for how long it hangs.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::StreamExt;
use futures::channel::mpsc;
use futures::future::try_join_all;
use harness::cluster::Plan;
use harness::random::count_from;
use harness::{Cluster, binary, client, wait};
use protocol::etcdserverpb::lease_client::LeaseClient;
use protocol::etcdserverpb::{LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest};
use protocol::v3lockpb::LockRequest;
use protocol::v3lockpb::lock_client::LockClient;
use tempfile::TempDir;
use tokio::time::timeout;

use super::helpers::DEADLINE;

const DISK_BYTES: u64 = 320 << 20;
const TTLS: [i64; 3] = [3, 6, 10];
const WRITE_INTERVAL: Duration = Duration::from_millis(20);
/// How long the clients go on after the hang.
const MARGIN: Duration = Duration::from_secs(2);

fn on_disks() -> Result<Cluster> {
    Cluster::start(Plan {
        disks: BTreeMap::from([1, 2, 3].map(|id| (id, DISK_BYTES))),
        ..Plan::default()
    })
}

/// A lock whose holder gives it up, as etcd's client does, once a TTL has passed without a renewal.
struct Holder {
    url: String,
    ttl: i64,
    key: bytes::Bytes,
}

impl Holder {
    /// The id of the lease is its TTL.
    async fn acquire(url: String, ttl: i64) -> Result<Holder> {
        let channel = client::connect(&url).await?;
        let grant = LeaseGrantRequest { ttl, id: ttl };
        LeaseClient::new(channel.clone()).lease_grant(grant).await?;
        let name = format!("lock-{ttl}").into();
        let request = LockRequest { name, lease: ttl };
        let key = LockClient::new(channel)
            .lock(request)
            .await?
            .into_inner()
            .key;
        Ok(Holder { url, ttl, key })
    }

    /// The TTL of one renewal.
    async fn renew(&self) -> Result<i64> {
        let (requests_tx, requests) = mpsc::unbounded();
        requests_tx.unbounded_send(LeaseKeepAliveRequest { id: self.ttl })?;
        let mut leases = LeaseClient::new(client::connect(&self.url).await?);
        let mut responses = leases.lease_keep_alive(requests).await?.into_inner();
        Ok(responses.next().await.context("a response")??.ttl)
    }

    async fn hold_until(&self, end: Instant) -> Result<()> {
        let lost = || format!("the lock with a TTL of {} s is lost", self.ttl);
        let third = Duration::from_secs(self.ttl.unsigned_abs()) / 3;
        while Instant::now() < end {
            let ttl = timeout(2 * third, self.renew()).await.with_context(lost)?;
            ensure!(ttl.with_context(lost)? == self.ttl, lost());
            wait::rest(third.min(end.saturating_duration_since(Instant::now()))).await;
        }
        let mut kv = client::kv(&self.url).await?;
        let found = kv.range(client::get(self.key.clone())).await?.into_inner();
        ensure!(found.count == 1, lost());
        Ok(())
    }
}

/// Overwrites a key until `end`, and checks that each write succeeds, once, with its own response. Returns the longest
/// time that one has taken.
async fn write_until(url: String, end: Instant) -> Result<Duration> {
    let (mut kv, mut longest, mut version) = (client::kv(&url).await?, Duration::ZERO, 0);
    while Instant::now() < end {
        let mut put = client::put(url.clone(), "value");
        put.prev_kv = true;
        let began = Instant::now();
        let previous = kv
            .put(put)
            .await
            .context("a write fails")?
            .into_inner()
            .prev_kv;
        longest = longest.max(began.elapsed());
        ensure!(previous.map_or(0, |previous| previous.version) == version);
        version += 1;
        wait::rest(WRITE_INTERVAL).await;
    }
    Ok(longest)
}

mod stress {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "needs root and loop devices: make test"]
    async fn hang_of_the_leader_costs_no_lock_and_no_write() -> Result<()> {
        let hang = Duration::from_secs(count_from("HANG_SECONDS", 12));
        let mut center = on_disks()?;
        let leader = center.leader(DEADLINE)?;
        let healthy = center.url(center.others(leader)[0])?;
        let holders = try_join_all(TTLS.map(|ttl| Holder::acquire(healthy.clone(), ttl))).await?;
        let frozen = center.disk(leader)?.freeze()?;
        let end = Instant::now() + hang + MARGIN;
        let holding = try_join_all(holders.iter().map(|holder| holder.hold_until(end)));
        let writing = try_join_all(center.urls().into_iter().map(|url| write_until(url, end)));
        let thawing = async {
            wait::rest(hang).await;
            drop(frozen);
        };
        let (held, pauses, ()) = tokio::join!(holding, writing, thawing);
        held?;
        println!("writes through each member pause for {:.2?}", pauses?);
        ensure!(center.leader(DEADLINE)? != leader, "the leader has stayed");
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "needs root and loop devices: make test"]
    async fn follower_with_a_hung_disk_is_named_and_does_not_count_for_a_restart() -> Result<()> {
        let mut center = on_disks()?;
        let leader = center.leader(DEADLINE)?;
        let (hung, healthy) = (center.others(leader)[0], center.others(leader)[1]);
        let (ctl, check) = (center.ctl(&[leader])?, format!("member check {healthy}"));
        ctl.retry(&check, DEADLINE)?;
        let frozen = center.disk(hung)?.freeze()?;
        ctl.run("kv put key value")?;
        for (line, fails) in [(&*check, true), ("doctor", true), ("status --all", false)] {
            let output = wait::until(line, DEADLINE / 3, || {
                let output = ctl.output(line).ok()?;
                let printed = String::from_utf8_lossy(&output.stdout);
                printed
                    .contains("writing the Raft log has made no progress")
                    .then_some(output)
            })?;
            ensure!(output.status.success() != fails, "{line}: {output:?}");
        }
        drop(frozen);
        ctl.retry(&check, DEADLINE).map(drop)
    }

    /// Each sync takes so long that no election would end, so a transfer would leave the center without a leader.
    #[tokio::test(flavor = "multi_thread")]
    async fn leader_stays_while_all_disks_are_slow() -> Result<()> {
        const SYNC_MS: u64 = 700;
        /// Twice the time after which a leader with a slow disk of its own yields.
        const TIME: Duration = Duration::from_secs(20);
        let directory = TempDir::new_in(binary::scratch()?)?;
        let [library, settings, wrapper] = ["slow_disk.so", "settings", "placement-center"]
            .map(|name| directory.path().join(name));
        binary::compile_preload("tests/broker/slow_disk.c", &library)?;
        let script = format!(
            "#!/bin/sh\nLD_PRELOAD={library:?} SLOW_DISK={settings:?} exec {:?} \"$@\"\n",
            binary::placement_center()?
        );
        fs::write(wrapper.with_extension("sh"), script)?;
        // A file that this process has written could still be open in a child that another thread has forked.
        let mut install = Command::new("install");
        ensure!(
            install
                .arg(wrapper.with_extension("sh"))
                .arg(&wrapper)
                .status()?
                .success()
        );
        let center = Cluster::start(Plan {
            program: Some(wrapper),
            ..Plan::default()
        })?;
        let leader = center.leader(DEADLINE)?;
        center.converged(&center.ids(), DEADLINE)?;
        let term = center.raft_status(leader)?.term;
        fs::write(settings, format!("{SYNC_MS} 0 0"))?;
        let written = write_until(center.url(leader)?, Instant::now() + TIME).await;
        ensure!(
            center.raft_status(leader)?.term == term,
            "the term has ended"
        );
        ensure!(
            written? >= Duration::from_millis(SYNC_MS),
            "the disks are quick"
        );
        Ok(())
    }

    /// With an election timeout this long, no transfer comes to the rescue.
    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "needs root and loop devices: make test"]
    async fn hung_leader_renews_leases_except_one_that_its_followers_have_revoked() -> Result<()> {
        const TIME: Duration = Duration::from_secs(1);
        let mut center = Cluster::start(Plan {
            disks: BTreeMap::from([1, 2, 3].map(|id| (id, DISK_BYTES))),
            config: "[raft]\nelection_ms = 5000".to_owned(),
            ..Plan::default()
        })?;
        let leader = center.leader(DEADLINE)?;
        let healthy = center.url(center.others(leader)[0])?;
        let kept = Holder::acquire(healthy.clone(), 600).await?;
        let revoked = Holder::acquire(healthy.clone(), 601).await?;
        let frozen = center.disk(leader)?.freeze()?;
        let mut leases = LeaseClient::new(client::connect(&healthy).await?);
        let revoking = leases.lease_revoke(LeaseRevokeRequest { id: revoked.ttl });
        let renewing = async {
            let mut kv = client::kv(&healthy).await?;
            let is_gone = async {
                while kv
                    .range(client::get(revoked.key.clone()))
                    .await?
                    .into_inner()
                    .count
                    > 0
                {
                    wait::back_off().await;
                }
                anyhow::Ok(())
            };
            timeout(DEADLINE, is_gone).await??;
            let renewed = timeout(3 * TIME, kept.renew()).await;
            ensure!(renewed.context("a renewal waits for the disk")?? == kept.ttl);
            let early = timeout(TIME, revoked.renew()).await;
            ensure!(!matches!(early, Ok(Ok(1..))), "a revoked lease is renewed");
            drop(frozen);
            ensure!(revoked.renew().await? == 0);
            Ok(())
        };
        let (_, renewed) = tokio::join!(revoking, renewing);
        renewed
    }
}
