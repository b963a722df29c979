//! One program that is driven by hooks, and hooks that misbehave.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::process::Signal;
use harness::{binary, wait};
use serde_json::Value;

use super::fleet::{DEADLINE, Fleet};

pub const SUPERVISED: &str = r#"
timing.hook_ms = 2000
program.command = [SCRIPT, "server"]
[hooks]
lead = [SCRIPT, "hook"]
stop = [SCRIPT, "hook"]
drop = [SCRIPT, "hook"]
status = [SCRIPT, "hook"]
"#;

/// Starts agents and one shard, and returns its owner.
pub fn start(agents: u32) -> Result<(Fleet, u32)> {
    let mut fleet = Fleet::new()?;
    fleet.configure(SUPERVISED)?;
    (1..=agents).try_for_each(|node| fleet.start_agent(node, &[]))?;
    fleet.create_jobs(agents as usize, 1)?;
    let owner = fleet.wait_for_work(1, &[])?[0].node;
    Ok((fleet, owner))
}

/// Breaks a hook, makes the agent run it, and expects this error and a single leader throughout.
fn survives(hook: &str, fault: &str, error: &str) -> Result<()> {
    let (fleet, owner) = start(2)?;
    let faulty = if hook == "lead" { 3 - owner } else { owner };
    fs::write(fleet.path(format!("data{faulty}/fault.{hook}")), fault)?;
    if hook != "status" {
        fleet.ctl().until_ok(&format!("node drain {owner}"))?;
    }
    let log = format!("node{faulty}.out");
    fleet.wait_for_text(&log, error)?;
    if hook == "lead" {
        fleet.wait_for_text(&log, "giving up all shards")?;
        fleet.ctl().until_ok(&format!("node undrain {owner}"))?;
        fleet.ctl().until_ok(&format!("node drain {faulty}"))?;
    }
    fleet.wait_for_work(1, &[faulty])?;
    fleet.check_single_owner()
}

#[test]
fn replica_is_dropped_before_its_name_is_reused() -> Result<()> {
    let (mut fleet, _) = start(1)?;
    fleet
        .ctl()
        .until_ok("group create logs --shards 1 --replicas 1")?;
    fleet.wait_for_text("data1/calls", "lead logs/0")?;
    fleet.process(1).signal(Signal::Terminate)?;
    ensure!(fleet.process(1).wait(DEADLINE)?.success());
    fleet.ctl().until_ok("group delete logs")?;
    fs::remove_file(fleet.path("data1/calls"))?;
    // Keeps the old replica until the new shard has been assigned.
    fs::write(fleet.path("data1/fault.drop"), "fail")?;
    fleet.start_agent(1, &[])?;
    fleet.wait_for_text("data1/calls", "drop logs/0")?;
    fleet
        .ctl()
        .until_ok("group create logs --shards 1 --replicas 1")?;
    let attempts = || fleet.read("data1/calls").matches("drop logs/0").count();
    let enough = attempts() + 2;
    wait::until("more attempts", DEADLINE, || {
        (attempts() >= enough).then_some(())
    })?;
    ensure!(!fleet.read("data1/calls").contains("lead logs/0"));
    fs::remove_file(fleet.path("data1/fault.drop"))?;
    fleet.wait_for_text("data1/calls", "lead logs/0")?;
    ensure!(!fleet.read("data1/calls").contains("drop jobs/0"));
    Ok(())
}

/// A program that the agent does not start, with hooks over HTTP.
struct Service(TcpListener);

impl Service {
    /// Answers requests until one to `path` arrives, which gets `status`. Returns its body.
    fn expect(&self, path: &str, status: &str) -> Result<Value> {
        wait::until(path, DEADLINE, || {
            let (mut stream, _) = self.0.accept().ok()?;
            let (target, body) = read_request(&stream).ok()?;
            let status = if target == path { status } else { "200 OK" };
            write!(stream, "HTTP/1.1 {status}\r\ncontent-length: 4\r\n\r\nbusy").ok()?;
            (target == path).then_some(body)
        })
    }
}

fn read_request(stream: &TcpStream) -> Result<(String, Value)> {
    let mut reader = BufReader::new(stream);
    let lines = reader.by_ref().lines().map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let length = head
        .iter()
        .find_map(|it| it.strip_prefix("content-length: "));
    let body = reader.take(length.context("a length")?.parse()?);
    let target = head[0].split(' ').nth(1).context("a target")?;
    Ok((target.to_owned(), serde_json::from_reader(body)?))
}

mod slow {
    use super::*;

    #[test]
    fn hanging_stop_hook_gets_the_program_killed() -> Result<()> {
        survives(
            "stop",
            "hang",
            "jobs/0: the stop hook did not finish within 2000 ms",
        )
    }

    #[test]
    fn failing_stop_hook_gets_the_program_killed() -> Result<()> {
        survives(
            "stop",
            "fail",
            "the stop hook ended with exit status: 3: \"disk on fire\"",
        )
    }

    #[test]
    fn crashing_lead_hook_gives_the_shard_up() -> Result<()> {
        survives(
            "lead",
            "crash",
            "jobs/0: the lead hook ended with signal: 11",
        )
    }

    #[test]
    fn hanging_lead_hook_gives_the_shard_up() -> Result<()> {
        survives(
            "lead",
            "hang",
            "jobs/0: the lead hook did not finish within 2000 ms",
        )
    }

