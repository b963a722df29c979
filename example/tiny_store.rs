//! A sharded, replicated key-value store behind HTTP. `docs/guides/state-machines.md` walks through it.
//!
//! ```sh
//! curl -X PUT localhost:9401/stock/apples -d 5
//! curl -X POST 'localhost:9401/stock/apples?producer=7&sequence=0'    # 6, also if you repeat it
//! curl localhost:9401/stock/apples
//! ```

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use axum::Router;
use axum::extract::{Path, Query, State};
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use clap::Parser;
use placement_broker::client::cluster::{NewGroup, cluster, key_hash};
use placement_broker::{
    Broker, Bytes, Error, FileLog, Flags, Port, Record, Sequence, ShardId, Snapshot, SplitManifest,
    StateMachine, WriteOnce,
};
use prost::Message;
use tokio::net::{TcpListener, TcpStream};

/// Of a table that a write creates.
const SHARDS: u32 = 4;
/// How long a request follows its shard through a failover, or waits for a hung follower to leave the ISR.
const REQUEST_TIME: Duration = Duration::from_secs(15);
/// The start of a receipt, which no number has.
const RECEIPT_PREFIX: &str = "put ";

/// The keys of one shard. A snapshot shares the map, which the next command then copies, without the values.
#[derive(Default)]
struct Store(Arc<BTreeMap<Bytes, Bytes>>);

/// A command, a piece of a snapshot, and the answer to a question for a key.
#[derive(prost::Message)]
struct Change {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    /// `None` increments.
    #[prost(bytes = "bytes", optional, tag = "2")]
    value: Option<Bytes>,
}

impl Store {
    /// Returns the result of an increment, unless that has failed.
    fn change(&mut self, Change { key, value }: Change) -> Option<Bytes> {
        let keys = Arc::make_mut(&mut self.0);
        if let Some(value) = value {
            keys.insert(key, value);
            return None;
        }
        let old = keys.get(&key).map_or(Ok("0"), |old| str::from_utf8(old));
        let number = old.ok()?.parse::<i64>().ok()?.checked_add(1)?;
        keys.insert(key, number.to_string().into());
        Some(number.to_string().into())
    }
}

/// The result of a command that stores a value. It names the command, because a repeat of a sequence returns the first
/// result whatever its own command is. Increments have none, since their result is the new value.
fn receipt(command: &[u8]) -> Bytes {
    format!("{RECEIPT_PREFIX}{:x}", key_hash(command)).into()
}

impl StateMachine for Store {
    fn apply(&mut self, _offset: u64, record: Record) -> Bytes {
        let Ok(change) = Change::decode(&record.value[..]) else {
            return Bytes::new();
        };
        let receipt = change.value.is_some().then(|| receipt(&record.value));
        self.change(change).or(receipt).unwrap_or_default()
    }

    fn snapshot(&self) -> Snapshot {
        let keys = Arc::clone(&self.0);
        let mut after = Bound::Unbounded;
        Box::new(std::iter::from_fn(move || {
            let (key, value) = keys
                .range::<Bytes, _>((after.clone(), Bound::Unbounded))
                .next()?;
            after = Bound::Excluded(key.clone());
            let (key, value) = (key.clone(), Some(value.clone()));
            Some(Change { key, value }.encode_to_vec().into())
        }))
    }

    fn restore(&mut self, piece: Bytes) -> std::io::Result<()> {
        self.change(Change::decode(&piece[..])?);
        Ok(())
    }

    fn ask(&self, key: Bytes) -> Option<Bytes> {
        let value = self.0.get(&key).cloned();
        Some(Change { key, value }.encode_to_vec().into())
    }
}

/// A replicated key-value store behind HTTP.
#[derive(Parser)]
struct Arguments {
    #[command(flatten)]
    flags: Flags,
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
    let options = flags
        .options(flags.registration(cluster("store", "main"))?)
        .fail_over_fast()
        .safe_stop(arguments.safe_stop)
        .state_machine(|_group| true, Store::default);
    let port = Port::reserve(flags.listen()).await.context("--listen")?;
    let open = FileLog::opener_with(arguments.write_once, arguments.split_manifest);
    let (broker, running) = Broker::start(flags.client()?, options, open).await?;
    let clients = Clients(broker.clone(), port.listen()?);
    let routes = Router::new()
        .route("/{table}/{key}", get(read).put(write).post(write))
        .with_state(broker.clone());
    let server = axum::serve(clients, routes).with_graceful_shutdown(broker.stopping());
    Ok(running.with_server(server).until_signal().await?.finish()?)
}

