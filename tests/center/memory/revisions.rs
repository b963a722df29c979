//! One revision that is larger than the member's memory: as watch events, and while it is applied.

use super::*;
use harness::etcdctl::Etcdctl;
use protocol::etcdserverpb::lease_client::LeaseClient;
use protocol::etcdserverpb::{
    DeleteRangeRequest, LeaseGrantRequest, LeaseRevokeRequest, PutRequest,
};

/// How soon a revision of over 100 MB is written is up to the disk, and to the other tests that use it.
const CONFIG: &str = "[limits]\nrequest_timeout_ms = 120000";
/// Long keys exhaust the memory with fewer writes.
const KEY_BYTES: usize = 4000;
const KEYS_PER_WRITE: usize = 100;
/// Deleting the keys of this many writes at once takes about 400 MB.
const WRITES: usize = 100;

fn delete(prefix: &str) -> DeleteRangeRequest {
    DeleteRangeRequest {
        key: prefix.to_owned().into(),
        range_end: client::prefix_end(prefix.as_bytes()),
        prev_kv: false,
    }
}

fn long_keys(write: usize, lease: i64) -> TxnRequest {
    transaction((0..KEYS_PER_WRITE).map(|number| {
        let put = client::put(format!("k/{write:02}/{number:0KEY_BYTES$}"), "");
        Request::RequestPut(PutRequest { lease, ..put })
    }))
}

fn ensure_refused<T>(result: Result<T, Status>, remedy: &str) -> Result<()> {
    let status = result.err().context("the write was not refused")?;
    ensure!(status.message().contains(remedy), "{status:?}");
    Ok(())
}

mod stress {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "needs a memory cgroup: make test"]
    async fn watches_of_a_large_delete_stay_within_the_limit() -> Result<()> {
        let member = Member::empty(CONFIG)?;
        let mut kv = write_megabytes(&member.server, 100).await?;
        // The prefix, `prev_kv`, and how many events arrive. The watchers catch up as one group.
        let watchers = [
            ("k/", true, 0),
            ("k/", false, 100),
            ("k/01", true, 10),
            ("k/0", true, 0),
            ("k/099", true, 1),
        ];
        let requests = watchers.map(|(prefix, prev_kv, _)| WatchRequest {
            request_union: Some(RequestUnion::CreateRequest(WatchCreateRequest {
                key: prefix.into(),
                range_end: client::prefix_end(prefix.as_bytes()),
                prev_kv,
                ..WatchCreateRequest::default()
            })),
        });
        let channel = client::connect(&member.server.url()).await?;
        let mut client = WatchClient::new(channel).max_decoding_message_size(usize::MAX);
        let mut watch = client.watch(stream::iter(requests)).await?.into_inner();
        for _ in watchers {
            ensure!(watch.message().await?.context("no response")?.created);
        }
        kv.delete_range(delete("k/")).await?;
        let reason = "revision 102 do not fit in limits.client_memory_mib";
        for _ in watchers {
            let response = watch.message().await?.context("no response")?;
            let (prefix, _, events) = watchers[usize::try_from(response.watch_id)?];
            ensure!(response.events.len() == events, "{prefix}");
            ensure!(response.cancel_reason.contains(reason) == (events == 0));
        }
        let arguments = ["watch", "--prefix", "k/", "--prev-kv", "--rev=102"];
        let output = Etcdctl::new(&member.server.endpoint())?.run(&arguments, "")?;
        ensure!(
            String::from_utf8_lossy(&output.stderr).contains(reason),
            "{output:?}"
        );
        member.ensure_alive("watches of a delete of 100 MB")
    }

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "needs a memory cgroup: make test"]
    async fn delete_of_many_keys_stays_within_the_limit() -> Result<()> {
        let member = Member::empty(CONFIG)?;
        let mut kv = write_megabytes(&member.server, 0).await?;
        for write in 0..WRITES {
            kv.txn(long_keys(write, 0)).await?;
        }
        ensure_refused(kv.delete_range(delete("k/")).await, "in parts")?;
        let tenths = (0..10).map(|tenth| delete(&format!("k/{tenth}")));
        let together = transaction(tenths.clone().map(Request::RequestDeleteRange));
        ensure_refused(kv.txn(together).await, "in parts")?;
        for tenth in tenths {
            ensure!(kv.delete_range(tenth).await?.into_inner().deleted == 1000);
        }
        member.ensure_alive("deletes of 40 MB of keys")
    }

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "needs a memory cgroup: make test"]
    async fn end_of_a_full_lease_stays_within_the_limit() -> Result<()> {
        let member = Member::empty(CONFIG)?;
        let mut kv = write_megabytes(&member.server, 0).await?;
        let mut leases = LeaseClient::new(member.narrow_connection().await?);
        let id = 1;
        leases
            .lease_grant(LeaseGrantRequest { id, ttl: 600 })
            .await?;
        let mut last = Ok(());
        for write in 0..WRITES {
            last = kv.txn(long_keys(write, id)).await.map(drop);
        }
        kv.txn(long_keys(0, id))
            .await
            .context("update keys of a full lease")?;
        leases.lease_revoke(LeaseRevokeRequest { id }).await?;
        ensure_refused(last, "use another lease")?;
        member.ensure_alive("the end of a full lease")
    }

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "needs a memory cgroup: make test"]
    async fn transactions_over_large_values_stay_within_the_limit() -> Result<()> {
        const KEYS: usize = 120;
        let member = Member::empty(CONFIG)?;
        let keys = || (0..KEYS).map(|number| format!("k/{number:03}"));
        let puts = |ignore_value| {
            transaction(keys().map(|key| {
                Request::RequestPut(PutRequest {
                    ignore_value,
                    ..client::put(key, "")
                })
            }))
        };
        let deletes = transaction(keys().map(|key| Request::RequestDeleteRange(delete(&key))));
        for txn in [puts(false), deletes] {
            let mut kv = write_megabytes(&member.server, KEYS).await?;
            ensure_refused(kv.txn(puts(true)).await, "in parts")?;
            let revision = client::revision(&mut kv).await?;
            kv.txn(txn).await?;
            let replaced = kv
                .range(RangeRequest {
                    revision,
                    ..client::get("k/100")
                })
                .await?;
            ensure!(replaced.into_inner().kvs[0].value.len() == 1_000_000);
        }
        member.ensure_alive("transactions that replace 120 MB")
    }

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "needs a memory cgroup: make test"]
    async fn requests_of_many_tiny_operations_stay_within_the_limit() -> Result<()> {
        let member = Member::empty(CONFIG)?;
        let kv = write_megabytes(&member.server, 0).await?;
        let txn = || TxnRequest {
            success: vec![RequestOp::default(); 750_000],
            ..TxnRequest::default()
        };
        let requests = (0..4)
            .map(async |_| ensure_refused(kv.clone().txn(txn()).await, "too many operations"));
        let before = Usage::of(member.server.pid())?.peak_bytes;
        try_join_all(requests).await?;
        let growth = Usage::of(member.server.pid())?
            .peak_bytes
            .saturating_sub(before);
        ensure!(growth < 64 << 20, "the requests took {growth} bytes");
        Ok(())
    }
}
