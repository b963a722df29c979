//! A center with agents or workers whose programs append one line to a shared file for each step of work.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::Ctl;
use harness::process::Process;
use harness::{Cluster, Options, Server, binary, wait};
use tempfile::TempDir;

/// Timeout for any step on a busy machine.
pub const DEADLINE: Duration = Duration::from_secs(90);

/// Functions for `run.sh`: `work` does steps for a few minutes, and `await FILE` waits as long for a file.
const PRELUDE: &str = r#"
work() { for _ in {1..1500}; do echo "0 $PLACEMENT_SHARD $PLACEMENT_EPOCH $PLACEMENT_NODE" >>work; sleep 0.1; done; }
await() { for _ in {1..300}; do [[ -e $1 ]] && return; sleep 0.5; done; false; }
"#;

/// `run.sh` once per shard, and as every hook of a program that does nothing.
pub const WORKER: &str = "program = { command = [\"./run.sh\"], per_shard = true }\n";
pub const HOOKS: &str = r#"
program.command = ["sleep", "1800"]
hooks.lead = ["./run.sh"]
hooks.follow = ["./run.sh"]
hooks.stop = ["./run.sh"]
hooks.drop = ["./run.sh"]
hooks.status = ["./run.sh"]
"#;

/// Makes a fault count after one second instead of three, for tests that wait beyond that. The status hook keeps its
/// usual deadline, which a busy machine needs.
pub const QUICK_FAILURE: &str = "timing.failure_ms = 1000\ntiming.status_timeout_ms = 3000\n";

/// A line of the shared file: `TIME SHARD EPOCH NODE`.
#[derive(Clone, Debug)]
pub struct Step {
    pub shard: String,
    pub epoch: u64,
    pub node: u32,
}

/// One member or several.
pub trait Center {
    fn members(&self) -> Vec<&Server>;
}

impl Center for Server {
    fn members(&self) -> Vec<&Server> {
        vec![self]
    }
}

impl Center for Cluster {
    fn members(&self) -> Vec<&Server> {
        self.ids()
            .into_iter()
            .flat_map(|id| self.member(id))
            .collect()
    }
}

pub struct Fleet<C = Server> {
    // Dropped before the center and the directory.
    processes: BTreeMap<u32, Process>,
    pub center: C,
    dir: TempDir,
}

impl Fleet {
    pub fn new() -> Result<Fleet> {
        Fleet::under(Server::start(harness::Kind::Center, Options::default())?)
    }

    /// Starts agents with a configuration that may name `./run.sh`, a Bash script with this text.
    pub fn with_script(agents: u32, configuration: &str, script: &str) -> Result<Fleet> {
        let mut fleet = Fleet::new()?;
        fleet.write_script(script)?;
        fleet.configure(configuration)?;
        for node in 1..=agents {
            let [port] = harness::ports::several()?;
            fleet.start_agent(node, &[&format!("--address=127.0.0.1:{port}")])?;
        }
        if agents > 0 {
            fleet.wait_serving(agents as usize)?;
        }
        Ok(fleet)
    }
}

impl<C: Center> Fleet<C> {
    pub fn under(center: C) -> Result<Fleet<C>> {
        Ok(Fleet {
            processes: BTreeMap::new(),
            center,
            dir: TempDir::new_in(binary::scratch()?)?,
        })
    }

    /// Writes `run.sh`.
    pub fn write_script(&self, script: &str) -> Result<()> {
        fs::write(
            self.path("run.sh"),
            format!("#!/bin/bash\n{PRELUDE}\n{script}"),
        )?;
        Ok(fs::set_permissions(
            self.path("run.sh"),
            PermissionsExt::from_mode(0o755),
        )?)
    }

    pub fn touch(&self, name: &str) -> Result<()> {
        Ok(fs::write(self.path(name), "")?)
    }

