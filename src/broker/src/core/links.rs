//! Builds the messages for other brokers from the replicas that are queued on a link, and hands the parts of a received
//! message to their replicas.

use std::collections::BTreeSet;

use placement_client::cluster::IsrMember;

use super::Core;
use super::key::key;
use super::message::{
    Departure, Envelope, GapSupport, LEVEL, MESSAGE_BYTES, Message, PATCH_BYTES, RetentionSetting,
    Sender, entry_bytes,
};
use super::node::disks::Room;
use super::node::lease::Lease;
use super::node::outbox::{Lane, Link};
use super::node::settings::Setting;
use super::requests::leading;
use crate::ShardId;

impl Core {
    /// The links that may have a message.
    pub fn ready_links(&self) -> impl Iterator<Item = Link> {
        self.ready_on(Lane::Main)
    }

    pub(crate) fn ready_on(&self, lane: Lane) -> impl Iterator<Item = Link> {
        self.context.outboxes.ready(lane)
    }

    /// Says whether a link has its second connection.
    pub(crate) fn set_bulk_lane(&mut self, link: Link, is_open: bool) {
        self.context.outboxes.set_bulk_lane(link, is_open);
    }

    /// The next message of a link. Take it only when it can be sent: until then, a slow peer costs no memory.
    pub fn take_message(&mut self, link: Link) -> Option<Message> {
        self.take_message_on(link, Lane::Main)
    }

    pub(crate) fn take_message_on(&mut self, link: Link, lane: Lane) -> Option<Message> {
        let context = &mut self.context;
        let (Link::ToLeader(node) | Link::ToFollower(node)) = link;
        let mut envelope = Envelope {
            to: IsrMember {
                node,
                epoch: context.peer(node).epoch,
            },
            wall_ms: context.clocks.wall_ms,
            level: LEVEL,
            keeps_batches: context.storage.keeps_batches(),
            gap_support: context.gap_support().into(),
            has_lease: context.leases.own == Lease::Held,
            always_confirms: context.leases.options.always_confirms,
            is_deaf: context.silences.is_deaf_to(node),
            is_disk_full: context.disks.own.is_full,
            share_bytes: context.disks.own.share_bytes,
            ..Envelope::default()
        };
        let mut bytes = 0;
        while bytes < PATCH_BYTES
            && lane == Lane::Main
            && let Some(patch) = context.outboxes.pop_supplied(link)
        {
            bytes += entry_bytes(&patch.records) + entry_bytes(&patch.cleaned_records);
            envelope.patches.push(patch);
        }
        while bytes < PATCH_BYTES
            && lane == Lane::Main
            && let Some((key, task)) = context.outboxes.pop_patch(link)
        {
            let Some(replica) = self.replicas.get_mut(&key) else {
                continue;
            };
            for patch in replica.build_patches(link, task, context) {
                bytes += entry_bytes(&patch.records) + entry_bytes(&patch.cleaned_records);
                envelope.patches.push(patch);
            }
        }
        while bytes < MESSAGE_BYTES
            && let Some((key, fetched)) = context.outboxes.pop(link, lane)
        {
            let Some(replica) = self.replicas.get_mut(&key) else {
                continue;
            };
            if link == Link::ToLeader(node) && replica.followed() != Some(node) {
                envelope.departures.push(replica.departure(context));
            } else if let Link::ToLeader(_) = link {
                let following = replica.following(context);
                envelope
                    .positions
                    .extend(following.and_then(|mut following| following.next_position(node)));
            } else if let Some(mut leading) = replica.leading(context)
                && let Some(mut update) = leading.next_update(envelope.to, lane, fetched)
            {
                update.retention = self
                    .settings
                    .override_of(Setting::Retention, update.shard.group);
                update.compaction_setting = self
                    .settings
                    .override_of(Setting::Compaction, update.shard.group);
                update.least_lag = self
                    .settings
                    .override_of(Setting::LeastLag, update.shard.group);
                bytes += entry_bytes(&update.records);
                bytes += update
                    .producers
                    .as_ref()
                    .map_or(0, |table| table.len() as u64);
                envelope.updates.push(update);
            }
        }
        let parts = envelope.positions.len() + envelope.updates.len() + envelope.patches.len();
        (parts + envelope.departures.len() > 0).then_some(Message(envelope))
    }

