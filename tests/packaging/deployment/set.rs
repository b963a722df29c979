//! Three servers with one configuration file, which bootstrap, replace themselves and stop safely.

use std::fs;

use anyhow::{Result, ensure};
use harness::process::{Process, Signal};
use harness::server::START_DEADLINE;
use harness::wait;
use harness::{Ctl, launch};
use serde_json::Value;

use super::host::{Host, printed, stop};

const TLS: &str = "[tls]\npeer_cert = 'certs/set-peer.crt'\npeer_key = 'certs/set-peer.key'\n\
                   peer_ca = 'certs/peer-ca.crt'\npeer_name = 'node-{id}.set.internal'";

/// Three machines, each of which is a loopback address and a directory.
struct Machines(Host);

impl Machines {
    fn new(lines: &str) -> Result<Machines> {
        let host = Host::new()?;
        let members = [1, 2, 3].map(|machine| format!("127.0.0.{machine}:{}", host.peer_port));
        host.configure(&format!(
            "cluster_token = 'a-token-for-tests-only'\n[set]\nmembers = {members:?}\n{lines}"
        ))?;
        Ok(Machines(host))
    }

    fn start(&self, machine: u8, flags: &str) -> Result<Process> {
        let mut command = self.0.server();
        let own = format!(
            "--addr=127.0.0.{machine} --data-path={machine}/data --log-path=logs{machine} {flags}"
        );
        command.args(own.split_whitespace());
        launch::begin(command, &self.0.path(&format!("{machine}.txt")))
    }

    fn start_all(&self) -> Result<[Process; 3]> {
        Ok([self.start(1, "")?, self.start(2, "")?, self.start(3, "")?])
    }

    fn ctl(&self, machine: u8) -> Ctl {
        let address = |port| format!("127.0.0.{machine}:{port}");
        self.0
            .ctl()
            .grpc(address(self.0.grpc_port))
            .http(address(self.0.http_port))
    }

    /// Restores a backup with the key `color` on the first machine.
    fn restore(&self) -> Result<()> {
        let source = Host::new()?;
        let _server = source.serve()?;
        source.ctl().run("kv put color blue")?;
        source.ctl().run("snapshot save backup.snap")?;
        self.0.volume("1", 0o2775)?;
        let backup = source.path("backup.snap");
        self.0
            .ctl()
            .run(&format!(
                "snapshot restore {} --data-path 1/data",
                backup.display()
            ))
            .map(drop)
    }

    /// Checks that a machine serves reads, but neither accepts a write nor is ready.
    fn is_forming(&self, machine: u8) -> Result<()> {
        self.ctl(machine).until_ok("kv get color")?;
        let (code, printed) = self.ctl(machine).outcome("kv put color red")?;
        ensure!(
            code != 0 && printed.contains("majority of set.members"),
            "{code}: {printed}"
        );
        let ready = ureq::get(format!(
            "http://127.0.0.{machine}:{}/readyz",
            self.0.http_port
        ))
        .call();
        ensure!(
            matches!(ready, Err(ureq::Error::StatusCode(503))),
            "{ready:?}"
        );
        Ok(())
    }

    /// Waits until there are three voters and none has the id `former`. Returns their ids, ordered by machine.
    fn voters(&self, login: &str, former: Option<u64>) -> Result<Vec<u64>> {
        wait::until("three voters", START_DEADLINE, || {
            let listed = self
                .0
                .ctl()
                .output(&format!("{login} -o json member list"))
                .ok()?;
            let mut members = serde_json::from_slice::<Value>(&listed.stdout).ok()?["members"]
                .as_array()?
                .clone();
            members.retain(|member| member["role"] != "learner" && member["id"].as_u64() != former);
            members.sort_by_key(|member| member["alias"].to_string());
            (members.len() == 3).then(|| {
                members
                    .iter()
                    .filter_map(|member| member["id"].as_u64())
                    .collect()
            })
        })
    }
}

fn await_output(server: &Process, text: &str) -> Result<()> {
    let found = wait::until(text, START_DEADLINE, || {
        server.printed().contains(text).then_some(())
    });
    found.map_err(|error| error.context(server.printed()))
}

