//! Detects that this member has lost entries that it acknowledged, as after a disk that was rolled back.
//!
//! A heartbeat carries no commit index above what its receiver acknowledged. The leader never sends those entries
//! again, and the member's vote could elect a leader without them. So the member halts, and must be replaced.

use super::Core;
use crate::status::Role;
use raft::eraftpb::{Message, MessageType};

/// Ticks over which a leader must keep claiming the entries, so that one bad message halts nothing. No election
/// timeout is shorter.
const CONFIRMATION_TICKS: u64 = 2;

#[derive(Clone, Copy, Debug, Default)]
pub(super) enum Loss {
    #[default]
    None,
    Suspected {
        leader: u64,
        term: u64,
        since_ticks: u64,
    },
    Confirmed {
        index: u64,
    },
}

impl Core {
    /// The index up to which this member acknowledged entries, once it is known that its log ends before that. From
    /// then on the core takes no messages and does not campaign; its driver must keep it from starting again.
    pub fn lost_entries(&self) -> Option<u64> {
        match self.loss {
            Loss::Confirmed { index } => Some(index),
            Loss::None | Loss::Suspected { .. } => None,
        }
    }

    /// Notes a heartbeat that was refused for its commit index.
    pub(super) fn suspect_loss(&mut self, heartbeat: &Message) {
        let sender = (heartbeat.from, heartbeat.term);
        if self.role() == Role::Leader || self.raw.raft.prs().get(heartbeat.from).is_none() {
            return;
        }
        match self.loss {
            Loss::Suspected {
                leader,
                term,
                since_ticks,
            } if (leader, term) == sender => {
                if self.ticks >= since_ticks + CONFIRMATION_TICKS {
                    let index = heartbeat.commit;
                    self.loss = Loss::Confirmed { index };
                }
            }
            _ => {
                self.loss = Loss::Suspected {
                    leader: heartbeat.from,
                    term: heartbeat.term,
                    since_ticks: self.ticks,
                };
            }
        }
    }
}

pub(super) fn is_heartbeat(message: &Message) -> bool {
    message.msg_type == MessageType::MsgHeartbeat as i32
}
