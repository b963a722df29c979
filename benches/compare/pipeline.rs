//! Puts through the native pipelined stream: one connection, many operations in flight.

use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context, Result, bail, ensure};
use futures::StreamExt;
use harness::client;
use harness::random::Random;
use protocol::placement::v1::kv_service_client::KvServiceClient;
use protocol::placement::v1::{
    Operation, PipelineRequest, SetRequest, operation, operation_result,
};
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;

use crate::data::{self, BENCH_KEYS, VALUE_BYTES};
use crate::drive::{self, Sample, Window};

/// Operations per message. Larger batches gain little; smaller ones cost more frames and wake-ups.
const MESSAGE_OPERATIONS: usize = 64;

/// Messages in flight: a few thousand operations, enough to span several log syncs.
const MESSAGES_IN_FLIGHT: usize = 64;

/// Makes puts of random keys among the loaded ones.
pub fn overwrites() -> impl FnMut() -> operation::Operation + Send + 'static {
    let mut random = Random::new(7);
    move || {
        operation::Operation::Set(SetRequest {
            key: data::key(random.below(BENCH_KEYS)),
            value: data::value(VALUE_BYTES, random.bits()),
            expected_mod_revision: None,
        })
    }
}

/// Measures the puts that `next_put` makes, over one stream. All of them are applied when it returns.
pub async fn measure(
    url: &str,
    window: &Window,
    next_put: impl FnMut() -> operation::Operation + Send + 'static,
) -> Result<Sample> {
    let mut service = KvServiceClient::new(client::connect(url).await?);
    let (requests, queue) = mpsc::channel(MESSAGES_IN_FLIGHT);
    // Send time of each message. Responses arrive in request order.
    let (sent, mut pending) = mpsc::channel::<Instant>(MESSAGES_IN_FLIGHT);
    let slots = Arc::new(Semaphore::new(MESSAGES_IN_FLIGHT));
    let end = window.end;
    let sender = tokio::spawn(send(requests, sent, Arc::clone(&slots), end, next_put));
    let mut responses = service
        .pipeline(ReceiverStream::new(queue))
        .await?
        .into_inner();
    let reader = {
        let start = window.start;
        tokio::spawn(async move {
            let mut latency = drive::histogram()?;
            let (mut counted, mut open) = (0, 0);
            while let Some(response) = responses.next().await {
                for result in response?.results {
                    match result.result {
                        Some(operation_result::Result::Set(_)) => {}
                        other => bail!("a set returned {other:?}"),
                    }
                    open += 1;
                    let now = Instant::now();
                    if now >= start && now < end {
                        counted += 1;
                    }
                    if open == MESSAGE_OPERATIONS {
                        open = 0;
                        slots.add_permits(1);
                        let started = pending
                            .recv()
                            .await
                            .context("more responses than requests")?;
                        if started >= start && now < end {
                            latency.record(started.elapsed().as_micros() as u64)?;
                        }
                    }
                }
            }
            ensure!(open == 0, "{open} results of an unfinished message");
            Ok((latency, counted))
        })
    };
    let used = window.usage().await?;
    sender.await.context("the sender panicked")??;
    let (latency, counted) = reader.await.context("the reader panicked")??;
    Ok(window.sample(used, &latency, counted))
}

async fn send(
    requests: mpsc::Sender<PipelineRequest>,
    sent: mpsc::Sender<Instant>,
    slots: Arc<Semaphore>,
    end: Instant,
    mut next_put: impl FnMut() -> operation::Operation + Send + 'static,
) -> Result<()> {
    while Instant::now() < end {
        slots.acquire().await?.forget();
        let operations = (0..MESSAGE_OPERATIONS)
            .map(|_| Operation {
                operation: Some(next_put()),
            })
            .collect();
        sent.send(Instant::now())
            .await
            .context("the reader has ended")?;
        requests
            .send(PipelineRequest { operations })
            .await
            .context("the stream has ended")?;
    }
    Ok(())
}
