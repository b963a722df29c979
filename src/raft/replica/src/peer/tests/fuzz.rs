//! Feeds forged and corrupted messages from a member through the batch decoder and the inbox into a group. Nothing may
//! panic, and term, log, commit index, membership and state must not change.
//!
//! Forgeries stay within the victim's term. Raft trusts an authenticated member that claims to lead a later term; only
//! signatures could prevent that.
//!
//! `PEER_FUZZ_MESSAGES` sets the number of messages and `PEER_FUZZ_SEED` the seed.

use super::super::batch::{self, Item};
use super::{TIMEOUT, until};
use bytes::Bytes;
use consensus::simulation::{HARD_STATE, kind_name, summarize};
use consensus::{
    ApplyContext, Config, Group, Handle, Links, MachineError, MemberChange, Membership, Message,
    PeerHandle, Peers, StateMachine, Status, Tuning, peer_channel,
};
use forge::forge;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use storage::{
    Applied, ApplyBatch, Family, LogStore, MemoryDisk, Order, Read as _, Record, Snapshot,
    StateStore, Stores,
};
use test_random::Random;
use tokio::time::{Instant, timeout};

mod forge;

const FAMILY: Family = Family("fuzz");
/// The key of the last command's timestamp.
const STAMP: &[u8] = b"stamp";
/// Longer than these tests take.
const HOUR_MS: u64 = 3_600_000;
/// The node under attack, the leader it may know, and the member that lies.
const VICTIM: u64 = 1;
const LEADER: u64 = 2;
const LIAR: u64 = 3;
/// Default number of messages per victim.
const MESSAGES: u64 = 250_000;
/// Maximum messages per batch.
const BATCH_MAX: u64 = 200;
/// More batches than the inbox holds: once this many empty ones are accepted, all earlier ones were processed.
const INBOX_FILL: usize = 600;
/// Maximum genuine messages kept as templates for forgeries.
const SEEN_MAX: usize = 10_000;

/// Stores each command and its timestamp.
struct Recorder;

impl StateMachine for Recorder {
    type Reply = ();

    fn apply(
        &mut self,
        context: ApplyContext,
        command: Bytes,
        batch: &mut ApplyBatch<'_>,
    ) -> Result<(), MachineError> {
        batch.put(FAMILY, &command, &command);
        batch.put(FAMILY, STAMP, &context.time_ms.to_le_bytes());
        Ok(())
    }

    fn membership(
        &mut self,
        _context: ApplyContext,
        _membership: &Membership,
        _batch: &mut ApplyBatch<'_>,
    ) -> Result<(), MachineError> {
        Ok(())
    }

    fn committed(&mut self, _applied: Applied) {}

    fn restored(&mut self, _state: &StateStore) -> Result<(), MachineError> {
        Ok(())
    }

    fn housekeep(&mut self, _batch: &mut ApplyBatch<'_>) -> Result<bool, MachineError> {
        Ok(false)
    }
}

/// Carries messages in this process, and keeps those that involve the victim.
#[derive(Clone, Default)]
struct Wires(Arc<Mutex<Wired>>);

#[derive(Default)]
struct Wired {
    ends: BTreeMap<u64, PeerHandle>,
    seen: Vec<Message>,
}

impl Wires {
    /// Messages to or from the victim since the last call.
    fn seen(&self) -> Vec<Message> {
        std::mem::take(&mut self.0.lock().seen)
    }
}

impl Peers for Wires {
    fn send(&mut self, messages: Vec<Message>) {
        let wired = &mut *self.0.lock();
        for message in messages {
            let is_near = message.to() == VICTIM || message.from() == VICTIM;
            if is_near && wired.seen.len() < SEEN_MAX {
                wired.seen.push(message.clone());
            }
            if let Some(end) = wired.ends.get(&message.to()) {
                // A full inbox loses it, as a network would.
                end.try_deliver(vec![message]);
            }
        }
    }

    fn send_snapshot(&mut self, _message: Message, _snapshot: Snapshot) -> bool {
        false
    }
}

