//! Measures the free space of the log's file system, without waiting for one that hangs.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use crate::pool;

/// How long an append waits for a measurement, before it makes do with an estimate.
const WAIT: Duration = Duration::from_millis(50);

/// The space of a file system.
#[derive(Clone, Copy, Default)]
pub(super) struct Space {
    pub(super) free_bytes: u64,
    pub(super) block_bytes: u64,
}

pub(super) struct Gauge {
    path: PathBuf,
    /// The last measurement, less what has been used since it began.
    estimate: Space,
    /// A measurement that is late, and the bytes that have been used since it began.
    late: Option<(Arc<Reading>, u64)>,
}

/// The result of a measurement on another thread.
#[derive(Default)]
struct Reading {
    result: Mutex<Option<io::Result<Space>>>,
    has_ended: Condvar,
}

fn measure(path: &Path) -> io::Result<Space> {
    let disk = rustix::fs::statvfs(path)?;
    Ok(Space {
        free_bytes: disk.f_bavail * disk.f_frsize,
        block_bytes: disk.f_frsize,
    })
}

impl Gauge {
    /// Takes a first measurement on this thread.
    pub(super) fn new(path: &Path) -> Gauge {
        Gauge {
            path: path.to_owned(),
            estimate: measure(path).unwrap_or_default(),
            late: None,
        }
    }

    /// Counts `bytes` as used, until a measurement shows them.
    pub(super) fn use_bytes(&mut self, bytes: u64) {
        self.estimate.free_bytes = self.estimate.free_bytes.saturating_sub(bytes);
        if let Some((_, used)) = &mut self.late {
            *used += bytes;
        }
    }

    /// The space now, or an estimate if the file system does not respond at once.
    pub(super) fn read(&mut self) -> io::Result<Space> {
        let wait = if self.late.is_some() {
            Duration::ZERO
        } else {
            WAIT
        };
        let (reading, used) = self.late.take().unwrap_or_else(|| {
            let reading = Arc::<Reading>::default();
            let (path, shared) = (self.path.clone(), Arc::clone(&reading));
            pool::spawn(move || {
                let space = measure(&path);
                *shared.result.lock() = Some(space);
                shared.has_ended.notify_one();
            });
            (reading, 0)
        });
        let mut result = reading.result.lock();
        reading
            .has_ended
            .wait_while_for(&mut result, |result| result.is_none(), wait);
        match result.take() {
            Some(space) => {
                self.estimate = space?;
                self.use_bytes(used);
            }
            None => self.late = Some((Arc::clone(&reading), used)),
        }
        Ok(self.estimate)
    }
}
