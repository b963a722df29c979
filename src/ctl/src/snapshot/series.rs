//! `snapshot rotate` and `snapshot scan`, which work on a directory of backups.

use std::path::{Path, PathBuf};
use std::{fs, io};

use placement_center::maintenance::backup::Series;
use serde::Serialize;

use super::View;
use crate::Error;
use crate::arguments::RotateSnapshots;
use crate::output::{Output, notify, printable};
use crate::session::Session;

/// Saves a backup, and deletes older ones only once that has succeeded.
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
    super::save(session, output, &new, false).await?;
    for path in series.rotate(&new, arguments.keep.get()).map_err(failed)? {
        notify(&format!("removed {}", path.display()));
    }
    Ok(())
}

/// One file of the directory.
#[derive(Serialize)]
struct Scanned {
    path: String,
    /// It is absent if the file is not an intact backup.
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
