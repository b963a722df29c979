//! A model of a disk that loses power. The log works on real files, and the model keeps what each sync has made
//! durable. After a power loss, any other sector, length and directory entry is either the durable or the current one.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use tempfile::TempDir;
use test_random::Random;

use crate::file_log::SUBDIRECTORY;
use crate::{Directory, pool};

/// The name of the threads that run the jobs of rewrites.
pub(super) const REWRITE_THREAD: &str = "rewrite";

/// Smaller than any real sector, so that small records tear too.
const SECTOR_BYTES: usize = 64;

/// The disks by the path of their log.
static DISKS: Mutex<BTreeMap<PathBuf, Arc<Mutex<State>>>> = Mutex::new(BTreeMap::new());

type FileId = usize;

/// The names and the contents of the log's files.
#[derive(Clone, Default)]
struct Tree {
    names: BTreeMap<OsString, FileId>,
    contents: BTreeMap<FileId, Arc<Vec<u8>>>,
}

/// A disk at one moment.
#[derive(Clone, Default)]
pub(super) struct Image {
    current: Tree,
    durable: Tree,
}

/// What a sync is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Target {
    WriteAheadLog,
    /// A segment with a batch that is written once.
    LargeBatch,
    /// The directory entry of such a segment.
    NewSegment,
    /// A segment that a checkpoint or a recovery has written.
    Segment,
    /// A segment that a rewrite has written.
    Rewrite,
    /// The directory, after a rewrite has created its segments.
    RewriteNames,
    Other,
}

#[derive(Default)]
pub(super) struct State {
    path: PathBuf,
    durable: Tree,
    /// The files by inode. They stay open, so that no inode is used again.
    files: BTreeMap<u64, (FileId, File)>,
    last_id: FileId,
    /// The disk before each sync, since the test has last taken these.
    pub(super) images: Vec<Image>,
    /// The syncs that report success and do nothing.
    pub(super) skipped: Option<Target>,
    /// The syncs that fail.
    pub(super) failing: Option<Target>,
    /// How many of those fail, if not all.
    pub(super) failures_left: Option<u32>,
    /// A file whose syncs fail as on a bad sector.
    bad_file: Option<FileId>,
    /// Whether the next manifest finds the disk full.
    pub(super) is_full: bool,
}

pub(super) struct Disk {
    pub(super) state: Arc<Mutex<State>>,
    pub(super) directory: Directory,
    _temporary: TempDir,
}

/// Performs a sync of `path` in the model, if that is on a [`Disk`].
pub(in crate::file_log) fn sync(path: &Path) -> Option<io::Result<()>> {
    let state = {
        let disks = DISKS.lock();
        let found = path.ancestors().take(2).find_map(|log| disks.get(log));
        Arc::clone(found.or_else(|| disks.get(&path.join(SUBDIRECTORY)))?)
    };
    let result = state.lock().sync(path);
    Some(result)
}

impl State {
    fn sync(&mut self, path: &Path) -> io::Result<()> {
        let name = path.file_name().unwrap();
        let is_large = std::thread::current().name() == Some(pool::THREAD_NAME);
        let is_rewrite = std::thread::current().name() == Some(REWRITE_THREAD);
        let target = match name.to_str().unwrap() {
            SUBDIRECTORY if is_rewrite => Target::RewriteNames,
            _ if is_rewrite => Target::Rewrite,
            SUBDIRECTORY if is_large => Target::NewSegment,
            _ if is_large => Target::LargeBatch,
            name if name.starts_with("wal-") => Target::WriteAheadLog,
            name if name.ends_with(".log") => Target::Segment,
            _ => Target::Other,
        };
        let image = self.image();
        self.images.push(image.clone());
        if self.bad_file.is_some() && self.bad_file.as_ref() == image.current.names.get(name) {
            return Err(rustix::io::Errno::IO.into());
        }
        if self.failing == Some(target) && self.failures_left != Some(0) {
            self.failures_left = self.failures_left.map(|left| left - 1);
            return Err(io::Error::other("the disk has failed"));
        }
        if name == "manifest.new" && std::mem::take(&mut self.is_full) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        if self.skipped == Some(target) {
            return Ok(());
        }
        if path == self.path {
            self.durable.names = image.current.names;
        } else if let Some(id) = image.current.names.get(name) {
            let content = Arc::clone(&image.current.contents[id]);
            self.durable.contents.insert(*id, content);
        }
        Ok(())
    }

