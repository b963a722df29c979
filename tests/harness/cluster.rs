//! A local cluster of real server processes, with fault injection.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use serde_json::Value;
use tempfile::TempDir;

use crate::ctl::Ctl;
use crate::disk::Disk;
use crate::network::Network;
use crate::process::Signal;
use crate::server::{Kind, Options, Server};
use crate::settings::{Member, Origin};
use crate::{binary, ports, wait};

/// The default cluster token of test clusters.
pub const TOKEN: &str = "a-token-for-tests-only";

/// Timeout for an HTTP request to a member: well above the server's own, so that a test sees the server's answer.
const HTTP_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for one attempt of a poll that may address a paused member.
const POLL_TIMEOUT: Duration = Duration::from_secs(2);

/// Cluster configuration.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The server implementation. An etcd cluster only supports load; status queries do not work on it.
    pub kind: Kind,
    /// Number of initial members, numbered from 1.
    pub size: u64,
    /// Route peer traffic through fault-injecting proxies.
    pub with_network: bool,
    /// Extra configuration lines for every member; `{id}` is replaced by the member ID.
    pub config: String,
    /// Initial members that get a dedicated disk, and its size in bytes.
    pub disks: BTreeMap<u64, u64>,
    /// Give each member a controllable wall clock.
    pub with_clocks: bool,
    /// A different server binary to start the members with.
    pub program: Option<PathBuf>,
    /// The cluster token, which may be empty.
    pub token: &'static str,
}

impl Default for Plan {
    fn default() -> Self {
        Self {
            kind: Kind::Center,
            size: 3,
            with_network: false,
            config: String::new(),
            disks: BTreeMap::new(),
            with_clocks: false,
            program: None,
            token: TOKEN,
        }
    }
}

/// A member's self-reported Raft status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftStatus {
    /// Whether it considers itself the leader.
    pub leads: bool,
    pub term: u64,
    /// The leader it knows.
    pub leader: Option<u64>,
    /// The first entry of its log.
    pub first: u64,
    /// The last entry it has applied.
    pub applied: u64,
}

/// Running members. Dropping it kills them and removes their data.
#[derive(Debug)]
pub struct Cluster {
    // Dropped before the disks, the network and the directory.
    members: BTreeMap<u64, Server>,
    disks: BTreeMap<u64, Disk>,
    network: Option<Network>,
    plan: Plan,
    dir: TempDir,
    agent: ureq::Agent,
}

impl Cluster {
    /// Three members that reach each other directly.
    pub fn three() -> Result<Self> {
        Self::start(Plan::default())
    }

    /// Three members behind fault-injecting proxies.
    pub fn three_with_network() -> Result<Self> {
        Self::start(Plan {
            with_network: true,
            ..Plan::default()
        })
    }

    /// Starts the initial members and waits until all are ready.
    pub fn start(plan: Plan) -> Result<Self> {
        let ids = 1..=plan.size;
        let dir = TempDir::new_in(binary::scratch()?).context("make a directory for a cluster")?;
        let network = if plan.with_network {
            Some(Network::new(ids.clone())?)
        } else {
            None
        };
        let mut chosen = BTreeMap::new();
        for id in ids.clone() {
            chosen.insert(id, ports::free(plan.kind)?);
        }
        let initial_members = match &network {
            Some(network) => network.addresses().clone(),
            None => {
                let own =
                    |(id, ports): (&u64, &ports::Ports)| (*id, format!("127.0.0.1:{}", ports.peer));
                chosen.iter().map(own).collect()
            }
        };
        let agent = ureq::Agent::config_builder()
            .timeout_global(Some(HTTP_TIMEOUT))
            // Keep the body of error responses.
            .http_status_as_error(false)
            .build()
            .into();
        let mut cluster = Self {
            members: BTreeMap::new(),
            disks: BTreeMap::new(),
            network,
            plan,
            dir,
            agent,
        };
        for (id, bytes) in cluster.plan.disks.clone() {
            let image = cluster.dir.path().join(format!("disk{id}.img"));
            let mount = cluster.dir.path().join(format!("node{id}/data"));
            let disk = Disk::format_at(image, mount, bytes)?;
            cluster.disks.insert(id, disk);
        }
        for (id, ports) in chosen {
            let options = cluster.options(id, Origin::Initial(initial_members.clone()))?;
            let server = Server::begin_on(cluster.plan.kind, options, ports)?;
            cluster.members.insert(id, server);
            cluster.register(id)?;
        }
        for id in ids {
            cluster.ready(id)?;
        }
        Ok(cluster)
    }