struct Node {
    handle: Handle<()>,
    inbox: PeerHandle,
    group: Group,
    stores: (LogStore, StateStore),
}

/// A node whose clock stands still unless `ticks`: it never campaigns by itself.
fn start(id: u64, founders: &[u64], disk: &MemoryDisk, wires: &Wires, ticks: bool) -> Node {
    let hours = Duration::from_secs(36_000);
    let (heartbeat, election) = if ticks {
        (Duration::from_millis(10), Duration::from_millis(100))
    } else {
        (hours, hours * 10)
    };
    let config = Config {
        node_id: id,
        founding_voters: founders.to_vec(),
        joining: !founders.contains(&id),
        new_instance: u128::from(id),
        cluster_id: 77,
        heartbeat,
        election,
        seed: 1,
        proposals_count_max: 1000,
        proposals_bytes_max: 1 << 20,
        command_bytes_max: 1 << 16,
        log_retention_entries: 10_000,
        log_retention_bytes: 64 << 20,
        tuning: Tuning::default(),
    };
    let (directory, stores): (_, Stores) = disk.open(&[FAMILY]).expect("a memory disk");
    let persisted = (stores.log.clone(), stores.state.clone());
    let (inbox, peer_inbox) = peer_channel();
    wires.0.lock().ends.insert(id, inbox.clone());
    let links = Links {
        peers: Box::new(wires.clone()),
        inbox: peer_inbox,
    };
    let (handle, group) =
        Group::start(config, directory, stores, Recorder, links).expect("it starts");
    Node {
        handle,
        inbox,
        group,
        stores: persisted,
    }
}

/// The persistent state that must not change.
#[derive(Debug, PartialEq)]
struct Persisted {
    records: Vec<Record>,
    term_and_vote: Vec<u8>,
    /// With the hash over everything that was applied.
    applied: Applied,
    state: Vec<(Bytes, Bytes)>,
}

fn persisted((log, state): &(LogStore, StateStore)) -> Persisted {
    let range = log.first_index()..log.last_index() + 1;
    let hard_state = log.value(HARD_STATE).expect("a memory log");
    let view = state.view();
    let mut cursor = view
        .scan(FAMILY, b"", None, Order::Forward)
        .expect("a memory state");
    let mut pairs = Vec::new();
    while let Some((key, value)) = cursor.entry() {
        pairs.push((Bytes::copy_from_slice(key), Bytes::copy_from_slice(value)));
        cursor.advance().expect("a memory state");
    }
    Persisted {
        records: log.read(range, usize::MAX).expect("a memory log"),
        term_and_vote: term_and_vote(&hard_state.expect("it took part in an election")).to_vec(),
        applied: state.applied(),
        state: pairs,
    }
}

/// The part of an encoded hard state before the commit index, which is written lazily.
fn term_and_vote(hard_state: &[u8]) -> &[u8] {
    let mut at = 0;
    while hard_state.get(at).is_some_and(|tag| tag >> 3 < 3) {
        let number = hard_state[at + 1..]
            .iter()
            .take_while(|byte| **byte >= 0x80);
        at += 2 + number.count();
    }
    &hard_state[..at]
}

impl Node {
    async fn write(&self, count: u32) {
        for number in 0..count {
            let command = Bytes::from(format!("command {number}").into_bytes());
            let written = in_time("a write", self.handle.propose(command)).await;
            written.expect("it leads");
        }
    }

    /// The group's clock as of the last command.
    fn stamp(&self) -> u64 {
        let stamp = self.stores.1.view().get(FAMILY, STAMP);
        let stamp = stamp.expect("a memory state").expect("a command");
        u64::from_le_bytes(stamp.as_ref().try_into().expect("eight bytes"))
    }

    fn applied_index(&self) -> u64 {
        self.stores.1.applied().index
    }

    async fn stop(self) {
        let stopped = self.group.shutdown(TIMEOUT).await;
        stopped.expect("nothing failed");
    }
}

