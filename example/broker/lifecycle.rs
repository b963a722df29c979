//! `broker serve`: its flags, and the start of the library and the listener.

use std::net::{AddrParseError, SocketAddr};
use std::time::Duration;

use anyhow::{Context, Result};
use clap::Args;
use placement_broker::{Broker, Directory, FileLog, Flags, Options, SplitManifest, WriteOnce};
use placement_client::cluster::{ClusterName, Labels, Resources};
use tokio::net::TcpListener;

use crate::connect::{CALL_TIMEOUT, LOCAL_CENTER};
use crate::signals::Signals;
use crate::{journal, serve};

const LISTEN_HELP: &str =
    "Address to listen on for clients, and without --replication for other brokers";

/// The flags of `serve`.
#[derive(Args)]
#[command(
    mut_arg("center", |flag| flag.default_value(LOCAL_CENTER)),
    mut_arg("listen", |flag| flag.value_parser(socket_address).help(LISTEN_HELP)),
    mut_arg("advertise", |flag| flag.value_parser(socket_address)),
    mut_arg("replication", |flag| flag.required(false))
)]
pub struct Serve {
    #[command(flatten)]
    flags: Flags,
    /// Zone of the broker.
    #[arg(long, default_value = "")]
    zone: String,
    /// A label for the rules of groups; repeatable.
    #[arg(long = "label", value_name = "NAME=VALUE", value_parser = label)]
    labels: Vec<(String, String)>,
    /// Disk space for the data directory, in MiB. The broker reports this and the next two, but does not enforce them.
    #[arg(long, default_value_t = 10_240)]
    disk_mib: u32,
    /// Network bandwidth in each direction, in KiB per second.
    #[arg(long, default_value_t = 102_400)]
    network_kib: u32,
    /// Produce and consume requests per second.
    #[arg(long, default_value_t = 200_000)]
    requests: u32,
    /// Write large batches once: never, if-new (in a new directory, or as in its last run) or always.
    #[arg(long, default_value = "always")]
    write_once: WriteOnce,
    /// Split the manifest of a log with many segments: never, if-new or always.
    #[arg(long, default_value = "always")]
    split_manifest: SplitManifest,
    /// Maximum follower lag in milliseconds before it leaves the ISR. By default 10000, and less for an outlier.
    #[arg(long)]
    lag_ms: Option<u64>,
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
    /// Go on serving while the center is away, for as long as all replicas confirm their leader. No read is stale.
    #[arg(long)]
    serve_without_center: bool,
    /// Have the in-sync replicas confirm each answer about the end of a log, so that a crash need not wait for the
    /// lease.
    #[arg(long)]
    always_confirm: bool,
    /// Replace a broker that is silent for a second. Includes --serve-without-center and --always-confirm.
    #[arg(long)]
    fail_over_fast: bool,
    /// Join the cluster with this UUID although the data belongs to another cluster or broker.
    #[arg(long, value_name = "UUID")]
    adopt: Option<String>,
    /// Ignore broadcasts and rolling restarts, for a broker whose supervisor handles them.
    #[arg(long)]
    no_fleet_commands: bool,
}

fn socket_address(text: &str) -> Result<String, AddrParseError> {
    text.parse().map(|address: SocketAddr| address.to_string())
}

fn label(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

impl Serve {
    fn options(self, cluster: ClusterName) -> Result<Options> {
        let mut registration = self.flags.registration(cluster)?.labels(Labels {
            rack: self.flags.rack().to_owned(),
            zone: self.zone,
            others: self.labels.into_iter().collect(),
            ..Labels::default()
        });
        if self.keep_roles {
            registration = registration.keep_roles();
        }
        if let Some(uuid) = self.adopt {
            registration = registration.adopt(uuid);
        }
        let network = u64::from(self.network_kib) << 10;
        let mut options = self
            .flags
            .options(registration)
            .shutdown_timeout(Duration::from_millis(self.shutdown_timeout_ms))
            .capacity(Resources {
                disk_bytes: u64::from(self.disk_mib) << 20,
                bytes_in_per_second: network,
                bytes_out_per_second: network,
                requests_per_second: self.requests.into(),
            })
            .on_broadcast(|id, subject, payload| {
                println!("broadcast {id}: {subject:?} {payload:?}");
                Ok(String::new())
            });
        if let Some(lag_ms) = self.lag_ms {
            options = options.lag(Duration::from_millis(lag_ms));
        }
        if self.serve_without_center {
            options = options.serve_without_center();
        }
        if self.always_confirm {
            options = options.always_confirm();
        }
        if self.fail_over_fast {
            options = options.fail_over_fast();
        }
        if self.not_durable {
            options = options.not_durable();
        }
        if self.no_fleet_commands {
            options = options.without_fleet_commands();
        }
        Ok(options)
    }
}

/// Runs a broker until it is stopped or restarted.
pub async fn run(cluster: ClusterName, arguments: Serve) -> Result<()> {
    env_logger::builder()
        .filter_level(log::LevelFilter::Info)
        .target(env_logger::Target::Stdout)
        .init();
    let flags = &arguments.flags;
    let center = flags.client_with(|options| options.deadline(CALL_TIMEOUT))?;
    let listener = TcpListener::bind(flags.listen()).await.context("listen")?;
    let mut signals = Signals::listen()?;
    let open_log = FileLog::opener_with(arguments.write_once, arguments.split_manifest);
    let open = move |directory: &Directory| journal::open(directory, open_log);
    let (broker, running) = tokio::select! {
        started = Broker::start(center, arguments.options(cluster)?, open) => started?,
        () = signals.next() => return Ok(()),
    };
    let running = running.with_server(serve::serve(broker, listener));
    let exit = running.until_each(async || signals.next().await).await?;
    Ok(exit.finish()?)
}
