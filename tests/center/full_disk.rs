//! Writes to the state database on a full disk. Needs root and loop devices.

use std::sync::mpsc::sync_channel;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::disk::Disk;
use harness::{binary, random::Random};
use storage::{Applied, DataDir, Family, OpenOptions, Stores};
use tempfile::TempDir;

const KEYS: Family = Family("keys");

/// Much longer than filling the disk takes.
const DEADLINE: Duration = Duration::from_secs(60);

/// Free space left for the state.
const ROOM_BYTES: u64 = 24 << 20;

/// Writes incompressible values until a write fails, and returns the error.
fn write_all(stores: &mut Stores) -> storage::Error {
    let mut random = Random::new(1);
    let words = (0..1 << 15).map(|_| random.bits());
    let value: Vec<u8> = words.flat_map(u64::to_le_bytes).collect();
    for index in 1_u64.. {
        let mut batch = stores.writer.begin();
        batch.put(KEYS, &index.to_be_bytes(), &value);
        if let Err(error) = batch.commit(Applied {
            index,
            ..Applied::default()
        }) {
            return error;
        }
    }
    unreachable!("a disk has an end");
}

#[test]
#[ignore = "needs root and loop devices: make test"]
fn write_stalled_on_full_disk_eventually_fails() -> Result<()> {
    let dir = TempDir::new_in(binary::scratch()?)?;
    let disk = Disk::format(dir.path())?;
    let options = OpenOptions {
        state_families: &[KEYS],
        block_cache_bytes: 1 << 20,
        write_buffer_bytes: 1 << 20,
        open_files_max: None,
    };
    let (_data, mut stores) = DataDir::open(&disk.path().join("data"), &options)?;
    disk.fill(ROOM_BYTES)?;
    let (result_tx, result_rx) = sync_channel(1);
    let writing = thread::spawn(move || {
        let error = write_all(&mut stores);
        result_tx.send(error.is_no_space().then_some(()).ok_or(error))
    });
    let result = result_rx.recv_timeout(DEADLINE);
    // Free the space first, or the writer and the database could block forever.
    disk.free_space()?;
    let result = result.context("the write waits")?;
    ensure!(result.is_ok(), "{result:?}");
    ensure!(writing.join().is_ok(), "the writer panicked");
    Ok(())
}
