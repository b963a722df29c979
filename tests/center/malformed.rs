//! Malformed gRPC and HTTP requests. The server must not panic or leak memory, must return clear errors, and must keep
//! serving a well-behaved client.
//!
//! `MALFORMED_REQUESTS` sets the number of requests (10,000 for an acceptance run) and `MALFORMED_SEED` the seed.

mod hostile;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::random::{Random, count_from, seed_from};
use harness::usage::Usage;
use harness::{Server, client};
use hostile::{frames, grpc, http1};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;

const REQUESTS_DEFAULT: u64 = 2000;

/// Concurrent hostile clients.
const ATTACKERS: u64 = 8;

/// Timeout for the server to close a half-closed, invalid connection.
const CLOSE_DEADLINE: Duration = Duration::from_secs(20);

/// More than allocator caches and statistics need; far less than any leak over thousands of requests.
const GROWTH_BYTES_MAX: u64 = 64 << 20;

/// Connections that send their request one byte at a time.
const SLOW_CONNECTIONS: usize = 20;

/// Sends `count` malformed requests from several clients, a third of each kind.
async fn attack(server: &Server, seed: u64, count: u64) -> Result<()> {
    let mut attackers = JoinSet::new();
    for number in 0..ATTACKERS {
        let (url, grpc, http) = (server.url(), server.endpoint(), server.http_endpoint());
        let mut random = Random::new(seed.wrapping_add(number));
        let share = count / ATTACKERS + u64::from(number < count % ATTACKERS);
        attackers.spawn(async move {
            let channel = client::connect(&url).await?;
            for index in 0..share {
                match index % 3 {
                    0 => grpc::send_and_check(&channel, grpc::call(&mut random)).await?,
                    1 => drop(exchange(&grpc, &frames::connection(&mut random)).await?),
                    _ => {
                        let sent = http1::connection(&mut random);
                        http1::accept(&sent, &exchange(&http, &sent).await?)?;
                    }
                }
            }
            Ok::<(), anyhow::Error>(())
        });
    }
    while let Some(ended) = attackers.join_next().await {
        ended.context("an attacker panicked")??;
    }
    Ok(())
}

/// Sends bytes, closes the sending half and reads until the server closes too.
async fn exchange(endpoint: &str, bytes: &[u8]) -> Result<Vec<u8>> {
    let mut stream = TcpStream::connect(endpoint).await.context("connect")?;
    // The server may legitimately close the connection while we are still sending.
    let sent = stream.write_all(bytes).await.is_ok() && stream.shutdown().await.is_ok();
    let mut response = Vec::new();
    let mut reading = stream.take(1 << 20);
    let read = tokio::time::timeout(CLOSE_DEADLINE, reading.read_to_end(&mut response)).await;
    let start = String::from_utf8_lossy(&bytes[..bytes.len().min(80)]).into_owned();
    let read = read.with_context(|| format!("still open: {start:?} (all sent: {sent})"))?;
    // A reset after the response is fine.
    drop(read);
    Ok(response)
}

/// A well-behaved client that writes and reads continuously and records its latencies.
struct NormalClient {
    stop: Arc<AtomicBool>,
    done: Arc<AtomicU64>,
    task: tokio::task::JoinHandle<Result<Vec<Duration>>>,
}

impl NormalClient {
    async fn start(url: &str) -> Result<Self> {
        let mut kv = client::kv(url).await?;
        let (stop, done) = (
            Arc::new(AtomicBool::new(false)),
            Arc::new(AtomicU64::new(0)),
        );
        let (stopped, counted) = (Arc::clone(&stop), Arc::clone(&done));
        let task = tokio::task::spawn(async move {
            let mut latencies = Vec::new();
            let mut ticker = tokio::time::interval(Duration::from_millis(5));
            while !stopped.load(Ordering::Acquire) {
                ticker.tick().await;
                let start = Instant::now();
                kv.put(client::put("honest", "work"))
                    .await
                    .context("an honest put")?;
                kv.range(client::get("honest"))
                    .await
                    .context("an honest get")?;
                latencies.push(start.elapsed());
                counted.fetch_add(1, Ordering::AcqRel);
            }
            latencies.sort_unstable();
            Ok(latencies)
        });
        Ok(Self { stop, done, task })
    }

    async fn finish(self) -> Result<Vec<Duration>> {
        // Wait for a meaningful sample.
        harness::wait::until_async("200 honest requests", CLOSE_DEADLINE, || {
            self.done.load(Ordering::Acquire) >= 200 || self.task.is_finished()
        })
        .await?;
        self.stop.store(true, Ordering::Release);
        self.task.await.context("the honest client panicked")?
    }
}

/// Connections that never finish their request.
struct SlowClients(JoinSet<()>);

