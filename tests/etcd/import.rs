//! Imports keys and leases from a running etcd, with concurrent changes and interruptions.

use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::client::{self, Kv};
use harness::{Ctl, Server, wait};
use protocol::etcdserverpb::lease_client::LeaseClient;
use protocol::etcdserverpb::{DeleteRangeRequest, RequestOp, TxnRequest};
use protocol::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseTimeToLiveRequest, PutRequest, RangeRequest,
    request_op::Request,
};
use tokio::task::JoinSet;

const DEADLINE: Duration = Duration::from_secs(60);
/// More than a page.
const KEYS: usize = 3000;
/// TTL in seconds of a lease that expires quickly unless renewed.
const SHORT_TTL: i64 = 4;
/// Longer than the short TTL plus the time to revoke the lease.
const LONGER_THAN_SHORT: Duration = Duration::from_secs(9);
/// The key that records the import's progress.
const PROGRESS_KEY: &str = "placement-center/import/etcd";

fn import(etcd: &Server, center: &Server, once: bool) -> Result<Command> {
    let mut command = Ctl::default()
        .grpc(center.endpoint())
        .command("import etcd --endpoints")?;
    command.arg(etcd.endpoint()).args(once.then_some("--once"));
    Ok(command)
}

fn imported(etcd: &Server, center: &Server) -> Result<Output> {
    let output = import(etcd, center, true)?.output()?;
    ensure!(output.status.success(), "{output:?}");
    Ok(output)
}

/// Every key with its value and lease.
async fn contents(kv: &mut Kv) -> Result<Vec<(String, Vec<u8>, i64)>> {
    let everything = RangeRequest {
        range_end: "\0".into(),
        ..client::get("\0")
    };
    let reply = kv.range(everything).await?.into_inner();
    let items = reply.kvs.into_iter().map(|item| {
        let key = String::from_utf8_lossy(&item.key).into_owned();
        (key, item.value.to_vec(), item.lease)
    });
    Ok(items.filter(|(key, _, _)| key != PROGRESS_KEY).collect())
}

/// Creates a key with an etcd lease that is renewed while the returned task runs.
async fn renewed(etcd: &Server, id: i64, key: &str) -> Result<JoinSet<Result<()>>> {
    let mut leases = LeaseClient::new(client::connect(&etcd.url()).await?);
    let ttl = SHORT_TTL;
    leases.lease_grant(LeaseGrantRequest { ttl, id }).await?;
    let mut kv = client::kv(&etcd.url()).await?;
    kv.put(leased(key, id)).await?;
    let mut owner = JoinSet::new();
    owner.spawn(async move {
        loop {
            let renewal = tokio_stream::iter([LeaseKeepAliveRequest { id }]);
            let mut responses = leases.lease_keep_alive(renewal).await?.into_inner();
            let response = responses.message().await?.context("a response")?;
            ensure!(response.ttl > 0, "the lease has ended at etcd");
            wait::rest(Duration::from_millis(500)).await;
        }
    });
    Ok(owner)
}

/// A background import, killed on drop.
struct BackgroundImport(Child);

