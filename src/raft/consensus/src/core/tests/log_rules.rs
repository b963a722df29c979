//! Durability and ordering: when messages may be sent, reads of entries that are not durable yet, and startup checks.

use super::harness::*;
use crate::core::*;
use crate::log::codec::{self, CodecError};
use raft::eraftpb::{ConfState, Entry, HardState, MessageType};
use storage::{Applied, LogWrite};

fn appends_to(member: &Member, to: u64) -> Vec<usize> {
    let kind = MessageType::MsgAppend as i32;
    member
        .outgoing
        .iter()
        .filter(|m| m.0.msg_type == kind && m.to() == to)
        .map(|m| m.0.entries.len())
        .collect()
}

#[test]
fn consecutive_proposals_share_one_message() {
    let mut cluster = Cluster::led_by_one();
    let leader = cluster.member(1);
    for i in 0..100 {
        leader.propose(&i.to_string());
    }
    leader.take();
    assert_eq!(appends_to(leader, 2), [100]);
    assert_eq!(leader.unwritten.len(), 1);
    assert_eq!(leader.unwritten[0].records.len(), 100);
}

/// Node 3 misses `count` entries of `bytes` each and reconnects. Returns the sizes of the appends sent to it.
fn catch_up(count: usize, bytes: usize) -> Vec<usize> {
    let mut cluster = Cluster::led_by_one();
    cluster.isolate(3);
    let text = "x".repeat(bytes);
    for i in 0..count {
        cluster.member(1).propose(&text);
        if i % 10 == 0 {
            cluster.settle();
        }
    }
    cluster.settle();
    cluster.dropped_links.clear();
    cluster.trace.clear();
    cluster.member(1).core.tick();
    cluster.settle();
    assert_eq!(cluster.member(3).core.applied_index(), 1 + count as u64);
    let messages = cluster
        .trace
        .iter()
        .map(|bytes| Message::decode(bytes).expect("it was delivered"));
    let appends = messages.filter(|m| m.to() == 3 && !m.0.entries.is_empty());
    appends.map(|message| message.encode().len()).collect()
}

#[test]
fn lagging_follower_catches_up_in_few_messages() {
    let sizes = catch_up(1000, 10);
    assert!(sizes.len() <= 2, "{} messages", sizes.len());
}

#[test]
fn catch_up_messages_respect_size_limit() {
    let sizes = catch_up(100, 10 << 10);
    let limit = (128 << 10) + 1000;
    assert!(sizes.iter().all(|size| *size <= limit), "{sizes:?}");
    assert!(sizes.len() <= 12, "{} messages", sizes.len());
}

#[test]
fn acknowledgement_waits_for_write() {
    let mut cluster = Cluster::led_by_one();
    cluster.member(1).propose("x");
    cluster.member(1).take();
    cluster.deliver();
    let follower = cluster.member(2);
    assert_eq!(follower.unwritten.len(), 1);
    assert!(
        follower.outgoing.is_empty(),
        "acknowledged what a crash would lose"
    );
    follower.persist();
    assert_eq!(follower.outgoing.len(), 1);
}

#[test]
fn leader_replicates_before_its_own_write_is_durable() {
    let mut cluster = Cluster::led_by_one();
    let before = cluster.member(1).core.committed_index();
    // Two writes that the followers finish before the leader does.
    for text in ["a", "b"] {
        cluster.member(1).propose(text);
        cluster.member(1).take();
        for _ in 0..4 {
            cluster.deliver();
            cluster.member(2).persist();
            cluster.member(3).persist();
        }
    }
    assert_eq!(cluster.member(1).unwritten.len(), 2);
    assert_eq!(
        cluster.member(1).core.committed_index(),
        before + 2,
        "the followers alone form a quorum"
    );
    assert!(
        cluster.member(1).unapplied.is_empty(),
        "not applied before it is durable here"
    );
    cluster.settle();
    assert_eq!(cluster.member(1).core.applied_index(), before + 2);
}

