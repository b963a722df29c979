//! A replicated broker that speaks Kafka's protocol. `docs/guides/kafka.md` walks through it.

mod acls;
mod api;
mod cluster_id;
mod compactor;
mod compression;
mod configs;
mod connection;
mod decoding;
mod delete_records;
mod fetch;
mod frame;
mod groups;
mod items;
mod legacy;
mod list_offsets;
mod metadata;
mod produce;
mod records;
mod refused_names;
mod server;
mod topics;

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use clap::error::ErrorKind;
use clap::{CommandFactory, Parser, value_parser};
use placement_broker::client::cluster::cluster;
use placement_broker::{Broker, FileLog, Port, SplitManifest, WriteOnce};

use compactor::KafkaCompactor;
use configs::{KNOWS_CLEANUP_POLICY, KNOWS_LAGS};
use groups::{Coordinator, STORES_MEMBERS};
use server::{NODES_MAX, Server};

/// Without `min.compaction.lag.ms`, a compacted partition keeps its last records, up to this age and this size.
/// Consumers and MirrorMaker rely on that, because Kafka never cleans its active segment.
const DEFAULT_LAG: Duration = Duration::from_hours(1);
const DEFAULT_LAG_BYTES: u64 = 1 << 30;

/// A replicated broker that speaks Kafka's protocol.
#[derive(Parser)]
struct Flags {
    #[command(flatten)]
    broker: placement_broker::Flags,
    /// Write large batches once: never, if-new (in a new directory, or as in its last run) or always.
    #[arg(long, default_value = "always")]
    write_once: WriteOnce,
    /// Split the manifest of a log with many segments: never, if-new or always.
    #[arg(long, default_value = "always")]
    split_manifest: SplitManifest,
    /// Name of the cluster, whose kind is `kafka`.
    #[arg(long, default_value = "main")]
    cluster: String,
    /// Partitions of a topic whose creator does not choose.
    #[arg(long, default_value_t = 4, value_parser = value_parser!(u32).range(1..))]
    partitions: u32,
    /// Replicas of such a topic, and of the committed offsets.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..))]
    replicas: u32,
    /// Do not create a topic when a client first asks for it.
    #[arg(long)]
    no_auto_create: bool,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    env_logger::init_from_env(env_logger::Env::new().default_filter_or("info"));
    let flags = Flags::parse();
    if !(1..NODES_MAX).contains(&flags.broker.node().into()) {
        let message = format!("--node must be from 1 to {}", NODES_MAX - 1);
        Flags::command()
            .error(ErrorKind::ValueValidation, message)
            .exit();
    }
    let cluster = cluster("kafka", &flags.cluster);
    let registration = (flags.broker.registration(cluster.clone())?)
        .label(STORES_MEMBERS, "true")
        .label(KNOWS_CLEANUP_POLICY, "true")
        .label(KNOWS_LAGS, "true");
    let port = Port::reserve(flags.broker.listen())
        .await
        .context("--listen")?;

    let center = flags.broker.client()?;
    let options = (flags.broker.options(registration))
        .fail_over_fast()
        .compactor(KafkaCompactor)
        .default_min_lag(DEFAULT_LAG, DEFAULT_LAG_BYTES)
        .accept_unknown_producers();
    let coordinator = Arc::<Coordinator>::default();
    let options = groups::configure(options, flags.replicas, Arc::clone(&coordinator));
    let open = FileLog::opener_with(flags.write_once, flags.split_manifest);
    let (broker, running) = Broker::start(center.clone(), options, open).await?;
    let listener = port.listen()?;
    let server = Arc::new(Server::new(flags, center, cluster, broker, coordinator));
    let running = running.serve(listener, move |_, stream| {
        connection::serve(Arc::clone(&server), stream)
    });
    Ok(running.until_signal().await?.finish()?)
}
