//! Shell-level tests: the integration script, the cluster scripts, the documented procedures, and the example programs.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use anyhow::{Context, Result, ensure};
use harness::load::{Load, Plan};
use harness::server::START_DEADLINE;
use harness::{Ctl, Server, binary, history, wait};
use tempfile::TempDir;

/// Runs bin/cluster.sh with all its files under the given directory.
fn cluster_script(dir: &Path, arguments: &[&str]) -> Result<Output> {
    let mut script = cluster_command(dir, arguments)?;
    script.output().context("run bin/cluster.sh")
}

fn cluster_command(dir: &Path, arguments: &[&str]) -> Result<Command> {
    let mut script = Command::new("bash");
    script
        .arg(binary::workspace().join("bin/cluster.sh"))
        .args(arguments)
        .current_dir(dir)
        .env("BIN", binary::placement_center()?)
        .env("CTL", binary::placement_ctl()?)
        .env("CONF_DIR", "conf")
        .env("RUN_DIR", "run")
        .env("DATA_DIR", "data")
        .env("LOG_DIR", "logs");
    Ok(script)
}

/// Writes a member's configuration; `ports` are gRPC, HTTP and peer.
fn write_config(dir: &Path, id: u64, ports: &[u16], membership: &str) -> Result<()> {
    let (grpc, http, peer) = (ports[0], ports[1], ports[2]);
    let text = format!(
        "node_id = {id}\ngrpc_port = {grpc}\nhttp_port = {http}\npeer_port = {peer}\n{membership}\n"
    );
    let path = dir.join(format!("conf/node{id}.toml"));
    fs::write(path, text).context("write the configuration of a node")
}

/// Writes the configurations of three initial members and a fourth that joins. Returns three ports for each.
fn write_configs(dir: &Path) -> Result<Vec<u16>> {
    fs::create_dir(dir.join("conf"))?;
    let ports = harness::ports::several::<12>()?.to_vec();
    let initial_members = || (1..).zip(ports[..9].chunks(3));
    let nodes: Vec<String> = initial_members()
        .map(|(id, ports)| format!("{id} = \"127.0.0.1:{}\"", ports[2]))
        .collect();
    let membership = format!("nodes = {{ {} }}", nodes.join(", "));
    for (id, ports) in initial_members() {
        write_config(dir, id, ports, &membership)?;
    }
    // Any one member is enough.
    let join = format!("join = [\"127.0.0.1:{}\"]", ports[8]);
    write_config(dir, 4, &ports[9..], &join)?;
    Ok(ports)
}

/// Stops whatever a failed test leaves running, ignoring errors.
struct StopAtEnd<'a>(&'a Path);

impl Drop for StopAtEnd<'_> {
    fn drop(&mut self) {
        let _ = cluster_script(self.0, &["stop"]);
        let _ = cluster_script(self.0, &["stop", "4"]);
    }
}

/// Connects to the members with these ports.
fn members_at(ports: &[u16]) -> Ctl {
    let endpoints = |at: usize| -> String {
        let addresses = ports
            .chunks(3)
            .map(|ports| format!("127.0.0.1:{}", ports[at]));
        addresses.collect::<Vec<_>>().join(",")
    };
    Ctl::default().grpc(endpoints(0)).http(endpoints(1))
}

/// Checks that a command succeeded and returns its standard output.
fn printed(output: Output) -> Result<String> {
    ensure!(output.status.success(), "{output:?}");
    Ok(String::from_utf8(output.stdout)?)
}

/// Simulates the loss of a member's machine.
fn lose(dir: &Path, id: u64) -> Result<()> {
    let pid = fs::read_to_string(dir.join(format!("run/node{id}/placement-center.pid")))?;
    let killed = Command::new(binary::require("kill")?)
        .args(["-9", pid.trim()])
        .status()?;
    ensure!(killed.success(), "{killed}");
    fs::remove_dir_all(dir.join(format!("data/node{id}"))).context("wipe a disk")
}

#[test]
fn replicated_counter_example_works() -> Result<()> {
    let source = include_str!("../../example/replicated_counter.rs");
    ensure!(
        source.lines().count() < 100,
        "it is no short example any more"
    );
    let output = Command::new(binary::example("replicated_counter")?)
        .output()
        .context("run the example")?;
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    ensure!(output.status.success(), "{printed}\n{stderr}");
    let changes = printed.lines().filter(|line| line.starts_with("change "));
    let expected = [
        "change 1: visits = 1",
        "change 2: visits = 2",
        "change 3: half",
        "change 4: visits = 3",
        "change 5: visits = 4",
    ];
    ensure!(changes.eq(expected), "{printed}");
    for member in 1..=3 {
        let line = format!("member {member}: visits = 4");
        ensure!(printed.contains(&line), "{line:?} is missing in {printed}");
    }
    Ok(())
}