    /// The output of all agents.
    pub fn logs(&self) -> String {
        let output = |node: &u32| format!("--- {node}\n{}", self.read(&format!("node{node}.out")));
        self.processes.keys().map(output).collect()
    }

    /// Waits until `holds` is true of a resource of the brokers' cluster, and returns that.
    pub fn wait_for(
        &self,
        path: &str,
        holds: impl Fn(&serde_json::Value) -> bool,
    ) -> Result<serde_json::Value> {
        let found = wait::until(path, DEADLINE, || self.center_json(path).filter(&holds));
        found.with_context(|| {
            format!(
                "{:.2000}\n{:.8000}",
                self.center_json(path).unwrap_or_default().to_string(),
                self.logs()
            )
        })
    }

    /// Waits until a shard is in a state, and returns its leader.
    pub fn wait_for_state(&self, shard: &str, state: &str, detail: &str) -> Result<u32> {
        let shown = self.wait_for(&format!("shards/{shard}"), |it| {
            it["state"] == state && it["detail"].to_string().contains(detail)
        })?;
        Ok(shown["leader"].as_u64().unwrap_or(0) as u32)
    }

    /// The process id in a file, once it is there.
    pub fn pid(&self, name: &str) -> Result<u32> {
        self.wait_for_text(name, "\n")?;
        Ok(self.read(name).trim().parse()?)
    }

    pub fn path(&self, name: impl AsRef<Path>) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Writes the agents' configuration. `SCRIPT` stands for the path of program.sh.
    pub fn configure(&self, text: &str) -> Result<()> {
        let script = binary::workspace().join("tests/agent/program.sh");
        let text = text.replace("SCRIPT", &format!("{script:?}"));
        let center: Vec<String> = self
            .center
            .members()
            .iter()
            .map(|it| it.endpoint())
            .collect();
        let text = format!("center = {center:?}\ncluster = \"worker:main\"\n{text}");
        Ok(fs::write(self.path("placement-agent.toml"), text)?)
    }

    pub fn start_agent(&mut self, node: u32, flags: &[&str]) -> Result<()> {
        let mut agent = Command::new(binary::placement_agent()?);
        agent
            .args([format!("--node={node}"), format!("--data=data{node}")])
            .args(flags);
        self.start(node, agent)
    }

    /// Starts an agent without an id, for `run.sh`. `number` only names its process and its output.
    pub fn start_worker(&mut self, number: u32, flags: &[&str]) -> Result<()> {
        let members: Vec<String> = self
            .center
            .members()
            .iter()
            .map(|member| member.endpoint())
            .collect();
        let mut agent = Command::new(binary::placement_agent()?);
        agent
            .env("TMPDIR", self.dir.path())
            .args(["--center", &members.join(","), "--cluster", "worker:main"])
            .args(flags)
            .args(["--", "./run.sh"]);
        self.start(number, agent)
    }

    /// Waits until the center has this many brokers, all serving, and returns their ids.
    pub fn wait_for_exactly(&self, count: usize) -> Result<Vec<u64>> {
        let listed = self.wait_for("nodes", |listed| {
            items(&listed["nodes"]).len() == count
                && items(&listed["nodes"])
                    .iter()
                    .all(|broker| broker["state"] == "serving")
        })?;
        Ok(items(&listed["nodes"])
            .iter()
            .filter_map(|broker| broker["id"].as_u64())
            .collect())
    }

    pub fn start(&mut self, node: u32, mut command: Command) -> Result<()> {
        command.current_dir(self.dir.path());
        let output = self.path(format!("node{node}.out"));
        let process = Process::spawn(&format!("node {node}"), command, &output)?;
        self.processes.insert(node, process);
        Ok(())
    }

    pub fn process(&mut self, node: u32) -> &mut Process {
        self.processes.get_mut(&node).expect("it was started")
    }

    pub fn ctl(&self) -> Ctl {
        self.center.members()[0].ctl()
    }