#[test]
fn mistakes_in_a_set_are_named() -> Result<()> {
    let machines = Machines::new("")?;
    for (flags, cause) in [
        (
            "--addr=127.0.0.4",
            "exactly one entry must lead to this server",
        ),
        ("--advertise-peer=127.0.0.4:1", "it must list this server"),
        ("--set-members=127.0.0.1:1,127.0.0.1:1", "listed twice"),
        ("--join=127.0.0.2:1", "leave out nodes and join"),
        ("--set-members= --set-safe-stop", "no effect without it"),
        ("--set-admin=ann", "could never log in"),
        (
            "--set-admin=ann --set-admin-password-file=missing",
            "read set.admin_password_file",
        ),
        ("--backup-path=data/backups", "inside data_path"),
    ] {
        let output = machines
            .0
            .server()
            .arg("--check-config")
            .args(flags.split(' '))
            .output()?;
        ensure!(
            output.status.code() == Some(2) && printed(&output).contains(cause),
            "{flags}: {output:?}"
        );
    }
    Ok(())
}

/// The systemd unit restarts the server after exit code 1, but not after 2.
#[test]
fn only_an_address_that_may_still_arrive_is_worth_a_restart() -> Result<()> {
    let machines = Machines::new("")?;
    for (flag, code) in [("--addr=127.0.0.4", 1), ("--set-members=127.0.0.1:1", 2)] {
        let output = machines.0.server().arg(flag).output()?;
        ensure!(output.status.code() == Some(code), "{flag}: {output:?}");
    }
    Ok(())
}

#[test]
fn first_write_to_a_new_set_outlasts_the_first_disk() -> Result<()> {
    let machines = Machines::new("")?;
    let [mut first, _second, _third] = machines.start_all()?;
    machines.ctl(1).until_ok("kv put color blue")?;
    first.kill()?;
    fs::remove_dir_all(machines.0.path("1"))?;
    let _first = machines.start(1, "")?;
    assert_eq!(machines.ctl(2).until_ok("kv get color")?.trim(), "blue");
    Ok(())
}

mod slow {
    use super::*;

    #[test]
    fn set_bootstraps_with_authentication_and_replaces_a_wiped_member() -> Result<()> {
        let machines = Machines::new(&format!(
            "admin = 'ann'\nadmin_password_file = 'password'\n{TLS}"
        ))?;
        fs::write(machines.0.path("password"), "secret\n")?;
        machines.0.share(&machines.0.path("password"), 0o640)?;
        machines.0.ctl().until_ok("cert init")?;
        machines
            .0
            .ctl()
            .until_ok("cert issue set --host 127.0.0.1")?;
        let [mut first, _second, _third] = machines.start_all()?;
        let login = "--user ann:secret";
        let before = machines.voters(login, None)?;
        machines
            .0
            .ctl()
            .until_ok(&format!("{login} kv put color blue"))?;
        assert!(printed(&machines.0.ctl().output("kv get color")?).contains("--user"));

        first.kill()?;
        fs::remove_dir_all(machines.0.path("1"))?;
        let _first = machines.start(1, "")?;
        assert_eq!(machines.voters(login, Some(before[0]))?[1..], before[1..]);
        assert_eq!(
            machines
                .0
                .ctl()
                .until_ok(&format!("{login} kv get color"))?
                .trim(),
            "blue"
        );
        Ok(())
    }

    #[test]
    fn empty_server_with_another_token_or_list_prevents_a_bootstrap() -> Result<()> {
        let machines = Machines::new("")?;
        let port = machines.0.peer_port;
        let first = machines.start(1, "")?;
        let _second = machines.start(2, "")?;
        for (flag, cause) in [
            (
                "--cluster-token=another-token-than-theirs".to_owned(),
                "refused: cluster token mismatch",
            ),
            (
                format!("--set-members=127.0.0.3:{port},127.0.0.1:{port}"),
                "its set.members differs",
            ),
        ] {
            let third = machines.start(3, &flag)?;
            await_output(
                &first,
                &format!("may have data: 127.0.0.3; 127.0.0.3: {cause}"),
            )?;
            stop(third)?;
        }
        assert!(!machines.0.path("1/data").exists() && !machines.0.path("3/data").exists());
        Ok(())
    }

