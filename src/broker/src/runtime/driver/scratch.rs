//! The cleaner's scratch files. They are in the broker's directory, and lose their name as soon as they are open.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

use tokio::runtime::Handle;

use crate::compaction::{OpenScratch, Scratch};
use crate::pool::Offloaded;

/// The name of a new file, which has the prefix that a [`Directory`](crate::Directory) reserves.
const FILE: &str = "placement-identity-scratch";
/// A scratch file leaves at least this much of the disk to the log, and as much as it is expected to take itself.
const SPARED_BYTES: u64 = 256 << 20;

/// Closing the file frees its blocks, for which the driver's thread must not wait.
impl Scratch for Offloaded<File> {
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        let file: &mut File = self;
        file.write_all(bytes)
    }

    fn read(&self, position: u64, bytes: &mut [u8]) -> io::Result<()> {
        self.read_exact_at(bytes, position)
    }
}

fn open(directory: &Path, bytes: u64) -> io::Result<File> {
    let disk = rustix::fs::statvfs(directory)?;
    if (disk.f_bavail * disk.f_frsize).saturating_sub(SPARED_BYTES) / 2 < bytes {
        return Err(io::ErrorKind::StorageFull.into());
    }
    let path = directory.join(FILE);
    let file = (broker_log::private::options().read(true).truncate(true)).open(&path)?;
    fs::remove_file(&path)?;
    Ok(file)
}

/// Opens scratch files in `directory`. Call it within the application's runtime.
pub(crate) fn opener(directory: &Path) -> OpenScratch {
    let (directory, runtime) = (directory.to_owned(), Handle::current());
    Arc::new(move |bytes: u64| {
        let file = open(&directory, bytes).ok()?;
        Some(Box::new(Offloaded::new(file, &runtime, None)) as Box<dyn Scratch>)
    })
}
