//! Detects that this member lost entries it had acknowledged, for example after a disk rollback.
//!
//! A heartbeat's commit index never exceeds what its receiver acknowledged. The leader does not resend those entries,
//! and this member's vote could elect a leader that lacks them, so the member halts and must be replaced.

use super::Core;
use crate::status::Role;
use raft::eraftpb::{Message, MessageType};

/// Ticks for which the same leader must keep reporting the missing entries, so that one bad message cannot halt the
/// member. No election timeout is shorter.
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
    /// Once a loss is confirmed, the acknowledged index that lies beyond the end of the log. The core then rejects all
    /// messages and does not campaign, and the driver must prevent a restart.
    pub fn lost_entries(&self) -> Option<u64> {
        match self.loss {
            Loss::Confirmed { index } => Some(index),
            Loss::None | Loss::Suspected { .. } => None,
        }
    }

    /// Records a heartbeat that was rejected because of its commit index.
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
