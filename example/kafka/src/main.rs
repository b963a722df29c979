//! A replicated broker that speaks Kafka's protocol. `docs/guides/kafka.md` walks through it.

mod api;
mod compactor;
mod compression;
mod configs;
mod connection;
mod delete_records;
mod fetch;
mod frame;
mod groups;
mod legacy;
mod list_offsets;
mod metadata;
mod produce;
mod records;
mod server;
mod topics;

use std::path::PathBuf;
use std::sync::Arc;

use clap::{Parser, value_parser};
use placement_broker::client::{Client, broker::Registration, cluster::cluster};
use placement_broker::{Broker, FileLog, Options, SplitManifest, WriteOnce};
use tokio::net::TcpListener;

use compactor::KafkaCompactor;
use configs::KNOWS_CLEANUP_POLICY;
use groups::{Coordinator, STORES_MEMBERS};
use server::Server;

/// A replicated broker that speaks Kafka's protocol.
#[derive(Parser)]
struct Flags {
    /// Broker id; stays with the data directory.
    #[arg(long, value_parser = value_parser!(u32).range(1..server::NODES_MAX))]
    node: u32,
    /// Data directory.
    #[arg(long)]
    data: PathBuf,
    /// Write large batches once: never, if-new (in a new directory, or as in its last run) or always.
    #[arg(long, default_value = "if-new")]
    write_once: WriteOnce,
    /// Split the manifest of a log with many segments: never, if-new or always.
    #[arg(long, default_value = "if-new")]
    split_manifest: SplitManifest,
    /// HOST:PORT for clients.
    #[arg(long)]
    listen: String,
    /// HOST:PORT at which clients reach this broker, if that is not the one of --listen.
    #[arg(long, value_parser = host_and_port)]
    advertise: Option<String>,
    /// HOST:PORT for the other brokers.
    #[arg(long)]
    replication: String,
    /// Rack (failure domain).
    #[arg(long, default_value = "")]
    rack: String,
    /// Name of the cluster, whose kind is `kafka`.
    #[arg(long, default_value = "main")]
    cluster: String,
    /// Members of the placement center.
    #[arg(long, value_delimiter = ',', default_value = "127.0.0.1:8871")]
    center: Vec<String>,
    /// Partitions of a topic whose creator does not choose.
    #[arg(long, default_value_t = 4, value_parser = value_parser!(u32).range(1..))]
    partitions: u32,
    /// Replicas of such a topic, and of the committed offsets.
    #[arg(long, default_value_t = 3, value_parser = value_parser!(u32).range(1..))]
    replicas: u32,
}

fn host_and_port(text: &str) -> Result<String, &'static str> {
    match text.rsplit_once(':') {
        Some((host, port))
            if !host.is_empty() && !host.contains('/') && port.parse::<u16>().is_ok() =>
        {
            Ok(text.to_owned())
        }
        _ => Err("expected HOST:PORT"),
    }
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    env_logger::init_from_env(env_logger::Env::new().default_filter_or("info"));
    let flags = Flags::parse();
    // Only checks the port: until the broker has started, a client is better refused than kept waiting.
    drop(TcpListener::bind(&flags.listen).await?);

    let center = Client::new(&flags.center)?;
    let cluster = cluster("kafka", &flags.cluster);
    let registration = Registration::new(cluster.clone(), flags.node)?
        .address(flags.advertise.as_ref().unwrap_or(&flags.listen))
        .label(STORES_MEMBERS, "true")
        .label(KNOWS_CLEANUP_POLICY, "true")
        .rack(&flags.rack);
    let options = Options::new(registration, &flags.data)
        .replication(&flags.replication)
        .fail_over_fast()
        .compactor(KafkaCompactor)
        .accept_unknown_producers();
    let coordinator = Arc::<Coordinator>::default();
    let options = groups::configure(options, flags.replicas, Arc::clone(&coordinator));
    let open = FileLog::opener_with(flags.write_once, flags.split_manifest);
    let (broker, running) = Broker::start(center.clone(), options, open).await?;
    let listener = TcpListener::bind(&flags.listen).await?;
    let server = Arc::new(Server::new(flags, center, cluster, broker, coordinator));
    let running = running.serve(listener, move |_, stream| {
        connection::serve(Arc::clone(&server), stream)
    });
    Ok(running.until_signal().await?.finish()?)
}
