//! Rolling restarts, configuration and broadcasts, under the agent and in the Rust example of a worker.

use std::process::Command;

use anyhow::{Result, ensure};
use harness::binary;
use harness::process::Signal;
use serde_json::{Value, json};

use super::fleet::{DEADLINE, Fleet, HOOKS, WORKER, items, parent};

const WITH_FILE: &[&str] = &["--conf=placement-agent.toml"];

fn wait_for_restart(fleet: &Fleet, holds: impl Fn(&Value) -> bool) -> Result<Value> {
    Ok(fleet.wait_for("restarts", |all| holds(&all["restarts"][0]))?["restarts"][0].take())
}

/// Whether `broadcast ask` has succeeded, and its table with single spaces.
fn ask(fleet: &Fleet, question: &str) -> Result<(bool, String)> {
    let output = fleet
        .ctl()
        .command(&format!("broadcast ask {question}"))?
        .output()?;
    let text = String::from_utf8(output.stdout)?;
    Ok((
        output.status.success(),
        text.split_whitespace().collect::<Vec<_>>().join(" "),
    ))
}

#[test]
fn configuration_is_applied_only_after_its_file_and_its_hook() -> Result<()> {
    let hook =
        r#"hooks.config = ["sh", "-c", "test -e accept && cp $PLACEMENT_CONFIG_FILE applied"]"#;
    let mut fleet = Fleet::with_script(
        0,
        &format!("{WORKER}{hook}"),
        "cp $PLACEMENT_CONFIG_FILE at-start; work",
    )?;
    fleet.ctl().until_ok("cluster create worker:main")?;
    fleet
        .ctl()
        .until_ok("broker config retention=7d level=info")?;
    fleet.start_agent(1, &[])?;
    fleet.create_jobs(1, 1)?;
    fleet.wait_for_text("at-start", r#""retention": "7d""#)?;
    fleet.wait_for_text("node1.out", "is not applied: the config hook")?;
    fleet.wait_for("config", |config| config["pending"] == json!([1]))?;

    fleet.touch("accept")?;
    fleet
        .ctl()
        .until_ok("broker config --broker 1 level=debug")?;
    fleet.wait_for("config?node=1", |config| config["in_force"] == json!([1]))?;
    ensure!(
        serde_json::from_str::<Value>(&fleet.read("applied"))?
            == json!({"level": "debug", "retention": "7d"})
    );
    Ok(())
}

#[test]
fn broadcast_is_answered_by_the_hook_or_declined() -> Result<()> {
    let script = r#"
case $PLACEMENT_SUBJECT in
echo) echo "$PLACEMENT_PAYLOAD on $PLACEMENT_NODE" ;;
long) printf '%2000s' end ;;
hang) sleep 300 ;;
*) echo unknown subject >&2; exit 3 ;;
esac"#;
    let mut fleet = Fleet::with_script(
        1,
        &format!("{WORKER}hooks.broadcast = ['./run.sh']"),
        script,
    )?;
    for (question, succeeds, expected) in [
        ("hang --within 1", false, "1 timed out"),
        ("echo $HOME --within 50", true, "1 applied $HOME on 1"),
        ("long --within 50", false, "exceeds 1024 bytes"),
        ("other --within 50", false, "unknown subject"),
    ] {
        let (has_succeeded, table) = ask(&fleet, question)?;
        ensure!(
            has_succeeded == succeeds && table.contains(expected),
            "{question}: {table}"
        );
    }
    fleet.start_worker(2, &[])?;
    fleet.wait_serving(2)?;
    let (_, table) = ask(&fleet, "echo hello --within 50")?;
    ensure!(
        table.contains("hello on 1") && table.contains("failed declined"),
        "{table}"
    );
    Ok(())
}

