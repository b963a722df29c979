//! The server's own log, which alone says why it has exited. Without a file, it shares the agent's output.

use crate::system::records;
use parking_lot::Mutex;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

/// Redis follows the cause of a failed start with up to two general lines.
pub(super) const LAST_LINES: usize = 3;
const TAIL_BYTES: u64 = 8 << 10;

/// The file, and its length before the current run.
#[derive(Debug, Default)]
pub(super) struct LogFile(Mutex<Option<(PathBuf, u64)>>);

impl LogFile {
    pub(super) fn begin_run(&self, path: Option<PathBuf>) {
        let start = path.map(|path| {
            log::info!("starting Redis, which logs to {}", path.display());
            let length = path.metadata().map_or(0, |metadata| metadata.len());
            (path, length)
        });
        *self.0.lock() = start;
    }

    /// The last lines of the current run.
    pub(super) fn last_lines(&self) -> Vec<String> {
        let start = self.0.lock().clone();
        let bytes = start
            // Reading a pipe or a terminal would block.
            .filter(|(path, _)| path.is_file())
            .and_then(|(path, offset)| tail(&path, offset).ok())
            .unwrap_or_default();
        let mut lines: Vec<String> = String::from_utf8_lossy(&bytes)
            .lines()
            .map(str::to_owned)
            .collect();
        lines.split_off(lines.len().saturating_sub(LAST_LINES))
    }
}

fn tail(path: &Path, offset_min: u64) -> io::Result<Vec<u8>> {
    let mut file = records::open_plain(path)?;
    let offset = file.metadata()?.len().saturating_sub(TAIL_BYTES);
    file.seek(SeekFrom::Start(offset.max(offset_min)))?;
    let mut bytes = Vec::new();
    file.take(TAIL_BYTES).read_to_end(&mut bytes)?;
    Ok(bytes)
}
