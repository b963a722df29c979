//! The center knows whether a shard works.

use anyhow::{Result, ensure};

use super::fleet::{Fleet, HOOKS, QUICK_FAILURE, WORKER, outlast};

#[test]
fn drain_is_done_when_the_next_owner_is_ready() -> Result<()> {
    let configuration = format!("{WORKER}hooks.ready = [\"./run.sh\"]");
    let script = "[[ $PLACEMENT_HOOK ]] || work; echo warming up; [[ -e ready$PLACEMENT_NODE ]]";
    let fleet = Fleet::with_script(2, &configuration, script)?;
    fleet.create_jobs(2, 1)?;
    let owner = fleet.wait_for_state("jobs/0", "starting", "warming up")?;
    fleet.touch(&format!("ready{owner}"))?;
    fleet.wait_for("health", |it| it["healthy"] == true)?;
    fleet.ctl().until_ok(&format!("node drain {owner}"))?;
    fleet.wait_for_work(1, &[owner])?;
    fleet.wait_for("intents", |it| it["intents"][0]["state"] == "progressing")?;
    fleet.touch(&format!("ready{}", 3 - owner))?;
    fleet
        .wait_for("intents", |it| it["intents"][0]["state"] == "done")
        .map(drop)
}

mod slow {
    use super::*;

    #[test]
    fn crash_loop_moves_the_shard_and_shows_while_it_fails_everywhere() -> Result<()> {
        let script = "[[ $PLACEMENT_NODE == 2 && $PLACEMENT_NUMBER != 0 ]] || exit 7; work";
        let fleet = Fleet::with_script(2, WORKER, script)?;
        fleet.create_jobs(2, 4)?;
        fleet.wait_for_work(3, &[1])?;
        let health = fleet.wait_for("health", |it| it["writable"] == 3 && it["failing"] == 1)?;
        ensure!(
            health["healthy"] == false && health["problems"][0]["severity"] == "critical",
            "{health}"
        );
        fleet.wait_for_state("jobs/0", "failing", "exit status: 7")?;
        let listed = fleet.ctl().until_ok("shard list")?;
        ensure!(
            listed.contains("STATE") && listed.contains("ready"),
            "{listed}"
        );
        Ok(())
    }

    #[test]
    fn disk_holds_at_least_its_shards() -> Result<()> {
        let script = r#"echo '{"capacity": {"disk_bytes": 1000}, "shards": {"logs/0": {"load": {"disk_bytes": 950}}}}'"#;
        let fleet = Fleet::with_script(1, HOOKS, script)?;
        fleet
            .ctl()
            .until_ok("load settings --report-interval-ms 500")?;
        fleet
            .ctl()
            .until_ok("group create logs --shards 1 --replicas 1")?;
        fleet
            .wait_for("load", |it| it["nodes"][0]["watermark"] == "high")
            .map(drop)
    }

    #[test]
    fn offline_hook_runs_without_the_program_and_shows_its_progress() -> Result<()> {
        let script = r#"
        case $PLACEMENT_HOOK in
            '') echo $$ >program; echo "start $PLACEMENT_STEP" >>calls; touch up; exec sleep 300 ;;
            status) [[ -e up ]] ;;
            lead) [[ -e prepared ]] || exit 10 ;;
            offline) rm up; kill -0 $(<program) && exit 1; printf '1 %%\r42 %%\r' >&2; await prepared ;;
        esac"#;
        let hooks = HOOKS.replace(r#""sleep", "1800""#, r#""./run.sh""#);
        let fleet = Fleet::with_script(
            1,
            &format!("{hooks}{QUICK_FAILURE}hooks.offline = [\"./run.sh\"]\nmax_replicas = 1"),
            script,
        )?;
        fleet.create_jobs(1, 1)?;
        fleet.wait_for_state("jobs/0", "starting", ": 42 %")?;
        outlast("the time after which a failing program is killed", 3);
        fleet.touch("prepared")?;
        fleet.wait_for_state("jobs/0", "ready", "")?;
        ensure!(
            fleet.read("calls") == "start \nstart lead\n",
            "{}",
            fleet.logs()
        );
        Ok(())
    }

    #[test]
    fn drain_is_blocked_when_its_target_dies_before_it_is_ready() -> Result<()> {
        let mut fleet =
            Fleet::with_script(2, &format!("{WORKER}hooks.ready = [\"false\"]"), "work")?;
        fleet.create_jobs(2, 1)?;
        let owner = fleet.wait_for_work(1, &[])?[0].node;
        fleet.ctl().until_ok(&format!("node drain {owner}"))?;
        fleet.wait_for_work(1, &[owner])?;
        fleet.process(3 - owner).kill()?;
        fleet
            .wait_for("intents", |it| {
                it.to_string().contains("jobs/0 has no leader")
            })
            .map(drop)
    }

    #[test]
    fn broken_worker_of_a_full_pool_is_drained_although_a_job_then_waits() -> Result<()> {
        let script = "while [[ ! -e broken$PLACEMENT_NODE ]]; do sleep 0.1; done; exit 7";
        let fleet = Fleet::with_script(2, &format!("{WORKER}max_replicas = 1"), script)?;
        fleet
            .ctl()
            .until_ok("group create urgent --mode assignment --shards 1 --priority 9")?;
        fleet.create_jobs(2, 1)?;
        let broken = fleet.wait_for_state("urgent/0", "ready", "")?;
        fleet.wait_for_state("jobs/0", "ready", "")?;
        fleet.touch(&format!("broken{broken}"))?;
        fleet.wait_for("shards/urgent/0", |shard| shard["leader"] == 3 - broken)?;
        fleet.wait_for("shards/jobs/0", |shard| shard["leader"] == broken)?;
        fleet.ctl().until_ok(&format!("broker drain {broken}"))?;
        fleet.wait_for("shards/jobs/0", |shard| shard["leader"].is_null())?;
        fleet
            .ctl()
            .until_ok(&format!("broker drain {broken} --wait"))?;
        fleet
            .wait_for("health", |health| {
                health.to_string().contains("no_capacity")
            })
            .map(drop)
    }
}
