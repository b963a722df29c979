//! At each step of random work, each single segment file is deleted, shortened or fails, while the log runs and after a
//! power loss. Only that file's records may be lost.

use std::ffi::OsString;
use std::fs::{self, File};

use super::disk::Disk;
use super::run::{Expected, Run, seeds};
use crate::file_log::segment::SegmentFile;
use crate::file_log::{SUBDIRECTORY, WriteOnce};

const SEEDS: u64 = 2;
const STEPS: u64 = 12;
/// Enough for a few checkpoints.
const LATER_SYNCS: u64 = 6;
const CHANGES_MAX: u64 = 5;
const LAYOUTS: [WriteOnce; 2] = [WriteOnce::Never, WriteOnce::Always];
const FAULTS: [Fault; 3] = [Fault::Delete, Fault::Shorten, Fault::Fail];

#[derive(Clone, Copy, Debug)]
enum Fault {
    Delete,
    Shorten,
    Fail,
}

impl Fault {
    /// Hits a file, and returns what may be lost with it. `cut` chooses where it is shortened.
    fn hit(self, disk: &Disk, name: &OsString, cut: u64, expected: &Expected) -> Expected {
        let path = disk.directory.path().join(SUBDIRECTORY).join(name);
        let bytes = fs::read(&path).unwrap();
        match self {
            Fault::Delete => fs::remove_file(&path).unwrap(),
            Fault::Shorten => {
                let file = File::options().write(true).open(&path).unwrap();
                file.set_len(cut % bytes.len().max(1) as u64).unwrap();
            }
            Fault::Fail => disk.state.lock().spoil(name),
        }
        let mut expected = expected.clone();
        expected.bad_file = Some((SegmentFile::at(&path).unwrap().shard, bytes));
        expected
    }
}

/// Works without a read, which would find a fault before any write does.
fn work(run: &mut Run, syncs: u64) -> Result<(), String> {
    for _ in 0..syncs {
        run.change_some(CHANGES_MAX);
        run.sync(|_| Ok(()))?;
        if run.random.one_in(2) {
            run.wait_for_checkpoint();
        }
    }
    Ok(())
}

fn go_on(run: &mut Run) -> Result<(), String> {
    for _ in 0..2 {
        work(run, LATER_SYNCS / 2)?;
        run.check_power_loss_now()?;
    }
    run.wait_for_checkpoint();
    run.check_live()
}

/// Hits the file with this `index` after `step` syncs. Returns whether there was one.
fn hit_running_log(
    seed: u64,
    layout: WriteOnce,
    step: u64,
    index: usize,
    fault: Fault,
) -> Result<bool, String> {
    let mut run = Run::new(seed, layout, None);
    run.compacts = seed % 2 == 1;
    work(&mut run, step)?;
    run.wait_for_checkpoint();
    run.log.deleter.wait();
    let image = run.disk.state.lock().image();
    let Some(name) = image.segments().nth(index) else {
        return Ok(false);
    };
    run.expected = fault.hit(&run.disk, name, run.random.bits(), &run.expected);
    let result = go_on(&mut run).map(|()| true);
    result.map_err(|error| {
        format!("seed {seed}, {layout:?}, step {step}, {fault:?} {name:?}: {error}")
    })
}

#[test]
fn bad_file_of_a_running_log_costs_only_its_own_records() {
    let mut hits = 0;
    for (seed, layout) in seeds(SEEDS).flat_map(|seed| LAYOUTS.map(|layout| (seed, layout))) {
        for (step, fault) in (1..=STEPS).flat_map(|step| FAULTS.map(|fault| (step, fault))) {
            let hit = |index: &usize| hit_running_log(seed, layout, step, *index, fault).unwrap();
            hits += (0..usize::MAX).take_while(hit).count();
        }
    }
    assert!(hits > STEPS as usize * FAULTS.len());
}

mod slow {
    use super::*;

    #[test]
    fn bad_file_after_a_power_loss_costs_only_its_own_records() {
        let mut hits = 0;
        for (seed, layout) in seeds(SEEDS).flat_map(|seed| LAYOUTS.map(|layout| (seed, layout))) {
            let mut run = Run::new(seed, layout, None);
            for step in 0..STEPS {
                run.change_some(CHANGES_MAX);
                let (images, before) = run.sync(|_| Ok(())).unwrap();
                let acknowledged = (run.disk.state.lock().image(), run.expected.clone());
                let images = images.into_iter().map(|image| (image, before.clone()));
                for (image, expected) in images.chain([acknowledged]) {
                    let image = image.after_power_loss(&mut run.random);
                    let names = image.segments();
                    for (name, fault) in names.flat_map(|name| FAULTS.map(|fault| (name, fault))) {
                        let disk = image.mount();
                        let expected = fault.hit(&disk, name, run.random.bits(), &expected);
                        disk.state.lock().is_full = run.random.one_in(4);
                        let result = run
                            .recover(disk, &expected)
                            .and_then(|mut next| go_on(&mut next));
                        assert_eq!(
                            result,
                            Ok(()),
                            "seed {seed}, {layout:?}, step {step}, {fault:?} {name:?}"
                        );
                        hits += 1;
                    }
                }
            }
        }
        assert!(hits > STEPS as usize * FAULTS.len());
    }
}
