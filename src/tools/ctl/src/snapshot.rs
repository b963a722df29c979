//! `placement-ctl snapshot`: saves, verifies and restores backups.

mod restore;
mod save;
mod series;
mod status;

use std::fs::File;
use std::io::BufReader;
use std::path::Path;

use backup::{Intact, check};
use serde::Serialize;

use super::Error;
use super::arguments::SnapshotCommand;
use super::output::{Output, notify};
use super::progress::Progress;

pub use save::run as save;
pub use series::rotate;

/// Runs the subcommands that need no server.
pub fn run(output: &Output, command: &SnapshotCommand) -> Result<(), Error> {
    match command {
        SnapshotCommand::Status { file } => status::run(output, file),
        SnapshotCommand::Restore(restore) => restore::run(output, restore),
        SnapshotCommand::Scan { directory } => series::scan(output, directory),
        SnapshotCommand::Save { .. } | SnapshotCommand::Rotate(_) => {
            unreachable!("the caller dispatches the commands that need a server")
        }
    }
}

/// The printed summary of a backup.
#[derive(Debug, Serialize)]
struct View {
    revision: i64,
    keys: u64,
    bytes: u64,
    cluster_id: String,
    sha256: String,
    format: u32,
}

impl View {
    fn new(backup: &Intact) -> View {
        View {
            format: backup.header.format,
            revision: backup.header.revision,
            keys: backup.header.keys,
            bytes: backup.length,
            cluster_id: format!("{:016x}", backup.header.cluster_id),
            sha256: const_hex::encode(backup.digest),
        }
    }

    fn table(&self) -> String {
        let row = vec![
            self.revision.to_string(),
            self.keys.to_string(),
            self.bytes.to_string(),
            self.cluster_id.clone(),
            self.sha256.clone(),
        ];
        super::output::table(&["REVISION", "KEYS", "BYTES", "CLUSTER", "SHA256"], [row])
    }
}

fn open(path: &Path) -> Result<(File, u64), Error> {
    let opened = File::open(path).and_then(|file| {
        let length = file.metadata()?.len();
        Ok((file, length))
    });
    opened.map_err(|source| Error::File {
        operation: "open",
        path: path.to_owned(),
        source,
    })
}

/// Reads a whole backup and checks it.
fn verify(path: &Path, what: &'static str) -> Result<Intact, Error> {
    let (file, length) = open(path)?;
    let mut progress = Progress::new(what, length);
    let checked = check(BufReader::new(file), length, |read| progress.reached(read));
    progress.clear();
    let backup = checked.map_err(|source| Error::Backup {
        path: path.to_owned(),
        source,
    })?;
    if backup.header.is_newer() {
        notify(&format!(
            "warning: the backup has format {}, so only its checksum was verified; a newer placement-ctl restores it",
            backup.header.format
        ));
    }
    Ok(backup)
}
