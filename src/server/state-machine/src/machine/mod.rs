//! The top-level state machine: decodes each log command and dispatches it to the sub state machine that owns it.

mod access;
mod bump;
mod clusters;
pub mod fence;
mod format;
mod leases;
mod priority;
mod quick;
mod released;
mod reply;

pub use bump::{encode_bump, encode_skip};
pub use format::{encode_raise_format, extends_keys, with_format};
pub use priority::{changes_client_data, is_trusted_unsigned, priority};
pub use reply::{NotUnderstood, decode_reply, encode_reply};

use crate::watch::{RevisionBuffer, Tuning};
use crate::{auth, kv, lease, members, placement, registry};
use bytes::{BufMut, Bytes};
use consensus::{ApplyContext, MachineError, Membership, StateMachine};
use prost::Message;
use protocol::etcdserverpb::*;
use protocol::placement::internal::v1::{
    Command, Fence, KeysExpire, MemberAnnounce, MemberUpdate, MembershipContext, command,
};
use std::sync::Arc;
use storage::{Applied, ApplyBatch, Family, StateStore};

/// First byte of a command that every release can apply. An unknown one stops the member, since guessing could make
/// replicas diverge.
const COMMAND_V1: u8 = storage::FORMAT_MIN;

/// The column families of all sub state machines, for opening the state store.
pub const FAMILIES: &[Family] = &families();

const OWNED: [&[Family]; 6] = [
    kv::FAMILIES,
    lease::FAMILIES,
    members::FAMILIES,
    placement::FAMILIES,
    auth::FAMILIES,
    registry::FAMILIES,
];

const FAMILIES_COUNT: usize = kv::FAMILIES.len()
    + lease::FAMILIES.len()
    + members::FAMILIES.len()
    + placement::FAMILIES.len()
    + auth::FAMILIES.len()
    + registry::FAMILIES.len();

const fn families() -> [Family; FAMILIES_COUNT] {
    let mut all = [members::MEMBERS; _];
    let (mut owner, mut at) = (0, 0);
    while owner < OWNED.len() {
        let mut own = 0;
        while own < OWNED[owner].len() {
            all[at] = OWNED[owner][own];
            (own, at) = (own + 1, at + 1);
        }
        owner += 1;
    }
    all
}

/// Read handles for use outside the apply thread. Cheap to clone.
#[derive(Clone, Debug)]
pub struct StateReaders {
    /// Key-value store statistics.
    pub kv: Arc<kv::KvReader>,
    pub leases: Arc<lease::LeaseReader>,
    /// The members of the center.
    pub members: Arc<members::MembersReader>,
    /// Placement state.
    pub placement: Arc<placement::PlacementReader>,
    /// Registry state: names, locks, services and so on.
    pub registry: Arc<registry::RegistryReader>,
    /// Users and roles.
    pub auth: Arc<auth::AuthReader>,
    /// Alarms and the results of corruption checks.
    pub integrity: Arc<crate::integrity::IntegrityReader>,
    /// Recent key changes, for watchers.
    pub recent: Arc<RevisionBuffer>,
}

/// The replicated state machine of the placement center.
#[derive(Debug)]
pub struct Machine {
    kv: kv::Store,
    leases: lease::Store,
    members: members::Store,
    placement: placement::Store,
    registry: registry::Store,
    auth: auth::Store,
    integrity: crate::integrity::Store,
    published: StateReaders,
}

impl Machine {
    /// Opens the machine on the committed state.
    ///
    /// # Errors
    /// When the state cannot be read or contradicts itself.
    pub fn open(state: &StateStore) -> Result<(Machine, StateReaders), storage::Error> {
        Machine::open_tuned(state, &Tuning::default())
    }

