//! `snapshot rotate` and `snapshot scan`, which work on a directory of backups.

use std::path::{Path, PathBuf};
use std::{fs, io};

use backup::{Series, is_out_of_space};
use protocol::etcdserverpb::StatusRequest;
use serde::Serialize;

use super::View;
use crate::Error;
use crate::arguments::RotateSnapshots;
use crate::output::{Output, notify, printable};
use crate::session::{Effect, Session};

/// Saves a backup, and deletes older ones once that has succeeded, or earlier if the disk is full.
pub async fn rotate(
    session: Session,
    output: &Output,
    arguments: &RotateSnapshots,
) -> Result<(), Error> {
    let failed = |source| Error::File {
        operation: "rotate the backups in",
        path: arguments.directory.clone(),
        source,
    };
    let series = Series::new(&arguments.directory, &arguments.name);
    let new = series.prepare().map_err(failed)?;
    let keep = arguments.keep.get();
    let mut saved = super::save(session.clone(), output, &new, false).await;
    if matches!(&saved, Err(Error::File { source, .. }) if is_out_of_space(source)) {
        let ask = async || {
            session
                .maintenance()
                .status(session.request(StatusRequest {}))
                .await
        };
        let header = session
            .call(Effect::Read, ask)
            .await?
            .header
            .unwrap_or_default();
        let removed = series
            .make_room(header.cluster_id, header.revision, keep)
            .map_err(failed)?;
        report(&removed);
        if !removed.is_empty() {
            saved = super::save(session, output, &new, false).await;
        }
    }
    saved?;
    report(&series.rotate(&new, keep).map_err(failed)?);
    Ok(())
}

fn report(removed: &[PathBuf]) {
    for path in removed {
        notify(&format!("removed {}", path.display()));
    }
}

/// One file of the directory.
#[derive(Serialize)]
struct Scanned {
    path: String,
    /// The backup in the file; `None` if the file is not an intact backup.
    backup: Option<View>,
}

/// Verifies each backup and writes nothing, so it also works on a full volume.
pub fn scan(output: &Output, directory: &Path) -> Result<(), Error> {
    let list = || -> io::Result<Vec<PathBuf>> {
        fs::read_dir(std::path::absolute(directory)?)?
            .map(|entry| Ok(entry?.path()))
            .collect()
    };
    let mut paths = list().map_err(|source| Error::File {
        operation: "list",
        path: directory.to_owned(),
        source,
    })?;
    paths.retain(|path| {
        path.extension()
            .is_some_and(|extension| extension == "snap")
    });
    paths.sort();
    let verify = |path: &PathBuf| Scanned {
        path: path.display().to_string(),
        backup: super::verify(path, "checking")
            .inspect_err(Error::print)
            .ok()
            .as_ref()
            .map(View::new),
    };
    let files: Vec<Scanned> = paths.iter().map(verify).collect();
    Ok(output.print(&files, |files| {
        files.iter().map(line).collect::<Vec<_>>().join("\n")
    })?)
}

fn line(file: &Scanned) -> String {
    let path = printable(&file.path);
    match &file.backup {
        Some(view) => format!(
            "{path}  cluster {}  revision {}  keys {}",
            view.cluster_id, view.revision, view.keys
        ),
        None => format!("{path}  unreadable"),
    }
}
