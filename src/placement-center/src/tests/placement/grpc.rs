//! `placement.v1.PlacementService` as brokers and administrators use it, against a single-member center.

mod audited;
mod fields;
mod flood;
mod input;
mod moving;
mod owners;
mod plans;
mod removal;
pub(crate) mod rig;
mod scheduling;
mod watching;

use crate::testing::{bounded, error_of, not_applied, until};
use protocol::placement::v1::*;
use rig::{Rig, cluster};
use tonic::Code;

#[tokio::test]
async fn a_broker_serves_once_it_has_seen_its_registration() {
    let rig = Rig::start().await;
    let mut client = rig.client().await;
    let registered = client.register_node(rig::registration(1, 1)).await.unwrap();
    let registered = registered.into_inner();
    assert_eq!(registered.state(), NodeState::Registered);
    assert_eq!(registered.epoch, registered.revision);
    assert_eq!((registered.lease_ms, registered.heartbeat_ms), (600, 100));
    let mut stream = rig.heartbeats(1, registered.epoch).await;
    let early = stream.beat(registered.revision - 1).await.unwrap();
    assert_eq!((early.state(), early.lease_ms), (NodeState::Registered, 0));
    let mut response = early;
    while response.state() != NodeState::Serving {
        response = stream.beat(registered.revision).await.unwrap();
    }
    // The lease is shortened by the age of the leadership proof.
    assert!((525..=600).contains(&response.lease_ms), "{response:?}");
    let again = client.register_node(rig::registration(1, 1)).await.unwrap();
    assert_eq!(again.into_inner().epoch, registered.epoch, "the same run");
}

#[tokio::test]
async fn isr_proposals_of_one_call_succeed_or_fail_independently() {
    let rig = Rig::with_brokers(3).await;
    let mut client = rig.client().await;
    client.create_group(rig::group("orders", 9)).await.unwrap();
    let mut shards = rig.shards("orders").await;
    let leader = shards[0].leader;
    shards.retain(|shard| shard.leader == leader);
    let isr = [leader, leader % 3 + 1].map(|node| IsrMember {
        node,
        epoch: rig.sessions[&node].epoch,
    });
    let mut proposals = Vec::from_iter(shards.iter().map(|shard| IsrProposal {
        shard: shard.id,
        leader_epoch: shard.leader_epoch,
        shard_epoch: shard.shard_epoch,
        isr: isr.to_vec(),
        advance_epoch: false,
    }));
    proposals[1].isr.remove(0);
    let request = |proposals| ReportIsrRequest {
        leader: Some(rig.sessions[&leader].clone()),
        proposals,
        ..Default::default()
    };
    let mixed = ReportIsrRequest {
        shard: shards[0].id,
        ..request(proposals.clone())
    };
    for refused in [mixed, request(vec![proposals[0].clone(); 1_001])] {
        let status = client.report_isr(refused).await.unwrap_err();
        assert_eq!(status.code(), Code::InvalidArgument, "{status}");
    }

    let response = client.report_isr(request(proposals)).await.unwrap();
    let results = response.into_inner().results;
    let mut after = rig.shards("orders").await;
    after.retain(|shard| shard.leader == leader);
    assert_eq!((results.len(), after.len()), (shards.len(), shards.len()));
    for (index, result) in results.iter().enumerate() {
        let (before, after) = (&shards[index], &after[index]);
        if index == 1 {
            assert!(result.code != 0 && !result.outcome_unknown, "{result:?}");
            assert_eq!(after.isr, before.isr, "the proposal lacks the leader");
        } else {
            assert_eq!((result.code, after.isr.len()), (0, 2), "{result:?}");
            assert_eq!(result.shard_epoch, before.shard_epoch + 1);
        }
    }
}

#[tokio::test]
async fn leader_reports_isr_and_leadership_can_be_transferred() {
    let rig = Rig::with_brokers(3).await;
    let mut client = rig.client().await;
    client.create_group(rig::group("orders", 1)).await.unwrap();
    let shard = rig.shards("orders").await.remove(0);
    let member = |node: u32| IsrMember {
        node,
        epoch: rig.sessions[&node].epoch,
    };
    let follower = shard
        .isr
        .iter()
        .copied()
        .find(|node| *node != shard.leader)
        .unwrap();
    let report = ReportIsrRequest {
        leader: Some(rig.sessions[&shard.leader].clone()),
        shard: shard.id,
        leader_epoch: shard.leader_epoch,
        shard_epoch: shard.shard_epoch,
        isr: vec![member(shard.leader), member(follower)],
        ..Default::default()
    };
    let reported = client
        .report_isr(report.clone())
        .await
        .unwrap()
        .into_inner();
    assert_eq!(reported.shard_epoch, shard.shard_epoch + 1);
    let text = format!(
        "stale epoch: the shard is at epoch {}",
        reported.shard_epoch
    );
    assert_eq!(
        error_of(client.report_isr(report).await),
        not_applied(Code::Aborted, &text)
    );
    let transfer = TransferLeaderRequest {
        cluster: cluster(),
        group: "orders".to_owned(),
        number: 0,
        to: follower,
        expected_shard_epoch: Some(reported.shard_epoch),
    };
    let handed = client
        .transfer_leader(transfer)
        .await
        .unwrap()
        .into_inner()
        .shard
        .unwrap();
    assert_eq!(
        (handed.leader, handed.leader_epoch),
        (follower, shard.leader_epoch + 2),
        "the handover has a leaderless epoch"
    );
}

