//! Finds out which members run now. A member that has just stopped still counts as recently heard.

use super::Core;
use raft::eraftpb::{Message, MessageType};
use std::collections::BTreeSet;

/// Heartbeats with a unique context. A follower echoes it, so a delayed message cannot pass for an answer.
#[derive(Debug, Default)]
pub(super) struct RollCall {
    context: Vec<u8>,
    pub(super) answered: BTreeSet<u64>,
}

impl Core {
    /// Forgets earlier answers, and asks all members.
    pub(crate) fn start_roll_call(&mut self) {
        self.roll_call = RollCall {
            context: self.reads.next_context().1,
            answered: BTreeSet::new(),
        };
        self.repeat_roll_call();
    }

    /// Asks again, in case a message was lost.
    pub(crate) fn repeat_roll_call(&mut self) {
        let earlier = self.raw.raft.msgs.len();
        self.raw.ping();
        for heartbeat in &mut self.raw.raft.msgs[earlier..] {
            heartbeat.context.clone_from(&self.roll_call.context);
        }
        self.settle();
    }

    pub(super) fn record_roll_call_answer(&mut self, message: &Message) {
        if message.msg_type == MessageType::MsgHeartbeatResponse as i32
            && message.context == self.roll_call.context
            && self.raw.raft.prs().get(message.from).is_some()
        {
            self.roll_call.answered.insert(message.from);
        }
    }
}
