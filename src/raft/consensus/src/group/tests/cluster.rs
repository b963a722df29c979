//! Multi-member tests: elections, reads on every member, leadership transfer and membership changes.

use super::fixture::*;
use super::rig::Cluster;
use crate::core::{ChangeRefused, MemberChange};
use crate::status::Role;
use crate::{ChangeError, ProposeError, TransferError};
use bytes::Bytes;
use std::assert_matches;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

#[tokio::test]
async fn three_members_elect_replicate_and_read() {
    let cluster = Cluster::start(&[1, 2, 3]).await;
    let leader = cluster.leader().await;
    for number in 0..100 {
        let command = Bytes::from(format!("command {number}"));
        let reply = cluster.nodes[&leader].handle.propose(command).await;
        assert_eq!(reply, Ok(number + 1));
    }
    for (id, node) in &cluster.nodes {
        node.handle.read_barrier().await.expect("a leader is there");
        let last = number_of(&node.state, "command 99");
        assert_eq!(last, Some(100), "node {id} reads what was acknowledged");
    }
    cluster.converged().await;
    cluster.stop().await;
}

#[tokio::test]
async fn follower_rejects_proposal_with_leader_hint() {
    let cluster = Cluster::start(&[1, 2, 3]).await;
    let leader = cluster.leader().await;
    let follower = cluster.others(leader)[0];
    let refused = cluster.nodes[&follower].handle.propose("x".into()).await;
    assert_eq!(
        refused,
        Err(ProposeError::NotLeader {
            leader: Some(leader)
        })
    );
    cluster.stop().await;
}

#[tokio::test]
async fn partitioned_leader_is_replaced_and_serves_no_stale_read() {
    let cluster = Cluster::start(&[1, 2, 3]).await;
    let old = cluster.leader().await;
    let handle = |id: u64| cluster.nodes[&id].handle.clone();
    assert_eq!(handle(old).propose("before".into()).await, Ok(1));
    cluster.cut(old);
    let new = cluster.leader().await;
    assert_ne!(new, old);
    assert_eq!(handle(new).propose("after".into()).await, Ok(2));
    let read = handle(old).read_barrier().await;
    assert!(read.is_err(), "a cut-off leader answered a read");
    cluster.heal();
    cluster.converged().await;
    handle(old).read_barrier().await.expect("it follows again");
    assert_eq!(number_of(&cluster.nodes[&old].state, "after"), Some(2));
    cluster.stop().await;
}

#[tokio::test]
async fn write_on_partitioned_leader_is_not_acknowledged() {
    let cluster = Cluster::start(&[1, 2, 3]).await;
    let old = cluster.leader().await;
    cluster.cut(old);
    let lost = cluster.nodes[&old].handle.propose("lost".into()).await;
    assert_matches!(
        lost,
        Err(ProposeError::OutcomeUnknown { .. } | ProposeError::NotLeader { .. })
    );
    cluster.heal();
    let leader = cluster.leader().await;
    assert_eq!(
        cluster.nodes[&leader].handle.propose("kept".into()).await,
        Ok(1)
    );
    cluster.converged().await;
    cluster.stop().await;
}

#[tokio::test]
async fn data_format_is_raised_by_the_log_before_the_commit_and_in_the_state_after_it() {
    let slow_elections = crate::Config {
        election: Duration::from_secs(1),
        ..config()
    };
    let cluster = Cluster::start_with(&[1, 2, 3], slow_elections).await;
    let formats = |id: u64| {
        let state = &cluster.nodes[&id].state;
        (state.directory_format(), state.format().expect("readable"))
    };
    let old = cluster.leader().await;
    let handle = &cluster.nodes[&old].handle;
    assert_eq!(handle.propose("format 1".into()).await, Ok(1));
    cluster.converged().await;
    cluster.cut(old);
    let before = handle.status().last_index;
    let _uncommitted = handle.submit("format 2".into()).expect("there is room");
    until(|| handle.status().persisted_index > before).await;
    assert_eq!(formats(old), (2, 1));
    let new = cluster.leader().await;
    assert_eq!(formats(new), (1, 1));
    let raised = cluster.nodes[&new].handle.propose("format 2".into()).await;
    assert_eq!(raised, Ok(2));
    cluster.heal();
    cluster.converged().await;
    assert_eq!([1, 2, 3].map(formats), [(2, 2); 3]);
    cluster.stop().await;
}

