//! Processes of `tiny_broker`, whose connections to each other and to the center can be cut, and a client.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::Kind;
use harness::network::Network;
use harness::process::Process;
use harness::{Server, binary, ports, wait};
use serde_json::Value;

use super::DEADLINE;

/// The center's id in the network. A launch with this id gives the center a clock that can be set.
pub const CENTER: u64 = 100;
pub const BROKERS: u64 = 4;
pub const SHARDS: u64 = 4;
const WRITERS: usize = 3;
const REQUEST_TIME: Duration = Duration::from_secs(3);

/// How a broker is started.
#[derive(Default)]
pub struct Launch {
    /// `None` is this build.
    pub program: Option<PathBuf>,
    pub flags: Vec<String>,
    pub environment: Vec<(String, String)>,
    /// The address for replication, in place of its proxy's.
    pub replication: Option<String>,
}

pub struct Fleet {
    pub processes: BTreeMap<u64, Process>,
    pub center: Server,
    pub network: Network,
    pub launches: BTreeMap<u64, Launch>,
    data: PathBuf,
    /// Numbers the output files, so that each run has its own.
    runs: u64,
    ports: BTreeMap<u64, [u16; 2]>,
}

pub struct Client {
    ports: Vec<u16>,
    requests: AtomicU64,
    /// By shard and offset.
    acknowledged: Mutex<BTreeMap<(u64, u64), String>>,
}

impl Fleet {
    /// Broker N has its data in `data/N`. The first three have the group `orders`, and the fourth is empty.
    pub fn start(data: &Path) -> Result<(Fleet, Client)> {
        Fleet::start_with(data, BTreeMap::new())
    }

    pub fn start_with(data: &Path, launches: BTreeMap<u64, Launch>) -> Result<(Fleet, Client)> {
        let ports: BTreeMap<u64, [u16; 2]> = (1..=BROKERS)
            .map(|node| Ok((node, ports::several()?)))
            .collect::<Result<_>>()?;
        let client = Client {
            ports: ports.values().map(|[port, _]| *port).collect(),
            requests: AtomicU64::new(0),
            acknowledged: Mutex::default(),
        };
        let mut fleet = Fleet {
            processes: BTreeMap::new(),
            center: Server::start(
                Kind::Center,
                harness::Options {
                    clock: launches.contains_key(&CENTER),
                    ..Default::default()
                },
            )?,
            network: Network::new((1..=BROKERS).chain([CENTER]))?,
            launches,
            data: data.to_owned(),
            runs: 0,
            ports,
        };
        fleet.network.register(
            CENTER,
            fleet.center.pid(),
            fleet
                .center
                .endpoint()
                .rsplit(':')
                .next()
                .context("a port")?
                .parse()?,
        );
        (1..BROKERS).try_for_each(|node| fleet.spawn(node))?;
        fleet
            .center
            .ctl()
            .retry(&format!("group create orders --shards {SHARDS}"), DEADLINE)?;
        fleet.center.ctl().run("cluster balance manual")?;
        fleet.spawn(BROKERS)?;
        fleet.shows(&format!("broker show {BROKERS}"), "serving")?;
        fleet.healthy()?;
        Ok((fleet, client))
    }

    pub fn spawn(&mut self, node: u64) -> Result<()> {
        let [http, replication] = self.ports[&node];
        let proxies = self.network.addresses();
        let launch = self.launches.entry(node).or_default();
        let flags = format!(
            "--node {node} --listen 127.0.0.1:{http} --bind-replication 127.0.0.1:{replication} --replication {} --center {}",
            launch.replication.as_ref().unwrap_or(&proxies[&node]),
            proxies[&CENTER]
        );
        let mut command = Command::new(
            launch
                .program
                .clone()
                .unwrap_or(binary::example("tiny_broker")?),
        );
        command
            .envs(launch.environment.clone())
            .args(flags.split(' '))
            .args(&launch.flags)
            .arg("--data")
            .arg(self.data.join(node.to_string()));
        self.runs += 1;
        let process = Process::spawn(
            &format!("broker {node}"),
            command,
            &self
                .center
                .dir()
                .join(format!("tiny{node}-{}.out", self.runs)),
        )?;
        self.network.register(node, process.pid(), replication);
        self.processes.insert(node, process);
        Ok(())
    }

    pub fn kill(&mut self, node: u64) -> Result<()> {
        self.processes.remove(&node).context("a broker")?.kill()
    }

    /// Kills the first three brokers and starts them again, which also moves their records into segments.
    pub fn restart(&mut self) -> Result<()> {
        (1..BROKERS).try_for_each(|node| self.kill(node))?;
        (1..BROKERS).try_for_each(|node| self.spawn(node))?;
        (1..BROKERS).try_for_each(|node| self.has_registered(node))
    }

