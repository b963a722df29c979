//! A cluster of this server that is loaded and checked through the native API.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use futures::future::try_join_all;
use harness::client;
use protocol::placement::v1::kv_service_client::KvServiceClient;
use protocol::placement::v1::{
    CountRequest, DeleteRequest, PutRequest, TxnOperation, TxnRequest, txn_operation,
};
use tonic::Code;
use tonic::transport::Channel;

use super::session::{self, BROKERS, LIFETIME, Session};
use crate::data::{self, LOAD_PUTS};
use crate::large::WRITERS;
use crate::subject::{Program, Subject};

/// How often the members are asked for their number of deadlines.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Timeout for the followers to apply what the leader has acknowledged.
const CATCH_UP: Duration = Duration::from_secs(60);

/// Whether a build of this server has deadlines and labels.
pub async fn are_supported(program: &Program) -> Result<bool> {
    let subject = Subject::start(program, 1, &[]).await?;
    let mut service = connect(&subject.urls().await?[0]).await?;
    match service.count(CountRequest::default()).await {
        Ok(_) => Ok(true),
        Err(status) if status.code() == Code::Unimplemented => Ok(false),
        Err(status) => Err(status.into()),
    }
}

async fn connect(url: &str) -> Result<KvServiceClient<Channel>> {
    Ok(KvServiceClient::new(client::connect(url).await?))
}

/// A running cluster, stopped on drop.
#[derive(Debug)]
pub struct Center {
    /// The members.
    pub subject: Subject,
    /// The members' URLs, leader first.
    pub urls: Vec<String>,
}

impl Center {
    /// Starts a cluster without keys. The first put with a deadline may wait for the cluster's clock and data format,
    /// so one is made and deleted here.
    pub async fn start(program: &Program, nodes: u64) -> Result<Self> {
        let subject = Subject::start(program, nodes, &[]).await?;
        let urls = subject.urls().await?;
        let mut service = connect(&urls[0]).await?;
        let put = Session::new(0, 1).put(LIFETIME);
        let delete = DeleteRequest {
            key: put.key.clone(),
            ..DeleteRequest::default()
        };
        service.put(put).await.context("put the first deadline")?;
        service.delete(delete).await?;
        Ok(Self { subject, urls })
    }

    /// Writes `put(number)` for each number below `keys`, in transactions from concurrent clients.
    pub async fn load(&self, keys: u64, put: impl Fn(u64) -> PutRequest) -> Result<()> {
        let writers = (0..WRITERS).map(|writer| self.load_share(writer, keys, &put));
        try_join_all(writers).await.map(drop)
    }

    async fn load_share(
        &self,
        writer: u64,
        keys: u64,
        put: &impl Fn(u64) -> PutRequest,
    ) -> Result<()> {
        let mut service = connect(&self.urls[0]).await?;
        for from in (writer * LOAD_PUTS..keys).step_by((WRITERS * LOAD_PUTS) as usize) {
            let puts = (from..keys.min(from + LOAD_PUTS)).map(|number| TxnOperation {
                operation: Some(txn_operation::Operation::Put(put(number))),
            });
            let request = TxnRequest {
                success: puts.collect(),
                ..TxnRequest::default()
            };
            service.txn(request).await.context("load keys")?;
        }
        Ok(())
    }

    /// Checks that exactly `keys` keys have `prefix`, and that every member has exactly `deadlines` deadlines.
    pub async fn check_keys(&self, prefix: &'static [u8], keys: u64, deadlines: u64) -> Result<()> {
        let found = data::count(&self.urls[0], prefix).await?;
        ensure!(found == keys, "found {found} keys instead of {keys}");
        self.await_deadlines(deadlines, Instant::now() + CATCH_UP)
            .await
    }

    /// Checks that there are exactly `sessions` sessions with deadlines, and that the first broker's have its label.
    pub async fn check_sessions(&self, sessions: u64) -> Result<()> {
        self.check_keys(session::PREFIX, sessions, sessions).await?;
        let request = CountRequest {
            prefix: Bytes::from_static(session::PREFIX),
            label: Some(session::broker(0)),
            ..CountRequest::default()
        };
        let mut service = connect(&self.urls[0]).await?;
        let found = service.count(request).await?.into_inner().count;
        let expected = sessions.div_ceil(BROKERS);
        ensure!(
            found == expected,
            "found {found} keys with a label instead of {expected}"
        );
        Ok(())
    }

    /// Waits until every member has exactly `deadlines` deadlines. Fails at `end`.
    pub async fn await_deadlines(&self, deadlines: u64, end: Instant) -> Result<()> {
        loop {
            let found = self.subject.metric("placement_key_deadlines").await?;
            if found.iter().all(|count| *count == deadlines) {
                return Ok(());
            }
            ensure!(
                Instant::now() < end,
                "the members have {found:?} deadlines instead of {deadlines}"
            );
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