#[tokio::test]
async fn leadership_transfers_on_request() {
    let cluster = Cluster::start(&[1, 2, 3]).await;
    let old = cluster.leader().await;
    let target = cluster.others(old)[1];
    let transferred = cluster.nodes[&old]
        .handle
        .transfer_leader(Some(target))
        .await;
    assert_eq!(transferred, Ok(target));
    assert_eq!(cluster.leader().await, target);
    let refused = cluster.nodes[&old].handle.transfer_leader(None).await;
    assert_eq!(
        refused,
        Err(TransferError::NotLeader {
            leader: Some(target)
        })
    );
    let non_member = cluster.nodes[&target].handle.transfer_leader(Some(9)).await;
    assert_eq!(non_member, Err(TransferError::CannotLead(9)));
    cluster.stop().await;
}

#[tokio::test]
async fn status_is_current_when_a_leader_change_wakes_a_task() {
    /// Reads the status at the earliest moment at which a woken task could run.
    struct Reader<R>(crate::Handle<R>, OnceLock<Option<u64>>);
    impl<R: Send + 'static> Wake for Reader<R> {
        fn wake(self: Arc<Self>) {
            self.1.get_or_init(|| self.0.status().leader);
        }
    }

    let slow_elections = crate::Config {
        election: Duration::from_secs(1),
        ..config()
    };
    let cluster = Cluster::start_with(&[1, 2, 3], slow_elections).await;
    let old = cluster.leader().await;
    let handle = cluster.nodes[&old].handle.clone();
    // The driver has then finished announcing this leader.
    handle.read_barrier().await.expect("it leads");
    let reader = Arc::new(Reader(handle.clone(), OnceLock::new()));
    let waker = Waker::from(Arc::clone(&reader));
    let mut changed = Box::pin(handle.leader_changed());
    let polled = changed.as_mut().poll(&mut Context::from_waker(&waker));
    assert!(polled.is_pending());
    cluster.cut(old);
    until(|| reader.1.get().is_some()).await;
    assert_eq!(reader.1.get(), Some(&None));
    cluster.stop().await;
}

#[tokio::test]
async fn transfer_without_target_passes_over_a_voter_that_just_failed() {
    let slow_elections = crate::Config {
        election: Duration::from_secs(1),
        ..config()
    };
    let cluster = Cluster::start_with(&[1, 2, 3], slow_elections).await;
    let old = cluster.leader().await;
    let handle = &cluster.nodes[&old].handle;
    until(|| {
        let status = handle.status();
        let has_all = |peer: &&crate::core::PeerProgress| peer.matched == status.last_index;
        status.progress.iter().filter(has_all).count() == 2
    })
    .await;
    // With equal logs the lowest ID is the first choice.
    let [failed, healthy] = cluster.others(old)[..] else {
        unreachable!("there are three members");
    };
    cluster.cut(failed);
    assert_eq!(handle.transfer_leader(None).await, Ok(healthy));
    cluster.stop().await;
}

#[tokio::test]
async fn leader_with_slow_disk_transfers_leadership() {
    let tuning = crate::Tuning {
        fitness_interval: Duration::from_millis(20),
        ..crate::Tuning::default()
    };
    let config = crate::Config { tuning, ..config() };
    let cluster = Cluster::start_with(&[1, 2, 3], config).await;
    let old = cluster.leader().await;
    let handle = &cluster.nodes[&old].handle;
    until(|| {
        let slow = Duration::from_secs(1);
        handle.counters().sync_duration.observe(slow);
        handle.status().role != Role::Leader
    })
    .await;
    assert_ne!(cluster.leader().await, old);
    cluster.stop().await;
}