#[test]
fn kv_quickstart_example_works() -> Result<()> {
    let server = Server::center()?;
    let output = Command::new(binary::example("kv_quickstart")?)
        .arg(server.url())
        .output()
        .context("run the example")?;
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    ensure!(output.status.success(), "{printed}\n{stderr}");
    for line in [
        "set brokers/1 at revision 2",
        "guarded set: first true, repeated false",
        "get brokers/1 = 10.0.0.1:9093",
        "pipeline: 99 written, 0 failed",
        "list brokers/: 100 keys",
    ] {
        ensure!(printed.contains(line), "{line:?} is missing in {printed}");
    }
    Ok(())
}

#[test]
fn start_script_rejects_unexpected_program_name() -> Result<()> {
    let dir = TempDir::new_in(binary::scratch()?).context("make a directory")?;
    let refused = Command::new("bash")
        .arg(binary::workspace().join("bin/start.sh"))
        .env("BIN", binary::placement_ctl()?)
        .env("RUN_DIR", dir.path())
        .output()?;
    let stderr = String::from_utf8_lossy(&refused.stderr);
    ensure!(!refused.status.success(), "{stderr}");
    ensure!(stderr.contains("must begin with"), "{stderr}");
    Ok(())
}

mod slow {
    use super::*;

    #[test]
    fn integration_script_passes() -> Result<()> {
        for program in ["curl", "etcdctl"] {
            binary::require(program)?;
        }
        let output = Command::new("bash")
            .arg(binary::workspace().join("tests/integration.sh"))
            .env("PLACEMENT_SERVER_BIN", binary::placement_center()?)
            .env("PLACEMENT_CTL_BIN", binary::placement_ctl()?)
            .env("INTEGRATION_SCRATCH", binary::scratch()?)
            .output()
            .context("run tests/integration.sh")?;
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        println!("{printed}");
        ensure!(output.status.success(), "{printed}\n{stderr}");
        Ok(())
    }

    #[test]
    fn cluster_script_starts_shows_and_stops_members() -> Result<()> {
        let dir = TempDir::new_in(binary::scratch()?).context("make a directory")?;
        let dir = dir.path();
        let ports = write_configs(dir)?;
        let _stop = StopAtEnd(dir);
        let started = cluster_script(dir, &["start"])?;
        let printed = String::from_utf8_lossy(&started.stdout).into_owned();
        let stderr = String::from_utf8_lossy(&started.stderr).into_owned();
        ensure!(started.status.success(), "{printed}\n{stderr}");
        let endpoints = format!(
            "127.0.0.1:{},127.0.0.1:{},127.0.0.1:{}",
            ports[0], ports[3], ports[6]
        );
        ensure!(
            printed.contains(&format!("Clients: {endpoints}\n")),
            "{printed}"
        );
        for id in 1..=3 {
            ensure!(printed.contains(&format!("run/node{id}  ")), "{printed}");
            for written in [
                format!("data/node{id}/identity"),
                format!("logs/node{id}/server.log"),
            ] {
                ensure!(dir.join(&written).is_file(), "no {written}");
            }
        }
        let shown = String::from_utf8(cluster_script(dir, &["status"])?.stdout)?;
        for expected in ["node-1  ", "node-2  ", "node-3  ", "  leader  "] {
            ensure!(shown.contains(expected), "one cluster: {shown}");
        }
        let stopped = cluster_script(dir, &["stop", "2"])?;
        ensure!(stopped.status.success(), "{stopped:?}");
        let shown = String::from_utf8(cluster_script(dir, &["status"])?.stdout)?;
        let stopped: Vec<bool> = shown
            .lines()
            .skip(1)
            .take(3)
            .map(|it| it.ends_with('-'))
            .collect();
        ensure!(stopped == [false, true, false], "{shown}");
        ensure!(cluster_script(dir, &["start", "2"])?.status.success());
        let again = cluster_script(dir, &["start", "2"])?;
        ensure!(!again.status.success(), "it runs already");
        ensure!(cluster_script(dir, &["stop"])?.status.success());
        ensure!(!cluster_script(dir, &["status"])?.status.success());
        for wrong in [&["begin"][..], &["start", "5"], &["start", "../x"], &[]] {
            let refused = cluster_script(dir, wrong)?;
            ensure!(refused.status.code() == Some(2), "{wrong:?}: {refused:?}");
        }
        Ok(())
    }

