//! The driver for Redis and Valkey: the hooks of `docs/guides/redis.md`, over one connection that stays open. It reads
//! and writes no key, so it also works at `maxmemory` and `maxclients`.

pub(crate) mod access;
mod append_only;
mod conf;
mod connection;
mod epochs;
mod info;
mod launch;
mod marks;
mod min_replicas;
mod persistence;

pub use launch::Options;

use crate::model::clock::{self, Time};
use crate::model::hook::{Cause, Kind};
use crate::model::values::Values;
use append_only::Upkeep;
use connection::{Connection, Refusal};
use conventions::bound::Bound;
use epochs::{Epochs, Position};
use info::Info;
use launch::{Launch, Source};
use serde_json::{Map, Value, json};
use std::cell::{Cell, RefCell};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// The label in which a broker publishes the port on which it answers.
pub const SENTINEL_PORT_LABEL: &str = "sentinel-port";

/// The default of `lag_ms`. A replica acknowledges once a second.
pub const LAG_DEFAULT: Duration = Duration::from_secs(4);
/// After SIGTERM, Redis by default waits this long for lagging replicas before it begins to save.
pub const SHUTDOWN_DELAY: Duration = Duration::from_secs(10);
/// Redis runs commands on one core.
const CPU_MILLICORES: u64 = 1_000;
/// CPU time is counted in ticks, so a shorter interval gives no useful rate.
const CPU_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// A replica of this address keeps its data, refuses writes, and feeds only the replicas that it already has.
const NOWHERE: (&str, &str) = ("127.0.0.1", "0");
const STALE_READS: &str = "replica-serve-stale-data";

#[derive(Debug)]
pub struct Driver {
    pub launch: Arc<Launch>,
    /// Whether a primary refuses writes below its group's min ISR.
    pub enforces_min_isr: bool,
    connection: Connection,
    epochs: RefCell<Epochs>,
    epochs_file: epochs::File,
    /// The server was started with [`STALE_READS`] off, although the user has it on.
    holds_reads: Cell<bool>,
    upkeep: Cell<Upkeep>,
    /// The last `min-replicas-to-write` that the driver has set in this run.
    min_replicas: Cell<Option<u32>>,
    /// When the CPU time was last read in this run, that time in seconds, and the millicores before then.
    cpu: Cell<Option<(Time, f64, f64)>>,
}

/// What the driver needs of the agent's configuration, apart from its own section.
#[derive(Clone, Copy, Debug)]
pub struct Site<'a> {
    /// Where clients reach the server.
    pub address: &'a str,
    pub data: &'a Path,
    /// The directory of the agent's file, from which relative paths start.
    pub directory: &'a Path,
    /// The system user that runs the server.
    pub owner: Option<&'a str>,
    pub keep_roles: bool,
}

impl Driver {
    pub fn new(options: Options, site: Site<'_>) -> Result<Driver, String> {
        let launch = Arc::new(Launch::new(options, site)?);
        let (epochs_file, checkpoint) = epochs::File::open(site.data);
        Ok(Driver {
            enforces_min_isr: !site.keep_roles && launch.may_config(&launch.conf()?, "set"),
            connection: Connection::new(launch.clone()),
            epochs: RefCell::new(Epochs::new(checkpoint)),
            epochs_file,
            launch,
            holds_reads: Cell::default(),
            upkeep: Cell::default(),
            min_replicas: Cell::default(),
            cpu: Cell::default(),
        })
    }

    /// Readies the data directory for a start of the server. Returns further arguments of the server.
    pub async fn prepare(&self) -> Result<Vec<String>, String> {
        self.connection.reset().await;
        self.cpu.take();
        self.min_replicas.take();
        let checkpoint = self.epochs.borrow().checkpoint.clone();
        let (last_run, final_snapshot) = (checkpoint.last_run(), checkpoint.final_snapshot);
        let preparing = move |launch: &Launch| launch.prepare(last_run, final_snapshot);
        let start = self.launch.off_thread(preparing).await?;
        let mut epochs = Epochs::new(checkpoint);
        match start.source {
            Source::Log => epochs.load_log(start.last_part.clone()),
            Source::NewLog => epochs.begin_log_from(start.stored.snapshot.as_ref()),
            Source::Snapshot => {
                epochs.had_log =
                    start.stored.log.is_some() && last_run == persistence::LastRun::Logged;
            }
        }
        self.epochs.replace(epochs);
        self.holds_reads.set(start.holds_reads);
        self.upkeep.set(Upkeep::of(&start));
        Ok(start.arguments)
    }

