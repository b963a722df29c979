//! Authorization of commands, and the commands that change users and roles.

use super::{Machine, encode};
use crate::auth::{AccessRequest, Author, Need, Rejection, needs};
use bytes::{BufMut, Bytes, BytesMut};
use consensus::ApplyContext;
use prost::Message;
use protocol::placement::internal::v1::auth_change::Change;
use protocol::placement::internal::v1::cluster_auth_change::Change as ClusterChange;
use protocol::placement::internal::v1::{AuthChange, Command, command};
use storage::ApplyBatch;

impl Machine {
    pub(super) fn apply_cluster_change(
        &mut self,
        change: ClusterChange,
        batch: &mut ApplyBatch<'_>,
    ) -> Result<(), Rejection> {
        self.auth.change_cluster(change, batch)?;
        self.auth.publish(&self.published.auth);
        Ok(())
    }

    /// Authorizes a command against the state before it.
    pub(super) fn authorize(
        &self,
        author: Option<&Author>,
        command: &command::Command,
        batch: &ApplyBatch<'_>,
    ) -> Result<Result<(), Rejection>, storage::Error> {
        let mut wanted = Vec::new();
        needs(AccessRequest::Command(command, author), &mut wanted);
        let keys_of = |lease| self.leases.attached(lease, batch);
        let permitted = self.auth.permit(author, &wanted, &keys_of)?;
        let may_end_leases = wanted.iter().all(|need| match need {
            Need::WriteLease(lease) => self.may_end_lease(*lease, author),
            _ => true,
        });
        let lease_check = may_end_leases
            .then_some(())
            .ok_or(Rejection::PermissionDenied);
        Ok(permitted.and(lease_check))
    }

    pub(super) fn apply_auth_change(
        &mut self,
        change: &AuthChange,
        context: ApplyContext,
        batch: &mut ApplyBatch<'_>,
    ) -> Result<(), Rejection> {
        if let Some(Change::Login(login)) = &change.change {
            let author = login.author.clone().unwrap_or_default();
            let tokens = self.published.auth.tokens();
            let time_ms = match login.time_ms {
                0 => context.time_ms,
                // Log time may be far from the wall clock, by which tokens expire.
                time_ms => time_ms,
            };
            let login_at = (context.index, time_ms);
            tokens.add(author, &login.token_hash, login_at);
            return Ok(());
        }
        self.auth.change(change, batch)?;
        self.auth.publish(&self.published.auth);
        Ok(())
    }
}

/// Encodes a change of users and roles for the log.
pub fn encode_auth(change: Change) -> Bytes {
    encode(command::Command::Auth(AuthChange {
        change: Some(change),
    }))
}

/// Adds the issuing user to an encoded command.
pub fn signed(command: &Bytes, author: Author) -> Bytes {
    // Protobuf fields may come in any order, so the author is appended.
    let signature = Command {
        author: Some(author),
        ..Command::default()
    };
    let mut out = BytesMut::with_capacity(command.len() + signature.encoded_len());
    out.put_slice(command);
    signature.encode_raw(&mut out);
    out.freeze()
}
