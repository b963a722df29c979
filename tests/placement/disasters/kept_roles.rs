//! Brokers that keep their roles while they cannot reach the center.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::network::Network;
use harness::wait;

use super::rig::{DEADLINE, GROUP, Rig};

/// Waits until the load has had more records acknowledged.
fn more_records(rig: &Rig) -> Result<()> {
    let size = || {
        rig.brokers
            .acknowledged(GROUP)
            .metadata()
            .map_or(0, |it| it.len())
    };
    let enough = size() + 20_000;
    wait::until("more records", DEADLINE, || (size() > enough).then_some(()))
}

mod slow {
    use super::*;

    #[test]
    fn writes_go_on_while_the_whole_center_is_down() -> Result<()> {
        let outage =
            Duration::from_secs(std::env::var("OUTAGE_SECONDS").map_or(Ok(7), |it| it.parse())?);
        let mut rig = Rig::start(3, 3, 6, &["--keep-roles"])?;
        let load = rig.brokers.load(GROUP, 2)?;
        more_records(&rig)?;
        (1..=3).try_for_each(|member| rig.center.kill(member))?;
        let killed = Instant::now();
        while killed.elapsed() < outage {
            more_records(&rig)?;
        }
        (1..=3).try_for_each(|member| rig.center.respawn(member))?;
        rig.healthy()?;
        load.finish().map(drop)
    }

    #[test]
    fn broker_that_is_cut_off_loses_no_acknowledged_record() -> Result<()> {
        const CENTER: u64 = 100;
        let mut rig = Rig::start(1, 3, 6, &["--keep-roles"])?;
        let network = Network::new([CENTER])?;
        let direct = std::mem::replace(
            &mut rig.brokers.center,
            network.addresses()[&CENTER].clone(),
        );
        let (_, port) = direct.rsplit_once(':').context("a port")?;
        network.register(CENTER, rig.center.member(1)?.pid(), port.parse()?);
        rig.brokers.stop(1, DEADLINE)?;
        rig.brokers.start(1)?;
        network.register(1, rig.brokers.process(1)?.pid(), 0);
        rig.brokers.center = direct;
        rig.until("shard transfer orders/0 --to 1", &["is led by"])?;
        let load = rig.load(GROUP)?;

        network.isolate(1);
        rig.until("node list", &["fenced"])?;
        more_records(&rig)?;
        ensure!(rig.get("/shards/orders/0")?["leader"] != 1);
        network.heal();
        rig.healthy()?;
        load.finish().map(drop)
    }
}
