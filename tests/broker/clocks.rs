//! Retention while a broker's wall clock is wrong.

use std::time::Duration;

use anyhow::Result;
use harness::clock::{Clock, SEEN_WITHIN};
use harness::{binary, wait};
use tempfile::TempDir;

use super::DEADLINE;
use super::tiny::{Client, Fleet, Launch};

const DAY_SECONDS: i64 = 86_400;
/// The broker with the wrong clock. At first it leads shard 0.
const VICTIM: u64 = 2;

fn start(data: &TempDir, retention: &str) -> Result<(Fleet, Client, Clock)> {
    let clock = Clock::of(data.path());
    clock.set(0)?;
    let launch = Launch {
        environment: clock.environment()?,
        ..Launch::default()
    };
    let (fleet, client) = Fleet::start_with(data.path(), [(VICTIM, launch)].into())?;
    fleet
        .center
        .ctl()
        .run(&format!("group settings orders retention={retention}"))?;
    fleet.transfer_to(VICTIM)?;
    Ok((fleet, client, clock))
}

/// Sets the clock, and lets the broker check its retention with it.
async fn shift(clock: &Clock, days: i64) -> Result<()> {
    clock.set(days * DAY_SECONDS)?;
    wait::rest(SEEN_WITHIN + Duration::from_secs(2)).await;
    Ok(())
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn clock_that_is_ahead_expires_nothing_and_is_reported() -> Result<()> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let (fleet, client, clock) = start(&data, "7d")?;
        fleet.transfer_to(1)?;
        client.writes_everywhere()?;
        shift(&clock, 8).await?;
        fleet.transfer_to(VICTIM)?;
        client.check()?;
        fleet.shows("cluster health", "broker 2 reports that its clock")
    }

    #[tokio::test]
    async fn records_of_a_clock_that_was_behind_do_not_expire_early() -> Result<()> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let (_fleet, client, clock) = start(&data, "7d")?;
        shift(&clock, -8).await?;
        client.writes_everywhere()?;
        shift(&clock, 0).await?;
        client.check()
    }

    #[tokio::test]
    async fn retention_passes_records_from_the_future() -> Result<()> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let (_fleet, client, clock) = start(&data, "5s")?;
        shift(&clock, 1).await?;
        client.writes_everywhere()?;
        clock.set(0)?;
        client.sees_all_expire()
    }

    #[tokio::test]
    async fn clock_that_was_ahead_does_not_spoil_lookups_by_time() -> Result<()> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let (_fleet, client, clock) = start(&data, "7d")?;
        shift(&clock, 1).await?;
        for query in ["?shard=0", "?shard=0&producer=1&sequence=0"] {
            client.request(query, Some("early"))?;
        }
        shift(&clock, 0).await?;
        let time_ms = std::time::UNIX_EPOCH.elapsed()?.as_millis();
        client.request("?shard=0", Some("late"))?;
        assert_eq!(
            client.request(&format!("/0?time_ms={time_ms}"), None)?["records"],
            serde_json::json!(["late"])
        );
        Ok(())
    }

    #[tokio::test]
    async fn two_followers_outvote_the_machine_of_the_center_and_the_leader() -> Result<()> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let clock = Clock::of(data.path());
        clock.set(0)?;
        let launch = Launch {
            environment: clock.environment()?,
            ..Launch::default()
        };
        let launches = [
            (VICTIM, launch),
            (super::super::tiny::CENTER, Launch::default()),
        ];
        let (fleet, client) = Fleet::start_with(data.path(), launches.into())?;
        fleet.transfer_to(VICTIM)?;
        let write = |query: &str, value| {
            wait::until(query, DEADLINE, || {
                client
                    .request(&format!("?shard=0{query}"), Some(value))
                    .ok()
            })
        };
        write("&producer=1&sequence=0", "first")?;
        fleet.center.clock().set(365 * DAY_SECONDS)?;
        shift(&clock, 365).await?;
        write("", "early")?;
        write("&producer=2&sequence=0", "early")?;
        fleet.center.clock().set(0)?;
        shift(&clock, 0).await?;

        fleet.transfer_to(1)?;
        let time_ms = std::time::UNIX_EPOCH.elapsed()?.as_millis();
        write("", "late")?;
        assert_eq!(
            client.request(&format!("/0?time_ms={time_ms}"), None)?["records"],
            serde_json::json!(["late"])
        );
        write("&producer=1&sequence=1", "second")?;
        // The two clocks do not jump at the same instant, so the leader's broker may have seen a difference too.
        fleet.shows("cluster health", "ahead of the clocks of brokers 1, ")
    }

    #[test]
    fn retention_without_a_limit_is_no_problem() -> Result<()> {
        let data = TempDir::new_in(binary::scratch()?)?;
        let (fleet, client) = Fleet::start(data.path())?;
        client.writes_everywhere()?;
        let ctl = fleet.center.ctl();
        for value in ["-1", "forever"] {
            let output = ctl.output(&format!("group settings orders retention={value}"))?;
            assert!(output.status.success(), "{output:?}");
            assert!(
                !String::from_utf8(output.stderr)?.contains("warning"),
                "{value}"
            );
            assert!(
                !ctl.run("cluster health -o json")?.contains("retention"),
                "{value}"
            );
        }
        client.check()
    }
}
