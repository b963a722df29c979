//! A small broker under the control of the placement center, to be tried, tested and copied from: it keeps
//! records in shards that the center places, and loses no acknowledged one when a broker dies.
//!
//! `bin/demo.sh` starts six of them. docs/placement.md explains the rules that they follow.

mod broker;
mod client;
mod connect;
mod create;
mod fleet;
mod follow;
mod journal;
mod lifecycle;
mod load;
mod log;
mod note;
mod probe;
mod replica;
mod report;
mod serve;
mod signals;
mod strays;
mod wire;

use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::{Parser, Subcommand};
use placement_client::cluster::cluster;
use tokio::time::timeout;

use crate::connect::Connect;
use crate::lifecycle::{Exit, Serve};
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
    /// Runs a broker until SIGTERM, which first moves away what it leads.
    Serve(Serve),
    /// Makes a group whose shards have three copies each.
    Create {
        /// Its name.
        #[arg(long)]
        group: String,
        /// How many shards.
        #[arg(long, default_value_t = 1_000)]
        shards: u32,
        /// Brokers that have to serve first, so that the shards spread over all of them.
        #[arg(long, default_value_t = 3)]
        brokers: usize,
    },
    /// Writes records to a group and notes which were acknowledged.
    Load {
        /// The group.
        #[arg(long)]
        group: String,
        /// Clients that write at once.
        #[arg(long, default_value_t = 32)]
        clients: usize,
        /// How long; without it, until SIGTERM or Ctrl-C.
        #[arg(long)]
        seconds: Option<u64>,
        /// File for the acknowledged records.
        #[arg(long)]
        acknowledged: PathBuf,
    },
    /// Writes one record to every shard of a group, and lists those that acknowledge it.
    Probe {
        /// The group.
        #[arg(long)]
        group: String,
    },
    /// Checks that every acknowledged record is still there.
    Check {
        /// The file that `load` has written.
        #[arg(long)]
        acknowledged: PathBuf,
    },
}

#[tokio::main]
async fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let cluster = cluster("example", arguments.cluster);
    let center = arguments.connect.client()?;
    match arguments.command {
        Command::Serve(options) => match lifecycle::run(center, cluster, options).await? {
            Exit::Stop => Ok(()),
            Exit::Restart => {
                // By the name it was started with, so that a replaced binary takes over.
                let mut words = std::env::args_os();
                let program = words.next().context("the name of this program")?;
                let error = std::process::Command::new(program).args(words).exec();
                Err(error).context("restart")
            }
        },
        Command::Create {
            group,
            shards,
            brokers,
        } => create::create(&center, cluster, &group, shards, brokers).await,
        Command::Load {
            group,
            clients,
            seconds,
            acknowledged,
        } => {
            let view = center.follow(cluster);
            let mut signals = Signals::listen()?;
            let end = async {
                let time = seconds.map_or(Duration::MAX, Duration::from_secs);
                let _ = timeout(time, signals.next()).await;
            };
            load::run(&view, &group, clients, &acknowledged, end).await
        }
        Command::Probe { group } => probe::run(&center.follow(cluster), &group).await,
        Command::Check { acknowledged } => {
            load::check(&center.follow(cluster), &acknowledged).await
        }
    }
}
