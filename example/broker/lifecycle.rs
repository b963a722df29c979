//! The life of a broker: open the data, register, serve, hand over, close.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use clap::Args;
use placement_client::Client;
use placement_client::broker::{Broker as Registered, DataDirectory, Registration, ShutdownEnd};
use placement_client::cluster::{ClusterName, ClusterView};
use placement_client::registry::Registry;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use crate::broker::Broker;
use crate::journal::Journal;
use crate::signals::Signals;
use crate::{fleet, follow, note, report, serve, strays};

/// The flags of `serve`.
#[derive(Args)]
pub struct Serve {
    /// Number of the broker, always the same for the same data.
    #[arg(long)]
    node: u32,
    /// What it fails together with.
    #[arg(long, default_value = "")]
    rack: String,
    /// Where clients and other brokers reach it.
    #[arg(long)]
    listen: SocketAddr,
    /// Folder of its records.
    #[arg(long)]
    data: PathBuf,
    /// How long a follower may be behind, in milliseconds, before it no longer counts as in sync.
    #[arg(long, default_value_t = 10_000)]
    lag_ms: u64,
    /// Longest wait for other brokers to take over at a shutdown, in milliseconds.
    #[arg(long, default_value_t = 10_000)]
    shutdown_timeout_ms: u64,
    /// Do not declare that records are synced before they are acknowledged. After a power loss, shards then wait for
    /// `placement-ctl shard recover`.
    #[arg(long)]
    not_durable: bool,
    /// Join the cluster with this UUID although the data belongs to another cluster or broker.
    #[arg(long, value_name = "UUID")]
    adopt: Option<String>,
    /// Ignore broadcasts and rolling restarts, for a broker whose supervisor handles them.
    #[arg(long)]
    no_fleet_commands: bool,
}

/// What follows a clean shutdown.
pub enum Exit {
    /// The process ends.
    Stop,
    /// It starts again, for a rolling restart.
    Restart,
}

impl Serve {
    fn registration(&self, cluster: ClusterName) -> Result<Registration> {
        let mut registration = Registration::new(cluster, self.node)?
            .address(self.listen.to_string())
            .rack(&self.rack);
        if !self.not_durable {
            registration = registration.durable();
        }
        if let Some(uuid) = &self.adopt {
            registration = registration.adopt(uuid);
        }
        Ok(registration)
    }
}

/// Runs a broker until it is stopped or restarted.
pub async fn run(center: Client, cluster: ClusterName, options: Serve) -> Result<Exit> {
    let (node, data) = (options.node, &options.data);
    std::fs::create_dir_all(data).context("make the folder of the broker")?;
    let directory = DataDirectory::open(data)?;
    let incomplete = || directory.mark_incomplete().map_err(io::Error::other);
    let (journal, logs) =
        Journal::open(&data.join("journal"), incomplete).context("open the journal")?;
    let listener = TcpListener::bind(options.listen).await.context("listen")?;
    let mut signals = Signals::listen()?;
    let registration = options.registration(cluster.clone())?;

    let clean_shutdown_of = note::take(data)?;
    let registration = registration
        .directory(&directory, !logs.is_empty())
        .clean_shutdown_of(clean_shutdown_of);
    let waiting = |reason: &_| println!("not registered yet: {reason}");
    let registered = tokio::select! {
        registered = center.register(&registration, waiting) => registered.map(Some),
        () = signals.next() => Ok(None),
    };
    let Ok(Some(registered)) = registered else {
        // Nothing was touched: the logs are as the last run closed them, if it did.
        note::leave(data, clean_shutdown_of)?;
        return registered.map(|_| Exit::Stop).context("register");
    };
    let registered = Arc::new(registered);
    let me = registered.member();
    println!(
        "node {node}: registered, epoch {}, {} copies found",
        me.epoch,
        logs.len()
    );

    let broker = Arc::new(Broker::new((me, registered.lease()), journal, logs));
    let (view, registry) = (registered.follow(), center.registry(cluster));
    let lag = Duration::from_millis(options.lag_ms);
    let mut tasks = JoinSet::new();
    tasks.spawn(serve::serve(broker.clone(), listener));
    tasks.spawn(follow::follow_all(broker.clone(), view.clone()));
    tasks.spawn(report::tell_log_ends(broker.clone(), registered.clone()));
    tasks.spawn(report::report(
        broker.clone(),
        registered.clone(),
        view.clone(),
        lag,
    ));
    tasks.spawn(strays::collect(broker.clone(), registered.clone()));
    let registry = (!options.no_fleet_commands).then_some(registry);
    if let Some(registry) = registry.clone() {
        tasks.spawn(fleet::handle_broadcasts(registry, registered.clone()));
    }
    tasks.spawn(act(broker.clone(), registered.clone(), view));

    let limit = Duration::from_millis(options.shutdown_timeout_ms);
    let exit = tokio::select! {
        reason = registered.ended() => bail!("the center does not know this run any more: {reason}"),
        () = broker.journal.ended() => {
            // What the disk has is unknown now, and everything that this broker says builds on it.
            broker.journal.close().context("write the journal")?;
            bail!("the journal has ended");
        }
        Some(ended) = tasks.join_next() => bail!("a part of the broker has ended: {ended:?}"),
        exit = shut_down(&registered, registry.as_ref(), &mut signals, limit) => exit?,
    };
    tasks.shutdown().await;
    broker.journal.close().context("close the journal")?;
    note::leave(data, me.epoch)?;
    println!("node {node}: stopped cleanly");
    Ok(exit)
}

/// Waits for a signal or a rolling restart, then hands over what the broker leads.
async fn shut_down(
    registered: &Registered,
    registry: Option<&Registry>,
    signals: &mut Signals,
    limit: Duration,
) -> Result<Exit> {
    let restart = async {
        fleet::restart_requested(registry?, registered).await;
        Some(Exit::Restart)
    };
    let exit = tokio::select! {
        () = signals.next() => Exit::Stop,
        Some(exit) = restart => exit,
    };
    println!("handing over; another signal ends the broker at once");
    let end = tokio::select! {
        end = registered.shut_down_within(limit, |left| println!("stopping: {left:?}")) => end?,
        () = signals.next() => bail!("ended at once by a signal"),
    };
    match end {
        ShutdownEnd::NoSuccessor(shards) => {
            println!(
                "no broker is left to take over {shards} shards: they are offline until one returns"
            );
        }
        ShutdownEnd::TimedOut => println!("the handover did not finish within {limit:?}"),
        ShutdownEnd::CenterUnreachable(error) => println!("stopping without a handover: {error}"),
        _ => {}
    }
    Ok(exit)
}

/// Acts on every change of the cluster, and then says so.
async fn act(broker: Arc<Broker>, registered: Arc<Registered>, mut view: ClusterView) {
    loop {
        let (begun, revision, config_version) = match view.changed().await {
            Ok(layout) => (
                broker.told(&layout),
                layout.revision,
                layout.config_version(),
            ),
            Err(_) => return,
        };
        if broker.lead(begun).await.is_err() {
            return;
        }
        registered.acted_on(revision, config_version);
    }
}