    /// Handles a message from the registration `from`. It ignores one from a release before 0.8.0.
    pub fn receive(&mut self, from: IsrMember, message: Message) {
        if message.check_level(from.node).is_err() {
            return self.note_outdated(from);
        }
        self.context.outdated_peers.remove(&from.node);
        let gap_support = message.0.gap_support();
        let Envelope {
            to,
            positions,
            updates,
            patches,
            wall_ms,
            level: _,
            keeps_batches,
            departures,
            has_lease,
            always_confirms,
            is_deaf,
            gap_support: _,
            is_disk_full,
            share_bytes,
        } = message.0;
        if to != self.context.me {
            return;
        }
        let compacts = gap_support == GapSupport::Compacts;
        let known = [
            self.settings.keeps_batches.insert(from.node, keeps_batches),
            self.settings.compacts.insert(from.node, compacts),
        ];
        self.settings_version += u64::from(known != [Some(keeps_batches), Some(compacts)]);
        self.context.crashes.record_message(from, always_confirms);
        if let Some(pause_ms) = self.context.silences.record_message(from, is_deaf) {
            self.context.record_stall(from.node, pause_ms);
        }
        let room = Room {
            is_full: is_disk_full,
            share_bytes,
        };
        self.context.disks.record_message(from.node, room);
        if !positions.is_empty() {
            self.context.contacts.record_message(from.node, wall_ms);
        }
        if has_lease {
            self.context.leases.record_leased_peer(self.context.now_ms);
        }
        self.adopt_states(from, &departures);
        for departure in departures {
            if let Some(mut leading) =
                leading(&mut self.replicas, &mut self.context, departure.shard)
            {
                leading.receive_departure(from, &departure);
                if has_lease
                    && leading
                        .leader
                        .successor()
                        .is_some_and(|node| node != to.node)
                {
                    leading.context.leases.record_successor();
                }
            }
        }
        for patch in patches {
            if let Some(replica) = self.replicas.get_mut(&key(patch.shard)) {
                replica.receive_patch(from.node, patch, &mut self.context);
            }
        }
        let sender = Sender {
            member: from,
            keeps_batches,
            gap_support,
        };
        for position in positions {
            if let Some(replica) = self.replicas.get_mut(&key(position.shard)) {
                replica.receive_position(sender, position, &mut self.context);
            }
        }
        for mut update in updates {
            self.adopt_setting(Setting::Retention, update.shard, update.retention.take());
            self.adopt_setting(
                Setting::Compaction,
                update.shard,
                update.compaction_setting.take(),
            );
            self.adopt_setting(Setting::LeastLag, update.shard, update.least_lag.take());
            if let Some(replica) = self.replicas.get_mut(&key(update.shard)) {
                replica.receive_update(from, update, &mut self.context);
            }
        }
        self.admit_waiting();
        self.schedule_copies();
    }

    /// Has the status name a registration that is too old to run beside this one.
    pub(crate) fn note_outdated(&mut self, peer: IsrMember) {
        self.context.outdated_peers.insert(peer.node, peer.epoch);
    }

    /// Follows `leader` in the shards whose election this broker has missed.
    fn adopt_states(&mut self, leader: IsrMember, departures: &[Departure]) {
        let mut has_adopted = false;
        for departure in departures {
            if let Some(state) = &departure.state
                && let Some(replica) = self.replicas.get_mut(&key(departure.shard))
            {
                has_adopted |= replica.adopt(leader, state, &mut self.context);
            }
        }
        if has_adopted {
            self.context.has_new_upstreams = true;
            self.find_peers(None);
        }
    }

    /// The brokers to which this one needs a connection: its leaders, and the followers that it
    /// [calls](super::leader::Leading::call_missing_followers).
    pub(crate) fn upstreams(&self) -> BTreeSet<u32> {
        &self.followed | &self.context.called_followers
    }

    /// Whether [`Core::upstreams`] has changed without a layout, since the last call.
    pub(crate) fn take_upstream_change(&mut self) -> bool {
        std::mem::take(&mut self.context.has_new_upstreams)
    }

    /// Takes over the value that a shard's leader applies in place of the center's, for all replicas of the group.
    fn adopt_setting(
        &mut self,
        setting: Setting,
        shard: ShardId,
        value: Option<Box<RetentionSetting>>,
    ) {
        let group = shard.group;
        if let Some(value) = value
            && self.replicas.contains_key(&key(shard))
            && self.settings.adopt_override(setting, group, *value)
        {
            self.settings_version += 1;
            self.configure_group(group);
        }
    }

    /// Says that messages to or from a leader may have been lost, which spares the wait for a retry.
    pub fn reconnected(&mut self, leader: u32) {
        for replica in self.replicas.values_mut() {
            if replica.followed() == Some(leader)
                && let Some(mut following) = replica.following(&mut self.context)
            {
                following.begin_handshake();
            }
        }
    }
}
