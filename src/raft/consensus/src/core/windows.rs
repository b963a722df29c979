//! Bounds the bytes in flight to a follower, entries of earlier leaders included. raft-rs counts only messages, and
//! sends one more for each heartbeat response. A leader would read hundreds of large entries at once, the transport's
//! queue would overflow, and a slow link would carry little but duplicates.

use super::open::MESSAGES_IN_FLIGHT_MAX;
use super::{Core, Role};
use crate::log::SendBudget;
use raft::ProgressState;
use raft::eraftpb::{Message, MessageType};
use std::collections::{BTreeMap, VecDeque};

/// The transport's queue for one member, unless it names another size.
const QUEUE_BYTES: usize = 32 << 20;

/// The bytes at which a window is full. With a last entry of a megabyte, that is half of the default queue, and just
/// what a follower takes before it has applied anything. A longer queue therefore widens no window.
fn window_bytes(queue_bytes: usize) -> usize {
    let queue_bytes = queue_bytes.min(QUEUE_BYTES);
    (queue_bytes / 2 - queue_bytes / 32).max(1)
}

/// What each follower has been sent, and has not acknowledged.
#[derive(Debug)]
pub(super) struct Windows {
    bytes_max: usize,
    by_member: BTreeMap<u64, Window>,
    /// The bytes of the proposals whose messages raft-rs still holds. They count against every window.
    pub(super) proposed_bytes: usize,
}

#[derive(Debug, Default)]
struct Window {
    /// The last index and the bytes of each message.
    messages: VecDeque<(u64, usize)>,
    bytes: usize,
    /// When the window began to fill, or last moved, or last let a further message pass.
    since_ticks: u64,
}

impl Default for Windows {
    fn default() -> Self {
        Windows {
            bytes_max: window_bytes(QUEUE_BYTES),
            by_member: BTreeMap::new(),
            proposed_bytes: 0,
        }
    }
}

impl Core {
    /// Fits the bytes in flight to each follower to the transport's queue for it, beyond which messages are dropped.
    pub fn set_peer_queue_bytes(&mut self, bytes: usize) {
        self.windows.bytes_max = window_bytes(bytes);
    }

    /// Counts a proposal, so that the next ones of its batch are not sent beyond a window.
    pub(super) fn record_proposed(&mut self, bytes: usize) {
        self.windows.proposed_bytes += bytes;
        if self.windows.proposed_bytes > self.config.bounds.message_bytes_max {
            for peer in self.progress() {
                self.gate(peer.node_id);
            }
        }
    }

    /// Counts a message that leaves, and stops further ones if it fills its window.
    pub(super) fn record_sent(&mut self, message: &Message) {
        if message.msg_type != MessageType::MsgAppend as i32 {
            return;
        }
        let window = self.windows.by_member.entry(message.to).or_default();
        // raft-rs goes back only when it has given up the later messages.
        let is_given_up = |(last, _): &mut (u64, usize)| *last > message.index;
        while let Some((_, bytes)) = window.messages.pop_back_if(is_given_up) {
            window.bytes -= bytes;
        }
        if window.messages.is_empty() {
            window.since_ticks = self.ticks;
        }
        if let Some(last) = message.entries.last() {
            let bytes = message.entries.iter().map(|entry| entry.data.len()).sum();
            window.messages.push_back((last.index, bytes));
            window.bytes += bytes;
        }
        self.gate(message.to);
    }

    /// Has raft-rs send to a member only while its window has room, and returns that room.
    fn gate(&mut self, member: u64) -> usize {
        let window = self.windows.by_member.get(&member);
        let used = window.map_or(0, |window| window.bytes) + self.windows.proposed_bytes;
        let room = self.windows.bytes_max.saturating_sub(used);
        // A limit of 1 holds until all messages are acknowledged. With 0, raft-rs could never resend.
        let messages = if room == 0 { 1 } else { MESSAGES_IN_FLIGHT_MAX };
        self.raw.raft.adjust_max_inflight_msgs(member, messages);
        room
    }