    #[test]
    fn cluster_script_enables_tls_on_every_port() -> Result<()> {
        let dir = TempDir::new_in(binary::scratch()?).context("make a directory")?;
        let dir = dir.path();
        let ports = write_configs(dir)?;
        let _stop = StopAtEnd(dir);
        let encrypted = |arguments: &[&str]| -> Result<String> {
            let mut script = cluster_command(dir, arguments)?;
            printed(script.env("TLS", "1").output()?)
        };
        let started = encrypted(&["start"])?;
        ensure!(started.contains("Clients: https://127.0.0.1"), "{started}");
        let shown = encrypted(&["status"])?;
        ensure!(shown.contains("  leader  "), "{shown}");
        let plaintext = members_at(&ports[..3]).output("kv get color")?;
        ensure!(plaintext.status.code() == Some(1), "{plaintext:?}");
        let certs = |file: &str| dir.join("run/certs").join(file).display().to_string();
        let admin = [
            "--cert",
            &certs("client-admin.crt"),
            "--key",
            &certs("client-admin.key"),
        ];
        let put = [
            "--cacert",
            &certs("client-ca.crt"),
            "kv",
            "put",
            "color",
            "blue",
        ];
        printed(
            members_at(&ports[..3])
                .with_args(&[&admin[..], &put].concat())
                .output()?,
        )?;
        Ok(())
    }

    #[test]
    fn documented_member_add_and_remove_works() -> Result<()> {
        let dir = TempDir::new_in(binary::scratch()?).context("make a directory")?;
        let dir = dir.path();
        let ports = write_configs(dir)?;
        let _stop = StopAtEnd(dir);
        printed(cluster_script(dir, &["start"])?)?;
        printed(members_at(&ports).output("kv put color blue")?)?;

        printed(cluster_script(dir, &["start", "4"])?)?;
        // Returns when all members have caught up and are voters.
        printed(members_at(&ports).output("status --all --watch")?)?;
        let list = printed(members_at(&ports).output("member list")?)?;
        ensure!(list.contains("node-4  voter"), "{list}");
        printed(members_at(&ports[9..]).output("leader transfer --to node-4")?)?;
        // A newly elected leader must first hear from the followers.
        let checked = || {
            let check = members_at(&ports).output("member check node-1").ok()?;
            check.status.success().then_some(())
        };
        wait::until("node-1 may be restarted", START_DEADLINE, checked)?;
        // It is the leader, so it transfers leadership before it is removed.
        printed(members_at(&ports).output("member remove node-4")?)?;
        let list = printed(members_at(&ports).output("member list")?)?;
        ensure!(
            !list.contains("node-4") && list.contains("leader"),
            "{list}"
        );
        // Its process exits on its own.
        let ended = || {
            let status = cluster_script(dir, &["status", "4"]).ok()?;
            (!status.status.success()).then_some(())
        };
        wait::until("the end of the removed node", START_DEADLINE, ended)?;
        let again = members_at(&ports).output("member remove node-4")?;
        ensure!(again.status.code() == Some(3), "{again:?}");
        let reused = members_at(&ports).output("member add 4 127.0.0.1:1")?;
        ensure!(
            reused.status.code() == Some(1),
            "a number is used once: {reused:?}"
        );
        Ok(())
    }