#[tokio::test]
async fn leader_transfers_leadership_on_shutdown() {
    let mut cluster = Cluster::start(&[1, 2, 3]).await;
    let old = cluster.leader().await;
    let node = cluster.nodes.remove(&old).expect("it runs");
    let term = node.handle.status().term;
    node.group
        .shutdown(Duration::from_secs(5))
        .await
        .expect("a clean stop");
    let new = cluster.leader().await;
    let status = cluster.nodes[&new].handle.status();
    assert_eq!((status.role, status.term), (Role::Leader, term + 1));
    cluster.stop().await;
}

#[tokio::test]
async fn shutdown_deadline_ends_stalled_transfer() {
    // No tick occurs during this test, so only the deadline can end the transfer.
    let mut cluster = Cluster::start_with(&[1], no_ticks()).await;
    cluster.add(2);
    let handle = cluster.nodes[&1].handle.clone();
    for change in [MemberChange::AddLearner(2), MemberChange::AddVoter(2)] {
        let changed = in_time(handle.change_members(vec![change], Bytes::new())).await;
        changed.expect("the other is there");
        until(|| cluster.nodes[&2].state.applied() == cluster.nodes[&1].state.applied()).await;
    }
    cluster.cut(2);
    let node = cluster.nodes.remove(&1).expect("it runs");
    let shutdown = node.group.shutdown(Duration::from_millis(50));
    let stopped = tokio::time::timeout(Duration::from_secs(10), shutdown).await;
    stopped
        .expect("long after the deadline")
        .expect("a clean stop");
    cluster.stop().await;
}

#[tokio::test]
async fn learner_joins_is_promoted_and_removed() {
    let mut cluster = Cluster::start(&[1, 2, 3]).await;
    let leader = cluster.leader().await;
    let handle = cluster.nodes[&leader].handle.clone();
    for number in 0..10 {
        let reply = handle.propose(Bytes::from(format!("{number}"))).await;
        assert_eq!(reply, Ok(number + 1));
    }
    cluster.add(4);
    let early = handle.change_members(vec![MemberChange::AddVoter(4)], Bytes::new());
    assert_eq!(
        early.await,
        Err(ChangeError::Refused(ChangeRefused::Unknown(4))),
        "learners first"
    );
    handle
        .change_members(vec![MemberChange::AddLearner(4)], "who".into())
        .await
        .expect("the change is valid");
    until(|| number_of(&cluster.nodes[&4].state, "9") == Some(10)).await;
    until(|| {
        let progress = &handle.status().progress;
        progress
            .iter()
            .any(|peer| peer.node_id == 4 && peer.matched > 10)
    })
    .await;
    handle
        .change_members(vec![MemberChange::AddVoter(4)], Bytes::new())
        .await
        .expect("it has caught up");
    let seen = cluster.nodes[&4]
        .probe
        .memberships
        .lock()
        .expect("no panic")
        .clone();
    assert_eq!(seen[0].context, Bytes::from("who"));
    assert_eq!((seen[0].voters.len(), &seen[0].learners[..]), (3, &[4][..]));
    until(|| cluster.nodes[&4].handle.status().voters.len() == 4).await;
    handle
        .change_members(vec![MemberChange::Remove(4)], Bytes::new())
        .await
        .expect("the others are there");
    assert_eq!(handle.status().voters.len(), 3);
    cluster.stop().await;
}