    fn options(&self, id: u64, origin: Origin) -> Result<Options> {
        let dir = self.dir.path().join(format!("node{id}"));
        std::fs::create_dir_all(&dir).context("make a member's directory")?;
        let peer_address = match (&self.network, &origin) {
            (Some(network), Origin::Joiner(_)) => network.addresses().get(&id).cloned(),
            // An initial member's address comes from the member list.
            _ => None,
        };
        Ok(Options {
            dir: Some(dir),
            config: self.plan.config.replace("{id}", &id.to_string()),
            member: Some(Member {
                node_id: id,
                token: self.plan.token.to_owned(),
                peer_address,
                origin,
            }),
            clock: self.plan.with_clocks,
            environment: Vec::new(),
            program: self.plan.program.clone(),
        })
    }

    fn register(&self, id: u64) -> Result<()> {
        if let Some(network) = &self.network {
            let server = self.member(id)?;
            network.register(id, server.pid(), server.peer_port());
        }
        Ok(())
    }

    /// Selects the server binary of members that join from now on; `None` is this workspace's.
    pub fn set_program(&mut self, program: Option<PathBuf>) {
        self.plan.program = program;
    }

    /// The IDs of all members, running or not.
    pub fn ids(&self) -> Vec<u64> {
        self.members.keys().copied().collect()
    }

    /// The IDs of all members except `id`.
    pub fn others(&self, id: u64) -> Vec<u64> {
        let ids = self.members.keys().copied();
        ids.filter(|other| *other != id).collect()
    }

    /// One member.
    pub fn member(&self, id: u64) -> Result<&Server> {
        self.members
            .get(&id)
            .with_context(|| format!("there is no member {id}"))
    }

    /// One member, for signals.
    pub fn member_mut(&mut self, id: u64) -> Result<&mut Server> {
        self.members
            .get_mut(&id)
            .with_context(|| format!("there is no member {id}"))
    }

    /// `http://host:port` of a member's gRPC listener.
    pub fn url(&self, id: u64) -> Result<String> {
        Ok(self.member(id)?.url())
    }

    /// The gRPC listeners of all members.
    pub fn urls(&self) -> Vec<String> {
        self.members.values().map(Server::url).collect()
    }

    /// `placement-ctl` for these members, in this order.
    pub fn ctl(&self, ids: &[u64]) -> Result<Ctl> {
        let members = ids.iter().map(|id| self.member(*id));
        Ok(Ctl::of(&members.collect::<Result<Vec<_>>>()?))
    }

    /// The network between the members.
    pub fn network(&self) -> Result<&Network> {
        self.network
            .as_ref()
            .context("this cluster has no network to break")
    }

    /// A member's dedicated disk.
    pub fn disk(&mut self, id: u64) -> Result<&mut Disk> {
        let disk = self.disks.get_mut(&id);
        disk.with_context(|| format!("member {id} has no disk of its own"))
    }

    /// Kills a member with SIGKILL.
    pub fn kill(&mut self, id: u64) -> Result<()> {
        self.member_mut(id)?.kill()
    }

    /// Sends SIGTERM to a member and waits for it to exit.
    pub fn stop(&mut self, id: u64) -> Result<ExitStatus> {
        self.member_mut(id)?.stop()
    }

