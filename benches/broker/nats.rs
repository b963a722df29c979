//! Three example brokers beside three servers of NATS JetStream. The same clients drive both: each has a connection to
//! its shard's leader, and one record in flight.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use harness::process::Process;
use harness::usage::Usage;
use harness::{binary, ports};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::{DEADLINE, Flags, Fleet, GROUP};

#[path = "../../example/broker/wire.rs"]
#[expect(dead_code, reason = "the clients only produce")]
mod wire;

/// The first one that can sync each write.
const VERSION_MIN: [u32; 2] = [2, 10];
const ATTEMPT_TIME: Duration = Duration::from_millis(500);

#[derive(Clone, Copy)]
struct Load {
    shards: u32,
    clients: u32,
    bytes: usize,
}

const LOADS: [Load; 5] = [
    Load {
        shards: 1,
        clients: 1,
        bytes: 256,
    },
    Load {
        shards: 1,
        clients: 64,
        bytes: 256,
    },
    Load {
        shards: 6,
        clients: 32,
        bytes: 256,
    },
    Load {
        shards: 64,
        clients: 64,
        bytes: 256,
    },
    Load {
        shards: 6,
        clients: 12,
        bytes: 100_000,
    },
];

struct Figures {
    records_per_second: f64,
    cpu_us: f64,
}

enum Protocol {
    Example,
    Nats,
}

/// Sends the same request again and again.
struct Client {
    protocol: Protocol,
    stream: BufReader<TcpStream>,
    request: Vec<u8>,
}

impl Client {
    async fn connect(protocol: Protocol, address: &str, request: Vec<u8>) -> Result<Client> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(Client {
            protocol,
            stream: BufReader::new(stream),
            request,
        })
    }

    async fn of_nats(address: &str, subject: &str, payload: &str) -> Result<Client> {
        let mut client = Client::connect(Protocol::Nats, address, Vec::new()).await?;
        let inbox = format!(
            "reply.{}.{address}",
            client.stream.get_ref().local_addr()?.port()
        );
        let greeting = format!("CONNECT {}\r\nSUB {inbox} 1\r\n", json!({"verbose": false}));
        client.stream.write_all(greeting.as_bytes()).await?;
        client.request = format!("PUB {subject} {inbox} {}\r\n{payload}\r\n", payload.len()).into();
        Ok(client)
    }

    /// Returns the JSON of NATS.
    async fn call(&mut self) -> Result<String> {
        self.stream.write_all(&self.request).await?;
        let mut line = String::new();
        if let Protocol::Example = self.protocol {
            let produced: wire::Produced = wire::receive(&mut self.stream).await?;
            ensure!(produced.rejection.is_empty(), produced.rejection);
            return Ok(line);
        }
        while !line.starts_with('{') {
            line.clear();
            ensure!(
                self.stream.read_line(&mut line).await? > 0,
                "NATS has hung up"
            );
            if line.starts_with("PING") {
                self.stream.write_all(b"PONG\r\n").await?;
            }
        }
        ensure!(!line.contains("\"error\""), line);
        Ok(line)
    }
}

async fn drive(
    clients: Vec<Client>,
    flags: &Flags,
    mut cpu: impl FnMut() -> Result<Duration>,
) -> Result<Figures> {
    let before = cpu()?;
    let began = Instant::now();
    let counting = clients.into_iter().map(async |mut client| {
        let mut count = 0.0;
        while began.elapsed().as_secs() < flags.seconds {
            client.call().await?;
            count += 1.0;
        }
        anyhow::Ok(count)
    });
    let records: f64 = timeout(DEADLINE, try_join_all(counting))
        .await??
        .iter()
        .sum();
    Ok(Figures {
        records_per_second: records / began.elapsed().as_secs_f64(),
        cpu_us: (cpu()? - before).as_micros() as f64 / records,
    })
}

async fn ours(load: Load, flags: &Flags) -> Result<Figures> {
    let mut fleet = Fleet::start(None, load.shards)?;
    fleet.prefill(1)?;
    let get = |path: String| {
        fleet
            .center
            .get_json(1, &format!("/v1/clusters/example:test/{path}"))
    };
    let group = get(format!("groups/{GROUP}"))?["id"]
        .as_u64()
        .context("an id")? as u32;
    let mut clients = Vec::new();
    for number in (0..load.shards).cycle().take(load.clients as usize) {
        let produce = wire::Produce {
            shard: placement_broker::ShardId { group, number },
            value: "x".repeat(load.bytes).into(),
        };
        let mut request = Vec::new();
        wire::send(
            &mut request,
            &wire::Request {
                operation: Some(wire::Operation::Produce(produce)),
            },
        )
        .await?;
        let shard = get(format!("shards/{GROUP}/{number}"))?;
        let address = shard["address"].as_str().context("an address")?;
        clients.push(Client::connect(Protocol::Example, address, request).await?);
    }
    drive(clients, flags, || fleet.cpu()).await
}

