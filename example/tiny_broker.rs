//! A complete replicated message broker behind HTTP. `docs/guides/build-a-broker.md` walks through it.
//!
//! ```sh
//! curl -L 'localhost:9301/orders?key=customer-7' -d 'a record'    # {"offset":0,"shard":2}
//! curl -L 'localhost:9301/orders/2?offset=0&wait_ms=5000'
//! ```

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Context;
use axum::extract::{Path, Query, State};
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use clap::Parser;
use placement_broker::client::cluster::cluster;
use placement_broker::{
    Broker, Bytes, Error, FileLog, Flags, NewBatch, Port, Sequence, SplitManifest, WriteOnce,
};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

const RESPONSE_BYTES: usize = 1 << 20;

/// A replicated message broker behind HTTP.
#[derive(Parser)]
struct Arguments {
    #[command(flatten)]
    flags: Flags,
    /// Name of the cluster, whose kind is `tiny`.
    #[arg(long, default_value = "main")]
    cluster: String,
    /// Write large batches once: never, if-new (in a new directory, or as in its last run) or always.
    #[arg(long, default_value = "always")]
    write_once: WriteOnce,
    /// Split the manifest of a log with many segments: never, if-new or always.
    #[arg(long, default_value = "always")]
    split_manifest: SplitManifest,
    /// On SIGTERM, go on serving for up to this time, such as 5m, while a shard needs this broker.
    #[arg(long, value_name = "TIME", default_value = "0s", value_parser = placement_broker::parse_duration)]
    safe_stop: Duration,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    env_logger::init_from_env(env_logger::Env::new().default_filter_or("info"));
    let arguments = Arguments::parse();
    let flags = &arguments.flags;
    let center = flags.client()?;
    let options = flags
        .options(flags.registration(cluster("tiny", &arguments.cluster))?)
        .fail_over_fast()
        .safe_stop(arguments.safe_stop);
    let port = Port::reserve(flags.listen()).await.context("--listen")?;

    let open = FileLog::opener_with(arguments.write_once, arguments.split_manifest);
    let (broker, running) = Broker::start(center, options, open).await?;
    let listener = port.listen()?;

    let routes = Router::new()
        .route("/{topic}", post(produce).get(status))
        .route("/{topic}/{shard}", get(consume))
        .with_state(broker.clone());
    let stopping = broker.stopping();
    let server = axum::serve(Clients(broker, listener), routes).with_graceful_shutdown(stopping);
    Ok(running.with_server(server).until_signal().await?.finish()?)
}

/// Accepts through the broker, which keeps file descriptors for its log.
struct Clients(Broker, TcpListener);

impl axum::serve::Listener for Clients {
    type Io = TcpStream;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (TcpStream, SocketAddr) {
        self.0.accept(&self.1).await
    }

    fn local_addr(&self) -> std::io::Result<SocketAddr> {
        self.1.local_addr()
    }
}

/// Shares its route with the writes, because a topic can be named `metrics` or `readyz` too.
async fn status(State(broker): State<Broker>, uri: Uri) -> Result<String, StatusCode> {
    match uri.path() {
        "/metrics" => Ok(broker.metrics().await),
        "/readyz" if broker.is_ready().await => Ok("ready\n".to_owned()),
        "/readyz" => Err(StatusCode::SERVICE_UNAVAILABLE),
        _ => Err(StatusCode::METHOD_NOT_ALLOWED),
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Produce {
    /// Records with the same key go to the same shard, and so keep their order.
    #[serde(default)]
    key: String,
    /// In place of the key's.
    shard: Option<u32>,
    /// With these two, a repeat gets the first response. The sequence counts from 0 in each shard.
    producer: Option<u64>,
    sequence: Option<u64>,
}

/// Responds once every in-sync replica has the record on disk.
async fn produce(
    State(broker): State<Broker>,
    Path(topic): Path<String>,
    Query(request): Query<Produce>,
    uri: Uri,
    value: String,
) -> Response {
    let result = async {
        let shard = match request.shard {
            Some(number) => broker.confirmed_shard(&topic, number).await?,
            None => broker.confirmed_shard_of(&topic, &request.key).await?,
        };
        let offset = match (request.producer, request.sequence) {
            (None, None) => broker.append(shard, vec![Bytes::from(value)]).await?,
            _ if request.shard.is_none() && was_resharded(&broker, shard.group) => {
                let reason = "the key may have moved, so name the `shard` that the sequence is for";
                return Err(Error::Invalid(format!(
                    "{reason}; it is in {} now",
                    shard.number
                )));
            }
            (Some(producer), Some(number)) => {
                let batch =
                    NewBatch::new(&[value]).sequence(Sequence::new(producer.into(), number));
                broker.append_batch(shard, batch).await?.offset
            }
            _ => return Err(Error::Invalid("give both `producer` and `sequence`".into())),
        };
        Ok(json!({ "shard": shard.number, "offset": offset }))
    };
    respond(result.await, &uri)
}

fn was_resharded(broker: &Broker, group: u32) -> bool {
    let ranges = broker.view().layout().ranges.get(&group).cloned();
    ranges.is_some_and(|all| {
        (0..)
            .zip(all.iter())
            .any(|(index, range)| range.number != index)
    })
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Consume {
    /// By default, the first record that retention has left.
    offset: Option<u64>,
    /// In its place: the first record from this Unix time on.
    time_ms: Option<u64>,
    /// How long to wait if there is no record there yet.
    #[serde(default)]
    wait_ms: u64,
}

/// Returns committed records, and the offset at which to go on.
async fn consume(
    State(broker): State<Broker>,
    Path((topic, number)): Path<(String, u32)>,
    Query(request): Query<Consume>,
    uri: Uri,
) -> Response {
    let result = async {
        let shard = broker.confirmed_shard(&topic, number).await?;
        let start = async || match (request.offset, request.time_ms) {
            (Some(offset), None) => Ok(offset),
            (None, Some(time_ms)) => broker.offset_at(shard, time_ms).await,
            (None, None) => Ok(broker.committed(shard).await?.start),
            _ => Err(Error::Invalid("give either `offset` or `time_ms`".into())),
        };
        let wait = Duration::from_millis(request.wait_ms);
        let _ = timeout(wait, broker.wait_for(shard, start().await?)).await;
        let offset = start().await?;
        let batch = broker.read(shard, offset, RESPONSE_BYTES).await?;
        let values = batch
            .records
            .iter()
            .map(|record| String::from_utf8_lossy(&record.value));
        let next = offset + batch.records.len() as u64;
        let mut response = json!({ "records": Vec::from_iter(values), "next": next });
        if batch.is_last {
            response["sealed"] = json!(true);
        }
        Ok(response)
    };
    respond(result.await, &uri)
}

fn respond(result: Result<Value, Error>, uri: &Uri) -> Response {
    let error = match result {
        Ok(value) => return Json(value).into_response(),
        Err(error) => error,
    };
    let status = match &error {
        Error::NotLeader(Some(leader)) => {
            return Redirect::temporary(&format!("http://{leader}{uri}")).into_response();
        }
        Error::NotFound(_) => StatusCode::NOT_FOUND,
        Error::Invalid(_) => StatusCode::BAD_REQUEST,
        Error::OutOfRange(_) => StatusCode::RANGE_NOT_SATISFIABLE,
        Error::OutOfSequence(_) => StatusCode::CONFLICT,
        Error::Forgotten => StatusCode::GONE,
        // The record may be committed, so a retry without a sequence can duplicate it.
        Error::OutcomeUnknown(_) => StatusCode::GATEWAY_TIMEOUT,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    };
    (status, format!("{error}\n")).into_response()
}
