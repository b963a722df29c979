//! The fields of API level 1.

use super::rig::{Rig, cluster};
use crate::testing::{bounded, error_of};
use placement_model::entity::{ClusterId, GroupId};
use protocol::placement::v1::placement_service_client::PlacementServiceClient;
use protocol::placement::v1::scheduling_service_client::SchedulingServiceClient;
use protocol::placement::v1::*;
use std::time::Duration;

fn forbidding(label: &str) -> Option<Rules> {
    Some(Rules {
        forbid: vec![label.to_owned()],
        ..Rules::default()
    })
}

fn new_group() -> CreateGroupRequest {
    CreateGroupRequest {
        cluster: cluster(),
        name: "jobs".to_owned(),
        shards: 2,
        rules: forbidding("tier=a"),
        ..CreateGroupRequest::default()
    }
}

#[tokio::test]
async fn a_group_is_created_and_updated_with_its_mode_and_rules() {
    let rig = Rig::with_brokers(1).await;
    let mut client = PlacementServiceClient::new(rig.fixture.channel().await);
    let mut request = new_group();
    request.set_mode(GroupMode::Assignment);
    let created = client
        .create_group(request)
        .await
        .unwrap()
        .into_inner()
        .group;
    let get = GetGroupRequest {
        cluster: cluster(),
        name: "jobs".to_owned(),
    };
    assert_eq!(
        client.get_group(get).await.unwrap().into_inner().group,
        created
    );
    for (rules, shards) in [
        (forbidding("tier=b"), None),
        (forbidding("tier=c"), Some(3)),
    ] {
        let update = UpdateGroupRequest {
            cluster: cluster(),
            name: "jobs".to_owned(),
            rules: rules.clone(),
            shards,
            ..UpdateGroupRequest::default()
        };
        let group = client
            .update_group(update)
            .await
            .unwrap()
            .into_inner()
            .group
            .unwrap();
        assert_eq!(
            (group.mode(), group.shards, group.rules),
            (GroupMode::Assignment, shards.unwrap_or(2), rules)
        );
    }
}

#[tokio::test]
async fn an_adoption_is_one_change() {
    let rig = Rig::with_brokers(1).await;
    let mut client = PlacementServiceClient::new(rig.fixture.channel().await);
    let from = |adopt_from| CreateGroupRequest {
        adopt_from,
        ..new_group()
    };
    let (_, text, _) = error_of(client.create_group(from(7)).await);
    assert!(text.contains("there is no broker 7"), "{text}");
    let revision = client
        .create_group(from(1))
        .await
        .unwrap()
        .into_inner()
        .revision;
    rig.fixture.raft.published.placement.read(|state| {
        // The first leader epoch of a shard is the revision that created it.
        assert_eq!(state.shards(GroupId(1))[0].leader_epoch, revision);
        assert_eq!(state.group(GroupId(1)).unwrap().policy.replicas, 3);
    });
}

#[tokio::test]
async fn concurrent_edits_of_single_labels_all_take_effect() {
    const EDITS: usize = 20;
    let rig = Rig::with_brokers(1).await;
    let mut client = PlacementServiceClient::new(rig.fixture.channel().await);
    let edits = (0..EDITS).map(|number| {
        let mut client = client.clone();
        let set_labels = [(format!("l{number}"), "on".to_owned())].into();
        let request = UpdateNodeRequest {
            cluster: cluster(),
            node: 1,
            set_labels,
            ..UpdateNodeRequest::default()
        };
        async move { client.update_node(request).await }
    });
    futures::future::try_join_all(edits).await.unwrap();
    let listed = client
        .list_nodes(ListNodesRequest { cluster: cluster() })
        .await
        .unwrap();
    assert_eq!(
        listed.get_ref().nodes[0]
            .labels
            .as_ref()
            .unwrap()
            .others
            .len(),
        EDITS
    );
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn a_broker_without_free_memory_gets_no_transferred_or_added_shard() {
        let rig = Rig::with_brokers(2).await;
        let mut client = PlacementServiceClient::new(rig.fixture.channel().await);
        let mut scheduling = SchedulingServiceClient::new(rig.fixture.channel().await);
        let mut group = CreateGroupRequest {
            assignment: vec![Copies { nodes: vec![1] }; 2],
            ..new_group()
        };
        group.set_mode(GroupMode::Assignment);
        client.create_group(group).await.unwrap();
        let settings = Some(LoadSettings {
            report_interval_ms: Some(300),
            ..LoadSettings::default()
        });
        scheduling
            .set_load_settings(SetLoadSettingsRequest {
                cluster: cluster(),
                settings,
            })
            .await
            .unwrap();
        let shards = GroupLoad {
            group: 1,
            numbers: vec![0, 1],
            memory_bytes: vec![30, 30],
            ..GroupLoad::default()
        };
        let placement = &rig.fixture.raft.published.placement;
        let mut reports = tokio::time::interval(Duration::from_millis(50));
        bounded(async {
            while !placement.read(|state| state.is_balanced_by_load(ClusterId(1))) {
                for (broker, groups) in [(1, vec![shards.clone()]), (2, Vec::new())] {
                    let report = ReportLoadRequest {
                        session: Some(rig.sessions[&broker].clone()),
                        capacity: Some(Resources {
                            memory_bytes: 100,
                            ..Resources::default()
                        }),
                        memory_used_bytes: if broker == 1 { 60 } else { 85 },
                        groups,
                        ..ReportLoadRequest::default()
                    };
                    scheduling.report_load(report).await.unwrap();
                }
                reports.tick().await;
            }
        })
        .await;
        let transfer = TransferLeaderRequest {
            cluster: cluster(),
            group: "jobs".to_owned(),
            to: 2,
            ..TransferLeaderRequest::default()
        };
        let (_, text, _) = error_of(client.transfer_leader(transfer).await);
        assert!(
            text.contains("broker 2") && text.contains("memory"),
            "{text}"
        );
        let growth = UpdateGroupRequest {
            cluster: cluster(),
            name: "jobs".to_owned(),
            shards: Some(4),
            ..UpdateGroupRequest::default()
        };
        client.update_group(growth).await.unwrap();
        let owners: Vec<_> = placement.read(|state| {
            state
                .shards(GroupId(1))
                .iter()
                .map(|shard| shard.preferred.0)
                .collect()
        });
        assert_eq!(owners, [1; 4]);
    }
}
