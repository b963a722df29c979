//! All sub state machines on one log: decodes a command, hands it to its owner, wraps the reply. Knows
//! no key and no revision.

mod access;
mod bump;
mod clusters;
mod integrity;
mod leases;
mod priority;
mod reply;

pub use bump::{SKIP_FEATURE, encode_bump, encode_skip};
pub use priority::{is_trusted_unsigned, priority};
pub use reply::{NotUnderstood, decode_reply, encode_reply};

use crate::watch::{Recent, Tuning};
use crate::{auth, coordination, kv, lease, members, placement};
use bytes::{BufMut, Bytes, BytesMut};
use consensus::{ApplyContext, MachineError, Membership, StateMachine};
use prost::Message;
use protocol::etcdserverpb::*;
use protocol::placement::internal::v1::{
    Command, Fence, MemberAnnounce, MemberUpdate, MembershipContext, command,
};
use std::sync::Arc;
use storage::{Applied, ApplyBatch, Family, StateStore};

/// First byte of every command. A command of another version stops the node: guessing would let
/// replicas diverge.
const COMMAND_V1: u8 = 1;

/// The families of all sub state machines; the state store is opened with them.
pub const FAMILIES: &[Family] = &families();

const OWNED: [&[Family]; 6] = [
    kv::FAMILIES,
    lease::FAMILIES,
    members::FAMILIES,
    placement::FAMILIES,
    auth::FAMILIES,
    coordination::FAMILIES,
];

const FAMILIES_COUNT: usize = kv::FAMILIES.len()
    + lease::FAMILIES.len()
    + members::FAMILIES.len()
    + placement::FAMILIES.len()
    + auth::FAMILIES.len()
    + coordination::FAMILIES.len();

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

/// What readers outside the apply thread may know of the machine. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Published {
    /// Figures of the key-value store.
    pub kv: Arc<kv::Published>,
    /// The leases.
    pub leases: Arc<lease::Published>,
    /// The members of the center.
    pub members: Arc<members::Published>,
    /// Cluster control.
    pub placement: Arc<placement::Published>,
    /// Names, locks, services and what else processes coordinate by.
    pub coordination: Arc<coordination::Published>,
    /// Users and roles.
    pub auth: Arc<auth::Published>,
    /// Alarms and the results of corruption checks.
    pub integrity: Arc<crate::integrity::Published>,
    /// The newest changes of keys, for those who watch.
    pub recent: Arc<Recent>,
}

/// The replicated state machine of the placement center.
#[derive(Debug)]
pub struct Machine {
    kv: kv::Store,
    leases: lease::Store,
    members: members::Store,
    placement: placement::Store,
    coordination: coordination::Store,
    auth: auth::Store,
    integrity: crate::integrity::Store,
    published: Published,
}

impl Machine {
    /// Opens the machine on the committed state.
    ///
    /// # Errors
    /// When the state cannot be read or contradicts itself.
    pub fn open(state: &StateStore) -> Result<(Machine, Published), storage::Error> {
        Machine::open_tuned(state, &Tuning::default())
    }

