//! The request-response operations that are compared.

use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::{Result, ensure};
use bytes::Bytes;
use harness::client;
use protocol::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use protocol::etcdserverpb::request_op::Request;
use protocol::etcdserverpb::{Compare, DeleteRangeRequest, RangeRequest, TxnRequest};
use protocol::v3lockpb::lock_client::LockClient;
use protocol::v3lockpb::{LockRequest, UnlockRequest};

use crate::data::{self, VALUE_BYTES, op};
use crate::drive::Call;

/// One in this many operations of the mixed workload is a put.
const MIXED_PUT_SHARE: u64 = 5;

/// Size of a compare-and-swap value: a typical Kubernetes object.
pub const OBJECT_BYTES: usize = 4096;

/// The number of the next queue item.
static NEXT_ITEM: AtomicU64 = AtomicU64::new(0);

/// What a client does once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Get {
        serializable: bool,
    },
    /// Reads up to `limit` keys from a random one on, and counts the rest. `old` reads at [`Fixture::listed`].
    Page {
        limit: i64,
        old: bool,
    },
    Count,
    Put {
        bytes: usize,
    },
    Txn,
    Mixed,
    Queue,
    Lock,
    CompareAndSwap,
}

/// What operations need from the store.
#[derive(Clone, Copy, Debug, Default)]
pub struct Fixture {
    /// The revision of old pages. At first, it is the one at which the keys had been loaded.
    pub listed: i64,
    /// A lease for the locks.
    pub lease: i64,
}

impl Operation {
    /// A put of the usual size.
    pub const PUT: Self = Self::Put { bytes: VALUE_BYTES };
    /// A linearizable get.
    pub const GET: Self = Self::Get {
        serializable: false,
    };

    /// Runs it once.
    pub async fn run(self, call: Call, fixture: Fixture) -> Result<()> {
        match self {
            Self::Get { serializable } => get(call, serializable).await,
            Self::Page { limit, old } => {
                page(call, limit, if old { fixture.listed } else { 0 }).await
            }
            Self::Count => count(call).await,
            Self::Put { bytes } => put(call, bytes).await,
            Self::Txn => txn(call).await,
            Self::Mixed if call.draw.is_multiple_of(MIXED_PUT_SHARE) => {
                put(call, VALUE_BYTES).await
            }
            Self::Mixed => get(call, false).await,
            Self::Queue => queue(call).await,
            Self::Lock => lock(call, fixture.lease).await,
            Self::CompareAndSwap => compare_and_swap(call).await,
        }
    }
}

/// The keys from `start` to the end of `prefix`.
pub fn range(start: impl Into<Bytes>, prefix: &[u8], limit: i64) -> RangeRequest {
    RangeRequest {
        range_end: client::prefix_end(prefix),
        limit,
        ..client::get(start)
    }
}

async fn read(call: &Call, request: RangeRequest) -> Result<()> {
    let found = call.kv().range(request).await?.into_inner().count;
    ensure!(found > 0, "a read found no key");
    Ok(())
}

async fn get(call: Call, serializable: bool) -> Result<()> {
    let request = RangeRequest {
        serializable,
        ..client::get(call.key.clone())
    };
    read(&call, request).await
}

async fn page(call: Call, limit: i64, revision: i64) -> Result<()> {
    let request = RangeRequest {
        revision,
        ..range(call.key.clone(), data::PREFIX, limit)
    };
    read(&call, request).await
}

async fn count(call: Call) -> Result<()> {
    let request = RangeRequest {
        count_only: true,
        ..range(data::PREFIX, data::PREFIX, 0)
    };
    read(&call, request).await
}

async fn put(call: Call, bytes: usize) -> Result<()> {
    let mut kv = call.kv();
    let request = client::put(call.key, data::value(bytes, call.draw));
    kv.put(request).await?;
    Ok(())
}

async fn txn(call: Call) -> Result<()> {
    let put = client::put(call.key.clone(), data::value(VALUE_BYTES, call.draw));
    let request = TxnRequest {
        compare: vec![mod_revision(&call.key, CompareResult::Greater, 0)],
        success: vec![
            op(Request::RequestPut(put)),
            op(Request::RequestRange(client::get(call.key.clone()))),
        ],
        failure: Vec::new(),
    };
    call.kv().txn(request).await?;
    Ok(())
}

async fn queue(call: Call) -> Result<()> {
    const QUEUE: &[u8] = b"/queue/";
    let item = format!("/queue/{:020}", NEXT_ITEM.fetch_add(1, Ordering::Relaxed));
    let value = data::value(VALUE_BYTES, call.draw);
    call.kv().put(client::put(item.clone(), value)).await?;
    read(&call, range(QUEUE, QUEUE, 1)).await?;
    let request = DeleteRangeRequest {
        key: item.into(),
        ..DeleteRangeRequest::default()
    };
    call.kv().delete_range(request).await?;
    Ok(())
}

async fn lock(call: Call, lease: i64) -> Result<()> {
    let mut locks = LockClient::new(call.channel);
    let name = format!("/lock/{}", call.client).into();
    let held = locks.lock(LockRequest { name, lease }).await?;
    let key = held.into_inner().key;
    locks.unlock(UnlockRequest { key }).await?;
    Ok(())
}

async fn compare_and_swap(call: Call) -> Result<()> {
    let (mut kv, get) = (call.kv(), client::get(call.key.clone()));
    let found = kv.range(get.clone()).await?.into_inner().kvs;
    let seen = found.first().map_or(0, |found| found.mod_revision);
    let put = client::put(call.key.clone(), data::value(OBJECT_BYTES, call.draw));
    kv.txn(TxnRequest {
        compare: vec![mod_revision(&call.key, CompareResult::Equal, seen)],
        success: vec![op(Request::RequestPut(put))],
        failure: vec![op(Request::RequestRange(get))],
    })
    .await?;
    Ok(())
}

fn mod_revision(key: &Bytes, result: CompareResult, revision: i64) -> Compare {
    Compare {
        key: key.clone(),
        target: CompareTarget::Mod.into(),
        result: result.into(),
        target_union: Some(TargetUnion::ModRevision(revision)),
        ..Compare::default()
    }
}