/// The encoded message type at the start of a heartbeat.
const HEARTBEAT: [u8; 2] = [8, 8];

/// Counts of forgeries by how far they got.
#[derive(Debug, Default)]
struct Stats {
    made: u64,
    undecodable: u64,
    /// From another sender id; the transport closes such a connection.
    foreign: u64,
    /// From a later term; skipped.
    later: u64,
    /// Delivered to the group, by message type.
    stepped: BTreeMap<String, u64>,
}

impl Stats {
    /// Whether a forgery is handed to the group.
    fn takes(&mut self, forged: &[u8], term: u64) -> bool {
        self.made += 1;
        let message = match Message::decode(forged) {
            Err(_) => {
                self.undecodable += 1;
                return false;
            }
            Ok(message) => message,
        };
        if message.from() != LIAR {
            self.foreign += 1;
            let batch = batch::decode_messages(&batch::single(forged.to_vec()), LIAR);
            assert!(batch.is_err(), "{message:?} is not the liar's");
            return false;
        }
        if summarize(&message).term > term {
            self.later += 1;
            return false;
        }
        *self.stepped.entry(kind_name(&message)).or_default() += 1;
        true
    }

    fn stepped(&self) -> u64 {
        self.stepped.values().sum()
    }
}

fn messages() -> u64 {
    let messages = std::env::var("PEER_FUZZ_MESSAGES").ok();
    messages.map_or(MESSAGES, |count| count.parse().expect("a number"))
}

/// Sends forged messages as the transport would hand them over.
async fn attack(victim: &Node, seen: &[Message], mut rng: Random) -> Stats {
    let (term, last_index) = (victim.handle.status().term, victim.stores.0.last_index());
    let seen: Vec<Vec<u8>> = seen
        .iter()
        .map(|message| message.encode().to_vec())
        .collect();
    let mut stats = Stats::default();
    while stats.made < messages() {
        let mut items: Vec<Item> = Vec::new();
        for _ in 0..=rng.below(BATCH_MAX) {
            let forged = forge(&seen, term, last_index, &mut rng);
            if stats.takes(&forged, term) {
                items.extend(batch::single(forged));
            }
        }
        let batch = batch::decode_messages(&items, LIAR).expect("each was decoded before");
        let delivered = timeout(TIMEOUT, victim.inbox.deliver(batch)).await;
        delivered.expect("in time").expect("the group lives");
    }
    for _ in 0..INBOX_FILL {
        let taken = timeout(TIMEOUT, victim.inbox.deliver(Vec::new())).await;
        taken.expect("in time").expect("the group lives");
    }
    stats
}

fn rng() -> Random {
    let seed = std::env::var("PEER_FUZZ_SEED").ok();
    let seed = seed.map_or(1, |seed| seed.parse().expect("a number"));
    println!("PEER_FUZZ_SEED={seed}");
    Random::new(seed)
}

/// Attacks a victim and checks that its status and persistent state are unchanged.
async fn survives(victim: &Node, seen: &[Message]) {
    let (before, status) = (persisted(&victim.stores), victim.handle.status());
    let begin = Instant::now();
    let stats = attack(victim, seen, rng()).await;
    let refused = &victim.handle.counters().messages_refused;
    println!(
        "{stats:?}, {} stepped in {:?}, {} of them refused by the core",
        stats.stepped(),
        begin.elapsed(),
        refused.load(Ordering::Relaxed),
    );
    assert!(
        stats.stepped() > stats.made / 3,
        "few forgeries are good enough to be looked at: {stats:?}"
    );
    let after = victim.handle.status();
    let volatile = |status: &Status| (status.term, status.leader, status.role);
    assert_eq!(volatile(&after), volatile(&status));
    let members = |status: &Status| (status.voters.clone(), status.learners.clone());
    assert_eq!(members(&after), members(&status));
    assert_eq!(after.committed_index, status.committed_index);
    assert_eq!(persisted(&victim.stores), before);
}

