//! Reads a connection's requests ahead, and writes the responses in the same order.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::{BufMut, Bytes};
use kafka_protocol::messages::ApiKey;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::sync::{Semaphore, SemaphorePermit, mpsc};
use tokio::time::timeout;

use crate::api::{self, Response};
use crate::produce::Appenders;
use crate::server::Server;

/// As Kafka's `socket.request.max.bytes`.
const PRODUCE_BYTES_MAX: usize = 100 << 20;
const REQUEST_BYTES_MAX: usize = 1 << 20;
/// Of one connection.
const IN_FLIGHT_MAX: usize = 16;
/// What a request has beyond this counts against [`BUDGETS`], so heartbeats never wait for producers.
const FREE_BYTES: usize = 16 << 10;
/// For the unanswered requests of all connections, each with the largest request that it takes. A request can borrow
/// from the budgets of larger ones, but never waits behind one of those.
static BUDGETS: [(usize, Semaphore); 3] = [
    (2 << 20, Semaphore::const_new(16 << 20)),
    (16 << 20, Semaphore::const_new(32 << 20)),
    (PRODUCE_BYTES_MAX, Semaphore::const_new(PRODUCE_BYTES_MAX)),
];
/// For the rest of a request that has begun, and for a response.
const TRANSFER_TIME: Duration = Duration::from_secs(30);
/// As Kafka's `connections.max.idle.ms`.
const IDLE_TIME: Duration = Duration::from_secs(600);
/// For the requests in flight when the client has closed its side, or the broker stops.
const CLOSING_TIME: Duration = Duration::from_secs(2);

type Room = Option<SemaphorePermit<'static>>;

/// A connection that merely breaks is not worth a line in the log.
pub async fn serve(server: Arc<Server>, stream: TcpStream) -> Result<()> {
    match exchange(&server, stream).await {
        Err(error) if error.is::<std::io::Error>() => Ok(()),
        result => result,
    }
}

async fn exchange(server: &Server, mut stream: TcpStream) -> Result<()> {
    let peer = stream.peer_addr()?;
    let (input, output) = stream.split();
    let (queue, responses) = mpsc::channel(IN_FLIGHT_MAX);
    let mut writing = pin!(write_responses(output, responses));
    tokio::select! {
        ended = read_requests(server, BufReader::new(input), peer, queue) => ended?,
        ended = &mut writing => return ended,
    }
    timeout(CLOSING_TIME, writing).await.unwrap_or(Ok(()))
}

async fn read_requests<'a>(
    server: &'a Server,
    mut input: BufReader<ReadHalf<'_>>,
    peer: SocketAddr,
    queue: mpsc::Sender<(Response<'a>, Room)>,
) -> Result<()> {
    let mut appenders = Appenders::new();
    let mut stopping = pin!(server.broker.stopping());
    while let Ok(place) = queue.reserve().await {
        let has_ended = tokio::select! {
            filled = timeout(IDLE_TIME, input.fill_buf()) => filled.context("it is idle")??.is_empty(),
            () = &mut stopping => true,
        };
        if has_ended {
            break;
        }
        let (frame, room) = read_frame(&mut input).await?;
        place.send((api::begin(server, frame, peer, &mut appenders).await?, room));
    }
    Ok(())
}

async fn read_frame(input: &mut BufReader<ReadHalf<'_>>) -> Result<(Bytes, Room)> {
    let length = timeout(TRANSFER_TIME, input.read_u32()).await?? as usize;
    ensure!(length <= PRODUCE_BYTES_MAX, "a request has {length} bytes");
    let mut frame = Vec::new();
    fill(input, &mut frame, length.min(FREE_BYTES)).await?;
    if length <= FREE_BYTES {
        return Ok((frame.into(), None));
    }
    let is_produce = frame.starts_with(&(ApiKey::Produce as i16).to_be_bytes());
    ensure!(
        is_produce || length <= REQUEST_BYTES_MAX,
        "a request has {length} bytes"
    );
    let room = reserve(length - FREE_BYTES).await?;
    fill(input, &mut frame, length).await?;
    Ok((frame.into(), Some(room)))
}

async fn reserve(bytes: usize) -> Result<SemaphorePermit<'static>> {
    let fitting = &BUDGETS[BUDGETS.partition_point(|(largest, _)| *largest < bytes)..];
    let free = fitting
        .iter()
        .find_map(|(_, budget)| budget.try_acquire_many(bytes as u32).ok());
    match free {
        Some(room) => Ok(room),
        None => Ok(fitting[0].1.acquire_many(bytes as u32).await?),
    }
}

async fn fill(
    input: &mut BufReader<ReadHalf<'_>>,
    frame: &mut Vec<u8>,
    length: usize,
) -> Result<()> {
    let missing = length - frame.len();
    frame.reserve_exact(missing);
    let mut rest = frame.limit(missing);
    let reading = async {
        while rest.has_remaining_mut() {
            ensure!(input.read_buf(&mut rest).await? > 0, "a request is cut off");
        }
        Ok(())
    };
    timeout(TRANSFER_TIME, reading)
        .await
        .context("a request is incomplete")?
}

async fn write_responses(
    mut output: WriteHalf<'_>,
    mut responses: mpsc::Receiver<(Response<'_>, Room)>,
) -> Result<()> {
    while let Some((response, _room)) = responses.recv().await {
        let Some(frame) = response.await? else {
            continue;
        };
        timeout(TRANSFER_TIME, frame.write(&mut output))
            .await
            .context("it reads no responses")??;
    }
    Ok(())
}
