//! Keeps the center's revision ahead of etcd's, so that a client that moves over never sees a revision twice.

use std::num::NonZeroU8;

use protocol::etcdserverpb::{CompactionRequest, RangeRequest};
use protocol::metadata::SKIP_METADATA;
use tonic::Code;

use super::{Import, range, report};
use crate::Error;
use crate::session::Effect;

impl Import {
    /// Moves the center past both its own revision and `source`, before the first key is copied.
    pub(super) async fn bump_first(&self, source: i64) -> Result<(), Error> {
        let own = self.target_revision().await?;
        self.bump_from(own, own.max(source)).await
    }

    /// Moves the center ahead again if etcd, now at `source`, has caught up with it.
    pub(super) async fn stay_ahead(&self, source: i64) -> Result<(), Error> {
        let own = self.target_revision().await?;
        if own > source || self.bump.revisions == Some(0) {
            return Ok(());
        }
        self.bump_from(own, source).await
    }

    pub(super) async fn target_revision(&self) -> Result<i64, Error> {
        let request = RangeRequest {
            key: self.key_range.0.key.clone(),
            count_only: true,
            ..RangeRequest::default()
        };
        let header = range(&self.target, request).await?.header;
        Ok(header.unwrap_or_default().revision)
    }

    async fn bump_from(&self, own: i64, base: i64) -> Result<(), Error> {
        let mut revision = own;
        let revisions = self.bump.revisions(NonZeroU8::MIN);
        if revisions > 0 {
            revision = base.saturating_add_unsigned(revisions);
            self.skip_to(revision).await?;
            report(&format!("the center continues at revision {revision}"));
        }
        if !self.bump.mark_compacted {
            return Ok(());
        }
        match self.compact(revision, None).await {
            // Already compacted.
            Err(Error::Refused {
                code: Code::OutOfRange,
                ..
            }) => Ok(()),
            compacted => compacted,
        }
    }

    async fn skip_to(&self, revision: i64) -> Result<(), Error> {
        let reason = match self.compact(i64::MAX, Some(revision)).await {
            Err(Error::Refused {
                code: Code::PermissionDenied,
                ..
            }) => "that needs the role root".to_owned(),
            Err(Error::Refused {
                code: Code::FailedPrecondition,
                message,
                ..
            }) => message,
            skipped => return skipped,
        };
        Err(Error::ImportBump(reason))
    }

    async fn compact(&self, revision: i64, skip_to: Option<i64>) -> Result<(), Error> {
        let target = &self.target;
        let send = async || {
            let mut request = target.request(CompactionRequest {
                revision,
                physical: false,
            });
            if let Some(skip_to) = skip_to {
                request.metadata_mut().insert(SKIP_METADATA, skip_to.into());
            }
            target.etcd().compact(request).await
        };
        target.call(Effect::Write, send).await.map(drop)
    }
}
