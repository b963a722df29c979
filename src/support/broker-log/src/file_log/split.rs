//! Keeps what a checkpoint writes independent of the number of segments.
//!
//! A large manifest is split. Its *base*, a second file of the same kind, has the segments that no longer grow. For
//! each shard, the manifest names a range of those, and lists only the later ones. A new base is written once the
//! manifests since the last one have together repeated as many segments as it would hold.

use std::collections::HashMap;
use std::io;
use std::path::Path;
use std::str::FromStr;

use super::Shards;
use super::deleter::delete_now;
use super::manifest::{BaseName, COPIES, FILES, Manifest, SPLIT_FORMAT, unusable};
use super::shard::StoredShard;

/// A manifest with fewer settled segments than this stays whole. It then adds 2 % to the bytes of a checkpoint. The
/// tests' small logs split theirs too.
const SEGMENTS_MIN: usize = if cfg!(test) { 3 } else { 2_000 };
/// The most that one segment usually takes in one copy of the manifest.
const SEGMENT_ENTRY_BYTES: usize = 64;

/// Whether a [`FileLog`](super::FileLog) with 2,000 full segments splits its manifest, so that a checkpoint writes only
/// the recent ones. See [`FileLog::opener_with`](super::FileLog::opener_with).
///
/// As text, the variants are `never`, `if-new` and `always`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SplitManifest {
    /// Writes the whole manifest.
    Never,
    /// Splits the manifest in a new directory, and in one that was allowed to in its last run.
    IfNew,
    /// Splits the manifest in any directory.
    Always,
}

impl FromStr for SplitManifest {
    type Err = String;

    fn from_str(text: &str) -> Result<SplitManifest, String> {
        match text {
            "never" => Ok(SplitManifest::Never),
            "if-new" => Ok(SplitManifest::IfNew),
            "always" => Ok(SplitManifest::Always),
            _ => Err(format!("{text:?} is none of never, if-new and always")),
        }
    }
}

/// Decides which segments the next manifest leaves to a base.
pub(super) struct Splitter {
    may_split: bool,
    base: Option<BaseName>,
    /// How many settled segments the manifests have listed since the base was written.
    repeated: usize,
    /// How many segments all shards had at the last checkpoint.
    segments: usize,
}

impl Splitter {
    /// Continues from a stored manifest. The shards that were loaded from it count as having nothing in its base.
    pub(super) fn new(manifest: &Manifest) -> Splitter {
        let shards = manifest.shards.iter();
        Splitter {
            may_split: manifest.may_split,
            base: manifest.base,
            repeated: 0,
            segments: shards.map(|shard| shard.segments.len()).sum(),
        }
    }

    pub(super) fn is_split(&self) -> bool {
        self.base.is_some()
    }

    pub(super) fn segments(&self) -> usize {
        self.segments
    }

    /// About how much free space the segments take in a whole manifest or a new base.
    pub(super) fn rewrite_bytes(&self) -> u64 {
        (COPIES * SEGMENT_ENTRY_BYTES * self.segments) as u64
    }

    /// Names the base in the next `manifest`, and returns its content if that is new. That checkpoint must succeed
    /// before the next one is planned.
    pub(super) fn plan(
        &mut self,
        shards: &mut Shards,
        manifest: &mut Manifest,
    ) -> Option<Manifest> {
        let (mut settled, mut unbased) = (0, 0);
        self.segments = 0;
        for shard in shards.values_mut() {
            let count = shard.settled_segments();
            settled += count;
            unbased += count.saturating_sub(shard.segments.based().len());
            self.segments += shard.segments.len();
        }
        manifest.may_split = self.may_split;
        if !self.may_split || settled < SEGMENTS_MIN {
            for shard in shards.values_mut() {
                shard.segments.rebase(0);
            }
            (self.base, manifest.base) = (None, None);
            return None;
        }
        self.repeated += unbased;
        if self.base.is_some() && self.repeated < settled {
            manifest.base = self.base;
            return None;
        }
        self.repeated = 0;
        self.base = Some(BaseName {
            is_second: self.base.is_some_and(|last| !last.is_second),
            generation: manifest.generation,
        });
        manifest.base = self.base;
        let entries = shards.values_mut().map(|shard| {
            let count = shard.settled_segments();
            StoredShard {
                id: shard.id,
                segments: shard.segments.rebase(count),
                ..StoredShard::default()
            }
        });
        Some(Manifest {
            format: SPLIT_FORMAT,
            salt: manifest.salt,
            generation: manifest.generation,
            shards: entries.filter(|entry| !entry.segments.is_empty()).collect(),
            ..Manifest::default()
        })
    }
}

impl Manifest {
    /// Gives a manifest that is about to be written the format of a split one, if it has a base, and writes a
    /// `new_base`.
    pub(super) fn split(
        &mut self,
        directory: &Path,
        new_base: Option<&Manifest>,
    ) -> io::Result<()> {
        let Some(name) = self.base else {
            return Ok(());
        };
        self.whole_format = std::mem::replace(&mut self.format, SPLIT_FORMAT);
        new_base.map_or(Ok(()), |base| base.clone().replace(directory, name.file()))
    }

    /// Adds the segments of the base to a manifest that was read.
    pub(super) fn join_base(&mut self, directory: &Path) -> io::Result<()> {
        let Some(name) = self.base else {
            return Ok(());
        };
        self.format = std::mem::take(&mut self.whole_format);
        let path = name.path(directory);
        let base = Manifest::read_file(&path)?;
        if (base.salt, base.generation) != (self.salt, name.generation) {
            return Err(unusable(&path));
        }
        let entries = base.shards.into_iter();
        let mut based: HashMap<_, _> = entries.map(|entry| (entry.id, entry.segments)).collect();
        for shard in &mut self.shards {
            let all = based.remove(&shard.id).unwrap_or_default();
            let older = all.get(shard.based_start as usize..shard.based_end as usize);
            let older = older.ok_or_else(|| unusable(&path))?;
            shard.segments.splice(..0, older.iter().cloned());
        }
        Ok(())
    }

    /// Deletes the bases that this manifest does not name, once it is durable.
    pub(super) fn delete_other_bases(&self, directory: &Path) {
        let others = FILES.iter().map(|name| directory.join(name));
        let own = self.base.map(|name| name.path(directory));
        delete_now(others.filter(|path| Some(path) != own.as_ref() && path.exists()));
    }
}