    /// Suspends a member with SIGSTOP.
    pub fn pause(&mut self, id: u64) -> Result<()> {
        self.member_mut(id)?.process().signal(Signal::Pause)
    }

    /// Resumes a paused member.
    pub fn resume(&mut self, id: u64) -> Result<()> {
        self.member_mut(id)?.process().signal(Signal::Resume)
    }

    /// Restarts a member and returns the time until it was ready.
    pub fn restart(&mut self, id: u64) -> Result<Duration> {
        let start = Instant::now();
        self.respawn(id)?;
        self.ready(id)?;
        Ok(start.elapsed())
    }

    /// Restarts a member without waiting for readiness.
    pub fn respawn(&mut self, id: u64) -> Result<()> {
        self.member_mut(id)?.respawn()?;
        self.register(id)
    }

    /// Waits until a member is ready.
    pub fn ready(&mut self, id: u64) -> Result<()> {
        let what = || format!("member {id}");
        self.member_mut(id)?.ready().with_context(what)
    }

    /// Starts a new member that joins through member `by`, without waiting for it.
    pub fn begin_joining(&mut self, id: u64, by: u64) -> Result<()> {
        ensure!(!self.members.contains_key(&id), "{id} is taken");
        let address = match &mut self.network {
            Some(network) => {
                network.add(id)?;
                network.addresses().get(&by).cloned()
            }
            None => Some(format!("127.0.0.1:{}", self.member(by)?.peer_port())),
        };
        let address = address.with_context(|| format!("there is no member {by}"))?;
        let options = self.options(id, Origin::Joiner(vec![address]))?;
        let server = Server::begin(Kind::Center, options)?;
        self.members.insert(id, server);
        self.register(id)
    }

    /// Adds a member that joins through member `by`, and waits until it is ready.
    pub fn join(&mut self, id: u64, by: u64) -> Result<()> {
        self.begin_joining(id, by)?;
        self.ready(id)
    }

    /// Queries a running member's status.
    pub fn raft_status(&self, id: u64) -> Result<RaftStatus> {
        self.raft_status_within(id, HTTP_TIMEOUT)
    }

    fn raft_status_within(&self, id: u64, timeout: Duration) -> Result<RaftStatus> {
        let status = self.get_json_within(id, "/v1/status", timeout)?;
        let text = |name: &str| status[name].as_str().unwrap_or_default().to_owned();
        Ok(RaftStatus {
            leads: text("role") == "leader",
            term: status["term"].as_u64().context("a term")?,
            leader: status["leader"].as_u64().filter(|leader| *leader != 0),
            first: status["index"]["first"].as_u64().context("an index")?,
            applied: status["index"]["applied"].as_u64().context("an index")?,
        })
    }

    /// Fetches JSON from a member's HTTP API.
    pub fn get_json(&self, id: u64, path: &str) -> Result<Value> {
        self.get_json_within(id, path, HTTP_TIMEOUT)
    }

    fn get_json_within(&self, id: u64, path: &str, timeout: Duration) -> Result<Value> {
        let url = format!("{}{path}", self.member(id)?.http_url());
        let request = self.agent.get(&url).config().timeout_global(Some(timeout));
        let mut response = request.build().call().with_context(|| url.clone())?;
        let text = response.body_mut().read_to_string()?;
        let status = response.status();
        ensure!(status.is_success(), "{url}: {status}, {text}");
        serde_json::from_str(&text).with_context(|| format!("{url} returned {text:?}"))
    }

    /// Removes a member through member `by` and waits for its process to exit.
    pub fn remove(&mut self, id: u64, by: u64, deadline: Duration) -> Result<()> {
        self.exclude(id, by, deadline)?;
        self.removed(id, deadline)
    }

    /// Waits for a removed member's process to exit, and drops it from the cluster.
    pub fn removed(&mut self, id: u64, deadline: Duration) -> Result<()> {
        let process = self.member_mut(id)?.process();
        let status = process.wait(deadline)?;
        let printed = process.printed();
        ensure!(
            status.code() == Some(3) && printed.contains("was removed from the cluster"),
            "a removed member ends with {status}: {printed}"
        );
        self.members.remove(&id);
        Ok(())
    }

