//! Which rows of the store are the same on all members at the same log index. Each member sweeps compacted history and
//! splits count buckets at its own pace, so those rows are not.

use super::key::{Position, split_history_key};
use super::meta::Meta;
use super::{COUNT, HISTORY, META, REVISION};
use storage::{Family, Read, Result};

/// Selects those rows in one state.
#[derive(Debug)]
pub struct ReplicatedRows(Meta);

impl ReplicatedRows {
    /// Reads how far this state is compacted.
    ///
    /// # Errors
    /// When the counters cannot be read.
    pub fn of<R: Read>(reader: &R) -> Result<ReplicatedRows> {
        Meta::load(reader).map(ReplicatedRows)
    }

    /// The counters that all members share; their row also holds the progress of the sweep.
    pub fn counters(&self) -> Vec<u8> {
        let Meta {
            revision,
            compacted,
            keys,
            ..
        } = self.0;
        [
            revision.to_le_bytes(),
            compacted.to_le_bytes(),
            keys.to_le_bytes(),
        ]
        .concat()
    }

    /// Whether all members hold this row. True for the column families of other state machines.
    ///
    /// # Errors
    /// When the key is corrupt.
    pub fn includes(&self, family: Family, key: &[u8]) -> Result<bool> {
        Ok(match family {
            COUNT | META => false,
            HISTORY => split_history_key(key, &mut Vec::new())? > self.0.compacted,
            REVISION => Position::decode(key)?.main > self.0.compacted,
            _ => true,
        })
    }
}