    /// The same, with other bounds of the changes kept for watchers.
    ///
    /// # Errors
    /// As [`Machine::open`].
    pub fn open_tuned(
        state: &StateStore,
        tuning: &Tuning,
    ) -> Result<(Machine, Published), storage::Error> {
        let view = state.view();
        let kv = kv::Store::open(&view)?;
        let leases = lease::Store::open(&view)?;
        let members = members::Store::open(&view)?;
        let placement = placement::Store::open(&view)?;
        let coordination = coordination::Store::open(&view)?;
        let auth = auth::Store::open(&view)?;
        let integrity = crate::integrity::Store::open(state)?;
        let published = Published {
            kv: Arc::new(kv.published()),
            leases: Arc::new(leases.published()),
            members: Arc::new(members.published()),
            placement: placement.published(),
            coordination: coordination.published(),
            auth: Arc::new(auth.published()),
            integrity: integrity.published(),
            recent: Arc::new(Recent::new(tuning)),
        };
        let machine = Machine {
            kv,
            leases,
            members,
            placement,
            coordination,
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
        if bump::moves_revisions(&command) {
            return self.move_revisions(&command, context.index, batch);
        }
        let (signs, command) = decode(command)?;
        let Signs {
            author,
            fence,
            integrity,
        } = signs;
        if let Some(command) = integrity {
            self.integrity.apply(command, batch);
            return Ok(Reply::Auth(Ok(())));
        }
        if self.auth.is_enabled()
            && let Err(refusal) = self.permit(author.as_ref(), &command, batch)?
        {
            return Ok(Reply::Auth(Err(refusal)));
        }
        let is_fenced = fence.is_some_and(|fence| !self.placement.serves(&fence));
        if let Some(refused) = is_fenced.then(|| fenced(&command)).flatten() {
            return Ok(refused);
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
            command::Command::Announce(announce) => {
                let member = announce.member.unwrap_or_default();
                Reply::Announce(self.members.announce(&member, batch))
            }
            command::Command::UpdateMember(update) => {
                let members = &mut self.members;
                Reply::UpdateMember(members.update(update.id, &update.peer_address, batch))
            }
            command::Command::LeaseGrant(request) => {
                Reply::LeaseGrant(self.grant((request, author.as_ref()), context, batch))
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
            command::Command::Placement(command) => {
                Reply::Placed(self.place((&command, author.as_ref()), context, batch)?)
            }
            command::Command::Registry(command) => {
                Reply::Answered(self.coordinate((&command, author.as_ref()), context, batch)?)
            }
            command::Command::Auth(change) => {
                Reply::Auth(self.change_access(&change, context, batch))
            }
        })
    }

    fn membership(
        &mut self,
        context: ApplyContext,
        membership: &Membership,
        batch: &mut ApplyBatch<'_>,
    ) -> Result<(), MachineError> {
        let said = MembershipContext::decode(membership.context.clone())
            .map_err(|error| MachineError::Command(error.to_string()))?;
        let configuration = members::Configuration {
            voters: &membership.voters,
            outgoing: &membership.outgoing,
            learners: &membership.learners,
        };
        self.members
            .reconfigured(context.index, configuration, &said, batch);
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
        self.coordination.publish();
        self.integrity.publish();
        let newest = self.published.kv.revision();
        let changes = self.kv.take_changes();
        self.published.recent.committed(newest, changes);
    }

    fn replacing(&mut self) {
        self.published.auth.close();
    }

    fn restored(&mut self, state: &StateStore) -> Result<(), MachineError> {
        let view = state.view();
        // First of all, and before any watcher hears of the new state.
        self.auth = auth::Store::open(&view)?;
        self.auth.publish(&self.published.auth);
        self.kv = kv::Store::open(&view)?;
        self.leases = lease::Store::open(&view)?;
        self.members = members::Store::open(&view)?;
        self.placement.restore(&view)?;
        self.coordination.restore(&view)?;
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
}

/// Reply of one command, headers carrying the revision alone; a refusal is a reply.
#[derive(Clone, Debug)]
pub enum Reply {
    /// Of a put.
    Put(Result<PutResponse, kv::Refusal>),
    /// Of a delete.
    DeleteRange(Result<DeleteRangeResponse, kv::Refusal>),
    /// Of a transaction.
    Txn(Result<TxnResponse, kv::Refusal>),
    /// Of a compaction.
    Compact(Result<CompactionResponse, kv::Refusal>),
    /// Of a member that started.
    Announce(members::Announced),
    /// Of a new address of a member.
    UpdateMember(members::Updated),
    /// Of a grant.
    LeaseGrant(Result<LeaseGrantResponse, kv::Refusal>),
    /// Of a revocation.
    LeaseRevoke(Result<LeaseRevokeResponse, kv::Refusal>),
    /// Of what the leader decided about leases; whether it was of the term of its entry, and so had an effect.
    Decided(bool),
    /// Of a command of cluster control; its refusal is a reply, too.
    Placed(placement::Placed),
    /// Of a command of coordination; its refusal is a reply, too.
    Answered(coordination::Answered),
    /// Of a change of users, roles or alarms, or of any command that its author may not have done.
    Auth(Result<(), auth::Refusal>),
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

/// Encodes a compaction for the log.
pub fn encode_compact(request: CompactionRequest) -> Bytes {
    encode(command::Command::Compact(request))
}

/// Encodes a compaction that the leader decides by itself.
pub fn encode_forget(revision: i64) -> Bytes {
    encode(command::Command::Forget(CompactionRequest {
        revision,
        physical: false,
    }))
}

/// Encodes the announcement of a member for the log.
pub fn encode_announce(member: members::MemberRecord) -> Bytes {
    encode(command::Command::Announce(MemberAnnounce {
        member: Some(member),
    }))
}

/// Encodes a new address of a member for the log.
pub fn encode_update_member(update: MemberUpdate) -> Bytes {
    encode(command::Command::UpdateMember(update))
}

/// Encodes a command of cluster control for the log.
pub fn encode_placement(command: &scheduler::Command) -> Bytes {
    encode(command::Command::Placement(placement::encode_command(
        command,
    )))
}

pub use access::{encode_auth, signed};
pub use clusters::encode_registry;
pub use integrity::{encode_alarm, encode_hash_state};
pub use leases::{
    encode_lease_checkpoint, encode_lease_expire, encode_lease_grant, encode_lease_revoke,
};

fn encode(command: command::Command) -> Bytes {
    encode_whole(&Command {
        command: Some(command),
        ..Command::default()
    })
}

fn encode_whole(command: &Command) -> Bytes {
    let mut out = Vec::with_capacity(1 + command.encoded_len());
    out.put_u8(COMMAND_V1);
    command.encode_raw(&mut out);
    out.into()
}

/// Has an encoded put, delete or transaction take effect only while a broker serves under its registration.
pub fn fence(command: &Bytes, fence: Fence) -> Bytes {
    let fence = Command {
        fence: Some(fence),
        ..Command::default()
    };
    // Messages that follow one another are one message with the fields of both.
    let mut out = BytesMut::with_capacity(command.len() + fence.encoded_len());
    out.put_slice(command);
    fence.encode_raw(&mut out);
    out.freeze()
}

/// The reply to a write whose broker does not serve any more. Other commands know no fence.
fn fenced(command: &command::Command) -> Option<Reply> {
    match command {
        command::Command::Put(_) => Some(Reply::Put(Err(kv::Refusal::Fenced))),
        command::Command::DeleteRange(_) => Some(Reply::DeleteRange(Err(kv::Refusal::Fenced))),
        command::Command::Txn(_) => Some(Reply::Txn(Err(kv::Refusal::Fenced))),
        _ => None,
    }
}

/// What a command carries beside itself.
#[derive(Clone, Debug, PartialEq, Default)]
struct Signs {
    /// Who asked for it.
    author: Option<auth::Author>,
    /// Who must serve for it to take effect.
    fence: Option<Fence>,
    /// What to apply in its place.
    integrity: Option<command::Integrity>,
}

/// Decodes a command and its signs; keys and values share the memory of `bytes`.
fn decode(mut bytes: Bytes) -> Result<(Signs, command::Command), MachineError> {
    match bytes.first() {
        Some(&COMMAND_V1) => {}
        Some(version) => {
            return Err(MachineError::Command(format!(
                "version {version} is not known, this program writes {COMMAND_V1}"
            )));
        }
        None => return Err(MachineError::Command("it is empty".to_owned())),
    }
    let body = bytes.split_off(1);
    let Command {
        command,
        author,
        fence,
        integrity,
    } = Command::decode(body).map_err(|error| MachineError::Command(error.to_string()))?;
    let command =
        command.ok_or_else(|| MachineError::Command("its kind is not known".to_owned()))?;
    Ok((
        Signs {
            author,
            fence,
            integrity,
        },
        command,
    ))
}

#[cfg(test)]
mod tests;