    async fn allow_stale_reads(&self) {
        let mut commands: Vec<&[&str]> = vec![&["CONFIG", "SET", STALE_READS, "yes"]];
        if self.launch.off_thread(Launch::has_copied_hold).await == Ok(true) {
            commands.push(&["CONFIG", "REWRITE"]);
        }
        let result = self.connection.send(&commands).await;
        // A busy server is asked again.
        self.holds_reads
            .set(matches!(result, Err(Refusal::Failed(_))));
        if let Err(Refusal::LockedOut(problem)) = result {
            log::warn!("this server will serve no reads while it has no primary: {problem}");
        }
    }

    /// Runs a hook, and returns its output.
    pub async fn run(&self, kind: Kind, values: &Values) -> Result<Vec<u8>, Cause> {
        let epoch = values.get("epoch").parse().unwrap_or_default();
        match kind {
            Kind::Status => {
                return Ok(self
                    .status(&values.get("shards"))
                    .await?
                    .to_string()
                    .into_bytes());
            }
            Kind::Lead => {
                let followers = values.get("min_followers").parse().unwrap_or_default();
                match self.require_replicas(followers).await {
                    // A primary that takes writes with too few replicas is better than none.
                    Err(Refusal::LockedOut(problem)) => {
                        log::error!("the min ISR is not enforced: {problem}")
                    }
                    result => result?,
                }
                self.replicate(epoch, None).await?;
                self.save_checkpoint().await;
            }
            Kind::Follow => {
                let leader = values.get("leader");
                self.demote(epoch, split_address(&leader)).await?;
            }
            Kind::Stop => self.demote(epoch, NOWHERE).await?,
            // `FLUSHALL` is often disabled, and would keep the offset from which a replica resumes.
            Kind::Drop if !self.info().await?.is_pristine() => return Err(Cause::WantsOffline),
            Kind::Offline if values.get("step") == "drop" => {
                self.launch
                    .off_thread(Launch::delete_data)
                    .await
                    .map_err(Cause::Driver)?;
                self.epochs.take();
            }
            Kind::Drop | Kind::Offline | Kind::Ready | Kind::Config | Kind::Broadcast => {}
        }
        Ok(Vec::new())
    }

    async fn info(&self) -> Result<Info, Refusal> {
        Ok(Info::parse(&self.connection.send(&[&["INFO"]]).await?))
    }

    /// The position of the server's data. Keeps what is needed to find it again after a restart.
    async fn observe(&self, info: &Info) -> Position {
        let position = self.epochs.borrow_mut().observe(info);
        self.save_checkpoint().await;
        position
    }

    async fn save_checkpoint(&self) {
        let checkpoint = self.epochs.borrow().checkpoint.clone();
        self.epochs_file.save(checkpoint).await;
    }

    /// Makes the server a replica of `source`, with the user's own `min-replicas-to-write`.
    async fn demote(&self, epoch: u64, source: (&str, &str)) -> Result<(), Refusal> {
        self.replicate(epoch, Some(source)).await?;
        // The directive has no effect on a replica, so its failure must not hold up a successor.
        if let Err(refusal) = self.require_replicas(0).await {
            log::warn!("cannot restore `min-replicas-to-write`: {refusal}");
        }
        Ok(())
    }