    /// Kills the center and the brokers, and starts them again with the center restored from a `backup`.
    pub fn restore(&mut self, backup: &Path) -> Result<()> {
        std::mem::take(&mut self.processes)
            .values_mut()
            .try_for_each(Process::kill)?;
        self.center.kill()?;
        let path = self.center.data();
        std::fs::remove_dir_all(&path)?;
        let (backup, path, port) = (backup.display(), path.display(), self.center.peer_port());
        let line = format!(
            "snapshot restore {backup} --data-path {path} --cluster-name test --nodes 1=127.0.0.1:{port}"
        );
        self.center.ctl().run(&line)?;
        self.center.restart()?;
        (1..=BROKERS).try_for_each(|node| self.spawn(node))
    }

    pub fn has_registered(&self, node: u64) -> Result<()> {
        self.has_printed(node, "registered, epoch")
    }

    pub fn has_printed(&self, node: u64, text: &str) -> Result<()> {
        let printed = || self.processes[&node].printed();
        wait::until(text, DEADLINE, || printed().contains(text).then_some(())).with_context(printed)
    }

    /// Stops a broker in order.
    pub fn stop(&mut self, node: u64) -> Result<()> {
        let mut process = self.processes.remove(&node).context("a broker")?;
        process.signal(harness::process::Signal::Terminate)?;
        ensure!(process.wait(DEADLINE)?.success(), process.printed());
        Ok(())
    }

    /// Creates a topic of one shard on the first three brokers, which broker 1 leads.
    pub fn add_topic(&self, name: &str) -> Result<()> {
        self.center.ctl().run(&format!("broker cordon {BROKERS}"))?;
        self.center
            .ctl()
            .run(&format!("group create {name} --shards 1"))?;
        self.transfer(name, 1)
    }

    /// The first shard of a topic.
    pub fn shard(&self, topic: &str) -> Result<Value> {
        let shown = self
            .center
            .ctl()
            .run(&format!("shard show {topic}/0 -o json"))?;
        Ok(serde_json::from_str(&shown)?)
    }

    pub fn has_in_sync(&self, topic: &str, count: usize) -> Result<()> {
        wait::until(&format!("{count} in sync"), DEADLINE, || {
            (self.shard(topic).ok()?["isr"].as_array()?.len() == count).then_some(())
        })
    }

    /// Makes a broker the leader of shard 0.
    pub fn transfer_to(&self, node: u64) -> Result<()> {
        self.transfer("orders", node)
    }

    pub fn transfer(&self, topic: &str, node: u64) -> Result<()> {
        let line = format!("shard transfer {topic}/0 --to {node}");
        wait::until(&line, DEADLINE, || {
            self.center.ctl().output(&line).ok()?;
            (self.shard(topic).ok()?["leader"] == node).then_some(())
        })
    }

    /// A broker's segments whose names begin with `prefix`, such as `1-0-` for shard 0.
    pub fn segments(&self, node: u64, prefix: &str) -> Result<Vec<PathBuf>> {
        let files = self.data.join(format!("{node}/logs")).read_dir()?.flatten();
        let fitting = files.filter(|file| file.file_name().to_string_lossy().starts_with(prefix));
        let paths = fitting.map(|file| file.path());
        let is_index = |path: &PathBuf| path.extension().is_some_and(|own| own == "index");
        Ok(paths.filter(|path| !is_index(path)).collect())
    }

    pub fn leader(&self) -> Result<u64> {
        self.shard("orders")?["leader"].as_u64().context("a leader")
    }

    pub fn shows(&self, command: &str, text: &str) -> Result<()> {
        let run = || self.center.ctl().run(command);
        wait::until(text, DEADLINE, || run().ok()?.contains(text).then_some(()))
            .with_context(|| format!("{:?}", run()))
    }

    /// Repeated faults make brokers suspect, which is beside the point here.
    pub fn healthy(&self) -> Result<()> {
        let ctl = self.center.ctl();
        let is_whole = |health: &Value| {
            health["writable"] == SHARDS
                && health["under_replicated"] == 0
                && health["failing"] == 0
        };
        wait::until("full replication", DEADLINE, || {
            serde_json::from_str(&ctl.run("cluster health -o json").ok()?)
                .ok()
                .filter(is_whole)
        })
        .map(drop)
        .with_context(|| format!("{:?}", ctl.run("cluster health")))
    }
}

impl Client {
    pub fn address(&self, node: u64) -> String {
        format!("127.0.0.1:{}", self.ports[node as usize - 1])
    }

    /// The status and the text of one broker's response, however long it takes.
    pub fn ask(&self, node: u64, path: &str, body: Option<&str>) -> Result<(u16, String)> {
        let agent = ureq::Agent::config_builder()
            .max_redirects(0)
            .http_status_as_error(false)
            .timeout_global(Some(DEADLINE))
            .build()
            .new_agent();
        let url = format!("http://{}/{path}", self.address(node));
        let mut response = body.map_or_else(
            || agent.get(&url).call(),
            |body| agent.post(&url).send(body),
        )?;
        Ok((
            response.status().as_u16(),
            response.body_mut().read_to_string()?,
        ))
    }