    #[test]
    fn lead_hook_that_was_cut_off_stays_in_doubt_after_a_retry() -> Result<()> {
        let (fleet, owner) = start(2)?;
        let next = 3 - owner;
        let log = format!("node{next}.out");
        fs::write(fleet.path(format!("data{next}/fault.lead")), "hang-once")?;
        fleet.ctl().until_ok(&format!("node drain {owner}"))?;
        fleet.wait_for_text(&log, "jobs/0: leading in epoch")?;
        fleet.ctl().until_ok(&format!("node undrain {owner}"))?;
        fleet.ctl().until_ok(&format!("node drain {next}"))?;
        fleet.wait_for_work(1, &[next])?;
        fleet.wait_for_text(&log, "may still act on a lead hook that did not finish")?;
        fleet.check_single_owner()
    }

    #[test]
    fn agent_whose_log_is_not_read_hands_over_and_exits() -> Result<()> {
        let mut fleet = Fleet::new()?;
        fleet.configure(SUPERVISED)?;
        for node in 1..=2 {
            // Standard error is a pipe that is never read.
            let script = r#"mkfifo "log$1" && exec "$0" --node "$1" --data "data$1" 2<>"log$1""#;
            let mut agent = Command::new("sh");
            agent.args(["-c", script]).arg(binary::placement_agent()?);
            agent.arg(node.to_string());
            fleet.start(node, agent)?;
        }
        fleet.create_jobs(2, 1)?;
        let owner = fleet.wait_for_work(1, &[])?[0].node;
        fs::write(fleet.path(format!("data{owner}/fault.status")), "fill-log")?;
        fleet.wait_for_work(1, &[owner])?;
        fleet.process(owner).signal(Signal::Terminate)?;
        ensure!(fleet.process(owner).wait(DEADLINE)?.success());
        fleet.check_single_owner()
    }

    #[test]
    fn garbage_from_the_status_hook_costs_the_lease() -> Result<()> {
        let quoted = "(expected a JSON object or nothing): \"\u{fffd}\\u{1b}[2J<html>\"";
        survives("status", "garbage", quoted)
    }

    #[test]
    fn paused_agent_loses_its_program_before_another_leads() -> Result<()> {
        let (mut fleet, owner) = start(2)?;
        fleet.process(owner).signal(Signal::Pause)?;
        fleet.wait_for_work(1, &[owner])?;
        fleet.check_single_owner()?;
        fleet.process(owner).signal(Signal::Resume)?;
        let reason =
            "the program was killed, because it may have been leading when the lease ended";
        fleet.wait_for_text(&format!("node{owner}.out"), reason)?;
        fleet.wait_serving(2)?;
        fleet.check_single_owner()
    }

    #[test]
    fn status_reports_load_and_restarts() -> Result<()> {
        let (fleet, _) = start(1)?;
        let set_status = |text: &str| {
            fs::write(fleet.path("status"), text)?;
            fs::rename(fleet.path("status"), fleet.path("data1/status"))
        };
        set_status(
            r#"{"load": {"cpu_percent": 12}, "capacity": {"requests_per_second": 1000},
            "shards": {"jobs/0": {"load": {"requests_per_second": 300}}}}"#,
        )?;
        wait::until("the load at the center", DEADLINE, || {
            let hottest = &fleet.center_json("load")?["hottest"][0];
            let cpu = &fleet.center_json("nodes/1")?["load"]["cpu_percent"];
            (hottest["shard"] == "jobs/0" && hottest["load"]["requests"] == 300 && cpu == 12)
                .then_some(())
        })?;
        set_status(r#"{"instance": "another"}"#)?;
        fleet.wait_for_text("node1.out", "reports another instance of the program")
    }

    #[test]
    fn http_hooks_are_retried_and_follow_the_lease() -> Result<()> {
        let mut fleet = Fleet::new()?;
        let service = Service(TcpListener::bind("127.0.0.1:0")?);
        service.0.set_nonblocking(true)?;
        let url = format!("http://{}", service.0.local_addr()?);
        fleet.configure(&format!(
            "timing.hook_ms = 60000\nhooks = {{ lead = \"{url}/lead\", stop = \"{url}/stop\" }}"
        ))?;
        fleet.start_agent(1, &[])?;
        fleet.create_jobs(1, 1)?;
        let values = service.expect("/lead", "503 Service Unavailable")?;
        ensure!(
            values["shard"] == "jobs/0" && values["node"] == 1,
            "{values}"
        );
        service.expect("/lead", "200 OK")?;
        fleet.wait_for_text(
            "node1.out",
            "the lead hook answered 503 Service Unavailable: \"busy\"",
        )?;

        fleet.center.process().signal(Signal::Pause)?;
        service.expect("/stop", "200 OK")?;
        fleet.center.process().signal(Signal::Resume)?;
        service.expect("/lead", "200 OK")?;

        // The program has outlived a killed agent, so the next one stops it first, even without a center.
        fleet.process(1).kill()?;
        fleet.center.process().signal(Signal::Pause)?;
        fleet.start_agent(1, &[])?;
        ensure!(service.expect("/stop", "200 OK")?["shard"] == "jobs/0");
        Ok(())
    }
}
