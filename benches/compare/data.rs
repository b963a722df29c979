//! The keys and values of the benchmark.

use std::sync::LazyLock;

use anyhow::{Context, Result};
use bytes::Bytes;
use futures::future::try_join_all;
use harness::client;
use harness::random::Random;
use protocol::etcdserverpb::request_op::Request;
use protocol::etcdserverpb::{RangeRequest, RequestOp, TxnRequest};

/// Size of the key space.
pub const BENCH_KEYS: u64 = 10_000;

/// Number of objects.
pub const OBJECTS: u64 = 2_000;

/// Size of a value, unless the workload names another.
pub const VALUE_BYTES: usize = 256;

/// The prefix of all numbered keys.
pub const PREFIX: &[u8] = b"/bench/";

/// Puts per loading transaction. etcd accepts at most 128.
pub const LOAD_PUTS: u64 = 100;

/// Values are slices of this. It is far larger than a compressor's window.
static POOL: LazyLock<Bytes> = LazyLock::new(|| Random::new(42).bytes(16 << 20).into());

/// The n-th key.
pub fn key(number: u64) -> Bytes {
    format!("/bench/{number:010}").into()
}

/// An incompressible value that `draw` selects, so that neighboring values differ.
pub fn value(bytes: usize, draw: u64) -> Bytes {
    let start = (draw % (POOL.len() - bytes) as u64) as usize;
    POOL.slice(start..start + bytes)
}

/// One operation of a transaction.
pub fn op(request: Request) -> RequestOp {
    RequestOp {
        request: Some(request),
    }
}

/// Creates the first `keys` keys in transactions, from `writers` concurrent clients.
pub async fn load(url: &str, keys: u64, writers: u64) -> Result<()> {
    load_values(url, keys, VALUE_BYTES, writers).await
}

/// Like [`load`], with values of `bytes`.
pub async fn load_values(url: &str, keys: u64, bytes: usize, writers: u64) -> Result<()> {
    let write = async |writer: u64| {
        let (mut kv, mut random) = (client::kv(url).await?, Random::new(writer + 1));
        for from in (writer * LOAD_PUTS..keys).step_by((writers * LOAD_PUTS) as usize) {
            let put = |number| client::put(key(number), value(bytes, random.bits()));
            let puts = (from..keys.min(from + LOAD_PUTS)).map(put);
            let request = TxnRequest {
                success: puts.map(Request::RequestPut).map(op).collect(),
                ..TxnRequest::default()
            };
            kv.txn(request).await.context("load keys")?;
        }
        anyhow::Ok(())
    };
    try_join_all((0..writers).map(write)).await.map(drop)
}

/// Overwrites the first [`OBJECTS`] keys with values of 2 to 20 kB, the sizes of Kubernetes objects.
pub async fn load_objects(url: &str) -> Result<()> {
    let (mut kv, mut random) = (client::kv(url).await?, Random::new(1));
    for from in (0..OBJECTS).step_by(10) {
        let put = |number| {
            let bytes = 2_000 + random.below(18_000) as usize;
            client::put(key(number), value(bytes, random.bits()))
        };
        let puts = (from..from + 10).map(put).map(Request::RequestPut);
        let request = TxnRequest {
            success: puts.map(op).collect(),
            ..TxnRequest::default()
        };
        kv.txn(request).await.context("load objects")?;
    }
    Ok(())
}

/// Counts the keys with `prefix`, through etcd's API.
pub async fn count(url: &str, prefix: &'static [u8]) -> Result<u64> {
    let request = RangeRequest {
        range_end: client::prefix_end(prefix),
        count_only: true,
        ..client::get(prefix)
    };
    let response = client::kv(url).await?.range(request).await?;
    Ok(response.into_inner().count.try_into()?)
}

/// Overwrites `count` keys that are spread over the key space, one at a time. Returns the revision before that.
pub async fn put_some(url: &str, count: u64) -> Result<i64> {
    let mut kv = client::kv(url).await?;
    let revision = client::revision(&mut kv).await?;
    for number in 0..count {
        let key = key(number * BENCH_KEYS / count);
        kv.put(client::put(key, value(VALUE_BYTES, number))).await?;
    }
    Ok(revision)
}
