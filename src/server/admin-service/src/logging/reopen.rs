//! Opens a log file again after it was renamed or deleted, as logrotate and operators do. Lines would otherwise go to a
//! file that is about to disappear, or has.

use std::fmt;
use std::fs::{self, OpenOptions};
use std::io::ErrorKind;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::sync::Arc;

use anyhow::Context;
use log::Record;
use log4rs::append::Append;
use log4rs::append::rolling_file::LogFile;
use log4rs::append::rolling_file::policy::Policy;
use parking_lot::Mutex;

/// Opens the file at a path; appends to it if the second argument is true.
type Open = dyn Fn(&str, bool) -> std::io::Result<Box<dyn Append>> + Send + Sync;

/// Device and inode.
type FileId = Option<(u64, u64)>;

/// A file appender that follows its path.
pub struct Reopening {
    path: String,
    open: Box<Open>,
    current: Mutex<(FileId, Box<dyn Append>)>,
}

impl Reopening {
    /// Opens the file, and truncates it unless `append`.
    pub fn open(path: String, append: bool, open: Box<Open>) -> anyhow::Result<Box<dyn Append>> {
        create_private(Path::new(&path));
        let appender = open(&path, append).with_context(|| format!("cannot open {path}"))?;
        Ok(Box::new(Reopening {
            current: Mutex::new((file_id(&path), appender)),
            path,
            open,
        }))
    }
}

/// Creates a missing log file for its owner and group alone, which log4rs cannot. A failure shows when log4rs opens it.
fn create_private(path: &Path) {
    let create = || {
        OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o660)
            .open(path)
    };
    if create().is_err_and(|error| error.kind() == ErrorKind::NotFound) {
        let _ = path.parent().map(fs::create_dir_all);
        let _ = create();
    }
}

fn file_id(path: &str) -> FileId {
    let metadata = fs::metadata(path).ok()?;
    Some((metadata.dev(), metadata.ino()))
}

impl Append for Reopening {
    fn append(&self, record: &Record<'_>) -> anyhow::Result<()> {
        let (path, mut current) = (&self.path, self.current.lock());
        if current.0.is_none() || current.0 != file_id(path) {
            create_private(Path::new(path));
            let appender =
                (self.open)(path, true).with_context(|| format!("cannot open {path}"))?;
            *current = (file_id(path), appender);
        }
        current.1.append(record)
    }

    fn flush(&self) {}
}

impl fmt::Debug for Reopening {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Reopening").field(&self.path).finish()
    }
}

/// A rotation policy that keeps its state when the file is opened again.
#[derive(Clone, Debug)]
pub struct SharedPolicy(pub Arc<dyn Policy>);

impl Policy for SharedPolicy {
    fn process(&self, log: &mut LogFile<'_>) -> anyhow::Result<()> {
        self.0.process(log)?;
        create_private(log.path());
        Ok(())
    }

    fn is_pre_process(&self) -> bool {
        self.0.is_pre_process()
    }
}