    /// Forgets the windows of an ended leadership, and of removed members.
    pub(super) fn tick_windows(&mut self) {
        let is_leader = self.role() == Role::Leader;
        let raft = &mut self.raw.raft;
        self.windows.by_member.retain(|member, _| {
            if !is_leader {
                raft.adjust_max_inflight_msgs(*member, MESSAGES_IN_FLIGHT_MAX);
            }
            is_leader && raft.prs().get(*member).is_some()
        });
    }

    /// Steps a message, and bounds what raft-rs sends in response.
    pub(super) fn step_within_window(&mut self, message: Message) -> raft::Result<()> {
        let is_for_leader = message.term == self.raw.raft.term && self.role() == Role::Leader;
        match MessageType::from_i32(message.msg_type).filter(|_| is_for_leader) {
            Some(MessageType::MsgAppendResponse) if !message.reject => {
                self.step_acknowledgement(message)
            }
            Some(MessageType::MsgHeartbeatResponse) => self.step_heartbeat_response(message),
            _ => self.raw.step(message),
        }
    }

    /// After an acknowledgement, raft-rs reads entries for its sender until the log refuses.
    fn step_acknowledgement(&mut self, message: Message) -> raft::Result<()> {
        let (from, stored) = (message.from, message.index);
        if let Some(window) = self.windows.by_member.get_mut(&from) {
            while let Some((_, bytes)) = window.messages.pop_front_if(|(last, _)| *last <= stored) {
                window.bytes -= bytes;
                window.since_ticks = self.ticks;
            }
        }
        let bytes = self.gate(from);
        let budget = self.raw.raft.prs().get(from).map(|progress| {
            let sent = match progress.state {
                ProgressState::Replicate => progress.next_idx - 1,
                ProgressState::Probe | ProgressState::Snapshot => progress.matched,
            };
            let next_index = sent.max(stored) + 1;
            SendBudget { next_index, bytes }
        });
        self.raw.store().set_send_budget(budget);
        let stepped = self.raw.step(message);
        self.raw.store().set_send_budget(None);
        stepped
    }

    /// A heartbeat response lets one more message pass a full window, or repeats a probe. A large one passes only after
    /// an election timeout without progress, when messages have probably been lost.
    fn step_heartbeat_response(&mut self, message: Message) -> raft::Result<()> {
        let from = message.from;
        let window = self.windows.by_member.get_mut(&from);
        let Some((window, progress)) = window.zip(self.raw.raft.mut_prs().get_mut(from)) else {
            return self.raw.step(message);
        };
        let is_held = match progress.state {
            ProgressState::Replicate => window.bytes >= self.windows.bytes_max,
            ProgressState::Probe => progress.paused,
            ProgressState::Snapshot => false,
        };
        if !is_held {
            return self.raw.step(message);
        }
        let is_small = window.bytes <= window.messages.len() * self.config.bounds.message_bytes_max;
        if is_small || self.ticks >= window.since_ticks + self.config.election_ticks as u64 {
            window.since_ticks = self.ticks;
            progress.ins.set_cap(MESSAGES_IN_FLIGHT_MAX);
            let stepped = self.raw.step(message);
            self.gate(from);
            return stepped;
        }
        // raft-rs sends nothing to a member that receives a snapshot, but still counts its response for reads.
        let (state, paused) = (
            std::mem::replace(&mut progress.state, ProgressState::Snapshot),
            progress.paused,
        );
        let stepped = self.raw.step(message);
        if let Some(progress) = self.raw.raft.mut_prs().get_mut(from) {
            (progress.state, progress.paused) = (state, paused);
        }
        stepped
    }

    /// The bytes that count against the windows of all followers.
    #[cfg(test)]
    pub(super) fn bytes_in_flight(&self) -> usize {
        let windows = self.windows.by_member.values();
        windows.map(|window| window.bytes).sum()
    }
}