#[test]
fn program_gets_the_settings_of_its_group_and_their_changes() -> Result<()> {
    let hook = "hooks.config = ['sh', '-c', 'cp $PLACEMENT_SETTINGS_FILE reloaded']";
    let script = "echo $PLACEMENT_SETTINGS >given; cp $PLACEMENT_SETTINGS_FILE found; work";
    let fleet = Fleet::with_script(1, &format!("{WORKER}{hook}"), script)?;
    fleet
        .ctl()
        .until_ok("group create jobs --shards 1 --mode assignment --setting batch=seven")?;
    fleet.wait_for_text("given", r#"{"batch":"seven"}"#)?;
    fleet.wait_for_text("found", "seven")?;
    fleet.ctl().until_ok("group settings jobs batch=nine")?;
    fleet.wait_for_text("reloaded", "nine").map(drop)
}

#[test]
fn hook_gets_the_copy_rate_but_not_in_the_file_of_its_program() -> Result<()> {
    let hook = "hooks.config = ['sh', '-c', 'echo rate=$PLACEMENT_COPY_RATE $(cat $PLACEMENT_CONFIG_FILE) >given']";
    let fleet = Fleet::with_script(1, &format!("{WORKER}{hook}"), "work")?;
    for (command, given) in [
        ("limits --copy-rate 2KiB", "rate=2048 {}"),
        ("pause-moves", "rate=0 {}"),
    ] {
        fleet.ctl().until_ok(&format!("cluster {command}"))?;
        fleet.wait_for_text("given", given)?;
    }
    Ok(())
}

mod slow {
    use super::*;

    #[test]
    fn rolling_restart_restarts_every_program_and_passes_over_a_worker_that_leaves() -> Result<()> {
        let script = "echo $$ >pid$PLACEMENT_NUMBER; work";
        let mut fleet = Fleet::with_script(
            1,
            &format!("{WORKER}hooks.ready = ['test', '!', '-e', 'slow']"),
            script,
        )?;
        fleet.start_worker(2, WITH_FILE)?;
        let staying = fleet.wait_for_exactly(2)?;
        fleet.create_jobs(2, 2)?;
        let pids = [fleet.pid("pid0")?, fleet.pid("pid1")?];
        fleet.start_worker(3, WITH_FILE)?;
        fleet.wait_for_exactly(3)?;

        fleet.touch("slow")?;
        fleet
            .ctl()
            .until_ok("broker config placement.restart_soak_ms=1000")?;
        fleet.ctl().until_ok("restart start")?;
        fleet.wait_for_text("node1.out", "starting over")?;
        fleet.process(3).signal(Signal::Terminate)?;
        let held = wait_for_restart(&fleet, |restart| {
            !items(&restart["waiting"]).contains(&json!(staying[1] + 1))
        })?;
        ensure!(
            held["node"] == 1,
            "it went on although a shard is not ready: {held}"
        );
        std::fs::remove_file(fleet.path("slow"))?;

        let restart = wait_for_restart(&fleet, |restart| restart["state"] != "running")?;
        ensure!(
            restart["state"] == "done" && restart["done"] == json!(staying),
            "{restart}"
        );
        ensure!(pids.iter().all(|pid| parent(*pid).is_none()));
        fleet.check_single_owner()
    }

    #[test]
    fn rolling_restart_stops_a_shared_program_unless_it_has_the_last_copy() -> Result<()> {
        let hooks = HOOKS.replace(
            r#"["sleep", "1800"]"#,
            r#"["sh", "-c", "echo $$ >>runs; exec sleep 1800"]"#,
        );
        let fleet = Fleet::with_script(1, &hooks, "true")?;
        fleet.ctl().until_ok("restart start")?;
        wait_for_restart(&fleet, |restart| restart["state"] == "done")?;
        fleet
            .ctl()
            .until_ok("group create cache --shards 1 --replicas 1")?;
        fleet.wait_for_state("cache/0", "ready", "")?;
        fleet.ctl().until_ok("restart start --force")?;
        fleet.wait_for_text("node1.out", "has the last copy")?;
        let running: Vec<bool> = fleet
            .read("runs")
            .lines()
            .map(|pid| pid.parse().ok().and_then(parent).is_some())
            .collect();
        ensure!(running == [false, true], "{running:?}");
        Ok(())
    }

    #[test]
    fn rust_example_obeys_all_commands_and_is_replaced_under_a_new_id() -> Result<()> {
        let mut fleet = Fleet::new()?;
        let start = |fleet: &mut Fleet| {
            let mut worker = Command::new(binary::example("assignment_worker")?);
            worker.arg(fleet.center.endpoint());
            fleet.start(1, worker)
        };
        let wait_for = |fleet: &Fleet, path: &str, holds: &dyn Fn(&Value) -> bool| {
            let url = format!(
                "{}/v1/clusters/example:workers/{path}",
                fleet.center.http_url()
            );
            harness::wait::until(path, DEADLINE, || {
                super::super::fleet::get_json(&url).filter(holds)
            })
        };
        start(&mut fleet)?;
        let first = wait_for(&fleet, "nodes", &|all| {
            all["nodes"][0]["state"] == "serving"
        })?["nodes"][0]["id"]
            .take();
        fleet.ctl().until_ok("broker config retention=7d")?;
        wait_for(&fleet, "config", &|config| {
            config["in_force"] == json!([first])
        })?;
        ensure!(
            ask(&fleet, "setting retention --within 50")?
                .1
                .ends_with("applied 7d")
        );
        ensure!(
            ask(&fleet, "other --within 50")?
                .1
                .contains("failed declined")
        );

        fleet.ctl().until_ok("restart start")?;
        ensure!(fleet.process(1).wait(DEADLINE)?.success());
        wait_for(&fleet, "nodes", &|all| all["nodes"] == json!([]))?;
        wait_for(&fleet, "restarts", &|all| {
            all["restarts"][0]["node"] == first
        })?;
        start(&mut fleet)?;
        wait_for(&fleet, "restarts", &|all| {
            all["restarts"][0]["state"] == "done"
        })
        .map(drop)
    }
}