    /// Makes the syncs of a file fail. A new file that takes its name after its deletion is sound.
    pub(super) fn spoil(&mut self, name: &OsStr) {
        self.bad_file = Some(self.image().current.names[name]);
    }

    pub(super) fn image(&mut self) -> Image {
        let mut current = Tree::default();
        // One listing can miss a file that another thread renames. No second rename comes before the next sync.
        let listings = [self.path.read_dir(), self.path.read_dir()]
            .into_iter()
            .flatten();
        let names: BTreeSet<_> = listings
            .flatten()
            .flatten()
            .map(|entry| entry.file_name())
            .collect();
        for name in names {
            // Another thread may have deleted the file, or a test has put a directory in its place.
            let file = File::open(self.path.join(&name)).ok();
            let Some(mut file) = file.filter(|file| file.metadata().unwrap().is_file()) else {
                continue;
            };
            let mut content = Vec::new();
            file.read_to_end(&mut content).unwrap();
            self.last_id += 1;
            let known = self.files.entry(file.metadata().unwrap().ino());
            let (id, _) = known.or_insert((self.last_id, file));
            current.names.insert(name, *id);
            current.contents.insert(*id, content.into());
        }
        Image {
            current,
            durable: self.durable.clone(),
        }
    }
}

impl Image {
    pub(super) fn segments(&self) -> impl Iterator<Item = &OsString> {
        let names = self.current.names.keys();
        names.filter(|name| name.as_encoded_bytes().ends_with(b".log"))
    }

    pub(super) fn after_power_loss(&self, random: &mut Random) -> Image {
        let Image { current, durable } = self;
        let mut left = Tree::default();
        let names: BTreeSet<_> = current.names.keys().chain(durable.names.keys()).collect();
        for name in names {
            let Some(id) = random.pick(&[current, durable]).names.get(name) else {
                continue;
            };
            // A rename is atomic, so no file is left under both its names.
            if left.contents.contains_key(id) {
                continue;
            }
            let old = durable.contents.get(id).cloned().unwrap_or_default();
            let new = current.contents.get(id).unwrap_or(&old);
            left.names.insert(name.clone(), *id);
            left.contents.insert(*id, mix(&old, new, random).into());
        }
        Image {
            current: left.clone(),
            durable: left,
        }
    }

    /// Makes a disk of the image. What is not durable in the image is not durable on the disk, as after a kill.
    pub(super) fn mount(&self) -> Disk {
        // The model needs no real disk.
        let temporary = TempDir::new_in("/dev/shm")
            .or_else(|_| TempDir::new())
            .unwrap();
        let directory = Directory::open(temporary.path()).unwrap();
        let mut state = State {
            path: directory.path().join(SUBDIRECTORY),
            durable: self.durable.clone(),
            ..State::default()
        };
        fs::create_dir(&state.path).unwrap();
        for (name, id) in &self.current.names {
            let path = state.path.join(name);
            fs::write(&path, &*self.current.contents[id]).unwrap();
            let file = File::open(path).unwrap();
            state
                .files
                .insert(file.metadata().unwrap().ino(), (*id, file));
        }
        let trees = [&self.current, &self.durable];
        let ids = trees
            .iter()
            .flat_map(|tree| tree.names.values().chain(tree.contents.keys()));
        state.last_id = ids.copied().max().unwrap_or(0);
        let path = state.path.clone();
        let state = Arc::new(Mutex::new(state));
        DISKS.lock().insert(path, Arc::clone(&state));
        Disk {
            state,
            directory,
            _temporary: temporary,
        }
    }
}

/// A file after a power loss: none, some, nearly all or all of its unsynced sectors have reached the disk.
fn mix(old: &[u8], new: &[u8], random: &mut Random) -> Vec<u8> {
    if old == new {
        return old.to_vec();
    }
    let written_per_mille = *random.pick(&[0, 500, 950, 1_000, 1_000]);
    let between = random.between(old.len().min(new.len()) as u64, new.len() as u64 + 1) as usize;
    let mut mixed = old.to_vec();
    mixed.resize(*random.pick(&[old.len(), between, new.len(), new.len()]), 0);
    for (left, sector) in mixed.chunks_mut(SECTOR_BYTES).zip(new.chunks(SECTOR_BYTES)) {
        if random.chance(written_per_mille) {
            let length = left.len().min(sector.len());
            left[..length].copy_from_slice(&sector[..length]);
        }
    }
    mixed
}

impl Drop for Disk {
    fn drop(&mut self) {
        DISKS
            .lock()
            .remove(&self.directory.path().join(SUBDIRECTORY));
    }
}
