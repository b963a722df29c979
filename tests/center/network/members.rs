//! Members whose addresses, configuration and environment can change between starts.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};
use harness::cluster::TOKEN;
use harness::ports::Ports;
use harness::process::Process;
use harness::settings::{Member, Origin};
use harness::{Kind, Options, Server, binary, ports, wait};
use serde_json::Value;
use tempfile::TempDir;

use super::{DEADLINE, agent};

pub const ALL: [u64; 3] = [1, 2, 3];

pub struct Members {
    // Dropped before the directory.
    running: BTreeMap<u64, Server>,
    pub ports: BTreeMap<u64, Ports>,
    /// The host in the members' addresses.
    pub host: &'static str,
    pub environment: Vec<(&'static str, String)>,
    directory: TempDir,
}

impl Members {
    /// Chooses ports for four members, and starts none.
    pub fn new() -> Result<Members> {
        let free = ports::several::<12>()?;
        let ports = free.chunks(3).map(|ports| Ports {
            grpc: ports[0],
            http: ports[1],
            peer: ports[2],
        });
        Ok(Members {
            running: BTreeMap::new(),
            ports: (1..).zip(ports).collect(),
            host: "127.0.0.1",
            environment: Vec::new(),
            directory: TempDir::new_in(binary::scratch()?)?,
        })
    }

    /// Bootstraps three members with extra configuration `more`, and waits until they have settled.
    pub fn bootstrap(&mut self, more: &str) -> Result<()> {
        for id in ALL {
            self.start(id, &format!("{}\n{more}", self.nodes()))?;
        }
        self.settled(&ALL)
    }

    pub fn address(&self, id: u64) -> String {
        format!("{}:{}", self.host, self.ports[&id].peer)
    }

    /// The `nodes` line with the current addresses.
    pub fn nodes(&self) -> String {
        let entries = ALL.map(|id| format!("{id} = {:?}", self.address(id)));
        format!("nodes = {{ {} }}", entries.join(", "))
    }

    pub fn directory(&self, id: u64) -> PathBuf {
        self.directory.path().join(id.to_string())
    }

    /// Starts a member; `{id}` in the configuration is replaced by its ID.
    pub fn start(&mut self, id: u64, config: &str) -> Result<()> {
        fs::create_dir_all(self.directory(id))?;
        let member = Member {
            node_id: id,
            token: TOKEN.to_owned(),
            peer_address: None,
            origin: Origin::Configured,
        };
        let options = Options {
            dir: Some(self.directory(id)),
            config: config.replace("{id}", &id.to_string()),
            member: Some(member),
            environment: self.environment.clone(),
            ..Options::default()
        };
        let server = Server::begin_on(Kind::Center, options, self.ports[&id])?;
        self.running.insert(id, server);
        Ok(())
    }

    pub fn kill(&mut self, id: u64) {
        self.running.remove(&id);
    }

    /// Kills a member and gives it another peer port.
    pub fn relocate(&mut self, id: u64) -> Result<()> {
        let [peer] = ports::several()?;
        self.kill(id);
        self.ports.get_mut(&id).context("a member")?.peer = peer;
        Ok(())
    }

    pub fn process(&mut self, id: u64) -> Result<&mut Process> {
        self.running
            .get_mut(&id)
            .map(Server::process)
            .context("a running member")
    }

    pub fn get(&self, id: u64, path: &str) -> Result<Value> {
        let url = format!("http://127.0.0.1:{}{path}", self.ports[&id].http);
        Ok(agent().get(url).call()?.body_mut().read_json()?)
    }

    /// Waits until every member knows all of them at their current addresses, is connected to them, and accepts a
    /// write.
    pub fn settled(&self, ids: &[u64]) -> Result<()> {
        let is_settled = |id: &u64| {
            let members = self.get(*id, "/v1/members").ok()?;
            let status = self.get(*id, "/v1/status").ok()?;
            for other in ids {
                let address = self.address(*other);
                let mut members = members["members"].as_array()?.iter();
                members.find(|member| member["peer_address"] == address)?;
                let mut links = status["links"].as_array()?.iter();
                if other != id {
                    links
                        .find(|link| link["address"] == address && link["state"] == "connected")?;
                }
            }
            let url = format!("http://127.0.0.1:{}/v1/kv/settled", self.ports[id].http);
            let written = agent().put(url).send("yes").ok()?;
            written.status().is_success().then_some(())
        };
        let all = || ids.iter().try_for_each(is_settled);
        wait::until("members that are connected", DEADLINE, all)
            .with_context(|| ids.iter().map(|id| self.log(*id)).collect::<String>())
    }

    pub fn log(&self, id: u64) -> String {
        let files = ["output.txt", "log/server.log"].map(|name| self.directory(id).join(name));
        let texts = files.map(|file| fs::read_to_string(file).unwrap_or_default());
        format!("--- member {id}\n{}", texts.concat())
    }

    /// Waits until a member has logged a text.
    pub fn logs(&self, id: u64, text: &str) -> Result<()> {
        wait::until(text, DEADLINE, || self.log(id).contains(text).then_some(()))
            .with_context(|| self.log(id))
    }
}
