//! Workers without ids, their caps, and their measured load.

use anyhow::{Result, ensure};
use harness::process::Signal;
use serde_json::Value;

use super::fleet::{DEADLINE, Fleet, WORKER, items};

fn problems(health: &Value) -> Vec<&Value> {
    items(&health["problems"])
        .iter()
        .map(|problem| &problem["code"])
        .collect()
}

fn metric(fleet: &Fleet, name: &str, label: &str) -> Result<f64> {
    let page = ureq::get(format!("{}/metrics", fleet.center.http_url()))
        .call()?
        .body_mut()
        .read_to_string()?;
    let line = page
        .lines()
        .find(|line| line.starts_with(name) && line.contains(label));
    Ok(line
        .and_then(|line| line.rsplit(' ').next())
        .unwrap_or_default()
        .parse()?)
}

#[test]
fn rack_and_labels_reach_the_rules() -> Result<()> {
    let mut fleet = Fleet::with_script(0, "", "work")?;
    fleet.start_worker(1, &[])?;
    let plain = fleet.wait_for_exactly(1)?[0];
    fleet.start_worker(2, &["--rack=r2", "--zone=z2", "--label=gpu=yes"])?;
    fleet.ctl().until_ok(
        "group create jobs --mode assignment --shards 2 --require rack=r2 --require zone=z2 \
         --require gpu=yes",
    )?;
    fleet.wait_for_work(2, &[plain as u32]).map(drop)
}

/// Shard 0 works only in children that are too brief to be seen, and shard 1 holds memory in an orphan.
const COSTLY: &str = r#"
case $PLACEMENT_NUMBER in
0) while ((SECONDS < 300)); do (for _ in {1..3000}; do :; done); sleep 0.05; done ;;
1) ( (printf -v ballast '%20000000s'; sleep 300; echo "$ballast" >/dev/null) & ) ;;
esac
exec sleep 300"#;

mod slow {
    use super::*;

    #[test]
    fn workers_need_no_id_and_register_anew_when_forgotten() -> Result<()> {
        let mut fleet = Fleet::with_script(0, "this file is not read", "work")?;
        (1..=4).try_for_each(|number| fleet.start_worker(number, &["--measure-load=false"]))?;
        let before = fleet.wait_for_exactly(4)?;
        fleet.create_jobs(4, 4)?;
        let host = fleet.wait_for("nodes", |_| true)?["nodes"][0]["alias"].clone();
        let refusal = fleet
            .ctl()
            .command(&format!(
                "broker cordon {}",
                host.as_str().unwrap_or_default()
            ))?
            .output()?;
        ensure!(
            format!("{refusal:?}").contains("name one by its id"),
            "{refusal:?}"
        );
        let steps = fleet.wait_for_work(4, &[])?;
        ensure!(steps.iter().all(|step| before.contains(&step.node.into())));
        for (number, signal) in [
            (1, Signal::Kill),
            (2, Signal::Terminate),
            (3, Signal::Pause),
        ] {
            fleet.process(number).signal(signal)?;
        }
        ensure!(fleet.process(2).wait(DEADLINE)?.success());
        fleet.wait_for_exactly(1)?;
        fleet.wait_for("health", |health| health["healthy"] == true)?;

        fleet.process(3).signal(Signal::Resume)?;
        ensure!(fleet.wait_for_exactly(2)?.last() > before.last());
        fleet.check_single_owner()
    }