async fn in_time<T>(what: &str, future: impl Future<Output = T>) -> T {
    timeout(TIMEOUT, future).await.expect(what)
}

#[tokio::test(flavor = "multi_thread")]
async fn forged_messages_change_nothing_on_a_leader() {
    let (disk, wires) = (MemoryDisk::new(), Wires::default());
    let victim = start(VICTIM, &[VICTIM], &disk, &wires, true);
    in_time("it leads", victim.handle.leader_known()).await;
    let learner = vec![MemberChange::AddLearner(LIAR)];
    let added = victim.handle.change_members(learner, Bytes::new());
    in_time("a change", added).await.expect("it leads");
    let learning = start(LIAR, &[VICTIM], &MemoryDisk::new(), &wires, true);
    victim.write(50).await;
    let index = victim.applied_index();
    until("the learner follows", || learning.applied_index() >= index).await;
    learning.stop().await;
    victim.stop().await;
    let seen = wires.seen();
    let victim = start(VICTIM, &[VICTIM], &disk, &Wires::default(), false);
    in_time("it leads", victim.handle.leader_known()).await;
    // What it writes as a new leader is durable.
    let barrier = in_time("a read", victim.handle.read_barrier()).await;
    barrier.expect("it leads");
    survives(&victim, &seen).await;
    let stamp = victim.stamp();
    victim.write(10).await;
    assert!((stamp..stamp + HOUR_MS).contains(&victim.stamp()));
    let barrier = in_time("a read", victim.handle.read_barrier()).await;
    barrier.expect("it still leads");
    victim.stop().await;
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn forged_messages_change_nothing_on_a_follower() {
        let founders = [VICTIM, LEADER, LIAR];
        let (disk, leaders_disk) = (MemoryDisk::new(), MemoryDisk::new());
        let wires = Wires::default();
        let victim = start(VICTIM, &founders, &disk, &wires, false);
        let leader = start(LEADER, &founders, &leaders_disk, &wires, true);
        let led = in_time("a leader", victim.handle.leader_known()).await;
        assert_eq!(led, LEADER, "nobody else campaigns");
        leader.write(50).await;
        let index = leader.applied_index();
        until("the victim follows", || victim.applied_index() >= index).await;
        // Stop the victim first, so that leadership is not transferred to it.
        victim.stop().await;
        leader.stop().await;
        let seen = wires.seen();
        let wires = Wires::default();
        let victim = start(VICTIM, &founders, &disk, &wires, false);
        // Replay the last heartbeat, so that the victim knows the leader.
        let is_heartbeat = |message: &&Message| {
            (message.from(), message.to()) == (LEADER, VICTIM)
                && message.encode().starts_with(&HEARTBEAT)
        };
        let heartbeat = seen.iter().rfind(is_heartbeat);
        let heartbeat = heartbeat.expect("a leader sends heartbeats").clone();
        let delivered = victim.inbox.deliver(vec![heartbeat.clone()]).await;
        delivered.expect("it lives");
        let led = in_time("a leader", victim.handle.leader_known()).await;
        assert_eq!(led, LEADER);
        survives(&victim, &seen).await;
        // It still answers its leader.
        drop(wires.seen());
        let delivered = victim.inbox.deliver(vec![heartbeat]).await;
        delivered.expect("it lives");
        until("an answer", || {
            wires.seen().iter().any(|response| response.to() == LEADER)
        })
        .await;
        let index = victim.applied_index();
        victim.stop().await;
        // After a restart from its disk it follows the next leader.
        let victim = start(VICTIM, &founders, &disk, &wires, false);
        let leader = start(LEADER, &founders, &leaders_disk, &wires, true);
        in_time("a leader", leader.handle.leader_known()).await;
        leader.write(10).await;
        let wanted = leader.applied_index();
        assert!(wanted > index);
        until("the victim follows", || victim.applied_index() >= wanted).await;
        assert_eq!(victim.stores.1.applied(), leader.stores.1.applied());
        victim.stop().await;
        leader.stop().await;
    }
}
