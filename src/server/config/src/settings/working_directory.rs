//! Keeps a configuration file with a relative `data_path` from starting an empty center in another working directory.
//!
//! Each start records where that path has led, in a hidden file beside the configuration file or else in the user's
//! state directory. Data that was never recorded is looked for where the manual has the server run.

use super::{Effective, Error, Origin};
use crate::Invalid;
use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use storage::DataDir;

/// The file and the working directory of the systemd unit.
const UNIT_FILE: &str = "/etc/placement-center/placement-center.toml";
const UNIT_DIRECTORY: &str = "/var/lib/placement-center";
/// The shipped files are used from up to two directories above their own.
const DIRECTORIES_ABOVE_MAX: usize = 2;
/// The name of a record.
const RECORD: &str = ".placement-center-data";

/// Absolute data directories by [`Effective::record_key`].
type Record = BTreeMap<String, PathBuf>;

impl Effective {
    /// The configuration file, if it leaves the data directory to the working directory. A flag or a variable is given
    /// for one start, so it means what it says.
    fn file_with_relative_data(&self) -> Option<PathBuf> {
        let is_from_file = matches!(
            self.origin("data_path"),
            Origin::File { .. } | Origin::Default
        );
        let file = self
            .file
            .as_ref()
            .filter(|_| is_from_file && self.settings.node.data_path.is_relative())?;
        file.canonicalize().ok().filter(|file| file.is_file())
    }

    /// Several members on one machine may share a file.
    fn record_key(&self, file: &Path) -> String {
        let node = &self.settings.node;
        let address = node.advertise.peer.clone().filter(|_| node.is_in_set());
        let member = address.unwrap_or_else(|| node.node_id.to_string());
        format!("{} {} {member}", file.display(), node.data_path.display())
    }

    /// Fails if the data directory would be new, although this file has one in another working directory.
    pub(super) fn check_working_directory(&self) -> Result<(), Error> {
        let node = &self.settings.node;
        let Some(file) = self
            .file_with_relative_data()
            .filter(|_| !node.is_founded())
        else {
            return Ok(());
        };
        let key = self.record_key(&file);
        let recorded = record_paths(&file).filter_map(|path| read(&path).remove(&key));
        let above = file.ancestors().skip(1).take(1 + DIRECTORIES_ABOVE_MAX);
        let usual =
            above.chain((file == Path::new(UNIT_FILE)).then_some(Path::new(UNIT_DIRECTORY)));
        let usual = usual.map(|directory| {
            directory
                .join(&node.data_path)
                .components()
                .collect::<PathBuf>()
        });
        // The ids of a set are not known in advance.
        let is_own = |data: &PathBuf| match DataDir::inspect(data) {
            Ok(identity) => identity.is_some_and(|identity| identity.node_id == node.node_id),
            Err(_) => true,
        };
        let usual =
            usual.filter(|data| DataDir::is_founded(data) && (node.is_in_set() || is_own(data)));
        let Some(existing) = recorded
            .filter(|data| DataDir::is_founded(data))
            .chain(usual)
            .next()
        else {
            return Ok(());
        };
        Err(self.located(Invalid {
            key: "data_path",
            value: format!("{:?}", node.data_path.display().to_string()),
            allowed: format!(
                "it is relative to the working directory, where it would start an empty \
                 center, but this file's data is in {0}: set data_path = {existing:?}. For \
                 another center here, pass --data-path {1}",
                existing.display(),
                node.data_path.display()
            ),
        }))
    }

    /// Records where a relative `data_path` leads, for starts from other working directories.
    ///
    /// # Errors
    /// No record can be written.
    pub fn record_data_path(&self) -> io::Result<()> {
        let Some(file) = self.file_with_relative_data() else {
            return Ok(());
        };
        let (key, data) = (
            self.record_key(&file),
            std::path::absolute(&self.settings.node.data_path)?,
        );
        let mut result = Ok(());
        for path in record_paths(&file) {
            let mut record = read(&path);
            if record.insert(key.clone(), data.clone()).as_ref() == Some(&data) {
                return Ok(());
            }
            result = write(&path, &record);
            if result.is_ok() {
                break;
            }
        }
        result
    }
}

fn record_paths(file: &Path) -> impl Iterator<Item = PathBuf> {
    let state = std::env::home_dir().map(|home| home.join(".local/state").join(RECORD));
    [file.with_file_name(RECORD)].into_iter().chain(state)
}

fn read(path: &Path) -> Record {
    toml::from_str(&fs::read_to_string(path).unwrap_or_default()).unwrap_or_default()
}

fn write(path: &Path, record: &Record) -> io::Result<()> {
    fs::create_dir_all(path.parent().unwrap_or(path))?;
    let text = toml::to_string(record).map_err(io::Error::other)?;
    host::files::replace(path, 0o644, |file| {
        // Other users who start the server with this file need it whatever the umask, and it holds only paths.
        file.set_permissions(std::os::unix::fs::PermissionsExt::from_mode(0o644))?;
        file.write_all(text.as_bytes())
    })
}
