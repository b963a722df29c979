//! Reads what is left of a file on a disk with bad sectors.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::Path;

use rustix::io::Errno;

const SECTOR_BYTES: usize = 512;
/// The errors that mean corruption: that of a bad sector, and those by which ext4 and XFS report a wrong checksum and a
/// corrupt structure.
const CORRUPTION: &[Errno] = &[
    Errno::IO,
    Errno::BADMSG,
    #[cfg(target_os = "linux")]
    Errno::UCLEAN,
];

pub(super) fn is_corruption(error: &io::Error) -> bool {
    Errno::from_io_error(error).is_some_and(|errno| CORRUPTION.contains(&errno))
}

/// Whether an error says that no byte of this one file can be read, as when another user has restored it.
pub(super) fn is_denial(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::PermissionDenied | ErrorKind::IsADirectory
    )
}

pub(super) fn is_denied(path: &Path) -> bool {
    let read = File::open(path).and_then(|file| file.read_at(&mut [0], 0));
    read.is_err_and(|error| is_denial(&error))
}

#[derive(Default)]
pub(super) struct Salvaged {
    /// The file's content, with zeros for each bad sector, so that the checksums show what is lost.
    pub(super) bytes: Vec<u8>,
    pub(super) has_bad_sectors: bool,
}

/// Reads a file from `position` on, despite bad sectors. A missing file counts as empty.
pub(super) fn salvage(path: &Path, position: u64) -> io::Result<Salvaged> {
    let (length, file) = match File::open(path).and_then(|file| Ok((file.metadata()?.len(), file)))
    {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Salvaged::default()),
        Err(error) if is_corruption(&error) => {
            return Ok(Salvaged {
                bytes: Vec::new(),
                has_bad_sectors: true,
            });
        }
        opened => opened?,
    };
    let is_readable = |buffer: &mut [u8], position| match file.read_exact_at(buffer, position) {
        Err(error) if is_corruption(&error) => Ok(false),
        read => read.map(|()| true),
    };
    let mut bytes = vec![0; length.saturating_sub(position) as usize];
    let has_bad_sectors = !is_readable(&mut bytes, position)?;
    if has_bad_sectors {
        let positions = (position..).step_by(SECTOR_BYTES);
        for (sector, position) in bytes.chunks_mut(SECTOR_BYTES).zip(positions) {
            if !is_readable(sector, position)? {
                sector.fill(0);
            }
        }
    }
    Ok(Salvaged {
        bytes,
        has_bad_sectors,
    })
}
