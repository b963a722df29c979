//! Broker lifecycle: open the data, register, serve, transfer leadership, close.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use clap::Args;
use placement_client::Client;
use placement_client::broker::{Broker as Registered, DataDirectory, Registration, ShutdownEnd};
use placement_client::cluster::{ClusterName, ClusterView, Labels};
use placement_client::registry::Registry;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use crate::broker::Broker;
use crate::journal::Journal;
use crate::signals::Signals;
use crate::{fleet, follow, marker, report, serve, strays, usage};

/// The flags of `serve`.
#[derive(Args)]
pub struct Serve {
    /// Broker id; must stay the same for a data directory.
    #[arg(long)]
    node: u32,
    /// Rack (failure domain) of the broker.
    #[arg(long, default_value = "")]
    rack: String,
    /// Zone of the broker.
    #[arg(long, default_value = "")]
    zone: String,
    /// A label for the rules of groups; repeatable.
    #[arg(long = "label", value_name = "NAME=VALUE", value_parser = label)]
    labels: Vec<(String, String)>,
    #[command(flatten)]
    capacity: usage::Capacity,
    /// Address to listen on for clients and other brokers.
    #[arg(long)]
    listen: SocketAddr,
    /// Address to register, if others reach the broker through a proxy or NAT.
    #[arg(long)]
    advertise: Option<SocketAddr>,
    /// Data directory.
    #[arg(long)]
    data: PathBuf,
    /// Maximum follower lag in milliseconds before it leaves the ISR.
    #[arg(long, default_value_t = 10_000)]
    lag_ms: u64,
    /// Maximum wait in milliseconds for leadership transfers at shutdown.
    #[arg(long, default_value_t = 10_000)]
    shutdown_timeout_ms: u64,
    /// Do not declare that records are synced before they are acknowledged. After a power loss, shards then wait for
    /// `placement-ctl shard recover`.
    #[arg(long)]
    not_durable: bool,
    /// Keep leading while the center is unreachable. Acknowledged records stay safe, but reads can be stale.
    #[arg(long)]
    keep_roles: bool,
    /// Join the cluster with this UUID although the data belongs to another cluster or broker.
    #[arg(long, value_name = "UUID")]
    adopt: Option<String>,
    /// Ignore broadcasts and rolling restarts, for a broker whose supervisor handles them.
    #[arg(long)]
    no_fleet_commands: bool,
}

fn label(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

/// What to do after a clean shutdown.
pub enum Exit {
    /// Exit the process.
    Stop,
    /// Start again, as part of a rolling restart.
    Restart,
}

impl Serve {
    fn registration(&self, cluster: ClusterName) -> Result<Registration> {
        let mut registration = Registration::new(cluster, self.node)?
            .address(self.advertise.unwrap_or(self.listen).to_string())
            .labels(Labels {
                rack: self.rack.clone(),
                zone: self.zone.clone(),
                others: self.labels.iter().cloned().collect(),
                ..Labels::default()
            });
        if !self.not_durable {
            registration = registration.durable();
        }
        if self.keep_roles {
            registration = registration.keep_roles();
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
    std::fs::create_dir_all(data).context("create the data directory")?;
    let directory = DataDirectory::open(data)?;
    let incomplete = || directory.mark_incomplete().map_err(io::Error::other);
    let (journal, logs) =
        Journal::open(&data.join("journal"), incomplete).context("open the journal")?;
    let listener = TcpListener::bind(options.listen).await.context("listen")?;
    let mut signals = Signals::listen()?;
    let registration = options.registration(cluster.clone())?;

    let clean_shutdown_of = marker::take(data)?;
    let registration = registration
        .directory(&directory, !logs.is_empty())
        .clean_shutdown_of(clean_shutdown_of);
    let waiting = |reason: &_| println!("not registered yet: {reason}");
    let registered = tokio::select! {
        registered = center.register(&registration, waiting) => registered.map(Some),
        () = signals.next() => Ok(None),
    };
    let Ok(Some(registered)) = registered else {
        // The logs are untouched, so restore the previous run's marker.
        marker::write(data, clean_shutdown_of)?;
        return registered.map(|_| Exit::Stop).context("register");
    };
    let registered = Arc::new(registered);
    let me = registered.member();
    println!(
        "node {node}: registered, epoch {}, {} replicas found",
        me.epoch,
        logs.len()
    );

    let broker = Arc::new(Broker::new(me, registered.lease(), journal, logs));
    let (view, registry) = (registered.follow(), center.registry(cluster));
    let lag = Duration::from_millis(options.lag_ms);
    let mut tasks = JoinSet::new();
    tasks.spawn(serve::serve(broker.clone(), listener));
    tasks.spawn(follow::follow_all(broker.clone(), view.clone()));
    tasks.spawn(report::report_log_ends(broker.clone(), registered.clone()));
    tasks.spawn(report::report(
        broker.clone(),
        registered.clone(),
        view.clone(),
        lag,
    ));
    tasks.spawn(strays::collect(broker.clone(), registered.clone()));
    let reporter = registered.load_reporter();
    tasks.spawn(usage::report(
        broker.clone(),
        reporter,
        options.capacity,
        data.clone(),
    ));
    let registry = (!options.no_fleet_commands).then_some(registry);
    if let Some(registry) = registry.clone() {
        tasks.spawn(fleet::handle_broadcasts(registry, registered.clone()));
    }
    tasks.spawn(apply_layouts(broker.clone(), registered.clone(), view));

    let limit = Duration::from_millis(options.shutdown_timeout_ms);
    let exit = tokio::select! {
        reason = registered.ended() => bail!("the registration has ended: {reason}"),
        () = broker.journal.ended() => {
            // The state on disk is unknown, and everything this broker reports depends on it.
            broker.journal.close().context("write the journal")?;
            bail!("the journal writer exited");
        }
        Some(ended) = tasks.join_next() => bail!("a broker task exited: {ended:?}"),
        exit = shut_down(&registered, registry.as_ref(), &mut signals, limit) => exit?,
    };
    tasks.shutdown().await;
    broker.journal.close().context("close the journal")?;
    marker::write(data, me.epoch)?;
    println!("node {node}: stopped cleanly");
    Ok(exit)
}

/// Waits for a signal or a rolling restart, then transfers leadership of all shards.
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
    println!("transferring leadership; a second signal stops the broker immediately");
    let end = tokio::select! {
        end = registered.shut_down_within(limit, |left| println!("stopping: {left:?}")) => end?,
        () = signals.next() => bail!("stopped by a second signal"),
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

/// Applies every layout change, then reports the applied revision.
async fn apply_layouts(broker: Arc<Broker>, registered: Arc<Registered>, mut view: ClusterView) {
    loop {
        let (newly_led, revision, config_version) = match view.changed().await {
            Ok(layout) => (
                broker.apply_layout(&layout),
                layout.revision,
                layout.config_version(),
            ),
            Err(_) => return,
        };
        if broker.lead(newly_led).await.is_err() {
            return;
        }
        registered.acted_on(revision, config_version);
    }
}