#[tokio::test]
async fn config_rollout_is_tracked_through_heartbeats() {
    let mut rig = Rig::start().await;
    rig.broker(1).await;
    let mut client = rig.client().await;
    let set = SetConfigRequest {
        cluster: cluster(),
        set: [("retention".to_owned(), "7d".to_owned())].into(),
        ..SetConfigRequest::default()
    };
    let version = client
        .set_config(set.clone())
        .await
        .unwrap()
        .into_inner()
        .version;
    let get = GetConfigRequest {
        cluster: cluster(),
        node: 0,
    };
    let config = bounded(async {
        loop {
            let config = client.get_config(get.clone()).await.unwrap().into_inner();
            assert_eq!(config.in_force.len() + config.pending.len(), 1);
            if config.in_force == [1] {
                break config.config.unwrap();
            }
        }
    });
    assert_eq!((config.await.version, version > 0), (version, true));
    let stale = SetConfigRequest {
        expected_version: Some(1),
        ..set
    };
    let text = format!("the settings are at version {version}, not 1");
    assert_eq!(
        error_of(client.set_config(stale).await),
        not_applied(Code::Aborted, &text)
    );
}

#[tokio::test]
async fn node_list_includes_heartbeat_data() {
    let mut rig = Rig::start().await;
    rig.broker(1).await;
    let mut client = rig.client().await;
    let update = UpdateNodeRequest {
        cluster: cluster(),
        node: 1,
        weight: Some(50),
        cordoned: Some(true),
        ..UpdateNodeRequest::default()
    };
    client.update_node(update).await.unwrap();
    let list = ListNodesRequest { cluster: cluster() };
    let nodes = client.list_nodes(list).await.unwrap().into_inner().nodes;
    let node = &nodes[0];
    assert_eq!((node.id, node.weight, node.cordoned), (1, 50, true));
    assert!(
        node.last_contact_ms
            .is_some_and(|elapsed_ms| elapsed_ms < 600),
        "{node:?}"
    );
    assert_eq!(node.load.as_ref().unwrap().cpu_percent, 17);
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn shards_fail_over_when_a_broker_stops_heartbeating() {
        let mut rig = Rig::with_brokers(3).await;
        let mut client = rig.client().await;
        let created = client.create_group(rig::group("orders", 30)).await.unwrap();
        assert_eq!(created.into_inner().group.unwrap().shards, 30);
        let shards = rig.shards("orders").await;
        let led =
            |shards: &[Shard], node| shards.iter().filter(|shard| shard.leader == node).count();
        assert_eq!((1..=3).map(|node| led(&shards, node)).max(), Some(10));
        rig.kill(2).await;
        let mut after = rig.shards("orders").await;
        while led(&after, 2) > 0 {
            after = rig.shards("orders").await;
        }
        assert_eq!(led(&after, 0), 0, "each has a leader");
        for (old, new) in shards.iter().zip(&after) {
            let moved = u64::from(old.leader == 2);
            assert_eq!(new.leader_epoch, old.leader_epoch + moved, "{new:?}");
        }
        until(|| {
            rig.fixture
                .services
                .placement
                .controller
                .counters
                .fenced
                .load(std::sync::atomic::Ordering::Relaxed)
                == 1
        })
        .await;
        let session = rig.sessions[&2].clone();
        let mut zombie = rig.heartbeats(2, session.epoch).await;
        let response = zombie.beat(0).await.unwrap();
        assert_eq!(
            (response.state(), response.lease_ms),
            (NodeState::Fenced, 0)
        );
    }

    #[tokio::test]
    async fn earlier_incarnation_is_rejected() {
        let mut rig = Rig::start().await;
        rig.broker(1).await;
        let old = rig.sessions[&1].clone();
        let mut client = rig.client().await;
        let refused = client.register_node(rig::registration(1, 99)).await;
        let text = "broker 1 is running in another process; wait until its lease expires";
        assert_eq!(
            error_of(refused),
            not_applied(Code::FailedPrecondition, text)
        );
        rig.kill(1).await;
        let registered = loop {
            match client.register_node(rig::registration(1, 99)).await {
                Ok(registered) => break registered.into_inner(),
                Err(status) => assert_eq!(status.code(), Code::FailedPrecondition),
            }
        };
        assert!(registered.epoch > old.epoch);
        let mut zombie = rig.heartbeats(1, old.epoch).await;
        let text = format!("stale epoch: broker 1 is at epoch {}", registered.epoch);
        // Until the controller sees the new registration, the old incarnation is reported as fenced.
        let refused = loop {
            match zombie.beat(0).await {
                Ok(response) => assert_eq!(
                    (response.lease_ms, response.state()),
                    (0, NodeState::Fenced)
                ),
                refused => break refused,
            }
        };
        assert_eq!(error_of(refused), not_applied(Code::Aborted, &text));
    }

    #[tokio::test]
    async fn broker_may_stop_once_it_has_left_every_isr() {
        let rig = Rig::with_brokers(4).await;
        let mut client = rig.client().await;
        client.create_group(rig::group("orders", 20)).await.unwrap();
        let session = rig.sessions[&1].clone();
        let request = RequestShutdownRequest {
            session: Some(session),
        };
        let stopped = bounded(async {
            loop {
                let response = client
                    .request_shutdown(request.clone())
                    .await
                    .unwrap()
                    .into_inner();
                if response.may_stop {
                    break response;
                }
            }
        });
        assert_eq!(stopped.await.leaders_left, 0);
        let shards = rig.shards("orders").await;
        assert!(
            shards
                .iter()
                .all(|shard| ![0, 1].contains(&shard.leader) && !shard.isr.contains(&1))
        );
    }
}