    /// Removes a member through member `by`, without waiting for its process.
    pub fn exclude(&self, id: u64, by: u64, deadline: Duration) -> Result<()> {
        let url = format!("{}/v1/members/{id}", self.member(by)?.http_url());
        let removed = wait::until(&format!("the removal of {id}"), deadline, || {
            let response = self.agent.delete(&url).call();
            match response
                .map(|mut response| (response.status(), response.body_mut().read_to_string()))
            {
                // Another membership change is pending, possibly an automatic one.
                Ok((_, Ok(text))) if text.contains("change_pending") => None,
                Ok((status, Ok(text))) => Some(if status.is_success() {
                    Ok(())
                } else {
                    Err(anyhow!("{status}: {text}"))
                }),
                Ok((_, Err(error))) | Err(error) => Some(Err(error.into())),
            }
        });
        removed?.with_context(|| url.clone())
    }

    /// Waits for a leader that a majority of members follows.
    pub fn leader(&self, deadline: Duration) -> Result<u64> {
        self.leader_among(&self.ids(), deadline)
    }

    /// Like [`Cluster::leader`], but queries only the given members.
    pub fn leader_among(&self, queried: &[u64], deadline: Duration) -> Result<u64> {
        let majority = self.members.len() / 2 + 1;
        let mut seen = Vec::new();
        let found = wait::until("a leader", deadline, || {
            let responses = queried
                .iter()
                .map(|id| (*id, self.raft_status_within(*id, POLL_TIMEOUT)));
            seen = responses.collect();
            let known = seen
                .iter()
                .filter_map(|(id, found)| Some((*id, found.as_ref().ok()?)));
            let known: Vec<(u64, &RaftStatus)> = known.collect();
            let leading = known.iter().filter(|(_, status)| status.leads);
            let (leader, newest) = leading.max_by_key(|(_, status)| status.term)?;
            let agree =
                |status: &RaftStatus| status.leader == Some(*leader) && status.term == newest.term;
            let followers = known.iter().filter(|(_, status)| agree(status)).count();
            (followers >= majority).then_some(*leader)
        });
        found.with_context(|| format!("{seen:?}"))
    }

    /// Waits until the members have the same applied index, and checks that their state hashes match. The load must
    /// have stopped. Returns the index and the hash.
    pub fn converged(&self, ids: &[u64], deadline: Duration) -> Result<(u64, String)> {
        let mut seen = Vec::new();
        let found = wait::until("the same applied index everywhere", deadline, || {
            seen = self.applied(ids).ok()?;
            let (index, _) = seen.first()?;
            seen.iter().all(|(other, _)| other == index).then_some(())
        });
        found.with_context(|| format!("{seen:?}"))?;
        let first = seen.first().context("no member to compare")?.clone();
        ensure!(!first.1.is_empty(), "members report no state hash");
        let same = seen.iter().all(|status| *status == first);
        ensure!(same, "members differ at the same index: {seen:?}");
        Ok(first)
    }

    /// The applied index and state hash of each member, queried through the first.
    fn applied(&self, ids: &[u64]) -> Result<Vec<(u64, String)>> {
        let queried = ids.first().context("no member to query")?;
        let all = self.get_json(*queried, "/v1/status?all=true")?;
        let members = all["members"].as_array().context("a list of members")?;
        let one = |id: &u64| {
            let its = |entry: &&Value| entry["status"]["node_id"].as_u64() == Some(*id);
            let entry = members.iter().find(its)?;
            let status = &entry["status"];
            let index = status["applied_index"].as_u64()?;
            Some((index, status["chain_hash"].as_str()?.to_owned()))
        };
        let found: Option<Vec<_>> = ids.iter().map(one).collect();
        found.with_context(|| format!("not all of {ids:?} respond: {all}"))
    }
}
