//! Receiving side: writes another member's snapshot into a separate state generation until it is complete. Neither bad
//! input nor disk errors affect the current state.

use super::sequence::{Content, Entry, SnapshotSequence};
use super::{APPLIED_FAMILY, Applied, StateStore};
use crate::engine::{Change, Changes, Engine, Load};
use crate::{Error, Family, Result};
use bytes::Bytes;
use std::borrow::Cow;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// Reserves the generation for a staged snapshot, and releases it on drop.
struct Claim {
    store: StateStore,
    generation: u64,
    adopted: bool,
}

impl Claim {
    fn new(store: &StateStore) -> Result<Claim> {
        if store.shared.staging.swap(true, Ordering::AcqRel) {
            return Err(Error::StagingBusy);
        }
        Ok(Claim {
            store: store.clone(),
            generation: store.shared.generation.load(Ordering::Acquire) + 1,
            adopted: false,
        })
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let shared = &self.store.shared;
        if !self.adopted {
            shared.state_dir.remove(self.generation);
        } else if shared.generation.load(Ordering::Acquire) != self.generation {
            // The installation failed but may have reached the disk, which only the next open can tell. Keep the
            // generation reserved until then.
            return;
        }
        shared.staging.store(false, Ordering::Release);
    }
}

/// A snapshot that is being received. Dropping it deletes its data.
pub struct SnapshotStage {
    // Both are closed before the claim removes their files.
    load: Load,
    engine: Engine,
    claim: Claim,
    sequence: SnapshotSequence,
    /// Our column families, in the order of the head's names.
    families: Vec<Family>,
    bytes: u64,
}

impl SnapshotStage {
    pub(super) fn open(store: &StateStore) -> Result<SnapshotStage> {
        let claim = Claim::new(store)?;
        let shared = &store.shared;
        let engine = shared.state_dir.open(claim.generation, &shared.families)?;
        Ok(SnapshotStage {
            load: Load::default(),
            engine,
            claim,
            sequence: SnapshotSequence::default(),
            families: Vec::new(),
            bytes: 0,
        })
    }

    /// Bytes received so far.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Writes the next chunk. Blocks on disk I/O. After an error, the stage is unusable.
    pub fn push(&mut self, bytes: &[u8]) -> Result<()> {
        let taken = self.sequence.take(bytes)?;
        self.bytes += bytes.len() as u64;
        match taken {
            Content::Head(names) => self.families = self.resolve_families(&names)?,
            Content::Records(records) => self.write(&records)?,
            Content::End => {}
        }
        Ok(())
    }

    /// Maps the sender's column family names to ours.
    fn resolve_families(&self, names: &[String]) -> Result<Vec<Family>> {
        let families = &self.claim.store.shared.families;
        let resolve_families = names.iter().map(|name| {
            let family = families.iter().find(|family| family.0 == name);
            family.copied().ok_or_else(|| {
                Error::BadSnapshot(format!(
                    "unknown column family {name:?}; run a newer version"
                ))
            })
        });
        resolve_families.collect()
    }

    fn write(&mut self, records: &[Entry]) -> Result<()> {
        let mut changes: Changes<'_> = Vec::with_capacity(records.len());
        for (family_index, key, value) in records {
            let Some(family) = self.families.get(usize::from(*family_index)) else {
                return Err(Error::BadSnapshot(
                    "a record has an invalid column family index".to_owned(),
                ));
            };
            changes.push(Change::Put {
                family: *family,
                key: Cow::Borrowed(&key[..]),
                value: Cow::Borrowed(&value[..]),
            });
        }
        self.engine.load(&mut self.load, &changes)
    }

    /// Checks that the snapshot is complete and makes it durable. Blocks on disk I/O.
    pub fn finish(mut self) -> Result<StagedSnapshot> {
        let declared = self.sequence.finish()?;
        self.engine.finish_load(&mut self.load)?;
        let (applied, conf_state) = super::position(&self.engine.latest())?;
        if applied != Some(declared) || !self.families.contains(&APPLIED_FAMILY) {
            return Err(Error::BadSnapshot(
                "its applied position does not match its header".to_owned(),
            ));
        }
        let format = super::stored_format(&self.engine.latest())?;
        self.engine.flush()?;
        Ok(StagedSnapshot {
            format,
            engine: Arc::new(self.engine),
            claim: self.claim,
            applied: declared,
            conf_state,
            bytes: self.bytes,
        })
    }
}

/// A complete, verified and durable snapshot that is not installed yet. Dropping it deletes its data.
pub struct StagedSnapshot {
    engine: Arc<Engine>,
    claim: Claim,
    pub(super) format: u8,
    applied: Applied,
    conf_state: Option<Bytes>,
    bytes: u64,
}

impl StagedSnapshot {
    /// The applied position of the snapshot.
    pub fn applied(&self) -> Applied {
        self.applied
    }

    /// The membership as of that position.
    pub fn conf_state(&self) -> Option<&Bytes> {
        self.conf_state.as_ref()
    }

    /// Bytes received.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Keeps the staged data on drop. Either this process installs it, or the next open decides from the log whether it
    /// is current. Drop `self` once its generation is the current one.
    pub(super) fn adopt(&mut self) -> (Arc<Engine>, u64) {
        self.claim.adopted = true;
        (Arc::clone(&self.engine), self.claim.generation)
    }
}

impl std::fmt::Debug for StagedSnapshot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("StagedSnapshot")
            .field("applied", &self.applied)
            .finish_non_exhaustive()
    }
}

/// Fuzz entry point: stages the chunks with corrected checksums, followed by a matching end chunk.
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) fn fuzz_chunks<'a>(chunks: impl Iterator<Item = &'a [u8]>) {
    let store = crate::memory_stores(&[Family("one"), Family("two")]).state;
    let mut stage = store.stage().expect("no other snapshot is being staged");
    for chunk in chunks {
        let chunk = super::chunk::finish([&[0; 4], chunk].concat().as_slice().into());
        if stage.push(&chunk).is_err() {
            return;
        }
    }
    let end = stage.sequence.end();
    if stage.push(&end).is_ok()
        && let Ok(staged) = stage.finish()
    {
        assert!(staged.bytes() >= end.len() as u64);
    }
}
