//! A state machine whose program is upgraded and rolled back, one broker at a time.

use anyhow::{Result, ensure};
use harness::job_queue::{Changes, JobQueue};
use harness::wait;
use placement_broker::{Error, conformance};

use super::DEADLINE;
use super::job_fleet::{self, JOBS, JobFleet, LATER};

/// The error for a question that only version 1 knows.
fn ask_new(rig: &JobFleet, topic: &str) -> Option<Error> {
    let anywhere = rig.anywhere();
    rig.runtime
        .block_on(anywhere.ask(rig.shard(topic), "queues"))
        .err()
}

#[test]
fn job_queue_conforms() {
    let commands = [
        "put a 1 5000",
        "put a 2 0",
        "take a",
        "take a",
        "next",
        "clear",
        "take a",
    ];
    let new = || JobQueue::<1>::new(Changes::Listed(Vec::new()));
    assert_eq!(
        conformance::check_machine(new, &commands, Clone::clone),
        Ok(())
    );
}

mod slow {
    use super::*;

    #[test]
    fn old_code_never_applies_a_newer_command() -> Result<()> {
        job_fleet::run(
            module_path!(),
            "old_code_never_applies_a_newer_command",
            0,
            |rig| {
                rig.propose(JOBS, "put mail 1 0")?;
                assert_eq!(rig.propose(JOBS, "clear"), Err(Error::Outdated(1)));
                assert_eq!(rig.propose(LATER, "put mail 1 0"), Err(Error::Outdated(1)));
                assert_eq!(ask_new(rig, JOBS), Some(Error::Outdated(1)));
                assert_eq!(ask_new(rig, LATER), Some(Error::Outdated(1)));

                (1..=3).try_for_each(|node| rig.install(node, rig.launch(1)))?;
                assert_eq!(rig.common_version(JOBS), Ok(1));
                rig.propose(JOBS, "put print 2 0")?;
                let unbound = rig.propose("orders", "clear").unwrap_err();
                ensure!(
                    matches!(&unbound, Error::Invalid(text) if text.contains("on broker") && text.contains("\"orders\"")),
                    unbound
                );

                // No command has needed version 1 yet, so a broker can go back and lead.
                rig.install(3, rig.launch(0))?;
                for leader in [1, 3] {
                    rig.fleet.transfer(JOBS, leader)?;
                    assert_eq!(rig.common_version(JOBS), Ok(0));
                    assert_eq!(rig.propose(JOBS, "clear"), Err(Error::Outdated(3)));
                }
                assert_eq!(rig.propose(JOBS, "take mail")?, "1");

                rig.install(3, rig.launch(1))?;
                assert_eq!(rig.propose(JOBS, "clear")?, "2");
                // A snapshot replaces that command, so only the table of producers and the snapshot have the version.
                let padding = "x".repeat(1 << 20);
                wait::until("a snapshot", DEADLINE, || {
                    rig.propose(JOBS, &padding).ok()?;
                    (rig.fleet.shard(JOBS).ok()?["start_offset"].as_u64()? > 10).then_some(())
                })?;

                rig.install(3, rig.launch(0))?;
                let cause = "need version 1 of the program, and this broker has version 0";
                rig.fleet.shows("shard show jobs/0", cause)?;
                ensure!(
                    rig.fleet
                        .center
                        .ctl()
                        .run("cluster health --check")
                        .is_err()
                );
                assert_eq!(rig.common_version(JOBS), Ok(1));
                rig.propose(JOBS, "put mail 3 0")?;
                assert_eq!(rig.propose(JOBS, "clear")?, "1");

                // Only one broker is left that can lead.
                rig.install(2, rig.launch(0))?;
                let forecast = "can stop taking writes; the worst case is broker 1";
                rig.fleet.shows("cluster health", forecast)?;
                for node in [2, 3] {
                    let finding = format!("jobs/0 is failing on broker {node}");
                    rig.fleet.shows("cluster health", &finding)?;
                    let line = format!("shard transfer jobs/0 --to {node}");
                    let (code, text) = rig.fleet.center.ctl().outcome(&line)?;
                    ensure!(code != 0 && text.contains(cause), text);
                }

                rig.install(3, rig.launch(1))?;
                rig.fleet.transfer(JOBS, 3)?;
                assert_eq!(rig.propose(JOBS, "take print")?, "");
                assert_eq!(rig.propose(JOBS, "clear")?, "0");
                Ok(())
            },
        )
    }
}