    #[test]
    fn stop_waits_until_the_others_are_a_quorum() -> Result<()> {
        let machines = Machines::new("safe_stop = true")?;
        let [_first, mut second, mut third] = machines.start_all()?;
        machines.voters("", None)?;
        second.kill()?;
        machines.0.ctl().until_ok("kv put color red")?;
        third.signal(Signal::Terminate)?;
        await_output(&third, "not stopping until")?;
        machines.0.ctl().until_ok("kv put color blue")?;
        let _second = machines.start(2, "")?;
        assert!(third.wait(START_DEADLINE)?.success());
        Ok(())
    }

    #[test]
    fn set_gathers_around_a_restored_backup_and_a_removed_member_joins_again() -> Result<()> {
        let source = Host::new()?;
        let _server = source.serve()?;
        source.ctl().run("kv put color blue")?;
        source.ctl().run("snapshot save backup.snap")?;
        let machines = Machines::new("")?;
        machines.0.volume("2", 0o2775)?;
        machines.0.ctl().until_ok(&format!(
            "snapshot restore {} --data-path 2/data",
            source.path("backup.snap").display()
        ))?;
        let _servers = machines.start_all()?;
        let before = machines.voters("", None)?;
        assert_eq!(machines.0.ctl().until_ok("kv get color")?.trim(), "blue");

        machines
            .0
            .ctl()
            .until_ok(&format!("member remove {}", before[2]))?;
        machines.voters("", Some(before[2]))?;
        assert!(machines.0.path("3/retired/identity").exists());
        Ok(())
    }

    #[test]
    fn restored_set_of_five_accepts_writes_once_three_have_been_voters() -> Result<()> {
        let machines = Machines::new("")?;
        machines.restore()?;
        let members =
            [1, 2, 3, 4, 5].map(|machine| format!("127.0.0.{machine}:{}", machines.0.peer_port));
        let five = format!("--set-members={}", members.join(","));
        let mut first = machines.start(1, &five)?;
        machines.is_forming(1)?;
        let (code, printed) = machines.ctl(1).outcome("doctor")?;
        ensure!(
            code == 1 && printed.contains("majority of set.members"),
            "{printed}"
        );

        first.kill()?;
        let _first = machines.start(1, &five)?;
        let _second = machines.start(2, &five)?;
        wait::until("two voters", START_DEADLINE, || {
            machines
                .ctl(1)
                .run("member list")
                .ok()
                .filter(|listed| listed.contains(" voter "))
        })?;
        machines.is_forming(2)?;
        let _third = machines.start(3, &five)?;
        for machine in 1..=3 {
            machines.ctl(machine).until_ok("kv put color green")?;
        }
        Ok(())
    }

    #[test]
    fn neither_a_forced_nor_a_growing_set_waits_for_a_majority() -> Result<()> {
        let machines = Machines::new("")?;
        machines.restore()?;
        let first = machines.start(1, "")?;
        machines.ctl(1).until_ok("kv get color")?;
        stop(first)?;
        let first = machines.start(1, "--force-new-cluster")?;
        machines.ctl(1).until_ok("kv put color red")?;
        stop(first)?;

        let members =
            [1, 2, 3, 4, 5].map(|machine| format!("127.0.0.{machine}:{}", machines.0.peer_port));
        let five = format!("--set-members={}", members.join(","));
        let _servers = [machines.start(1, &five)?, machines.start(2, &five)?];
        machines.ctl(1).until_ok("kv put color green")?;
        machines.ctl(2).until_ok("kv put color white").map(drop)
    }

    #[test]
    fn set_without_data_waits_beside_a_backup_on_any_server() -> Result<()> {
        let machines = Machines::new("")?;
        machines.0.volume("backups", 0o2775)?;
        let source = Host::new()?;
        let _server = source.serve()?;
        source.ctl().run(&format!(
            "snapshot rotate {} placement-center 1",
            machines.0.path("backups").display()
        ))?;
        let first = machines.start(1, "")?;
        let _second = machines.start(2, "")?;
        let third = machines.start(3, "--backup-path=backups")?;
        let printed = wait::until("a wait or a start", START_DEADLINE, || {
            Some(first.printed())
                .filter(|text| text.contains("have backups") || text.contains("serving:"))
        })?;
        ensure!(!printed.contains("serving:"), "an empty center serves");
        await_output(&third, "move the backups out of backup.path")?;
        fs::rename(machines.0.path("backups"), machines.0.path("moved"))?;
        machines.ctl(1).until_ok("kv put color blue").map(drop)
    }
}
