//! A sharded, replicated key-value store behind HTTP. `docs/guides/state-machines.md` walks through it.
//!
//! ```sh
//! curl -L -X PUT localhost:9401/stock/apples -d 5
//! curl -L -X POST 'localhost:9401/stock/apples?producer=7&sequence=0'    # 6, also if you repeat it
//! curl -L localhost:9401/stock/apples
//! ```

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use axum::Router;
use axum::extract::{Path, Query, State};
use axum::http::{Method, StatusCode, Uri};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::get;
use clap::Parser;
use placement_broker::client::cluster::{NewGroup, cluster, key_hash};
use placement_broker::client::{Client, broker::Registration};
use placement_broker::{
    Broker, Bytes, Error, FileLog, Options, Record, Sequence, Snapshot, StateMachine,
};
use prost::Message;
use tokio::net::{TcpListener, TcpStream};

/// Of a table that a write creates.
const SHARDS: u32 = 4;
/// The first byte of a tag, which no number contains.
const TAG_MARK: u8 = 0;

/// The keys of one shard. A snapshot shares the map, which the next command then copies, without the values.
#[derive(Default)]
struct Store(Arc<BTreeMap<Bytes, Bytes>>);

/// A command, and also a piece of a snapshot.
#[derive(prost::Message)]
struct Change {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    /// `None` increments.
    #[prost(bytes = "bytes", optional, tag = "2")]
    value: Option<Bytes>,
    /// [`TAG_MARK`] and a hash of a command with a sequence. The result ends with it, because a repeat returns the
    /// first result whatever its own command is.
    #[prost(bytes = "bytes", tag = "3")]
    tag: Bytes,
}

impl Store {
    /// Returns the result of an increment, unless that has failed.
    fn change(&mut self, Change { key, value, .. }: Change) -> Option<Bytes> {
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

impl StateMachine for Store {
    fn apply(&mut self, _offset: u64, record: Record) -> Bytes {
        let change = Change::decode(&record.value[..]).ok();
        let tag = change
            .as_ref()
            .map(|change| change.tag.clone())
            .unwrap_or_default();
        let number = change.and_then(|change| self.change(change));
        [number.unwrap_or_default(), tag].concat().into()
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
            let tag = Bytes::new();
            Some(Change { key, value, tag }.encode_to_vec().into())
        }))
    }

    fn restore(&mut self, piece: Bytes) -> std::io::Result<()> {
        self.change(Change::decode(&piece[..])?);
        Ok(())
    }
}

/// A replicated key-value store behind HTTP.
#[derive(Parser)]
struct Flags {
    /// Broker id, from 1; stays with the data directory.
    #[arg(long)]
    node: u32,
    /// Data directory.
    #[arg(long)]
    data: std::path::PathBuf,
    /// HOST:PORT for clients.
    #[arg(long)]
    listen: String,
    /// HOST:PORT for the other brokers.
    #[arg(long)]
    replication: String,
    /// Listen for them here instead, behind a NAT.
    #[arg(long)]
    bind_replication: Option<String>,
    /// Members of the placement center.
    #[arg(long, value_delimiter = ',', default_value = "127.0.0.1:8871")]
    center: Vec<String>,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    env_logger::init_from_env(env_logger::Env::new().default_filter_or("info"));
    let flags = Flags::parse();
    let center = Client::new(flags.center)?;
    let registration = Registration::new(cluster("store", "main"), flags.node)?;
    let options = Options::new(registration.address(&flags.listen), flags.data)
        .replication(&flags.replication)
        .bind(flags.bind_replication.unwrap_or(flags.replication))
        .state_machine(|_group| true, Store::default);
    let (broker, running) = Broker::start(center, options, FileLog::open).await?;
    let clients = Clients(broker.clone(), TcpListener::bind(&flags.listen).await?);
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

async fn read(State(broker): State<Broker>, Path((table, key)): Target, uri: Uri) -> Response {
    let result = async {
        let shard = broker.shard_of(&table, &key)?;
        let find = move |store: &Store| store.0.get(key.as_bytes()).cloned();
        let value = broker.query(shard, find).await?;
        value.ok_or_else(|| Error::NotFound("such key".into()))
    };
    respond(result.await, &uri)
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
    (method, uri): (Method, Uri),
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
        let mut change = Change {
            key,
            value,
            tag: Bytes::new(),
        };
        if sequence.is_some() {
            let hash = key_hash(change.encode_to_vec()).to_be_bytes();
            change.tag = [&[TAG_MARK], &hash[..]].concat().into();
        }
        let mut number = broker
            .propose(shard, change.encode_to_vec(), sequence)
            .await?;
        // A result that an earlier version has stored has no tag.
        let mark = number.iter().position(|byte| *byte == TAG_MARK);
        let is_other = mark.is_some_and(|mark| number.split_off(mark) != change.tag);
        Ok(if is_other || method == Method::PUT && !number.is_empty() {
            (
                StatusCode::CONFLICT,
                "not applied: another request has used this sequence\n",
            )
                .into_response()
        } else if method == Method::POST && number.is_empty() {
            (
                StatusCode::BAD_REQUEST,
                "the value is no integer that can grow; a sequence of this request is used up\n",
            )
                .into_response()
        } else {
            number.into_response()
        })
    };
    result
        .await
        .unwrap_or_else(|error| respond(Err(error), &uri))
}

fn respond(result: Result<Bytes, Error>, uri: &Uri) -> Response {
    let status = match &result {
        Ok(_) => StatusCode::OK,
        Err(Error::NotLeader(Some(leader))) => {
            return Redirect::temporary(&format!("http://{leader}{uri}")).into_response();
        }
        Err(Error::NotFound(_)) => StatusCode::NOT_FOUND,
        Err(Error::Invalid(_)) => StatusCode::BAD_REQUEST,
        Err(Error::OutOfSequence(_)) => StatusCode::CONFLICT,
        Err(Error::Forgotten) => StatusCode::GONE,
        Err(Error::OutcomeUnknown(_)) => StatusCode::GATEWAY_TIMEOUT,
        Err(_) => StatusCode::SERVICE_UNAVAILABLE,
    };
    (status, result.map_err(|error| format!("{error}\n"))).into_response()
}