/// Regression found by the simulator: the sole voter became leader, sent entries to a learner, crashed before its vote
/// was durable, and then voted for another leader in the same term.
#[test]
fn sole_voter_sends_nothing_before_its_vote_is_durable() {
    let mut cluster = Cluster::new(&[1]);
    cluster.elect(1);
    let learner = [MemberChange::AddLearner(2)];
    let leader = &mut cluster.member(1).core;
    leader
        .propose_members(&learner, &[])
        .expect("none is pending");
    cluster.settle();
    let alone = cluster.member(1);
    let term = alone.core.term();
    alone.restart();
    for _ in 0..4 * ELECTION_TICKS {
        alone.take();
        if alone.core.role() == Role::Leader {
            break;
        }
        alone.core.tick();
    }
    assert_eq!(alone.core.role(), Role::Leader);
    assert!(alone.core.term() > term);
    alone.propose("x");
    alone.core.tick();
    alone.take();
    assert!(!alone.unwritten.is_empty(), "the vote is not written yet");
    assert!(alone.outgoing.is_empty(), "sent {:?}", alone.outgoing);
    alone.persist();
    assert!(
        !appends_to(alone, 2).is_empty(),
        "sent what waited for the vote"
    );
}

#[test]
fn entries_are_readable_after_raft_advances() {
    let mut member = Member::new(1, &[1]);
    member.settle();
    let position = member.propose("x");
    member.take();
    assert!(
        member.core.raw.raft.raft_log.unstable_entries().is_empty(),
        "raft-rs was told"
    );
    let term = raft::Storage::term(member.core.raw.store(), position.index)
        .expect("the entry is readable");
    assert_eq!(term, position.term);
}

#[test]
#[should_panic(expected = "is not outstanding")]
fn out_of_order_durability_report_panics() {
    let mut cluster = Cluster::led_by_one();
    let leader = cluster.member(1);
    let mut numbers = Vec::new();
    for text in ["a", "b"] {
        leader.propose(text);
        leader.take();
        numbers.extend(leader.unwritten.back().and_then(|persist| persist.number));
    }
    leader.core.persisted(numbers[1]);
    leader.core.persisted(numbers[0]);
}

#[test]
#[should_panic(expected = "is not outstanding")]
fn durability_report_for_unknown_write_panics() {
    let mut member = Member::new(1, &[1]);
    member.core.persisted(1000);
}

#[test]
fn commit_index_is_written_lazily() {
    let mut member = Member::new(1, &[1]);
    member.settle();
    member.propose("x");
    member.take();
    member.persist();
    assert!(
        member.unwritten.is_empty(),
        "the commit index waits for the next write"
    );
    member.core.tick();
    member.take();
    assert_eq!(member.unwritten.len(), 1);
    assert!(!member.unwritten[0].must_sync);
    assert_eq!(member.unwritten[0].number, None);
}

/// A log of entries 1..=last of term 1 whose persisted commit index is `commit`.
fn written_log(last: u64, commit: u64) -> LogStore {
    let log = new_log();
    let entry = |index| Entry {
        index,
        term: 1,
        data: payload("x"),
        ..Entry::default()
    };
    let records = (1..=last)
        .map(|index| codec::encode_entry(&entry(index)))
        .collect();
    let hard_state = codec::encode_hard_state(&HardState {
        term: 1,
        vote: 1,
        commit,
    });
    let values = vec![
        (codec::HARD_STATE, hard_state),
        (codec::FOUNDERS, conf_state(&[1])),
    ];
    log.write(&LogWrite { records, values }, true)
        .expect("the memory log writes");
    log
}

fn open_at(log: &LogStore, index: u64, term: u64) -> Result<Core, OpenError> {
    let applied = Applied {
        index,
        term,
        chain_hash: 0,
    };
    Core::open(
        CoreConfig {
            applied,
            ..core_config(1)
        },
        log.clone(),
    )
}

