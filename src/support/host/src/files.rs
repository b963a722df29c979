//! Replaces a file so that a crash leaves its old or its new content.

use std::fs::{File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// Lets `write` fill a new file, syncs that, and renames it to `path`. No link is followed. The umask applies to
/// `mode`. A caller that needs the new content to outlast a power failure syncs the directory afterwards.
///
/// # Errors
/// When the file system or `write` fails. The old file is then unchanged.
pub fn replace(
    path: &Path,
    mode: u32,
    write: impl FnOnce(&mut File) -> io::Result<()>,
) -> io::Result<()> {
    let mut builder = tempfile::Builder::new();
    // A data directory ignores the leftovers of a crash by this suffix.
    builder
        .suffix(".new")
        .permissions(Permissions::from_mode(mode));
    let mut file = builder.tempfile_in(path.parent().unwrap_or(path))?;
    write(file.as_file_mut())?;
    file.as_file().sync_all()?;
    file.persist(path)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;
    use std::io::Write;

    #[test]
    fn failed_write_leaves_the_old_file_and_nothing_else() -> io::Result<()> {
        let directory = tempfile::tempdir()?;
        let path = directory.path().join("record");
        replace(&path, 0o600, |file| file.write_all(b"old"))?;
        let failed = replace(&path, 0o600, |file| {
            file.write_all(b"ne")?;
            Err(io::ErrorKind::StorageFull.into())
        });
        assert_eq!(
            failed.map_err(|error| error.kind()),
            Err(io::ErrorKind::StorageFull)
        );
        assert_eq!(fs::read(&path)?, b"old");
        assert_eq!(fs::metadata(&path)?.permissions().mode() & 0o777, 0o600);
        assert_eq!(fs::read_dir(&directory)?.count(), 1);
        Ok(())
    }
}
