//! Identifies the rows that are identical on all members at a given log index. Compacted history and count buckets are
//! not, because each member sweeps and splits them at its own pace.

use super::key::{Position, split_history_key};
use super::meta::Meta;
use super::record::{Change, Record};
use super::{COUNT, CURRENT, HISTORY, LARGE, META, REVISION, index};
use storage::{Family, Read, Result};

/// Selects the replicated rows of one state.
#[derive(Debug)]
pub struct ReplicatedRows(Meta);

impl ReplicatedRows {
    /// Reads the state's compacted revision.
    ///
    /// # Errors
    /// When the counters cannot be read.
    pub fn of<R: Read>(reader: &R) -> Result<ReplicatedRows> {
        Meta::load(reader).map(ReplicatedRows)
    }

    /// The counters that all members share. Their row also holds sweep progress, which differs.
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
    /// When the key is corrupt, or `reader` fails.
    pub fn includes<R: Read>(&self, reader: &R, family: Family, key: &[u8]) -> Result<bool> {
        Ok(match family {
            COUNT => false,
            META => index::is_row(key),
            HISTORY => split_history_key(key, &mut Vec::new())? > self.0.compacted,
            REVISION => Position::decode(key)?.main > self.0.compacted,
            LARGE => {
                let position = Position::decode(key)?;
                position.main > self.0.compacted || is_latest(reader, position)?
            }
            _ => true,
        })
    }
}

/// Whether the change at `position` wrote the latest version of a live key.
fn is_latest<R: Read>(reader: &R, position: Position) -> Result<bool> {
    let Some(change) = reader.get(REVISION, &position.encode())? else {
        return Ok(false);
    };
    Ok(match reader.get(CURRENT, Change::decode(&change)?.key)? {
        Some(latest) => Record::decode(CURRENT, &latest)?.position() == position,
        None => false,
    })
}