#[test]
fn state_may_be_ahead_of_persisted_commit() {
    let log = written_log(5, 1);
    let mut core = open_at(&log, 3, 1).expect("applied is within the log");
    assert_eq!(core.committed_index(), 3);
    let number = core.take_effects().persist[0]
        .number
        .expect("the first entry of a term is synced");
    core.persisted(number);
    let indexes: Vec<u64> = core
        .take_effects()
        .apply
        .iter()
        .map(|c| c.position.index)
        .collect();
    assert_eq!(indexes, [4, 5, 6], "exactly what was not applied");
}

#[test]
fn replay_starts_at_applied_index() {
    let log = written_log(5, 5);
    let mut core = open_at(&log, 2, 1).expect("applied is within the log");
    let indexes: Vec<u64> = core
        .take_effects()
        .apply
        .iter()
        .map(|c| c.position.index)
        .collect();
    assert_eq!(indexes, [3, 4, 5]);
}

#[test]
fn open_rejects_state_inconsistent_with_log() {
    let log = written_log(5, 1);
    assert!(matches!(
        open_at(&log, 6, 1),
        Err(OpenError::AppliedBeyondLog {
            applied: 6,
            last: 5
        })
    ));
    assert!(matches!(
        open_at(&log, 3, 9),
        Err(OpenError::StateOfAnotherLog { .. })
    ));
    assert!(matches!(
        open_at(&written_log(5, 6), 3, 1),
        Err(OpenError::CommitBeyondLog { commit: 6, last: 5 })
    ));
    log.truncate_prefix(4, &codec::encode_boundary(1))
        .expect("the memory log truncates");
    assert!(matches!(
        open_at(&log, 2, 1),
        Err(OpenError::LogStartsLate {
            applied: 2,
            first: 4
        })
    ));
    assert!(open_at(&log, 3, 1).is_ok());
}

#[test]
fn open_rejects_log_without_membership() {
    let result = Core::open(core_config(1), new_log());
    assert!(matches!(result, Err(OpenError::NoMembership)));
}

/// raft-rs panics on both.
#[test]
fn invalid_membership_and_entry_type_are_rejected() {
    let contradiction = ConfState {
        voters: vec![1, 2],
        learners: vec![2],
        ..ConfState::default()
    };
    let config = CoreConfig {
        conf_state: Some(codec::encode_conf_state(&contradiction)),
        ..core_config(1)
    };
    let result = Core::open(config, new_log());
    assert!(matches!(result, Err(OpenError::ImpossibleMembership)));
    let unknown_type = codec::encode_entry(&Entry {
        entry_type: 16,
        index: 1,
        term: 1,
        ..Entry::default()
    });
    let read = codec::decode_entry(&unknown_type);
    let expected = CodecError::Unknown(1);
    assert_eq!(
        read.err().map(|error| error.to_string()),
        Some(expected.to_string())
    );
}

#[test]
fn follower_rejects_proposals() {
    let mut cluster = Cluster::led_by_one();
    let refused = cluster.member(2).core.propose(payload("x"));
    assert_eq!(refused, Err(ProposalRefused::NotLeader { leader: Some(1) }));
    cluster.member(2).take();
    assert!(
        cluster.member(2).outgoing.is_empty(),
        "nothing is forwarded behind the caller's back"
    );
}

#[test]
fn uncommitted_bytes_are_bounded() {
    let log = new_log();
    let config = CoreConfig {
        uncommitted_bytes_max: 1,
        conf_state: Some(conf_state(&[1])),
        ..core_config(1)
    };
    let mut core = Core::open(config, log).expect("an empty log opens");
    let mut refused = 0;
    for _ in 0..40 {
        refused += usize::from(core.propose(vec![1; 100 << 10]) == Err(ProposalRefused::Full));
    }
    assert!(
        (25..40).contains(&refused),
        "{refused} of 40 refused at a bound of one message"
    );
}

#[test]
#[should_panic(expected = "beyond the flushed state")]
fn compaction_beyond_flushed_state_panics() {
    let mut core = open_at(&written_log(9, 5), 5, 1).expect("applied is within the log");
    let _ = core.compact(5, 3);
}