    /// Like [`Machine::open`], with custom limits for the changes retained for watchers.
    ///
    /// # Errors
    /// As [`Machine::open`].
    pub fn open_tuned(
        state: &StateStore,
        tuning: &Tuning,
    ) -> Result<(Machine, StateReaders), storage::Error> {
        let view = state.view();
        let kv = kv::Store::open(&view)?;
        let leases = lease::Store::open(&view)?;
        let members = members::Store::open(&view)?;
        let placement = placement::Store::open(&view)?;
        let registry = registry::Store::open(&view)?;
        let auth = auth::Store::open(&view)?;
        let integrity = crate::integrity::Store::open(state)?;
        let published = StateReaders {
            kv: Arc::new(kv.published()),
            leases: Arc::new(leases.published()),
            members: Arc::new(members.published()),
            placement: placement.published(),
            registry: registry.published(),
            auth: Arc::new(auth.published()),
            integrity: integrity.published(),
            recent: Arc::new(RevisionBuffer::new(tuning)),
        };
        let machine = Machine {
            kv,
            leases,
            members,
            placement,
            registry,
            auth,
            integrity,
            published: published.clone(),
        };
        Ok((machine, published))
    }
}

impl StateMachine for Machine {
    type Reply = Reply;

    fn apply(
        &mut self,
        context: ApplyContext,
        command: Bytes,
        batch: &mut ApplyBatch<'_>,
    ) -> Result<Reply, MachineError> {
        self.kv.keep_changes(self.published.recent.is_watched());
        self.kv.set_time(context.time_ms);
        if bump::moves_revisions(&command) {
            return self.move_revisions(&command, context.index, batch);
        }
        let format = Machine::data_format(&command);
        let extended = (format >= placement::TAGGED_FORMAT).then(|| command.slice(1..));
        let (header, command) = decode(command)?;
        let CommandHeader {
            author,
            fence,
            integrity,
        } = header;
        if let Some(command) = integrity {
            self.integrity.apply(command, batch);
            return Ok(Reply::Done);
        }
        if self.auth.is_enabled()
            && let Err(refusal) = self.authorize(author.as_ref(), &command, batch)?
        {
            return Ok(Reply::Denied(refusal));
        }
        if let Some(fence) = fence
            && let Err(refusal) = self
                .published
                .placement
                .read(|state| fence::check(state, &fence))
        {
            return Ok(fence::reply(&command, refusal));
        }
        let leases = &mut self.leases;
        Ok(match command {
            command::Command::Put(request) => Reply::Put(self.kv.put(&request, leases, batch)?),
            command::Command::DeleteRange(request) => {
                Reply::DeleteRange(self.kv.delete_range(&request, leases, batch)?)
            }
            command::Command::Txn(request) => Reply::Txn(self.kv.txn(&request, leases, batch)?),
            command::Command::Compact(request) | command::Command::Forget(request) => {
                Reply::Compact(self.kv.compact(&request, batch))
            }
            command::Command::KeysExpire(expire) => {
                self.kv.expire(&expire, leases, batch)?;
                Reply::Decided(true)
            }
            command::Command::Announce(announce) => {
                let member = announce.member.unwrap_or_default();
                Reply::Announce(self.members.announce(&member, batch))
            }
            command::Command::UpdateMember(update) => {
                let members = &mut self.members;
                Reply::UpdateMember(members.update(update.id, &update.peer_address, batch))
            }
            command::Command::LeaseGrant(request) => {
                Reply::LeaseGrant(self.grant(request, author.as_ref(), context, batch))
            }
            command::Command::LeaseRevoke(request) => {
                Reply::LeaseRevoke(self.revoke(request.id, context, batch)?)
            }
            command::Command::LeaseExpire(expire) => {
                Reply::Decided(self.expire(&expire, context, batch)?)
            }
            command::Command::LeaseCheckpoint(checkpoint) => {
                Reply::Decided(self.checkpoint(&checkpoint, context, batch))
            }
            command::Command::Placement(command) => Reply::PlacementReply(self.apply_placement(
                &command,
                author.as_ref(),
                context,
                batch,
            )?),
            command::Command::Registry(command) => Reply::RegistryReply(self.apply_registry(
                &command,
                format,
                author.as_ref(),
                context,
                batch,
            )?),
            command::Command::Auth(change) => match released::cluster_change(&change, extended) {
                Some(change) => self.apply_cluster_change(change, batch),
                None => self.apply_auth_change(&change, context, batch),
            }
            .map_or_else(Reply::Denied, |()| Reply::Done),
        })
    }