/// Creates a stream unless it exists, and returns its leader's port, which is also that server's name.
async fn leader_of(stream: &str, port: u16) -> Result<String> {
    let settings = json!({"name": stream, "num_replicas": 3}).to_string();
    let attempt = async || {
        let subject = format!("$JS.API.STREAM.CREATE.{stream}");
        let mut client = Client::of_nats(&format!("127.0.0.1:{port}"), &subject, &settings)
            .await
            .ok()?;
        let created: Value = serde_json::from_str(&client.call().await.ok()?).ok()?;
        created["cluster"]["leader"].as_str().map(str::to_owned)
    };
    let began = Instant::now();
    loop {
        if let Ok(Some(leader)) = timeout(ATTEMPT_TIME, attempt()).await {
            return Ok(leader);
        }
        ensure!(began.elapsed() < DEADLINE, "{stream} has no leader");
        sleep(ATTEMPT_TIME).await;
    }
}

async fn theirs(load: Load, flags: &Flags, mut jetstream: Value) -> Result<Figures> {
    let directory = TempDir::new_in(binary::scratch()?)?;
    let [ports, routes] = [ports::several::<3>()?, ports::several()?];
    let urls = routes.map(|route| format!("nats://127.0.0.1:{route}"));
    let mut servers = Vec::new();
    for (port, route) in ports.into_iter().zip(routes) {
        let path = directory.path().join(port.to_string());
        jetstream["store_dir"] = json!(path);
        let cluster = json!({"name": "bench", "host": "127.0.0.1", "port": route, "routes": urls});
        let mut config = json!({"host": "127.0.0.1", "port": port, "cluster": cluster});
        config["server_name"] = port.to_string().into();
        config["jetstream"] = jetstream.clone();
        std::fs::write(path.with_extension("conf"), format!("{config:#}"))?;
        let mut command = Command::new(&flags.nats);
        command.arg("--config").arg(path.with_extension("conf"));
        servers.push(Process::spawn(
            "nats",
            command,
            &path.with_extension("out"),
        )?);
    }
    let mut clients = Vec::new();
    for number in 0..load.shards {
        let stream = format!("{GROUP}{number}");
        let address = format!("127.0.0.1:{}", leader_of(&stream, ports[0]).await?);
        for _ in (number..load.clients).step_by(load.shards as usize) {
            clients.push(Client::of_nats(&address, &stream, &"x".repeat(load.bytes)).await?);
        }
    }
    let cpu = || {
        servers
            .iter()
            .map(|server| Ok(Usage::of(server.pid())?.cpu))
            .sum()
    };
    drive(clients, flags, cpu).await
}

fn version(flags: &Flags) -> Option<String> {
    let output = Command::new(&flags.nats).arg("--version").output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    let version = text.trim().rsplit('v').next()?;
    let numbers = version
        .split('.')
        .map_while(|number| number.parse::<u32>().ok());
    numbers.ge(VERSION_MIN).then(|| version.to_owned())
}

#[tokio::main(flavor = "current_thread")]
pub async fn compare(flags: &Flags) -> Result<()> {
    let Some(version) = version(flags) else {
        println!(
            "\nskipped NATS: {:?} is not a nats-server of 2.10 or later; see --nats",
            flags.nats
        );
        return Ok(());
    };
    println!("\nOurs / NATS {version}, which waits for two replicas where we wait for three:\n");
    println!(
        "| Shards, clients, bytes | Records a second | / synced | / default | CPU for each | / synced | / default |"
    );
    println!("|---|--:|--:|--:|--:|--:|--:|");
    for load in LOADS {
        let mut rounds = Vec::new();
        for _ in 0..flags.rounds {
            let synced = theirs(load, flags, json!({"sync_interval": "always"})).await?;
            rounds.push([
                ours(load, flags).await?,
                synced,
                theirs(load, flags, json!({})).await?,
            ]);
        }
        let cells = |figure: fn(&Figures) -> f64, unit: &str| {
            let [own, synced, default] = std::array::from_fn(|system| {
                let mut values = Vec::from_iter(rounds.iter().map(|round| figure(&round[system])));
                values.sort_by(f64::total_cmp);
                values[values.len() / 2]
            });
            format!(
                "{own:.0}{unit} | {:.2} | {:.2}",
                own / synced,
                own / default
            )
        };
        let Load {
            shards,
            clients,
            bytes,
        } = load;
        let rates = cells(|figures| figures.records_per_second, "");
        let costs = cells(|figures| figures.cpu_us, " µs");
        println!("| {shards}, {clients}, {bytes} | {rates} | {costs} |");
    }
    Ok(())
}
