//! A slow or failing shard does not harm the others.

use anyhow::{Result, ensure};

use super::fleet::{Fleet, HOOKS, WORKER, outlast};

fn check_never_restarted(fleet: &Fleet) -> Result<()> {
    ensure!(!fleet.logs().contains("giving up"), "{}", fleet.logs());
    Ok(())
}

#[test]
fn status_hook_gets_more_names_than_one_variable_holds() -> Result<()> {
    let script = r#"[[ $PLACEMENT_HOOK == status ]] || exit 0; grep -o '/[0-9]*$' <<<"$PLACEMENT_SHARDS" >>names; true"#;
    let hooks = HOOKS.replace(r#"lead = ["./run.sh"]"#, r#"lead = ["true"]"#);
    let fleet = Fleet::with_script(1, &format!("{hooks}timing.failure_ms = 20000"), script)?;
    fleet.ctl().until_ok(&format!(
        "group create {} --shards 560 --mode assignment",
        "n".repeat(245)
    ))?;
    fleet.wait_for_text("names", "/559\n")?;
    ensure!(fleet.read("names").contains("/0\n"));
    check_never_restarted(&fleet)
}

mod slow {
    use super::*;

    #[test]
    fn slow_lead_succeeds_by_default() -> Result<()> {
        let fleet = Fleet::with_script(1, HOOKS, "[[ $PLACEMENT_HOOK != lead ]] || sleep 5")?;
        fleet.create_jobs(1, 1)?;
        fleet.wait_for_text("node1.out", "jobs/0: leading")?;
        check_never_restarted(&fleet)
    }

    #[test]
    fn hook_ms_covers_a_status_that_is_sometimes_slow() -> Result<()> {
        let script =
            "if [[ $PLACEMENT_HOOK == status && -e slow ]]; then sleep 5; echo done >slow; fi";
        let fleet = Fleet::with_script(1, &format!("{HOOKS}timing.hook_ms = 60000"), script)?;
        fleet.create_jobs(1, 1)?;
        fleet.wait_for_text("node1.out", "jobs/0: leading")?;
        fleet.touch("slow")?;
        fleet.wait_for_text("slow", "done")?;
        check_never_restarted(&fleet)
    }

    #[test]
    fn hang_is_detected_despite_a_long_hook_ms() -> Result<()> {
        let fleet = Fleet::with_script(
            1,
            &format!("{HOOKS}timing.hook_ms = 600000"),
            "[[ ! -e hang ]] || await never",
        )?;
        fleet.create_jobs(1, 1)?;
        fleet.wait_for_text("node1.out", "jobs/0: leading")?;
        fleet.touch("hang")?;
        fleet.wait_for_text("node1.out", "no status for")
    }

    #[test]
    fn slow_hooks_hold_up_neither_other_shards_nor_their_own_transfer() -> Result<()> {
        let script = r#"
        [[ $PLACEMENT_HOOK$PLACEMENT_GROUP != followlogs && $PLACEMENT_HOOK$PLACEMENT_SHARD != leadjobs/0 ]] ||
        { echo started >>slow$PLACEMENT_NODE; exec sleep 300; }"#;
        let fleet = Fleet::with_script(2, &format!("{HOOKS}timing.hook_ms = 600000"), script)?;
        fleet
            .ctl()
            .until_ok("group create logs --shards 40 --replicas 2")?;
        // Each broker follows half of the shards.
        for file in ["slow1", "slow2"] {
            fleet.wait_for_text(file, &"started\n".repeat(20))?;
        }
        fleet
            .ctl()
            .until_ok("group create other --shards 2 --replicas 2")?;
        fleet.wait_for_text("node1.out", ": following")?;
        fleet.create_jobs(2, 2)?;
        fleet.wait_for_state("jobs/1", "ready", "")?;
        let next = 3 - fleet.wait_for_state("jobs/0", "starting", "")?;
        // Balancing could move the shard back before the transfer is seen.
        fleet.ctl().until_ok("cluster balance manual")?;
        fleet
            .ctl()
            .until_ok(&format!("shard transfer jobs/0 --to {next}"))?;
        fleet.wait_for("shards/jobs/0", |it| it["leader"] == next)?;
        check_never_restarted(&fleet)
    }

    #[test]
    fn follower_without_status_is_restarted_only_when_it_has_to_lead() -> Result<()> {
        let fleet = Fleet::with_script(2, HOOKS, "[[ ! -e busy$PLACEMENT_NODE ]] || await never")?;
        fleet
            .ctl()
            .until_ok("group create logs --shards 1 --replicas 2")?;
        let follower = 3 - fleet.wait_for_state("logs/0", "ready", "")?;
        // If its first `follow` hook hung too, the center would move the shard back before the agent tried to lead.
        fleet.wait_for_text(&format!("node{follower}.out"), "logs/0: following")?;
        fleet.touch(&format!("busy{follower}"))?;
        outlast("several timeouts of the status hook", 8);
        check_never_restarted(&fleet)?;
        fleet.wait_for_state("logs/0", "starting", "the status hook")?;
        fleet
            .ctl()
            .until_ok(&format!("shard transfer logs/0 --to {follower}"))?;
        fleet.wait_for_text(&format!("node{follower}.out"), "giving up all shards")
    }

    #[test]
    fn slow_stop_is_honored_and_delays_only_its_own_shard() -> Result<()> {
        let script =
            "[[ $PLACEMENT_NUMBER != 0 ]] || trap 'await go; touch clean; exit' TERM; work";
        let fleet = Fleet::with_script(2, &format!("{WORKER}timing.stop_ms = 120000"), script)?;
        fleet.create_jobs(2, 4)?;
        let owner = fleet.wait_for_work(4, &[])?[0].node;
        fleet.ctl().until_ok(&format!("node drain {owner}"))?;
        fleet.wait_for_work(3, &[owner])?;
        outlast(
            "the three leases after which a broker that confirms nothing is fenced",
            10,
        );
        fleet.touch("go")?;
        fleet.wait_for_work(4, &[owner])?;
        ensure!(fleet.path("clean").exists(), "{}", fleet.logs());
        fleet.check_single_owner()
    }

    #[test]
    fn failing_hooks_of_one_shard_leave_the_others_alone() -> Result<()> {
        let script = r#"[[ ! -e fail.$PLACEMENT_HOOK$PLACEMENT_NODE || $PLACEMENT_NUMBER != 0 ]] || { seq 1000; echo the cause; exit 1; }"#;
        let fleet = Fleet::with_script(2, HOOKS, script)?;
        fleet.create_jobs(2, 4)?;
        let owner = fleet.wait_for_state("jobs/0", "ready", "")?;
        let next = 3 - owner;
        fleet.touch(&format!("fail.stop{owner}"))?;
        fleet.touch(&format!("fail.lead{next}"))?;
        fleet
            .ctl()
            .until_ok(&format!("shard transfer jobs/0 --to {next}"))?;
        ensure!(fleet.wait_for_state("jobs/0", "failing", "the cause")? == 0);
        std::fs::remove_file(fleet.path(format!("fail.stop{owner}")))?;
        ensure!(fleet.wait_for_state("jobs/0", "ready", "")? == owner);
        check_never_restarted(&fleet)
    }
}