    fn data_format(command: &[u8]) -> u8 {
        format::declared(command).unwrap_or(storage::FORMAT_MIN)
    }

    fn is_quick(&self, command: &Bytes) -> bool {
        !self.kv.needs_housekeeping() && quick::is_quick(command)
    }

    fn membership(
        &mut self,
        context: ApplyContext,
        membership: &Membership,
        batch: &mut ApplyBatch<'_>,
    ) -> Result<(), MachineError> {
        let change = MembershipContext::decode(membership.context.clone())
            .map_err(|error| MachineError::Command(error.to_string()))?;
        let configuration = members::Configuration {
            voters: &membership.voters,
            outgoing: &membership.outgoing,
            learners: &membership.learners,
        };
        self.members
            .reconfigured(context.index, configuration, &change, batch);
        let was_removed = |id| self.members.was_removed(id);
        self.integrity.forget_members(was_removed, batch);
        Ok(())
    }

    fn ends_batch(&self) -> bool {
        self.integrity.is_hash_requested()
    }

    fn committed(&mut self, _applied: Applied) {
        self.kv.publish(&self.published.kv);
        self.leases.publish(&self.published.leases);
        self.members.publish(&self.published.members);
        self.placement.publish();
        self.registry.publish();
        self.integrity.publish();
        let newest = self.published.kv.revision();
        let changes = self.kv.take_changes();
        self.published.recent.committed(newest, changes);
        self.published
            .recent
            .compacted(self.published.kv.compacted_revision());
    }

    fn replacing(&mut self) {
        self.published.auth.close();
    }

    fn restored(&mut self, state: &StateStore) -> Result<(), MachineError> {
        let view = state.view();
        // Auth comes first, before any watcher sees the new state.
        self.auth = auth::Store::open(&view)?;
        self.auth.publish(&self.published.auth);
        self.kv = kv::Store::open(&view)?;
        self.leases = lease::Store::open(&view)?;
        self.members = members::Store::open(&view)?;
        self.placement.restore(&view)?;
        self.registry.restore(&view)?;
        self.integrity.reload()?;
        self.kv.publish(&self.published.kv);
        self.leases.publish_all(&self.published.leases);
        self.members.publish_all(&self.published.members);
        self.published.recent.replaced(self.published.kv.revision());
        Ok(())
    }

    fn housekeep(&mut self, batch: &mut ApplyBatch<'_>) -> Result<bool, MachineError> {
        Ok(self.kv.housekeep(batch)?)
    }

    fn is_housekeeping_behind(&self) -> bool {
        self.kv.is_sweep_behind()
    }
}

/// The reply to one command, including rejections. Response headers carry only the revision.
#[derive(Clone, Debug)]
pub enum Reply {
    /// Reply to a put.
    Put(Result<PutResponse, kv::Rejection>),
    /// Reply to a delete.
    DeleteRange(Result<DeleteRangeResponse, kv::Rejection>),
    /// Reply to a transaction.
    Txn(Result<TxnResponse, kv::Rejection>),
    /// Reply to a compaction.
    Compact(Result<CompactionResponse, kv::Rejection>),
    /// Reply to a member's startup announcement.
    Announce(members::Announced),
    /// Reply to a member address update.
    UpdateMember(members::Updated),
    /// Reply to a lease grant.
    LeaseGrant(Result<LeaseGrantResponse, kv::Rejection>),
    /// Reply to a lease revocation.
    LeaseRevoke(Result<LeaseRevokeResponse, kv::Rejection>),
    /// Whether the leader's expiry or checkpoint took effect. One of leases must be committed in the term in which it was
    /// decided.
    Decided(bool),
    /// Reply to a placement command.
    PlacementReply(placement::PlacementReply),
    /// Reply to a coordination command.
    RegistryReply(registry::RegistryReply),
    /// A command without a result, such as a change of users or alarms, was applied.
    Done,
    /// The command was not permitted, or its change of users and roles is invalid.
    Denied(auth::Rejection),
    /// The fence of a command has not held. A put, delete or transaction has that in its own reply.
    Fenced(kv::Rejection),
}