impl Drop for BackgroundImport {
    fn drop(&mut self) {
        // It may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn leased(key: &str, lease: i64) -> PutRequest {
    PutRequest {
        lease,
        ..client::put(key.to_owned(), "leased")
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn prefix_import_copies_only_matching_keys() -> Result<()> {
    let etcd = Server::etcd()?;
    let center = Server::center()?;
    let (mut theirs, mut ours) = (
        client::kv(&etcd.url()).await?,
        client::kv(&center.url()).await?,
    );
    theirs.put(client::put("app/a", "1")).await?;
    // The second round resumes from the first. It sees changes inside and outside the prefix, ending outside.
    for round in 0..2 {
        for keys in [&["app/a"][..], &["b", "app/b"], &["app/a", "z"], &["z"]] {
            let put = |key: &&str| RequestOp {
                request: Some(Request::RequestPut(client::put(
                    (*key).to_owned(),
                    format!("{round} {keys:?}"),
                ))),
            };
            let success = keys.iter().map(put).collect();
            theirs
                .txn(TxnRequest {
                    success,
                    ..TxnRequest::default()
                })
                .await?;
        }
        let output = import(&etcd, &center, true)?
            .arg("--prefix=app/")
            .output()?;
        ensure!(output.status.success(), "{output:?}");
        let mut expected = contents(&mut theirs).await?;
        expected.retain(|(key, _, _)| key.starts_with("app/"));
        let found = contents(&mut ours).await?;
        ensure!(found == expected, "{found:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn import_does_not_overwrite_existing_keys() -> Result<()> {
    let etcd = Server::etcd()?;
    let center = Server::center()?;
    client::kv(&center.url())
        .await?
        .put(client::put("mine", "1"))
        .await?;
    let refused = import(&etcd, &center, true)?.output()?;
    let stderr = String::from_utf8_lossy(&refused.stderr).into_owned();
    ensure!(
        refused.status.code() == Some(1) && stderr.contains("already has 1 key in"),
        "{stderr}"
    );
    let itself = import(&center, &center, true)?
        .arg("--prefix=none")
        .output()?;
    ensure!(
        itself.status.success(),
        "an empty span of any store can be imported"
    );
    let itself = import(&center, &center, true)?
        .arg("--prefix=none")
        .output()?;
    let stderr = String::from_utf8_lossy(&itself.stderr).into_owned();
    ensure!(stderr.contains("the center itself"), "{stderr}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn import_after_the_switch_is_refused() -> Result<()> {
    let etcd = Server::etcd()?;
    let mut theirs = client::kv(&etcd.url()).await?;
    for (change, is_source_changed) in [
        ("kv put color new", true),
        ("kv put other new", false),
        ("kv del color", false),
        ("kv del color", true),
    ] {
        let center = Server::center()?;
        theirs.put(client::put("color", "old")).await?;
        imported(&etcd, &center)?;
        center.ctl().run(change)?;
        if is_source_changed {
            theirs.put(client::put("color", "late")).await?;
        }
        let mut ours = client::kv(&center.url()).await?;
        let expected = contents(&mut ours).await?;
        let output = import(&etcd, &center, true)?.output()?;
        let is_explained = String::from_utf8_lossy(&output.stderr).contains("would undo");
        ensure!(
            output.status.code() == Some(1) && is_explained,
            "{change}: {output:?}"
        );
        ensure!(contents(&mut ours).await? == expected);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn import_that_follows_ends_at_a_write_within_its_prefix() -> Result<()> {
    let (etcd, center) = (Server::etcd()?, Server::center()?);
    let mut theirs = client::kv(&etcd.url()).await?;
    let mut command = import(&etcd, &center, false)?;
    let mut follower = BackgroundImport(command.arg("--prefix=app/").spawn()?);
    for value in ["first", "second", "third"] {
        center.ctl().run("kv put outside 1")?;
        theirs.put(client::put("app/color", value)).await?;
        let arrived = || {
            center
                .ctl()
                .run("kv get app/color")
                .ok()
                .filter(|text| text.contains(value))
        };
        wait::until("the import", DEADLINE, arrived)?;
    }
    center.ctl().run("kv put app/color mine")?;
    theirs.put(client::put("app/color", "late")).await?;
    let status = wait::until("the end of the import", DEADLINE, || {
        follower.0.try_wait().ok()?
    })?;
    ensure!(status.code() == Some(1) && center.ctl().run("kv get app/color")?.contains("mine"));
    Ok(())
}

#[test]
fn keys_behind_a_login_reach_an_open_center_only_with_a_flag() -> Result<()> {
    let (etcd, center) = (Server::etcd()?, Server::center()?);
    let etcdctl = harness::etcdctl::Etcdctl::new(&etcd.endpoint())?;
    for line in [
        "put color blue",
        "user add root:secret",
        "user grant-role root root",
        "auth enable",
    ] {
        let output = etcdctl.run(&Vec::from_iter(line.split(' ')), "")?;
        ensure!(output.status.success(), "{output:?}");
    }
    let run = |flags: &[&str]| {
        anyhow::Ok(
            import(&etcd, &center, true)?
                .arg("--etcd-user=root:secret")
                .args(flags)
                .output()?,
        )
    };
    let refused = run(&[])?;
    ensure!(
        String::from_utf8_lossy(&refused.stderr).contains("--allow-open"),
        "{refused:?}"
    );
    ensure!(center.ctl().run("kv get color").is_err());
    ensure!(run(&["--allow-open"])?.status.success());
    center.ctl().run("kv get color").map(drop)
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn import_copies_and_follows_running_etcd() -> Result<()> {
        let etcd = Server::etcd()?;
        let center = Server::center()?;
        let (mut theirs, mut ours) = (
            client::kv(&etcd.url()).await?,
            client::kv(&center.url()).await?,
        );
        let mut leases = LeaseClient::new(client::connect(&etcd.url()).await?);
        for id in [5, 6] {
            leases
                .lease_grant(LeaseGrantRequest { ttl: 600, id })
                .await?;
        }
        for number in 0..KEYS {
            theirs
                .put(client::put(format!("k{number:05}"), number.to_string()))
                .await?;
        }
        // A lock queue whose creation order differs from its key order.
        for (key, lease) in [("lock/b", 5), ("lock/a", 6)] {
            theirs.put(leased(key, lease)).await?;
        }

        imported(&etcd, &center)?;
        ensure!(contents(&mut theirs).await? == contents(&mut ours).await?);
        let mut created = Vec::new();
        for key in ["lock/b", "lock/a"] {
            let reply = ours.range(client::get(key)).await?.into_inner();
            created.push(reply.kvs.first().context("the key")?.create_revision);
        }
        ensure!(created[0] < created[1], "the queue has another order");
        let mut copied = LeaseClient::new(client::connect(&center.url()).await?);
        let ttl_request = LeaseTimeToLiveRequest { id: 5, keys: true };
        let lease = copied.lease_time_to_live(ttl_request).await?.into_inner();
        ensure!(
            lease.granted_ttl == 600 && lease.keys == ["lock/b"],
            "{lease:?}"
        );

        // A killed import resumes where it stopped.
        let mut follower = BackgroundImport(
            import(&etcd, &center, false)?
                .stderr(Stdio::null())
                .spawn()?,
        );
        for number in 0..200 {
            let put = client::put(format!("k{number:05}"), format!("new {number}"));
            let delete = DeleteRangeRequest {
                key: format!("k{:05}", number + 1000).into(),
                ..DeleteRangeRequest::default()
            };
            let requests = [
                Request::RequestPut(put),
                Request::RequestDeleteRange(delete),
            ];
            let operation = |request| RequestOp {
                request: Some(request),
            };
            let success = requests.into_iter().map(operation).collect();
            theirs
                .txn(TxnRequest {
                    success,
                    ..TxnRequest::default()
                })
                .await?;
            if number == 100 {
                follower = BackgroundImport(
                    import(&etcd, &center, false)?
                        .stderr(Stdio::null())
                        .spawn()?,
                );
            }
        }
        let expected = contents(&mut theirs).await?;
        let same = async {
            while contents(&mut ours).await? != expected {
                wait::back_off().await;
            }
            anyhow::Ok(())
        };
        tokio::time::timeout(DEADLINE, same)
            .await
            .context("it does not catch up")??;
        drop(follower);

        // The history that the next import needs is compacted, so it does a full comparison.
        let last = theirs.put(client::put("last", "1")).await?.into_inner();
        theirs
            .delete_range(DeleteRangeRequest {
                key: "k00001".into(),
                ..DeleteRangeRequest::default()
            })
            .await?;
        let revision = last.header.context("a header")?.revision + 1;
        theirs
            .compact(protocol::etcdserverpb::CompactionRequest {
                revision,
                physical: true,
            })
            .await?;
        imported(&etcd, &center)?;
        ensure!(contents(&mut theirs).await? == contents(&mut ours).await?);
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn short_leases_are_renewed_while_alive_in_etcd() -> Result<()> {
        let etcd = Server::etcd()?;
        let center = Server::center()?;
        // With authentication enabled, the import's renewals must carry credentials.
        let password = center.dir().join("password");
        std::fs::write(&password, "root\n")?;
        let password = password.display().to_string();
        let ctl = |words: &[&str]| -> Result<Output> {
            Ok(center.ctl().command("")?.args(words).output()?)
        };
        for words in [
            &["user", "add", "root", "--new-password-file", &password][..],
            &["user", "grant", "root", "root"],
            &["access", "restrict"],
        ] {
            let output = ctl(words)?;
            ensure!(output.status.success(), "{output:?}");
        }
        let _owner = renewed(&etcd, 7, "lock/a").await?;
        let mut follower = import(&etcd, &center, false)?;
        let _follower = BackgroundImport(follower.arg("--user=root:root").spawn()?);

        let is_here = || {
            let found = ctl(&["--user=root:root", "kv", "get", "lock/a"]);
            found.is_ok_and(|output| output.status.success())
        };
        wait::until("the key", DEADLINE, || is_here().then_some(()))?;
        let start = Instant::now();
        while start.elapsed() < LONGER_THAN_SHORT {
            ensure!(is_here(), "gone after {:?}", start.elapsed());
            wait::rest(Duration::from_millis(200)).await;
        }
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn keys_expired_between_imports_are_restored() -> Result<()> {
        let etcd = Server::etcd()?;
        let center = Server::center()?;
        let (mut theirs, mut ours) = (
            client::kv(&etcd.url()).await?,
            client::kv(&center.url()).await?,
        );
        let _owner = renewed(&etcd, 7, "lock/a").await?;
        theirs.put(client::put("plain", "1")).await?;
        imported(&etcd, &center)?;
        let expected = contents(&mut theirs).await?;
        ensure!(contents(&mut ours).await? == expected);
        let lost = async {
            while contents(&mut ours).await?.len() == expected.len() {
                wait::back_off().await;
            }
            anyhow::Ok(())
        };
        tokio::time::timeout(DEADLINE, lost)
            .await
            .context("the imported lease did not expire")??;
        imported(&etcd, &center)?;
        let found = contents(&mut ours).await?;
        ensure!(found == expected, "{found:?}");
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn write_during_the_full_comparison_ends_the_import() -> Result<()> {
        let etcd = Server::etcd()?;
        let mut theirs = client::kv(&etcd.url()).await?;
        let mut leases = LeaseClient::new(client::connect(&etcd.url()).await?);
        leases
            .lease_grant(LeaseGrantRequest { ttl: 600, id: 1 })
            .await?;
        // Keys with a lease are copied one by one, in the order of their creation.
        for number in 0..1_000 {
            theirs.put(leased(&format!("key/{number}"), 1)).await?;
        }
        for changed in ["key/999", "key/0"] {
            let center = Server::center()?;
            let mut ours = client::kv(&center.url()).await?;
            let mut copy = BackgroundImport(import(&etcd, &center, true)?.spawn()?);
            let deadline = Instant::now() + DEADLINE;
            while ours.range(client::get("key/0")).await?.into_inner().count == 0 {
                ensure!(Instant::now() < deadline, "the import has not begun");
            }
            ours.put(client::put(changed, "mine")).await?;
            let status = wait::until("the end of the import", DEADLINE, || {
                copy.0.try_wait().ok()?
            })?;
            ensure!(status.code() == Some(1), "{changed}: {status}");
            ensure!(!import(&etcd, &center, true)?.output()?.status.success());
            let stored = ours.range(client::get(changed)).await?.into_inner().kvs;
            ensure!(stored[0].value == "mine", "{stored:?}");
        }
        Ok(())
    }
}
