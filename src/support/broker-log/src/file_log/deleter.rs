//! Unlinks the files of dropped segments in the background. An unlink can take milliseconds, and one deleted topic can
//! have a hundred thousand files, so no sync waits for them.
//!
//! A file may be queued once no recovery would list its segment. Segment numbers are not used again while the log is
//! open, and the next start finds the files that a stop has left.

use std::collections::VecDeque;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};
use tokio::time::Instant;

use super::disk::LOG_TARGET;
use super::index;
use super::segment::SegmentFile;
use crate::pool;

/// The pause after an unlink is as long as the unlink, and at least this long. That leaves the file system's journal to
/// the syncs for half of the time.
const PAUSE_MIN: Duration = Duration::from_millis(1);
/// The pauses end once the queue has not been empty for this long, because files may arrive faster than they allow.
const PAUSED_TIME_MAX: Duration = Duration::from_secs(60);
/// The files that could not be unlinked are tried again after this time.
const RETRY_TIME: Duration = Duration::from_millis(if cfg!(test) { 10 } else { 10_000 });

/// Deletes files, and ignores errors. The next start deletes any segments that are left.
pub(super) fn delete_now(paths: impl IntoIterator<Item = PathBuf>) {
    for path in paths {
        let _ = fs::remove_file(path);
    }
}

/// Deletes a segment's file, and its index if it has one.
pub(super) fn delete_segment(path: &Path) -> io::Result<()> {
    delete_now(Some(index::path(path)).filter(|index| index.exists()));
    fs::remove_file(path)
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Pace {
    #[default]
    WithPauses,
    /// The disk is short of room.
    WithoutPauses,
}

#[derive(Clone)]
pub(super) struct Deleter(Arc<Shared>);

struct Shared {
    directory: PathBuf,
    queue: Mutex<Queue>,
    changed: Condvar,
}

#[derive(Default)]
struct Queue {
    files: VecDeque<SegmentFile>,
    pace: Pace,
    has_worker: bool,
    is_closed: bool,
}

impl Queue {
    /// Whether an unlink is followed by a pause, when the worker has had files for `busy_time`.
    fn pauses(&self, busy_time: Duration) -> bool {
        self.pace == Pace::WithPauses && !self.is_closed && busy_time < PAUSED_TIME_MAX
    }
}

impl Deleter {
    pub(super) fn new(directory: &Path) -> Deleter {
        Deleter(Arc::new(Shared {
            directory: directory.to_owned(),
            queue: Mutex::default(),
            changed: Condvar::new(),
        }))
    }

    pub(super) fn enqueue(&self, files: impl IntoIterator<Item = SegmentFile>) {
        let mut queue = self.0.queue.lock();
        if queue.is_closed {
            return;
        }
        let was_idle = queue.files.is_empty();
        queue.files.extend(files);
        if !queue.files.is_empty() && !std::mem::replace(&mut queue.has_worker, true) {
            let shared = Arc::clone(&self.0);
            pool::spawn(move || shared.work());
        } else if was_idle && !queue.files.is_empty() {
            self.0.changed.notify_all();
        }
    }

    pub(super) fn set_pace(&self, pace: Pace) {
        if std::mem::replace(&mut self.0.queue.lock().pace, pace) != pace {
            self.0.changed.notify_all();
        }
    }

    /// Takes up to `count` files out of the queue, for a caller that needs their room at once.
    pub(super) fn take(&self, count: usize) -> Vec<SegmentFile> {
        let files = &mut self.0.queue.lock().files;
        files.drain(..count.min(files.len())).collect()
    }

    /// Blocks until all files are gone, or the deleter is closed and no unlink is running.
    pub(super) fn wait(&self) {
        let mut queue = self.0.queue.lock();
        self.0
            .changed
            .wait_while(&mut queue, |queue| queue.has_worker);
    }

    /// Leaves the queued files to the next start, which may give their names to new segments.
    pub(super) fn close(&self) {
        let mut queue = self.0.queue.lock();
        queue.is_closed = true;
        queue.files.clear();
        drop(queue);
        self.0.changed.notify_all();
        self.wait();
    }
}

impl Shared {
    fn work(&self) {
        let mut queue = self.queue.lock();
        let (mut failed, mut has_warned) = (Vec::new(), false);
        let mut retry = Instant::now() + RETRY_TIME;
        let mut busy_since = Instant::now();
        while !queue.is_closed {
            if retry <= Instant::now() && queue.files.is_empty() {
                queue.files.extend(failed.drain(..));
                retry = Instant::now() + RETRY_TIME;
            }
            let Some(file) = queue.files.pop_front() else {
                if failed.is_empty() {
                    break;
                }
                self.changed.wait_until(&mut queue, retry.into_std());
                busy_since = Instant::now();
                continue;
            };
            let (path, began) = (file.path(&self.directory), Instant::now());
            MutexGuard::unlocked(&mut queue, || match delete_segment(&path) {
                Err(error) if error.kind() != ErrorKind::NotFound => {
                    failed.push(file);
                    if !std::mem::replace(&mut has_warned, true) {
                        let path = path.display();
                        log::warn!(target: LOG_TARGET, "cannot delete {path}, and keeps trying: {error}");
                    }
                }
                _ => {}
            });
            let pauses = |queue: &mut Queue| queue.pauses(busy_since.elapsed());
            self.changed
                .wait_while_for(&mut queue, pauses, began.elapsed().max(PAUSE_MIN));
        }
        queue.has_worker = false;
        self.changed.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_end_when_a_backlog_lasts() {
        let queue = Queue::default();
        assert!(queue.pauses(PAUSED_TIME_MAX / 2));
        assert!(!queue.pauses(PAUSED_TIME_MAX));
    }
}
