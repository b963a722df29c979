//! The two log records that move revisions forward: the membership change of a forced recovery, and the command of an
//! import. Each begins with a byte that older versions reject, so that they stop instead of diverging.

use super::{COMMAND_V1, Machine, Reply, decode, encode_compact};
use crate::backup::{Bump, raise_epochs};
use crate::versioned;
use crate::{auth, kv, members};
use bytes::Bytes;
use consensus::MachineError;
use protocol::etcdserverpb::{CompactionRequest, CompactionResponse, ResponseHeader};
use protocol::placement::internal::v1::command;
use storage::ApplyBatch;

/// The name under which a member reports that it can apply [`encode_skip`].
pub const SKIP_FEATURE: &str = "skip-revisions";

/// First byte of a skip command. The rest is a compaction that names the target revision, and needs the same permission.
pub(super) const SKIP_V1: u8 = 0x80;
/// First byte of a membership context with a bump. No protobuf message begins with it.
const BUMPED_CONTEXT: u8 = 0;

/// Encodes a command that moves the key revision forward to `revision`. Every member must report [`SKIP_FEATURE`].
pub fn encode_skip(revision: i64) -> Bytes {
    let request = CompactionRequest {
        revision,
        physical: false,
    };
    with_first_byte(SKIP_V1, &encode_compact(request))
}

fn with_first_byte(first: u8, command: &[u8]) -> Bytes {
    [&[first], &command[1..]].concat().into()
}

/// The context of the membership change that `--force-new-cluster` writes.
pub fn forced_context(bump: Bump) -> Vec<u8> {
    let context = members::forced_context();
    if bump.revisions == Some(0) && !bump.mark_compacted {
        return context;
    }
    // The default is resolved here: the record must mean the same to a version with another default.
    let revisions = bump.revisions.unwrap_or(Bump::DEFAULT);
    let record = (revisions, bump.mark_compacted, context);
    versioned::encode_in(&record, vec![BUMPED_CONTEXT])
}

impl Machine {
    /// Applies a skip command. It is idempotent: a revision that was reached already changes nothing.
    pub(super) fn skip(
        &mut self,
        encoded: &[u8],
        batch: &mut ApplyBatch<'_>,
    ) -> Result<Reply, MachineError> {
        let (signs, command) = decode(with_first_byte(COMMAND_V1, encoded))?;
        let command::Command::Compact(request) = &command else {
            return Err(MachineError::Command("a skip has no revision".to_owned()));
        };
        if self.auth.is_enabled()
            && let Err(refusal) = self.permit(signs.author.as_ref(), &command, batch)?
        {
            return Ok(Reply::Auth(Err(refusal)));
        }
        if request.revision > kv::REVISION_MAX {
            return Ok(Reply::Compact(Err(kv::Refusal::FutureRevision)));
        }
        self.kv.skip_to(request.revision, batch);
        let header = Some(ResponseHeader {
            revision: self.kv.revision(),
            ..ResponseHeader::default()
        });
        Ok(Reply::Compact(Ok(CompactionResponse { header })))
    }

    /// Applies the bump in the context of the membership change at `index`, if it has one. Returns the rest of the
    /// context.
    pub(super) fn bump(
        &mut self,
        context: &Bytes,
        index: u64,
        batch: &mut ApplyBatch<'_>,
    ) -> Result<Bytes, MachineError> {
        let Some((&BUMPED_CONTEXT, record)) = context.split_first() else {
            return Ok(context.clone());
        };
        let (revisions, mark_compacted, rest): (u64, bool, Vec<u8>) = versioned::decode(record)
            .map_err(|error| MachineError::Command(format!("of a forced recovery: {error}")))?;
        let bump = Bump {
            revisions: Some(revisions),
            mark_compacted,
        };
        bump.apply(bump.implied_attempt(), batch)?;
        if revisions > 0 {
            raise_epochs(batch, index, bump.implied_attempt())?;
        }
        // Watchers read the changes gathered earlier in this batch from the store instead.
        self.kv = kv::Store::open(batch)?;
        self.auth = auth::Store::open(batch)?;
        self.auth.publish(&self.published.auth);
        self.placement.restore(batch)?;
        self.coordination.restore(batch)?;
        Ok(rest.into())
    }
}