/// Accepts through the broker, which keeps file descriptors for its log.
struct Clients(Broker, TcpListener);

impl axum::serve::Listener for Clients {
    type Io = TcpStream;
    type Addr = std::net::SocketAddr;

    async fn accept(&mut self) -> (TcpStream, Self::Addr) {
        self.0.accept(&self.1).await
    }

    fn local_addr(&self) -> std::io::Result<Self::Addr> {
        self.1.local_addr()
    }
}

type Target = Path<(String, String)>;

async fn read(State(broker): State<Broker>, Path((table, key)): Target) -> Response {
    let result = async {
        let shard = broker.confirmed_shard_of(&table, &key).await?;
        let value = look_up(&broker, shard, key.into()).await?;
        value.ok_or_else(|| Error::NotFound("such key".into()))
    };
    respond(result.await)
}

async fn look_up(broker: &Broker, shard: ShardId, key: Bytes) -> Result<Option<Bytes>, Error> {
    let answer = broker.anywhere(REQUEST_TIME).ask(shard, key).await?;
    let found = Change::decode(answer).map_err(|error| Error::Fatal(error.to_string()))?;
    Ok(found.value)
}

/// With both, a repeat gets the first response. The sequence counts from 0 for each key, as a client knows no shards.
#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct Once {
    producer: Option<u64>,
    sequence: Option<u64>,
}

/// PUT sets a key, and POST increments it.
async fn write(
    State(broker): State<Broker>,
    Path((table, key)): Target,
    Query(once): Query<Once>,
    method: Method,
    body: Bytes,
) -> Response {
    let result = async {
        let with_key = |id: u64| u128::from(id) << u64::BITS | u128::from(key_hash(&key));
        let sequence = match (once.producer, once.sequence) {
            (Some(producer), Some(number)) => Some(Sequence::new(with_key(producer), number)),
            (None, None) => None,
            _ => return Err(Error::Invalid("give both `producer` and `sequence`".into())),
        };
        if method == Method::POST && !body.is_empty() {
            return Err(Error::Invalid("an increment takes no body".into()));
        }
        broker.create_group(NewGroup::new(&table, SHARDS)).await?;
        let shard = broker.shard_of(&table, &key)?;
        let (key, value) = (key.into(), (method == Method::PUT).then_some(body));
        let change = Change { key, value };
        let command = change.encode_to_vec();
        let own_receipt = receipt(&command);
        let anywhere = broker.anywhere(REQUEST_TIME);
        let result = anywhere.propose(shard, command, sequence).await?;
        let response = match change.value {
            None if result.is_empty() => {
                let text =
                    "the value is no integer that can grow; a sequence of this request is used up";
                return Err(Error::Invalid(text.into()));
            }
            None => (!result.starts_with(RECEIPT_PREFIX.as_bytes())).then_some(result),
            // An empty result is that of a failed increment, or of a PUT in a snapshot of version 0.6.0.
            Some(value) if result.is_empty() => {
                let stored = look_up(&broker, shard, change.key).await?;
                (stored == Some(value)).then(Bytes::new)
            }
            Some(_) => (result == own_receipt).then(Bytes::new),
        };
        Ok(response)
    };
    match result.await.transpose() {
        Some(result) => respond(result),
        None => (StatusCode::CONFLICT, "this sequence has been used before\n").into_response(),
    }
}

fn respond(result: Result<Bytes, Error>) -> Response {
    let status = match &result {
        Ok(_) => StatusCode::OK,
        Err(Error::NotFound(_)) => StatusCode::NOT_FOUND,
        Err(Error::Invalid(_)) => StatusCode::BAD_REQUEST,
        Err(Error::OutOfSequence(_)) => StatusCode::CONFLICT,
        Err(Error::Forgotten) => StatusCode::GONE,
        Err(Error::OutcomeUnknown(_)) => StatusCode::GATEWAY_TIMEOUT,
        Err(_) => StatusCode::SERVICE_UNAVAILABLE,
    };
    (status, result.map_err(|error| format!("{error}\n"))).into_response()
}