#[test]
fn truncation_keeps_the_boundary() {
    let log = written_log(9, 5);
    let mut core = open_at(&log, 5, 1).expect("applied is within the log");
    let boundary = core.compact(4, 5).expect("the log is readable");
    log.truncate_prefix(4, &boundary)
        .expect("the memory log truncates");
    assert_eq!(core.first_index(), 4);
    assert_eq!(raft::Storage::term(core.raw.store(), 3), Ok(1));
    let reopened = open_at(&log, 5, 1).expect("the truncated log opens");
    assert_eq!(reopened.first_index(), 4);
}

#[test]
fn replay_backlog_is_bounded() {
    let log = new_log();
    let data = vec![crate::payload::VERSION; 1 << 20];
    let entry = |index| Entry {
        index,
        term: 1,
        data: data.clone(),
        ..Entry::default()
    };
    let records = (1..=64)
        .map(|index| codec::encode_entry(&entry(index)))
        .collect();
    let hard_state = codec::encode_hard_state(&HardState {
        term: 1,
        vote: 1,
        commit: 64,
    });
    let values = vec![
        (codec::HARD_STATE, hard_state),
        (codec::FOUNDERS, conf_state(&[1])),
    ];
    log.write(&LogWrite { records, values }, true)
        .expect("the memory log writes");
    let mut core = open_at(&log, 0, 0).expect("the log opens");
    let mut applied = 0;
    for _ in 0..100 {
        let apply = core.take_effects().apply;
        let bytes: usize = apply.iter().map(|c| c.payload.len()).sum();
        assert!(bytes <= 21 << 20, "{bytes} bytes handed out at once");
        core.tick();
        assert!(
            core.take_effects().apply.is_empty() || bytes < 17 << 20,
            "more is handed out while much waits"
        );
        let Some(last) = apply.last() else { break };
        applied = last.position.index;
        core.applied(applied);
    }
    assert_eq!(applied, 64);
}

#[test]
fn follower_with_full_backlog_rejects_appends() {
    let mut member = Member::new(2, &[1, 2, 3]);
    let append = |index: u64| {
        let data = vec![crate::payload::VERSION; 1 << 20];
        let entry = Entry {
            index,
            term: 1,
            data,
            ..Entry::default()
        };
        let log_term = u64::from(index > 1);
        let kind = MessageType::MsgAppend as i32;
        let (from, to, term) = (1, 2, 1);
        Message(raft::eraftpb::Message {
            msg_type: kind,
            from,
            to,
            term,
            index: index - 1,
            log_term,
            commit: index,
            entries: vec![entry],
            ..Default::default()
        })
    };
    let mut index = 1;
    while member.core.step(append(index)).is_ok() {
        member.take();
        member.persist();
        index += 1;
        assert!(index < 30, "took {index} MiB and applied nothing");
    }
    assert_eq!(member.core.step(append(index)), Err(StepError::Busy));
    member.apply();
    assert_eq!(member.core.step(append(index)), Ok(()));
}

#[test]
fn timestamp_survives_restart() {
    let log = new_log();
    let mut encoder = crate::payload::Encoder::new(123_456, 0);
    encoder.push(b"x");
    let stamped = Entry {
        index: 1,
        term: 1,
        data: encoder.finish(),
        ..Entry::default()
    };
    let empty = Entry {
        index: 2,
        term: 1,
        ..Entry::default()
    };
    let hard_state = codec::encode_hard_state(&HardState {
        term: 1,
        vote: 1,
        commit: 2,
    });
    let values = vec![
        (codec::HARD_STATE, hard_state),
        (codec::FOUNDERS, conf_state(&[1])),
    ];
    let records = [stamped, empty].iter().map(codec::encode_entry).collect();
    log.write(&LogWrite { records, values }, true)
        .expect("the memory log writes");
    assert_eq!(
        open_at(&log, 0, 0).expect("the log opens").time_ms(),
        123_456
    );
}
