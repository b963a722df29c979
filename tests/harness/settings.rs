//! The configuration file of a server under test.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::ports::Ports;
use crate::server::Options;

/// A server's membership in a multi-member cluster.
#[derive(Clone, Debug)]
pub struct Member {
    pub node_id: u64,
    /// The cluster token.
    pub token: String,
    /// The advertised `host:port`; its own peer port by default.
    pub peer_address: Option<String>,
    /// How it enters the cluster.
    pub origin: Origin,
}

/// How a member enters its cluster.
#[derive(Clone, Debug)]
pub enum Origin {
    /// An initial member, with the addresses of all initial members including itself.
    Initial(BTreeMap<u64, String>),
    /// Joins through any of these members.
    Joiner(Vec<String>),
    /// As `nodes` or `join` in [`Options::config`] says.
    Configured,
}

/// The path of the configuration file.
pub(crate) fn file(dir: &Path) -> PathBuf {
    dir.join("placement-center.toml")
}

pub(crate) fn write(dir: &Path, options: &Options, ports: Ports) -> Result<()> {
    let mut text = String::new();
    let Ports { grpc, http, peer } = ports;
    let (data, log) = (dir.join("data"), dir.join("log"));
    writeln!(text, "cluster_name = \"test\"\naddr = \"127.0.0.1\"")?;
    writeln!(
        text,
        "grpc_port = {grpc}\nhttp_port = {http}\npeer_port = {peer}"
    )?;
    writeln!(text, "data_path = {:?}", data.display().to_string())?;
    match &options.member {
        None => {
            writeln!(text, "node_id = 1")?;
            writeln!(text, "nodes = {{ 1 = \"127.0.0.1:{peer}\" }}")?;
        }
        Some(member) => write_member(&mut text, member)?,
    }
    writeln!(text, "{}", options.config)?;
    writeln!(text, "[log]\nlog_path = {:?}", log.display().to_string())?;
    fs::write(file(dir), text).context("write the configuration")?;
    // Sync the file, so that power-loss tests do not lose the harness's own configuration.
    for path in [file(dir).as_path(), dir].into_iter().chain(dir.parent()) {
        File::open(path)
            .and_then(|file| file.sync_all())
            .context("sync the configuration")?;
    }
    Ok(())
}

fn write_member(text: &mut String, member: &Member) -> Result<()> {
    writeln!(text, "node_id = {}", member.node_id)?;
    writeln!(text, "cluster_token = {:?}", member.token)?;
    if let Some(address) = &member.peer_address {
        writeln!(text, "advertise_peer = {address:?}")?;
    }
    match &member.origin {
        Origin::Initial(initial_members) => {
            let listed: Vec<String> = initial_members
                .iter()
                .map(|(id, address)| format!("{id} = {address:?}"))
                .collect();
            writeln!(text, "nodes = {{ {} }}", listed.join(", "))?;
        }
        Origin::Joiner(members) => writeln!(text, "join = {members:?}")?,
        Origin::Configured => {}
    }
    Ok(())
}