    /// The sample of a broker's metric, which is named without its prefix.
    pub fn metric(&self, node: u64, series: &str) -> Option<f64> {
        let (_, page) = self.ask(node, "metrics", None).ok()?;
        let prefix = format!("placement_broker_{series} ");
        page.lines()
            .find_map(|line| line.strip_prefix(&prefix)?.parse().ok())
    }

    /// Asks the next broker, and follows its redirect.
    pub fn request(&self, path: &str, body: Option<&str>) -> Result<Value> {
        let agent = ureq::Agent::config_builder()
            .max_redirects(0)
            .timeout_global(Some(REQUEST_TIME))
            .build()
            .new_agent();
        let send = |url: &str| {
            body.map_or_else(|| agent.get(url).call(), |body| agent.post(url).send(body))
        };
        let port = self.ports[self.requests.fetch_add(1, Relaxed) as usize % self.ports.len()];
        let mut response = send(&format!("http://127.0.0.1:{port}/orders{path}"))?;
        if let Some(leader) = response.headers().get("location") {
            response = send(leader.to_str()?)?;
        }
        Ok(response.body_mut().read_json()?)
    }

    /// Writes a record that is padded with `bytes`, and returns its shard.
    pub fn write(&self, bytes: usize) -> Option<u64> {
        let key = self.requests.load(Relaxed);
        let value = format!(
            "record-{key}-{:?}{}",
            std::thread::current().id(),
            " ".repeat(bytes)
        );
        let written = self.request(&format!("?key={key}"), Some(&value)).ok()?;
        let place = (written["shard"].as_u64()?, written["offset"].as_u64()?);
        assert_eq!(
            self.acknowledged.lock().unwrap().insert(place, value),
            None,
            "{place:?} was acknowledged twice"
        );
        Some(place.0)
    }

    pub fn writes_everywhere(&self) -> Result<()> {
        (0..SHARDS).try_for_each(|shard| {
            wait::until("a write", DEADLINE, || {
                self.write(0).filter(|written| *written == shard)
            })
            .map(drop)
        })
    }

    /// Waits until no shard has a record.
    pub fn sees_all_expire(&self) -> Result<()> {
        for shard in 0..SHARDS {
            wait::until("the expiry", DEADLINE, || {
                let batch = self.request(&format!("/{shard}"), None).ok()?;
                batch["records"][0].is_null().then_some(())
            })?;
        }
        self.acknowledged.lock().unwrap().clear();
        Ok(())
    }

    /// Writes while `faults` runs, and checks the records afterwards.
    pub fn during(&self, faults: impl FnOnce() -> Result<()>) -> Result<()> {
        let has_ended = AtomicBool::new(false);
        std::thread::scope(|scope| {
            for _ in 0..WRITERS {
                scope.spawn(|| {
                    wait::until("the faults", 4 * DEADLINE, || {
                        self.write(0);
                        has_ended.load(Relaxed).then_some(())
                    })
                });
            }
            let result = self.writes_everywhere().and_then(|()| faults());
            has_ended.store(true, Relaxed);
            result
        })?;
        self.check()
    }

    pub fn check(&self) -> Result<()> {
        let acknowledged = self.acknowledged.lock().unwrap();
        let mut logs: BTreeMap<u64, Vec<Value>> = BTreeMap::new();
        for ((shard, offset), value) in acknowledged.iter() {
            let log = logs.entry(*shard).or_default();
            while log.len() <= *offset as usize {
                let read = || self.request(&format!("/{shard}?offset={}", log.len()), None);
                let batch = wait::until("a read", DEADLINE, || read().ok()).with_context(|| {
                    format!("offset {} of shard {shard}: {:?}", log.len(), read())
                })?;
                let records = batch["records"]
                    .as_array()
                    .filter(|records| !records.is_empty());
                log.extend_from_slice(
                    records.with_context(|| format!("shard {shard} lacks offset {offset}"))?,
                );
            }
            ensure!(
                log[*offset as usize] == *value,
                "shard {shard} has another record at {offset}"
            );
        }
        println!("{} acknowledged records, all there", acknowledged.len());
        Ok(())
    }
}

/// Repeats `request` on several threads, without a pause, while `work` runs.
pub fn beside<T>(
    threads: usize,
    request: impl Fn() + Sync,
    work: impl FnOnce() -> Result<T>,
) -> Result<T> {
    let has_ended = AtomicBool::new(false);
    let began = tokio::time::Instant::now();
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                while !has_ended.load(Relaxed) && began.elapsed() < 4 * DEADLINE {
                    request();
                }
            });
        }
        let result = work();
        has_ended.store(true, Relaxed);
        result
    })
}
