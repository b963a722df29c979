//! Creates files and directories that only their owner and group can use, because they hold clients' records.

use std::fs::{DirBuilder, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::Path;

/// Options that open a file for writing, and keep its content.
pub fn options() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(false).mode(0o660);
    options
}

/// Like [`std::fs::write`].
pub fn write(path: &Path, content: &[u8]) -> io::Result<()> {
    options().truncate(true).open(path)?.write_all(content)
}

/// Like [`std::fs::create_dir_all`]. Missing parents get the usual mode, since other programs may share them.
pub fn create_directory(path: &Path) -> io::Result<()> {
    path.parent().map(std::fs::create_dir_all).transpose()?;
    DirBuilder::new().recursive(true).mode(0o770).create(path)
}
