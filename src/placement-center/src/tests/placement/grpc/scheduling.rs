//! `placement.v1.SchedulingService`: rules, assignment groups and load reports.

#![expect(deprecated, reason = "the clients of version 0.8.0 make these calls")]

use super::rig::{Rig, cluster, group};
use crate::testing::{bounded, error_of};
use protocol::placement::v1::scheduling_service_client::SchedulingServiceClient;
use protocol::placement::v1::*;
use std::time::Duration;
use tonic::Code;
use tonic::transport::Channel;

type Client = SchedulingServiceClient<Channel>;

fn requests(requests_per_second: u64) -> Option<Resources> {
    Some(Resources {
        requests_per_second,
        ..Resources::default()
    })
}

fn jobs(rules: Rules) -> CreateGroupWithRulesRequest {
    CreateGroupWithRulesRequest {
        group: Some(group("jobs", 6)),
        mode: GroupMode::Assignment.into(),
        rules: Some(rules),
    }
}

/// A full report of a broker that can serve 100 requests a second.
fn report(
    rig: &Rig,
    node: u32,
    numbers: Vec<u32>,
    requests_per_second: Vec<u64>,
) -> ReportLoadRequest {
    ReportLoadRequest {
        session: Some(rig.sessions[&node].clone()),
        capacity: requests(100),
        groups: vec![GroupLoad {
            group: 1,
            numbers,
            requests_per_second,
            ..GroupLoad::default()
        }],
        ..ReportLoadRequest::default()
    }
}

#[tokio::test]
async fn an_assignment_group_has_no_isr_and_keeps_its_rules() {
    let rig = Rig::with_brokers(2).await;
    let mut client = Client::new(rig.fixture.channel().await);
    let ssd = Rules {
        require: vec!["tier=ssd".to_owned()],
        ..Rules::default()
    };
    let mut strict = jobs(ssd.clone());
    strict
        .group
        .as_mut()
        .unwrap()
        .policy
        .get_or_insert_default()
        .strict = true;
    let (code, text, _) = error_of(client.create_group_with_rules(strict).await);
    assert!(
        code == Code::FailedPrecondition && text.contains("rules do not allow"),
        "{text}"
    );
    let created = client
        .create_group_with_rules(jobs(Rules::default()))
        .await
        .unwrap();
    let policy = created.into_inner().group.unwrap().policy.unwrap();
    assert_eq!((policy.replicas, policy.min_isr), (1, 0));
    let (cluster, group, rules) = (cluster(), "jobs".to_owned(), Some(ssd));
    let set = SetRulesRequest {
        cluster: cluster.clone(),
        group: group.clone(),
        rules: rules.clone(),
    };
    client.set_rules(set).await.unwrap();
    let read = client
        .get_rules(GetRulesRequest { cluster, group })
        .await
        .unwrap()
        .into_inner();
    assert_eq!((read.mode(), read.rules), (GroupMode::Assignment, rules));
}