    /// Makes the server a replica of `source`, or the primary.
    async fn replicate(&self, epoch: u64, source: Option<(&str, &str)>) -> Result<(), Refusal> {
        let before = self.info().await?;
        self.epochs.borrow_mut().observe(&before);
        self.epochs.borrow_mut().assign(epoch, source);
        if before.source() == source {
            return Ok(());
        }
        let (host, port) = source.unwrap_or(("NO", "ONE"));
        // Clients look for the primary again only when their connection ends. Some of a demoted one's come straight
        // back, before its successor is known.
        let changes_role =
            source.is_none() || before.source().is_none_or(|source| source == NOWHERE);
        let commands: [&[&str]; 3] = [
            &["REPLICAOF", host, port],
            &["CLIENT", "KILL", "TYPE", "normal"],
            &["CLIENT", "KILL", "TYPE", "pubsub"],
        ];
        self.connection
            .send(if changes_role && !before.is_loading() {
                &commands
            } else {
                &commands[..1]
            })
            .await?;
        self.observe(&self.info().await?).await;
        Ok(())
    }

    /// `names` has one shard per line. There are two while a new shard waits for the drop of the last.
    async fn status(&self, names: &str) -> Result<Value, Refusal> {
        let for_each = |shard: Value| -> Map<String, Value> {
            names
                .lines()
                .map(|name| (name.to_owned(), shard.clone()))
                .collect()
        };
        let mut info = match self.info().await {
            Ok(info) => info,
            // It goes on serving the clients that it has.
            Err(Refusal::LockedOut(problem)) if self.cpu.get().is_some() => {
                return Ok(
                    json!({"shards": for_each(json!({"has_data": true, "problem": problem}))}),
                );
            }
            Err(refusal) => {
                // As Sentinel does. Redis refuses to end a script that has written.
                if refusal.to_string().contains("BUSY") {
                    let _ = self
                        .connection
                        .send(&[&["SCRIPT", "KILL"], &["FUNCTION", "KILL"]])
                        .await;
                }
                return Err(refusal);
            }
        };
        // Keeps the agent from registering a server that could not lead yet.
        if info.is_loading() && self.cpu.get().is_none() {
            return Err(Refusal::Failed("Redis is loading its data".to_owned()));
        }
        let log_problem = self.tend_log(&mut info).await?;
        let position = self.observe(&info).await;
        self.mark_log(&info).await?;
        let lacks_data = !names.is_empty() && info.awaits_data();
        if self.holds_reads.get() && !lacks_data {
            self.allow_stale_reads().await;
        }
        // A primary that refuses writes for its disk refuses this too.
        if info.source().is_none() && info.disk_problem().is_some() {
            self.connection.send(&[&["PING"]]).await?;
        }
        let millicores = self.millicores(&info);
        let mut shard = info.shard_status(millicores);
        if let Some(problem) = log_problem {
            shard["problem"] = problem.into();
        }
        shard["epoch"] = position.epoch.into();
        shard["position"] = position.offset.into();
        match self.epochs.borrow().bound(position) {
            Some(Bound::AtLeast(offset)) => shard["position_at_least"] = offset.into(),
            Some(Bound::AtMost(offset)) => shard["position_at_most"] = offset.into(),
            None => {}
        }
        Ok(json!({
            "load": {
                "cpu_percent": 100.0 * millicores / CPU_MILLICORES as f64,
                "memory_used_bytes": info.number("used_memory_rss"),
                "bytes_in_per_second": shard["load"]["bytes_in_per_second"],
                "bytes_out_per_second": shard["load"]["bytes_out_per_second"],
            },
            // No memory: every replica has the whole data set, and a watermark would only hold up transfers.
            "capacity": {"cpu_millicores": CPU_MILLICORES},
            "shards": for_each(shard),
        }))
    }

    fn millicores(&self, info: &Info) -> f64 {
        let now = clock::now();
        let seconds = info.cpu_seconds();
        let reading = match self.cpu.get() {
            None => (now, seconds, 0.0),
            Some(last) if now < last.0 + CPU_INTERVAL_MIN => last,
            Some((time, earlier, _)) => (
                now,
                seconds,
                1_000.0 * (seconds - earlier).max(0.0) / (now - time).as_secs_f64(),
            ),
        };
        self.cpu.set(Some(reading));
        reading.2
    }
}

/// The host, without the brackets of IPv6, and the port.
pub(crate) fn split_address(address: &str) -> (&str, &str) {
    let (host, port) = address.rsplit_once(':').unwrap_or((address, ""));
    (host.trim_matches(['[', ']']), port)
}

pub(crate) fn join_address(host: &str, port: &str) -> String {
    if host.contains(':') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}