impl SlowClients {
    async fn start(server: &Server) -> Result<Self> {
        let mut tasks = JoinSet::new();
        for number in 0..SLOW_CONNECTIONS {
            let http = number % 2 == 0;
            let endpoint = if http {
                server.http_endpoint()
            } else {
                server.endpoint()
            };
            let mut stream = TcpStream::connect(&endpoint)
                .await
                .context("connect slowly")?;
            let bytes: &[u8] = if http {
                b"GET /health HTTP/1.1\r\nHost: a-very-slow-client\r\nX-More: to come"
            } else {
                b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\x06\x04\0\0\0\0\0"
            };
            tasks.spawn(async move {
                let mut ticker = tokio::time::interval(Duration::from_millis(300));
                for byte in bytes {
                    ticker.tick().await;
                    // The server may disconnect a slow client.
                    if stream.write_all(&[*byte]).await.is_err() {
                        return;
                    }
                }
            });
        }
        Ok(Self(tasks))
    }

    fn finish(mut self) {
        self.0.abort_all();
    }
}

/// Reads frames until `count` streams have been reset.
async fn skip_resets(connection: &mut TcpStream, mut count: u32) -> Result<()> {
    let mut reader = tokio::io::BufReader::new(connection);
    while count > 0 {
        let mut header = [0; 9];
        tokio::time::timeout(CLOSE_DEADLINE, reader.read_exact(&mut header)).await??;
        let length = u32::from_be_bytes([0, header[0], header[1], header[2]]);
        reader.read_exact(&mut vec![0; length as usize]).await?;
        count -= u32::from(header[3] == frames::RST_STREAM);
    }
    Ok(())
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn malformed_requests_do_no_harm() -> Result<()> {
        let mut server = Server::subject()?;
        let seed = seed_from("MALFORMED_SEED");
        let count = count_from("MALFORMED_REQUESTS", REQUESTS_DEFAULT);
        let normal = NormalClient::start(&server.url()).await?;
        let slow = SlowClients::start(&server).await?;

        // The first tenth warms up caches and pools; memory growth is measured after it.
        attack(&server, seed, count / 10).await?;
        let before = Usage::of(server.pid())?.resident_bytes;
        attack(&server, seed ^ 1, count - count / 10).await?;
        let after = Usage::of(server.pid())?.resident_bytes;

        let latencies = normal.finish().await?;
        slow.finish();
        let p99 = latencies[latencies.len() * 99 / 100];
        let worst = latencies[latencies.len() - 1];
        println!(
            "{count} malformed requests; memory {} -> {} KiB; {} honest requests: p99 {p99:?}, worst {worst:?}",
            before >> 10,
            after >> 10,
            latencies.len()
        );
        ensure!(
            after < before + GROWTH_BYTES_MAX,
            "grew from {before} to {after} bytes"
        );
        ensure!(server.process().ended()?.is_none(), "the server has ended");
        let logged = server.everything_logged();
        let panic = logged.lines().find(|line| line.contains("panicked"));
        ensure!(panic.is_none(), "{panic:?}");
        let mut kv = client::kv(&server.url()).await?;
        kv.put(client::put("after", "all this"))
            .await
            .context("an honest put afterwards")?;
        ensure!(kv.range(client::get("after")).await?.into_inner().count == 1);
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn refused_streams_stay_within_half_of_the_budget() -> Result<()> {
        const BUDGET_MIB: u64 = 96;
        const STREAMS: u32 = 25_000;
        const BATCH: u32 = 100;
        let options = harness::Options {
            config: format!("[limits]\nclient_memory_mib = {BUDGET_MIB}"),
            ..Default::default()
        };
        let server = Server::start(harness::Kind::Center, options)?;
        let mut kv = client::kv(&server.url()).await?;
        kv.put(client::put("color", "blue")).await?;
        let before = Usage::of(server.pid())?.resident_bytes;
        let (mut connections, mut growth) = (Vec::new(), 0);
        for _ in 0..10 {
            let mut connection = TcpStream::connect(server.endpoint()).await?;
            connection.set_nodelay(true)?;
            connection.write_all(&frames::preface()).await?;
            for first in (0..STREAMS).step_by(BATCH as usize) {
                let requests = frames::unfinished_requests(first..first + BATCH);
                // The server may close the connection.
                if connection.write_all(&requests).await.is_err()
                    || skip_resets(&mut connection, BATCH).await.is_err()
                {
                    break;
                }
            }
            connections.push(connection);
            growth = growth.max(
                Usage::of(server.pid())?
                    .resident_bytes
                    .saturating_sub(before),
            );
        }
        ensure!(
            growth >> 20 <= BUDGET_MIB / 2,
            "the member has grown by {} MiB",
            growth >> 20
        );
        kv.put(client::put("color", "green")).await?;
        Ok(())
    }
}