    #[test]
    fn documented_quorum_loss_recovery_works() -> Result<()> {
        let dir = TempDir::new_in(binary::scratch()?).context("make a directory")?;
        let dir = dir.path();
        let ports = write_configs(dir)?;
        let _stop = StopAtEnd(dir);
        printed(cluster_script(dir, &["start"])?)?;
        printed(members_at(&ports[..9]).output("kv put color blue")?)?;
        let survivor = &ports[6..9];
        let before = printed(members_at(survivor).output("kv get color")?)?;
        lose(dir, 1)?;
        lose(dir, 2)?;
        // Status works without a quorum.
        let status = printed(members_at(survivor).output("status --all")?)?;
        ensure!(status.contains("node-3"), "{status}");
        printed(cluster_script(dir, &["stop", "3"])?)?;

        let recovered = Command::new("bash")
            .arg(binary::workspace().join("bin/start.sh"))
            .args(["--force-new-cluster", "--conf"])
            .arg(dir.join("conf/node3.toml"))
            .arg("--data-path")
            .arg(dir.join("data/node3"))
            .arg("--log-path")
            .arg(dir.join("logs/node3"))
            .env("BIN", binary::placement_center()?)
            .env("RUN_DIR", dir.join("run/node3"))
            .output()?;
        printed(recovered)?;
        ensure!(printed(members_at(survivor).output("kv get color")?)? == before);
        printed(cluster_script(dir, &["stop", "3"])?)?;
        printed(cluster_script(dir, &["start", "3"])?)?;
        let list = printed(members_at(survivor).output("member list")?)?;
        ensure!(
            list.lines().count() == 2 && list.contains("node-3  leader"),
            "{list}"
        );

        printed(cluster_script(dir, &["start", "4"])?)?;
        printed(members_at(&ports[6..]).output("status --all --watch")?)?;
        let list = printed(members_at(&ports[9..]).output("member list")?)?;
        ensure!(list.contains("node-4  voter"), "{list}");
        ensure!(printed(members_at(&ports[9..]).output("kv get color")?)? == before);
        Ok(())
    }

    #[test]
    fn documented_member_replacement_works() -> Result<()> {
        let dir = TempDir::new_in(binary::scratch()?).context("make a directory")?;
        let dir = dir.path();
        let ports = write_configs(dir)?;
        let _stop = StopAtEnd(dir);
        printed(cluster_script(dir, &["start"])?)?;
        printed(members_at(&ports[..9]).output("kv put color blue")?)?;
        lose(dir, 2)?;

        printed(members_at(&ports[..9]).output("member remove node-2")?)?;
        printed(cluster_script(dir, &["start", "4"])?)?;
        printed(members_at(&ports).output("status --all --watch")?)?;
        let list = printed(members_at(&ports).output("member list")?)?;
        ensure!(
            list.contains("node-4  voter") && !list.contains("node-2"),
            "{list}"
        );
        // The new member votes: the cluster survives stopping another one.
        printed(cluster_script(dir, &["stop", "1"])?)?;
        printed(members_at(&ports[6..]).output("kv put color green")?)?;
        let color = printed(members_at(&ports[9..]).output("kv get color")?)?;
        ensure!(color.contains("green"), "{color}");
        printed(cluster_script(dir, &["start", "1"])?)?;
        Ok(())
    }
}

mod stress {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    async fn documented_rolling_restart_works_under_load() -> Result<()> {
        let dir = TempDir::new_in(binary::scratch()?).context("make a directory")?;
        let dir = dir.path();
        let ports = write_configs(dir)?;
        let ports = &ports[..9];
        let _stop = StopAtEnd(dir);
        printed(cluster_script(dir, &["start"])?)?;
        let urls: Vec<String> = ports
            .chunks(3)
            .map(|ports| format!("http://127.0.0.1:{}", ports[0]))
            .collect();
        let load = Load::start(&Plan::of_cluster(&urls, "manual")).await?;
        load.reached(500, START_DEADLINE).await?;
        printed(members_at(ports).output("status --all --watch")?)?;
        // Followers first.
        let list = printed(members_at(ports).output("member list")?)?;
        let mut names = ["node-1", "node-2", "node-3"];
        names.sort_by_key(|name| list.contains(&format!("{name}  leader")));
        for name in names {
            printed(
                members_at(ports)
                    .with_args(&["member", "check", name])
                    .output()?,
            )?;
            let id = &name["node-".len()..];
            printed(cluster_script(dir, &["stop", id])?)?;
            printed(cluster_script(dir, &["start", id])?)?;
            printed(members_at(ports).output("status --all --watch")?)?;
        }
        let acknowledged = load.acknowledged();
        load.reached(acknowledged + 500, START_DEADLINE).await?;
        let record = load.finish(START_DEADLINE).await?;
        ensure!(
            record.refused.is_empty(),
            "refused: {:?}",
            record.refused.first()
        );
        for url in &urls {
            history::verify(url, "manual", 1, &record.acknowledged, &record).await?;
        }
        println!(
            "{} writes acknowledged, {} of unknown outcome",
            record.acknowledged.len(),
            record.unanswered.len()
        );
        Ok(())
    }
}
