//! Fenced commands, which apply only while a broker's registration serves, and perhaps leads a shard.

use super::{Reply, bump, priority};
use crate::kv::Rejection;
use bytes::Bytes;
use placement_model::State;
use placement_model::entity::{BrokerId, BrokerKey, Leader, Liveness, ShardId};
use prost::encoding::message;
use protocol::placement::internal::v1::{Fence, ShardFence, command::Command};

/// The data format of a fence on a shard, or on a command that is not about keys.
const FORMAT: u8 = 4;

/// Numbers of the fields of `Command`.
const FENCE: u32 = 100;
const PUT: u32 = 1;
const DELETE_RANGE: u32 = 2;
const TXN: u32 = 3;
const COMPACT: u32 = 4;
const LEASE_GRANT: u32 = 6;
pub(super) const LEASE_REVOKE: u32 = 7;
const PLACEMENT: u32 = 30;
const REGISTRY: u32 = 31;

/// What a command changes, as far as a fence is concerned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    /// A put, delete or transaction, which every release can fence.
    Keys,
    /// A lease with its keys, the history, the registry, or offsets that are stored without a membership.
    OtherData,
    /// A new lease, which takes nothing from a successor.
    NewLease,
    /// The rest of placement, users or members.
    Administration,
}

impl Subject {
    /// Classifies an encoded command.
    pub fn of(command: &[u8]) -> Subject {
        let kind = priority::kind(command).filter(|_| !bump::moves_revisions(command));
        let stores_offsets = || {
            priority::first_field(command)
                .is_some_and(|(_, body)| crate::placement::stores_offsets(body))
        };
        match kind.map(|(field, _)| field) {
            Some(PUT | DELETE_RANGE | TXN) => Subject::Keys,
            Some(COMPACT | LEASE_REVOKE | REGISTRY) => Subject::OtherData,
            Some(PLACEMENT) if stores_offsets() => Subject::OtherData,
            Some(LEASE_GRANT) => Subject::NewLease,
            _ => Subject::Administration,
        }
    }
}

/// Makes an encoded command about keys or other data conditional on `fence`.
pub fn attach(command: &[u8], fence: &Fence) -> Bytes {
    let mut fenced = Vec::with_capacity(command.len() + message::encoded_len(FENCE, fence));
    fenced.extend_from_slice(command);
    message::encode(FENCE, fence, &mut fenced);
    if fence.shard.is_some() || Subject::of(command) != Subject::Keys {
        fenced[0] = fenced[0].max(FORMAT);
    }
    fenced.into()
}

/// Checks a fence against the placement state.
///
/// # Errors
/// [`Rejection::Deposed`] for a fence on a shard, and else [`Rejection::Fenced`].
pub fn check(state: &State, fence: &Fence) -> Result<(), Rejection> {
    let writer = Leader {
        node: BrokerId(fence.node),
        epoch: fence.epoch,
    };
    let serves_in = state
        .cluster_named(&fence.kind, &fence.cluster)
        .filter(|cluster| {
            let broker = state.broker(BrokerKey {
                cluster: cluster.id,
                node: writer.node,
            });
            broker.is_some_and(|broker| {
                broker.epoch == writer.epoch && broker.liveness == Liveness::Serving
            })
        });
    let Some(ShardFence {
        group,
        number,
        leader_epoch,
    }) = &fence.shard
    else {
        return serves_in.map(drop).ok_or(Rejection::Fenced);
    };
    let shard = serves_in
        .and_then(|cluster| state.group_named(cluster.id, group))
        .and_then(|group| {
            state.shard(ShardId {
                group: group.id,
                number: *number,
            })
        });
    let holder = shard.and_then(placement_model::entity::Shard::holder);
    (holder == Some((writer, *leader_epoch)))
        .then_some(())
        .ok_or(Rejection::Deposed)
}

/// A member that has forwarded a write of keys expects a reply of its kind.
pub(super) fn reply(command: &Command, refusal: Rejection) -> Reply {
    match command {
        Command::Put(_) => Reply::Put(Err(refusal)),
        Command::DeleteRange(_) => Reply::DeleteRange(Err(refusal)),
        Command::Txn(_) => Reply::Txn(Err(refusal)),
        _ => Reply::Fenced(refusal),
    }
}
