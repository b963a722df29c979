//! Random work on a [disk](super::disk) that loses power before each sync and after each acknowledgement.

use super::disk::{Image, Target};
use super::run::{Expected, Run, seeds};
use crate::Log;
use crate::file_log::WriteOnce;

const SYNCS: u64 = 25;
const SEEDS: u64 = 20;

/// Runs one sync, in which a write may fail, and checks a power loss at each of its steps.
fn sync(run: &mut Run) -> Result<(), String> {
    let failing = [
        Target::LargeBatch,
        Target::NewSegment,
        Target::WriteAheadLog,
        Target::Segment,
        Target::Rewrite,
    ];
    let failing = failing.get(run.random.index(16)).copied();
    // A checkpoint survives one failure, and appends are refused once a stand-in fails too.
    if failing == Some(Target::Segment) {
        run.wait_for_checkpoint();
    }
    let mut disk = run.disk.state.lock();
    disk.failing = failing;
    disk.failures_left = (failing == Some(Target::Segment)).then_some(1);
    drop(disk);
    let (images, expected) = run.sync(Run::check_live)?;
    for image in &images {
        run.check_power_loss(image, &expected)?;
    }
    if !images.is_empty() && run.random.one_in(6) {
        let image = run.random.pick(&images).clone();
        restart(run, image, &expected)?;
    }
    run.check_power_loss_now()
}

/// Goes on from a kill or a power loss, perhaps on a disk that is too full for a checkpoint.
fn restart(run: &mut Run, mut image: Image, expected: &Expected) -> Result<(), String> {
    if run.random.one_in(2) {
        image = image.after_power_loss(&mut run.random);
    }
    let disk = image.mount();
    disk.state.lock().is_full = run.random.one_in(3);
    *run = run.recover(disk, expected)?;
    run.log.sync().map_err(|error| error.to_string())?;
    let images = std::mem::take(&mut run.disk.state.lock().images);
    (images.iter()).try_for_each(|image| run.check_power_loss(image, expected))
}

fn simulate(seed: u64, skipped: Option<Target>) -> Result<(), String> {
    let mut run = Run::new(seed, WriteOnce::Always, skipped);
    run.compacts = seed % 2 == 1;
    for _ in 0..SYNCS {
        run.change_some(5);
        sync(&mut run).map_err(|error| format!("seed {seed}: {error}"))?;
    }
    Ok(())
}

#[test]
fn power_loss_finds_each_missing_sync() {
    for target in [
        Target::WriteAheadLog,
        Target::LargeBatch,
        Target::NewSegment,
        Target::Segment,
        Target::Rewrite,
        Target::RewriteNames,
    ] {
        let is_found = (0..10 * SEEDS).any(|seed| simulate(seed, Some(target)).is_err());
        assert!(is_found, "{target:?}");
    }
}

mod slow {
    use super::*;

    #[test]
    fn power_loss_at_any_step_keeps_acknowledged_changes() {
        assert_eq!(
            seeds(SEEDS).try_for_each(|seed| simulate(seed, None)),
            Ok(())
        );
    }
}
