//! The two commands that move revisions forward: the bump of a forced recovery, and the skip of an import. Each begins
//! with a version byte that older versions reject, so that they stop instead of diverging.

use super::{COMMAND_V1, Machine, Reply, decode, encode_compact, with_first_byte};
use crate::bump::{Bump, Jump, raise_epochs};
use crate::versioned;
use crate::{auth, kv};
use bytes::Bytes;
use consensus::MachineError;
use protocol::etcdserverpb::{CompactionRequest, CompactionResponse, ResponseHeader};
use protocol::placement::internal::v1::command;
use storage::ApplyBatch;

/// First byte of a skip command. The rest is a compaction with the target revision, and needs its permission.
const SKIP_V1: u8 = 0x80;
/// First byte of a bump command, which no client can send.
const BUMP_V1: u8 = 0x81;

/// Encodes a command that moves the key revision forward to `revision`. Every member must support it.
pub fn encode_skip(revision: i64) -> Bytes {
    let request = CompactionRequest {
        revision,
        physical: false,
    };
    with_first_byte(SKIP_V1, &encode_compact(request))
}

/// Encodes the bump of `--force-new-cluster`; `None` if it changes nothing.
pub fn encode_bump(bump: Bump) -> Option<Vec<u8>> {
    // The default is resolved here: the command must mean the same to a version with another default.
    let record = (bump.revisions.unwrap_or(Bump::DEFAULT), bump.mark_compacted);
    (record != (0, false)).then(|| versioned::encode_in(&record, vec![BUMP_V1]))
}

/// Whether an encoded command is one of these two.
pub(super) fn moves_revisions(encoded: &[u8]) -> bool {
    matches!(encoded, [SKIP_V1 | BUMP_V1, ..])
}

impl Machine {
    /// Applies one of these two commands, from the log entry at `index`.
    pub(super) fn move_revisions(
        &mut self,
        encoded: &[u8],
        index: u64,
        batch: &mut ApplyBatch<'_>,
    ) -> Result<Reply, MachineError> {
        match encoded {
            [BUMP_V1, record @ ..] => self.bump(record, index, batch),
            _ => self.skip(encoded, batch),
        }
    }

    /// Applies a skip command. It is idempotent: a revision that was reached already changes nothing.
    fn skip(&mut self, encoded: &[u8], batch: &mut ApplyBatch<'_>) -> Result<Reply, MachineError> {
        let (signs, command) = decode(with_first_byte(COMMAND_V1, encoded))?;
        let command::Command::Compact(request) = &command else {
            return Err(MachineError::Command("a skip has no revision".to_owned()));
        };
        if self.auth.is_enabled()
            && let Err(refusal) = self.authorize(signs.author.as_ref(), &command, batch)?
        {
            return Ok(Reply::Denied(refusal));
        }
        if request.revision > kv::REVISION_MAX {
            return Ok(Reply::Compact(Err(kv::Rejection::FutureRevision)));
        }
        self.kv.skip_to(request.revision, batch);
        let header = Some(ResponseHeader {
            revision: self.kv.revision(),
            ..ResponseHeader::default()
        });
        Ok(Reply::Compact(Ok(CompactionResponse { header })))
    }

    fn bump(
        &mut self,
        record: &[u8],
        index: u64,
        batch: &mut ApplyBatch<'_>,
    ) -> Result<Reply, MachineError> {
        let (revisions, mark_compacted): (u64, bool) = versioned::decode(record)
            .map_err(|error| MachineError::Command(format!("of a forced recovery: {error}")))?;
        let bump = Bump {
            revisions: Some(revisions),
            mark_compacted,
        };
        let jump = Jump::fixed(bump.implied_attempt());
        bump.apply(jump, batch)?;
        if revisions > 0 {
            raise_epochs(batch, index, jump)?;
        }
        // Watchers read the changes gathered earlier in this batch from the store instead.
        self.kv = kv::Store::open(batch)?;
        self.auth = auth::Store::open(batch)?;
        self.auth.publish(&self.published.auth);
        self.placement.restore(batch)?;
        self.registry.restore(batch)?;
        Ok(Reply::Decided(true))
    }
}