    #[test]
    fn caps_and_port_ranges_hold_and_the_highest_priority_runs() -> Result<()> {
        let mut fleet = Fleet::with_script(0, WORKER, "work")?;
        let [port] = harness::ports::several()?;
        fleet.start_agent(1, &["--max-replicas=3"])?;
        fleet.create_jobs(1, 2)?;
        fleet
            .ctl()
            .until_ok("group create urgent --mode assignment --shards 1 --priority 9")?;
        fleet.start_agent(2, &[&format!("--address=127.0.0.1:{port}-{port}")])?;
        fleet.wait_serving(2)?;

        fleet.process(1).signal(Signal::Terminate)?;
        fleet.wait_for("shards/urgent/0", |shard| shard["leader"] == 2)?;
        fleet.wait_for("health", |health| {
            health["writable"] == 1 && problems(health) == ["no_capacity"]
        })?;
        ensure!(metric(&fleet, "placement_shards_waiting", "")? == 2.0);
        ensure!(metric(&fleet, "placement_pool_utilization_ratio", "slots")? == 3.0);
        ensure!(!fleet.logs().contains("no port from"), "{}", fleet.logs());

        fleet.ctl().until_ok("group update jobs --shards 3")?;
        fleet.start_worker(3, &["--max-replicas=2"])?;
        fleet.wait_for("health", |health| {
            health["writable"] == 3
                && health["unavailable"] == 1
                && health["one_more_lost"]["leaderless"] == 3
        })?;
        fleet.check_single_owner()
    }

    #[test]
    fn a_deleted_temporary_directory_is_created_again() -> Result<()> {
        let script = r#"[[ $PLACEMENT_NUMBER == 0 ]] && rm -r "$PLACEMENT_DATA"; work"#;
        let mut fleet = Fleet::with_script(0, "", script)?;
        fleet.start_worker(1, &[])?;
        fleet.create_jobs(1, 1)?;
        fleet.wait_for_work(1, &[])?;
        fleet.ctl().until_ok("group update jobs --shards 2")?;
        fleet.wait_for_work(2, &[]).map(drop)
    }

    #[test]
    fn cpu_and_memory_of_whole_process_trees_are_measured() -> Result<()> {
        const BALLAST: u64 = 20_000_000;
        let mut fleet = Fleet::with_script(0, WORKER, COSTLY)?;
        fleet.start_worker(1, &["--cpu=1500m", "--memory=1GiB"])?;
        fleet.create_jobs(1, 2)?;
        fleet
            .ctl()
            .until_ok("load settings --report-interval-ms 1000")?;
        fleet.ctl().until_ok("cluster balance manual")?;
        fleet.start_agent(2, &[])?;
        let load = fleet.wait_for("load", |load| {
            let used = |name: &str, resource: &str| {
                items(&load["hottest"])
                    .iter()
                    .find(|hot| hot["shard"] == name)?["load"][resource]
                    .as_u64()
            };
            load["nodes"][1]["reports"] == "fresh"
                && used("jobs/0", "cpu") > Some(10)
                && used("jobs/0", "memory") < Some(BALLAST)
                && used("jobs/1", "cpu") < Some(10)
                && used("jobs/1", "memory") > Some(BALLAST)
        })?;
        ensure!(load["nodes"][1]["capacity"]["cpu"] == 1500, "{load}");
        ensure!(
            load["nodes"][0]["reports"] == "missing",
            "a file without the key measures: {load}"
        );
        ensure!(metric(&fleet, "placement_pool_utilization_ratio", "cpu")? > 0.0);
        Ok(())
    }

    #[test]
    fn statuses_name_a_slow_stop_a_cap_and_a_pause() -> Result<()> {
        let fleet = Fleet::with_script(
            2,
            super::super::fleet::WORKER,
            "trap 'await released; exit' TERM; work",
        )?;
        fleet.create_jobs(2, 1)?;
        let old = fleet.wait_for_state("jobs/0", "ready", "")?;
        let new = 3 - old;
        let said = fleet
            .ctl()
            .until_ok(&format!("shard transfer jobs/0 --to {new}"))?;
        ensure!(
            said.contains(&format!("until broker {old} has stopped")),
            "{said}"
        );
        fleet.touch("released")?;
        fleet
            .ctl()
            .until_ok(&format!("broker caps {old} --replicas 0"))?;
        fleet
            .ctl()
            .until_ok(&format!("broker maintenance {new} --minutes 5"))?;
        fleet.wait_for("health", |health| {
            health
                .to_string()
                .contains(&format!("raise the replica cap of broker {old}"))
        })?;
        fleet.ctl().until_ok("cluster pause-moves")?;
        fleet
            .wait_for("health", |health| {
                problems(health).iter().any(|code| *code == "paused")
            })
            .map(drop)
    }
}
