//! Transfers between programs that stop replicating at their `stop` hook, and whose agents do not set `synchronous`.

use anyhow::{Result, ensure};

use super::fleet::{Fleet, HOOKS, outlast};

/// A leader that may commit has a record in flight, which its followers lack for good if it is stopped then. With the
/// file `deaf`, it ignores `may_commit`.
const SCRIPT: &str = r#"
ahead=ahead$PLACEMENT_NODE
case $PLACEMENT_HOOK in
    lead)
        echo "$PLACEMENT_EPOCH $PLACEMENT_MAY_COMMIT" >>leads
        echo "$PLACEMENT_SESSION $PLACEMENT_SHARD_FENCE" >>fences
        if [[ $PLACEMENT_MAY_COMMIT == true || -e deaf ]]; then touch $ahead; else rm -f $ahead; fi ;;
    follow) rm -f $ahead ;;
    status)
        echo "$PLACEMENT_ADDRESS" >new$PLACEMENT_NODE && mv new$PLACEMENT_NODE address$PLACEMENT_NODE
        [[ -e $ahead ]] && position=8 || position=7
        followers="{\"$(cat address$((3 - PLACEMENT_NODE)))\": 7}"
        echo "{\"shards\": {\"logs/0\": {\"has_data\": false, \"position\": $position, \"followers\": $followers}}}" ;;
esac"#;

/// Returns the leader of `logs/0`.
fn start() -> Result<(Fleet, u32)> {
    let fleet = Fleet::with_script(2, &format!("{HOOKS}timing.lag_ms = 600000"), SCRIPT)?;
    fleet.ctl().until_ok("cluster balance manual")?;
    fleet
        .ctl()
        .until_ok("group create logs --shards 1 --replicas 2 --min-isr 1")?;
    let leader = fleet.wait_for_state("logs/0", "ready", "")?;
    fleet.wait_for(&format!("nodes/{}", 3 - leader), |broker| {
        broker["asynchronous"] == true
    })?;
    Ok((fleet, leader))
}

#[test]
fn fence_in_the_environment_holds_until_a_transfer() -> Result<()> {
    let (fleet, first) = start()?;
    let fences = fleet.read("fences");
    let mut put = fleet.ctl().command("kv put offset 100 --fenced")?;
    assert_eq!(put.output()?.status.code(), Some(2));
    put.envs(
        ["PLACEMENT_SESSION", "PLACEMENT_SHARD_FENCE"]
            .into_iter()
            .zip(fences.split_whitespace()),
    );
    let output = put.output()?;
    ensure!(output.status.success(), "{output:?}");
    fleet
        .ctl()
        .until_ok(&format!("shard transfer logs/0 --to {}", 3 - first))?;
    fleet.wait_for_state("logs/0", "ready", "")?;
    let refusal = String::from_utf8(put.output()?.stderr)?;
    ensure!(refusal.contains("not applied"), "{refusal}");
    Ok(())
}

mod slow {
    use super::*;

    #[test]
    fn record_in_flight_does_not_fail_a_transfer() -> Result<()> {
        let (fleet, first) = start()?;
        for next in [3 - first, first] {
            let output = fleet
                .ctl()
                .command(&format!("shard transfer logs/0 --to {next}"))?
                .output()?;
            ensure!(
                fleet.wait_for_state("logs/0", "ready", "")? == next,
                "{output:?}"
            );
        }
        let leads = fleet.read("leads");
        let epoch = leads.split(' ').next().unwrap_or_default();
        ensure!(
            leads.starts_with(&format!("{epoch} true\n{epoch} false\n")),
            "{leads}"
        );
        Ok(())
    }

    #[test]
    fn record_that_may_be_acknowledged_keeps_the_leader_and_blames_no_broker() -> Result<()> {
        let (fleet, leader) = start()?;
        fleet.touch("deaf")?;
        let transfer = format!("shard transfer logs/0 --to {}", 3 - leader);
        // On a busy machine, the request can time out before the refusal.
        let refusal = harness::wait::until("the refusal", super::super::fleet::DEADLINE, || {
            let error =
                String::from_utf8(fleet.ctl().command(&transfer).ok()?.output().ok()?.stderr)
                    .ok()?;
            error.contains("did not catch up").then_some(error)
        })?;
        ensure!(refusal.contains("add `synchronous = true`"), "{refusal}");
        ensure!(fleet.wait_for_state("logs/0", "ready", "")? == leader);
        let health = fleet.ctl().until_ok("cluster health")?;
        ensure!(!health.contains("suspect"), "{health}");

        // Each attempt of the center would stop the writes again.
        let count_stops = || fleet.logs().matches("logs/0: stopped").count();
        let before = count_stops();
        fleet.ctl().until_ok(&format!("broker drain {leader}"))?;
        outlast("the center's next attempts", 6);
        ensure!(count_stops() <= before + 1, "{}", fleet.logs());
        Ok(())
    }
}
