//! Bounds the bytes of large entries in flight to a follower. raft-rs counts only messages, and sends one more for each
//! heartbeat response. On a slow link the transport's queue would overflow, the leader would start over, and the link
//! would carry little but duplicates.

use super::open::MESSAGES_IN_FLIGHT_MAX;
use super::{Core, Role};
use raft::ProgressState;
use raft::eraftpb::{Message, MessageType};

/// The bytes of large entries in flight to one follower: half of the transport's default queue.
const WINDOW_BYTES: usize = 16 << 20;
/// Two messages keep a link busy, however large they are.
const WINDOW_MESSAGES_MIN: usize = 2;

/// The narrow window of a follower that has yet to store a large entry.
#[derive(Clone, Copy, Debug)]
pub(super) struct Window {
    messages: usize,
    /// The index of the last large entry.
    until: u64,
    /// The follower's matched index at `since_ticks`.
    matched: u64,
    /// When the follower last advanced, or was last sent a message beyond its window.
    since_ticks: u64,
}

impl Core {
    /// Narrows the followers' windows for an entry of `bytes` that is about to be appended.
    pub(super) fn narrow_windows(&mut self, bytes: usize) {
        if bytes <= self.config.bounds.message_bytes_max {
            return;
        }
        let messages = (WINDOW_BYTES / bytes).clamp(WINDOW_MESSAGES_MIN, MESSAGES_IN_FLIGHT_MAX);
        let until = self.raw.raft.raft_log.last_index() + 1;
        for peer in self.progress() {
            let window = self.windows.entry(peer.node_id).or_insert(Window {
                messages,
                until,
                matched: peer.matched,
                since_ticks: self.ticks,
            });
            window.messages = window.messages.min(messages);
            window.until = until;
            self.raw
                .raft
                .adjust_max_inflight_msgs(peer.node_id, window.messages);
        }
    }

    /// Records the followers' progress, and widens the windows of those that have all large entries.
    pub(super) fn tick_windows(&mut self) {
        let is_leader = self.role() == Role::Leader;
        let raft = &mut self.raw.raft;
        self.windows.retain(|node_id, window| {
            let matched = raft.prs().get(*node_id).map(|progress| progress.matched);
            let Some(matched) = matched.filter(|matched| is_leader && *matched < window.until)
            else {
                raft.adjust_max_inflight_msgs(*node_id, MESSAGES_IN_FLIGHT_MAX);
                return false;
            };
            if matched > window.matched {
                (window.matched, window.since_ticks) = (matched, self.ticks);
            }
            true
        });
    }

    /// Steps a message. A heartbeat response opens a narrow window that is full only after an election timeout without
    /// progress, when messages have probably been lost.
    pub(super) fn step_within_window(&mut self, message: Message) -> raft::Result<()> {
        let from = message.from;
        let is_response = message.msg_type == MessageType::MsgHeartbeatResponse as i32
            && message.term == self.raw.raft.term;
        let window = self.windows.get_mut(&from).filter(|_| is_response);
        let progress = self.raw.raft.mut_prs().get_mut(from);
        let Some((window, progress)) = window
            .zip(progress)
            .filter(|(_, progress)| progress.is_paused())
        else {
            return self.raw.step(message);
        };
        if self.ticks >= window.since_ticks + self.config.election_ticks as u64 {
            window.since_ticks = self.ticks;
            return self.raw.step(message);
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
}