#[tokio::test]
async fn reports_are_validated_and_only_the_first_changes_the_state() {
    let rig = Rig::with_brokers(1).await;
    let mut client = Client::new(rig.fixture.channel().await);
    let good = report(&rig, 1, vec![0], vec![5]);
    let partial = ReportLoadRequest {
        partial: true,
        ..good.clone()
    };
    let response = client
        .report_load(partial.clone())
        .await
        .unwrap()
        .into_inner();
    assert_eq!((response.needs_full, response.interval_ms), (true, 5_000));
    let revision = || rig.fixture.raft.published.placement.revision();
    let before = revision();
    for request in [good.clone(), partial] {
        assert!(
            !client
                .report_load(request)
                .await
                .unwrap()
                .into_inner()
                .needs_full
        );
    }
    let mut replaced = good.clone();
    replaced.session.as_mut().unwrap().epoch -= 1;
    for (request, code, text) in [
        (
            report(&rig, 1, vec![0, 1], vec![5]),
            Code::InvalidArgument,
            "as long as its numbers",
        ),
        (
            report(&rig, 1, vec![0], vec![1_001]),
            Code::InvalidArgument,
            "10 times the capacity",
        ),
        (
            report(&rig, 1, (0..70_000).collect(), Vec::new()),
            Code::InvalidArgument,
            "at most 65536",
        ),
        (
            ReportLoadRequest {
                capacity: None,
                ..good
            },
            Code::InvalidArgument,
            "capacity is required",
        ),
        (replaced, Code::Aborted, "stale epoch"),
    ] {
        let (found, message, _) = error_of(client.report_load(request).await);
        assert!(
            found == code && message.contains(text),
            "{found:?}: {message}"
        );
    }
    assert_eq!(revision(), before);
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn a_manual_plan_balances_the_reported_load() {
        let rig = Rig::with_brokers(2).await;
        let (mut client, mut placement) =
            (Client::new(rig.fixture.channel().await), rig.client().await);
        let balance = Balance::Manual.into();
        placement
            .set_balance(SetBalanceRequest {
                cluster: cluster(),
                balance,
            })
            .await
            .unwrap();
        client
            .create_group_with_rules(jobs(Rules::default()))
            .await
            .unwrap();
        let lose = vec![WhatIf {
            event: Some(what_if::Event::LoseNode(2)),
        }];
        let simulation = SimulateRequest {
            cluster: cluster(),
            events: lose,
            spread: 0,
            with_load: true,
        };
        let unmeasured = placement.simulate(simulation.clone()).await.unwrap();
        assert_eq!(unmeasured.get_ref().load, None);
        let interval = |report_interval_ms| SetLoadSettingsRequest {
            cluster: cluster(),
            settings: Some(LoadSettings {
                report_interval_ms,
                ..LoadSettings::default()
            }),
        };
        assert_eq!(
            error_of(client.set_load_settings(interval(Some(1))).await).0,
            Code::InvalidArgument
        );
        client.set_load_settings(interval(Some(100))).await.unwrap();

        let shards = rig.shards("jobs").await;
        let first = shards
            .iter()
            .filter(|it| it.leader == 1)
            .map(|it| it.id.unwrap().number);
        let reports = [
            report(&rig, 1, first.collect(), vec![40, 20, 20]),
            report(&rig, 2, vec![], vec![]),
        ];
        let (mut reporter, mut pace) = (
            client.clone(),
            tokio::time::interval(Duration::from_millis(20)),
        );
        let mut send_reports = async || {
            pace.tick().await;
            for report in reports.clone() {
                reporter.report_load(report).await.unwrap();
            }
        };
        let load = bounded(async {
            loop {
                send_reports().await;
                let load = client
                    .get_load(GetLoadRequest {
                        cluster: cluster(),
                        limit: 1,
                    })
                    .await;
                if let Some(load) = Some(load.unwrap().into_inner()).filter(|it| it.by_load) {
                    break load;
                }
            }
        })
        .await;
        assert_eq!(
            (load.peak_permille, load.hottest.len(), load.hottest[0].load),
            (800, 1, requests(40))
        );
        // A long interval keeps the next reports fresh on a busy machine.
        client
            .set_load_settings(interval(Some(60_000)))
            .await
            .unwrap();
        for _ in 0..3 {
            send_reports().await;
        }

        let lost = placement
            .simulate(simulation)
            .await
            .unwrap()
            .into_inner()
            .load
            .unwrap();
        assert_eq!(lost.nodes[0].after, requests(80));
        let made = placement
            .make_plan(MakePlanRequest {
                cluster: cluster(),
                spread: 0,
            })
            .await;
        let id = made.unwrap().into_inner().plan.unwrap().id;
        let effect = placement
            .get_plan(GetPlanRequest {
                cluster: cluster(),
                id,
            })
            .await
            .unwrap();
        let after: Vec<_> = effect
            .into_inner()
            .plan
            .unwrap()
            .load
            .unwrap()
            .nodes
            .iter()
            .map(|it| it.after)
            .collect();
        assert_eq!(after, [requests(40), requests(40)]);
    }
}