#[tokio::test]
async fn invalid_or_quorum_breaking_change_is_rejected() {
    let cluster = Cluster::start(&[1, 2, 3]).await;
    let leader = cluster.leader().await;
    let handle = cluster.nodes[&leader].handle.clone();
    let others = cluster.others(leader);
    let change = |change| {
        let handle = handle.clone();
        async move { handle.change_members(vec![change], Bytes::new()).await }
    };
    let refused = |why| Err(ChangeError::Refused(why));
    assert_eq!(
        change(MemberChange::Remove(9)).await,
        refused(ChangeRefused::Unknown(9))
    );
    assert_eq!(
        change(MemberChange::AddLearner(others[0])).await,
        refused(ChangeRefused::Already(others[0]))
    );
    assert_eq!(
        change(MemberChange::Remove(0)).await,
        refused(ChangeRefused::Malformed)
    );
    cluster.cut(others[0]);
    // At first the leader has heard from it recently, and then no longer.
    for harmful in [
        MemberChange::Remove(others[1]),
        MemberChange::Demote(others[1]),
        MemberChange::Remove(leader),
    ] {
        assert_eq!(
            change(harmful).await,
            refused(ChangeRefused::QuorumAtRisk {
                present: 1,
                voters: 2
            })
        );
    }
    cluster.heal();
    change(MemberChange::Demote(others[1]))
        .await
        .expect("the other voter answers again");
    cluster.cut(others[1]);
    assert_eq!(
        change(MemberChange::AddVoter(others[1])).await,
        refused(ChangeRefused::Behind(others[1]))
    );
    cluster.heal();
    cluster.stop().await;
}

#[tokio::test]
async fn leader_transfers_leadership_before_its_removal() {
    let cluster = Cluster::start(&[1, 2, 3]).await;
    let old = cluster.leader().await;
    until(|| {
        let status = cluster.nodes[&old].handle.status();
        let peers = status.progress.iter().filter(|peer| peer.node_id != old);
        peers
            .filter(|peer| peer.matched == status.last_index)
            .count()
            == 2
    })
    .await;
    let removal = vec![MemberChange::Remove(old)];
    let refused = cluster.nodes[&old]
        .handle
        .change_members(removal.clone(), Bytes::new())
        .await;
    assert_eq!(refused, Err(ChangeError::Refused(ChangeRefused::Leads)));
    until(|| {
        let leader = cluster.nodes[&old].handle.status().leader;
        leader.is_some_and(|leader| leader != old)
    })
    .await;
    let new = cluster.leader().await;
    let handle = &cluster.nodes[&new].handle;
    // The first entry of its term must be applied before a change may be proposed.
    handle.read_barrier().await.expect("it is the leader");
    // The old leader's answer is enough for the barrier, but the removal needs one from the voter that remains.
    until(|| {
        let status = handle.status();
        let mut peers = status.progress.iter();
        peers.any(|peer| ![old, new].contains(&peer.node_id) && peer.matched == status.last_index)
    })
    .await;
    handle
        .change_members(removal, Bytes::new())
        .await
        .expect("it does not lead any more");
    assert!(!handle.status().voters.contains(&old));
    cluster.stop().await;
}

#[tokio::test]
async fn batch_waits_for_previous_entry_with_timeout() {
    let slow_elections = crate::Config {
        election: Duration::from_secs(2),
        ..config()
    };
    let cluster = Cluster::start_with(&[1, 2, 3], slow_elections).await;
    let leader = cluster.leader().await;
    let handle = cluster.nodes[&leader].handle.clone();
    handle
        .propose("first".into())
        .await
        .expect("it is the leader");
    // The partition stands in for very distant followers.
    cluster.cut(leader);
    let mut replies = Vec::new();
    let mut append = async |commands: usize| {
        let (before, start) = (handle.status().last_index, tokio::time::Instant::now());
        for _ in 0..commands {
            let command = format!("command {}", replies.len());
            replies.push(handle.submit(command.into()).expect("there is room"));
        }
        until(|| handle.status().persisted_index > before).await;
        start.elapsed()
    };
    append(16).await;
    let waited = append(1).await;
    assert!(waited >= Duration::from_millis(10), "{waited:?}");
    cluster.heal();
    for (number, reply) in (2..).zip(replies) {
        assert_eq!(reply.await, Ok(number));
    }
    cluster.stop().await;
}
