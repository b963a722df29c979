//! The commands and rows of data formats 1 and 2 that have no counterpart in the model. They are read for ever, and
//! written whenever they can express a value, so that older members can apply it. This module is frozen.

use super::macros::{enums, structs};
use super::{Decoded, Encodable, Reader, Writer, decode, encode};
use crate::versioned::V1;
use placement_model::entity::*;
use placement_model::unlogged::load::Report;
use placement_model::{Command, GroupChange, NewGroup, Origin, Registration, Session};

/// A released command that is another one with more fields.
#[derive(Clone)]
enum Twin {
    ReviseGroup(Revision),
    RegisterIdentified(Box<IdentityClaim>, Registration),
    RecoverGroup(GroupId, NewGroup),
    CreateGroupWithOptions(NewGroup, GroupOptions),
    SetRules(GroupId, Rules),
    FinishHandoversOf(Session, u64, Vec<ShardId>),
}

#[derive(Clone)]
struct Revision {
    group: GroupId,
    expected: Policy,
    policy: Option<Policy>,
    shards: Option<u32>,
    expected_shards: Option<u32>,
}

/// The row with the mode and rules of a group. It exists only if they differ from the defaults.
pub(in crate::placement) enum OptionsRow {
    Of(GroupId, GroupOptions),
}

/// A load report, whose only size was the disk.
struct DiskReport {
    capacity: Resources,
    disk_used: u64,
    shards: Vec<(ShardId, Resources)>,
    is_partial: bool,
    others_used: Resources,
}

const TWIN_INDEXES: [u8; 6] = [35, 38, 42, 43, 44, 49];

enums! {
    Twin {
        35 ReviseGroup(revision),
        38 RegisterIdentified(claim, registration),
        42 RecoverGroup(id, group),
        43 CreateGroupWithOptions(group, options),
        44 SetRules(group, rules),
        49 FinishHandoversOf(from, revision, shards),
    }
    OptionsRow { 12 Of(group, options) }
}

structs! {
    Revision { group, expected, policy, shards; expected_shards };
    DiskReport { capacity, disk_used, shards, is_partial } since 3 { 1: others_used };
}

impl Twin {
    /// The twin that comes closest to a command. It may lack some of its fields.
    fn closest(command: Command) -> Option<Twin> {
        Some(match command {
            Command::RegisterBroker(mut registration) => {
                Twin::RegisterIdentified(registration.identity.take()?, registration)
            }
            Command::CreateGroup(mut group) => {
                let options = std::mem::take(&mut group.options);
                match std::mem::take(&mut group.origin) {
                    Origin::Recovered(id) => Twin::RecoverGroup(id, group),
                    _ => Twin::CreateGroupWithOptions(group, options),
                }
            }
            Command::UpdateGroup(change) => match change.rules {
                Some(rules) => Twin::SetRules(change.group, rules),
                None => Twin::ReviseGroup(Revision {
                    group: change.group,
                    expected: change.expected?,
                    policy: change.policy,
                    shards: change.shards,
                    expected_shards: change.expected_shards,
                }),
            },
            Command::FinishHandovers {
                from,
                revision,
                only,
            } => Twin::FinishHandoversOf(from, revision, only?),
            _ => return None,
        })
    }

    fn into_command(self) -> Command {
        match self {
            Twin::ReviseGroup(revision) => Command::UpdateGroup(GroupChange {
                group: revision.group,
                expected: Some(revision.expected),
                policy: revision.policy,
                shards: revision.shards,
                expected_shards: revision.expected_shards,
                ..GroupChange::default()
            }),
            Twin::RegisterIdentified(claim, registration) => {
                Command::RegisterBroker(Registration {
                    identity: Some(claim),
                    ..registration
                })
            }
            Twin::RecoverGroup(id, group) => Command::CreateGroup(NewGroup {
                origin: Origin::Recovered(id),
                ..group
            }),
            Twin::CreateGroupWithOptions(group, options) => {
                Command::CreateGroup(NewGroup { options, ..group })
            }
            Twin::SetRules(group, rules) => {
                Command::UpdateGroup(GroupChange::of_rules(group, rules))
            }
            Twin::FinishHandoversOf(from, revision, shards) => Command::FinishHandovers {
                from,
                revision,
                only: Some(shards),
            },
        }
    }
}

pub(in crate::placement) fn encode_command(command: &Command) -> Vec<u8> {
    let encoded = encode(command);
    if encoded[0] == V1 {
        return encoded;
    }
    Twin::closest(command.clone())
        .filter(|twin| twin.clone().into_command() == *command)
        .map(|twin| encode(&twin))
        .filter(|released| released[0] == V1)
        .unwrap_or(encoded)
}

pub(in crate::placement) fn decode_command(bytes: &[u8]) -> Decoded<Command> {
    match bytes {
        [V1, index, ..] if TWIN_INDEXES.contains(index) => decode(bytes).map(Twin::into_command),
        _ => decode(bytes),
    }
}

impl Encodable for Report {
    fn write(&self, output: &mut Writer) {
        let report = DiskReport {
            capacity: self.capacity,
            disk_used: self.used.disk,
            shards: self.shards.clone(),
            is_partial: self.is_partial,
            others_used: Resources {
                disk: 0,
                ..self.used
            },
        };
        report.write(output);
    }

    fn read(input: &mut Reader<'_>) -> Decoded<Report> {
        let report = DiskReport::read(input)?;
        Ok(Report {
            capacity: report.capacity,
            used: Resources {
                disk: report.disk_used,
                ..report.others_used
            },
            shards: report.shards,
            is_partial: report.is_partial,
        })
    }
}