/// Encodes a put for the log.
pub fn encode_put(request: PutRequest) -> Bytes {
    encode(command::Command::Put(request))
}

/// Encodes a delete for the log.
pub fn encode_delete_range(request: DeleteRangeRequest) -> Bytes {
    encode(command::Command::DeleteRange(request))
}

/// Encodes a transaction for the log.
pub fn encode_txn(request: TxnRequest) -> Bytes {
    encode(command::Command::Txn(request))
}

/// Encodes the leader's command to act on passed deadlines.
pub fn encode_keys_expire(expire: KeysExpire) -> Bytes {
    encode(command::Command::KeysExpire(expire))
}

/// Encodes a compaction for the log.
pub fn encode_compact(request: CompactionRequest) -> Bytes {
    encode(command::Command::Compact(request))
}

/// Encodes an auto-compaction for the log.
pub fn encode_auto_compact(revision: i64) -> Bytes {
    encode(command::Command::Forget(CompactionRequest {
        revision,
        physical: false,
    }))
}

/// Encodes the announcement of a member for the log. It raises the data format to [`storage::FORMAT_BASE`]. That must
/// happen at one position of the log, because the format decides how a large value is stored.
pub fn encode_announce(member: members::MemberRecord) -> Bytes {
    let announcement = encode(command::Command::Announce(MemberAnnounce {
        member: Some(member),
    }));
    with_format(storage::FORMAT_BASE, &announcement)
}

/// Encodes a new address of a member for the log.
pub fn encode_update_member(update: MemberUpdate) -> Bytes {
    encode(command::Command::UpdateMember(update))
}

/// Encodes a placement command for the log.
pub fn encode_placement(command: &placement_model::Command) -> Bytes {
    encode(command::Command::Placement(placement::encode_command(
        command,
    )))
}

pub use access::{encode_auth, signed};
pub use clusters::encode_registry;
pub use leases::{
    encode_lease_checkpoint, encode_lease_expire, encode_lease_grant, encode_lease_revoke,
    revoked_lease,
};
pub use released::{encode_alarm, encode_cluster_change, encode_hash_state};

fn encode(command: command::Command) -> Bytes {
    encode_whole(&Command {
        command: Some(command),
        ..Command::default()
    })
}

fn encode_whole(command: &Command) -> Bytes {
    let mut out = Vec::with_capacity(1 + command.encoded_len());
    out.put_u8(command.command.as_ref().map_or(COMMAND_V1, format::of_kind));
    command.encode_raw(&mut out);
    out.into()
}

fn with_first_byte(first: u8, command: &[u8]) -> Bytes {
    [&[first], &command[1..]].concat().into()
}

/// The fields that accompany a command.
#[derive(Clone, Debug, PartialEq, Default)]
struct CommandHeader {
    /// The user who issued it.
    author: Option<auth::Author>,
    /// The broker registration that must be serving for it to take effect.
    fence: Option<Fence>,
    /// An integrity command to apply instead.
    integrity: Option<command::Integrity>,
}

/// Decodes a command and its header. Keys and values share the memory of `bytes`.
fn decode(mut bytes: Bytes) -> Result<(CommandHeader, command::Command), MachineError> {
    match bytes.first() {
        Some(_) if format::declared(&bytes).is_some() => {}
        Some(version) => {
            return Err(MachineError::Command(format!(
                "unknown version {version}; this binary reads formats {COMMAND_V1} to {}",
                storage::FORMAT_MAX
            )));
        }
        None => return Err(MachineError::Command("empty command".to_owned())),
    }
    let body = bytes.split_off(1);
    let Command {
        command,
        author,
        fence,
        integrity,
    } = Command::decode(body).map_err(|error| MachineError::Command(error.to_string()))?;
    let command =
        command.ok_or_else(|| MachineError::Command("unknown command kind".to_owned()))?;
    Ok((
        CommandHeader {
            author,
            fence,
            integrity,
        },
        command,
    ))
}

#[cfg(test)]
mod tests;