    /// Waits for this many serving brokers.
    pub fn wait_serving(&self, count: usize) -> Result<()> {
        wait::until("serving brokers", DEADLINE, || {
            let nodes = self.center_json("nodes")?;
            let nodes = nodes["nodes"].as_array()?.iter();
            (nodes.filter(|it| it["state"] == "serving").count() == count).then_some(())
        })
    }

    /// A resource of the brokers' cluster.
    pub fn center_json(&self, path: &str) -> Option<serde_json::Value> {
        get_json(&format!(
            "{}/v1/clusters/worker:main/{path}",
            self.center.members()[0].http_url()
        ))
    }

    /// Creates the assignment group `jobs` once `brokers` serve.
    pub fn create_jobs(&self, brokers: usize, shards: usize) -> Result<()> {
        self.wait_serving(brokers)?;
        self.ctl()
            .until_ok(&format!(
                "group create jobs --mode assignment --shards {shards}"
            ))
            .map(drop)
    }

    pub fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    /// Waits until a file contains the text.
    pub fn wait_for_text(&self, name: &str, text: &str) -> Result<()> {
        wait::until(text, DEADLINE, || {
            self.read(name).contains(text).then_some(())
        })
        .with_context(|| format!("{name}:\n{}", self.read(name)))
    }

    fn steps(&self) -> Vec<Step> {
        let text = self.read("work");
        let complete = text.rsplit_once('\n').unwrap_or_default().0;
        let step = |line: &str| {
            let words: Vec<&str> = line.split(' ').collect();
            Step {
                shard: words[1].to_owned(),
                epoch: words[2].parse().expect("an epoch"),
                node: words[3].parse().expect("a node"),
            }
        };
        complete.lines().map(step).collect()
    }

    /// Waits until `shards` shards have had new steps on nodes other than `except`. Returns the last step of each.
    pub fn wait_for_work(&self, shards: usize, except: &[u32]) -> Result<Vec<Step>> {
        let before = self.steps().len();
        let found = wait::until("work on every shard", DEADLINE, || {
            let steps = self.steps().into_iter().skip(before);
            let steps = steps.filter(|step| !except.contains(&step.node));
            let last: BTreeMap<String, Step> = steps.map(|it| (it.shard.clone(), it)).collect();
            (last.len() == shards).then(|| last.into_values().collect())
        });
        found.with_context(|| self.logs())
    }

    /// Checks that no owner of a shard did a step after the first step of its successor.
    pub fn check_single_owner(&self) -> Result<()> {
        // Several steps, so that an old owner that still runs gets its turn.
        let enough = self.steps().len() + 10;
        wait::until("more work", DEADLINE, || {
            (self.steps().len() > enough).then_some(())
        })?;
        let mut last: BTreeMap<String, Step> = BTreeMap::new();
        for step in self.steps() {
            if let Some(before) = last.insert(step.shard.clone(), step.clone()) {
                let is_same = (before.epoch, before.node) == (step.epoch, step.node);
                ensure!(
                    is_same || before.epoch < step.epoch,
                    "{step:?} after {before:?}"
                );
            }
        }
        Ok(())
    }
}

pub fn items(array: &serde_json::Value) -> &[serde_json::Value] {
    array.as_array().map_or(&[], Vec::as_slice)
}

pub fn get_json(url: &str) -> Option<serde_json::Value> {
    ureq::get(url).call().ok()?.body_mut().read_json().ok()
}

pub fn signal(name: &str, pid: u32) -> Result<()> {
    ensure!(
        Command::new(binary::require("kill")?)
            .args([format!("-{name}"), pid.to_string()])
            .status()?
            .success()
    );
    Ok(())
}

/// The parent of a process; `None` if it has exited.
pub fn parent(pid: u32) -> Option<u32> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
    fields.next().filter(|state| *state != "Z")?;
    fields.next()?.parse().ok()
}

/// [`wait::outlast`] for whole seconds.
pub fn outlast(what: &str, seconds: u64) {
    wait::outlast(what, Duration::from_secs(seconds));
}
