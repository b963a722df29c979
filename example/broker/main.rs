//! A small reference broker controlled by the placement center. It stores records in shards that the center places, and
//! loses no acknowledged record when a broker dies.
//!
//! `bin/demo.sh` starts six of them. The crate `placement-broker` does everything but the protocol and the tools.

mod check;
mod client;
mod connect;
mod consume;
mod create;
mod journal;
mod lifecycle;
mod load;
mod probe;
mod serve;
mod signals;
mod wire;
mod workload;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use clap::{Parser, Subcommand};
use placement_client::cluster::cluster;
use tokio::time::timeout;

use crate::connect::Connect;
use crate::lifecycle::Serve;
use crate::signals::Signals;

/// An example broker, and a client for it.
#[derive(Parser)]
struct Arguments {
    #[command(flatten)]
    connect: Connect,
    /// Name of the cluster that the broker belongs to. Its kind is `example`.
    #[arg(long, global = true, default_value = "demo")]
    cluster: String,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run a broker until SIGTERM, then transfer its leaderships and exit.
    Serve(Box<Serve>),
    /// Create a group with three replicas per shard.
    Create {
        /// Group name.
        #[arg(long)]
        group: String,
        /// Number of shards.
        #[arg(long, default_value_t = 1_000)]
        shards: u32,
        /// Wait until this many brokers are serving, so that the shards spread over all of them.
        #[arg(long, default_value_t = 3)]
        brokers: usize,
        /// Then write one record of this size to each shard.
        #[arg(long, default_value_t = 0)]
        prefill_kib: u8,
    },
    /// Write records to a group and save the acknowledged ones to a file.
    Load {
        /// The group.
        #[arg(long)]
        group: String,
        #[command(flatten)]
        shape: workload::Shape,
        /// Duration in seconds [default: until SIGTERM or Ctrl-C].
        #[arg(long)]
        seconds: Option<u64>,
        /// File for the acknowledged records.
        #[arg(long)]
        acknowledged: PathBuf,
    },
    /// Write one record to every shard of a group and list the shards that acknowledge it.
    Probe {
        /// The group.
        #[arg(long)]
        group: String,
    },
    /// Read a group as a member of a consumer group, until SIGTERM or Ctrl-C.
    Consume {
        /// The group.
        #[arg(long)]
        group: String,
        /// The consumer group.
        #[arg(long)]
        name: String,
        /// File to which the records are appended; the members can share it.
        #[arg(long)]
        consumed: PathBuf,
    },
    /// Check that no acknowledged record was lost, and that keyed ones are in order.
    Check {
        /// Also check this file written by `consume`.
        #[arg(long)]
        consumed: Option<PathBuf>,
        /// The file written by `load`.
        #[arg(long)]
        acknowledged: PathBuf,
    },
}

#[tokio::main]
async fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let cluster = cluster("example", arguments.cluster);
    let connect = || arguments.connect.client();
    match arguments.command {
        Command::Serve(options) => lifecycle::run(cluster, *options).await,
        Command::Create {
            group,
            shards,
            brokers,
            prefill_kib,
        } => {
            let view = create::create(&connect()?, cluster, &group, shards, brokers).await?;
            create::prefill(&view, &group, prefill_kib).await
        }
        Command::Load {
            group,
            shape,
            seconds,
            acknowledged,
        } => {
            let view = connect()?.follow(cluster);
            let mut signals = Signals::listen()?;
            let end = async {
                let time = seconds.map_or(Duration::MAX, Duration::from_secs);
                let _ = timeout(time, signals.next()).await;
            };
            load::run(&view, &group, shape, &acknowledged, end).await
        }
        Command::Probe { group } => probe::run(&connect()?.follow(cluster), &group).await,
        Command::Consume {
            group,
            name,
            consumed,
        } => consume::run(&connect()?, cluster, &group, &name, &consumed).await,
        Command::Check {
            acknowledged,
            consumed,
        } => {
            check::check(
                &connect()?.follow(cluster),
                &acknowledged,
                consumed.as_deref(),
            )
            .await
        }
    }
}
