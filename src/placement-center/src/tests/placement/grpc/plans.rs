//! The lifecycle of plans, from creation to revert, with brokers that replicate nothing.

use super::rig::{Rig, cluster, group};
use crate::testing::{bounded, error_of, not_applied};
use protocol::placement::v1::*;
use tonic::Code;

/// Three brokers with nine single-replica shards, and an empty fourth broker.
async fn uneven() -> Rig {
    let mut rig = Rig::with_brokers(3).await;
    let policy = Some(Policy {
        replicas: 1,
        ..Policy::default()
    });
    let group = CreateGroupRequest {
        policy,
        ..group("orders", 9)
    };
    rig.client().await.create_group(group).await.unwrap();
    rig.broker(4).await;
    rig
}

fn make() -> MakePlanRequest {
    MakePlanRequest {
        cluster: cluster(),
        ..MakePlanRequest::default()
    }
}

#[tokio::test]
async fn stale_plan_is_rejected() {
    let mut rig = uneven().await;
    let mut client = rig.client().await;
    let made = client.make_plan(make()).await.unwrap().into_inner();
    let plan = made.plan.unwrap();
    rig.broker(5).await;
    let approve = ApprovePlanRequest {
        cluster: cluster(),
        id: plan.id,
    };
    let refused = error_of(client.approve_plan(approve).await);
    assert_eq!(refused.0, Code::Aborted);
    let text = format!(
        "stale plan: computed at revision {}, but the cluster is at ",
        plan.base
    );
    assert!(refused.1.starts_with(&text), "{refused:?}");
    for id in [0, plan.id + 1, u64::MAX] {
        let unknown = GetPlanRequest {
            cluster: cluster(),
            id,
        };
        let text = format!("there is no plan {id}");
        let refused = error_of(client.get_plan(unknown).await);
        assert_eq!(refused, not_applied(Code::NotFound, &text));
    }
}

#[tokio::test]
async fn simulate_and_explain_describe_the_cluster() {
    let rig = uneven().await;
    let mut client = rig.client().await;
    let request = |event| SimulateRequest {
        cluster: cluster(),
        events: vec![WhatIf { event: Some(event) }],
        ..SimulateRequest::default()
    };
    let added = NewNode::default();
    let response = client.simulate(request(what_if::Event::AddNode(added)));
    let response = bounded(response).await.unwrap().into_inner();
    let nodes: Vec<u32> = response.nodes.iter().map(|node| node.node).collect();
    assert_eq!(nodes, [1, 2, 3, 4, 0]);
    assert!(response.nodes[4].replicas >= 1 && response.outcome.unwrap().copies >= 3);
    let lost = error_of(client.simulate(request(what_if::Event::LoseNode(9))).await);
    assert_eq!(lost, not_applied(Code::NotFound, "there is no broker 9"));
    let nothing = SimulateRequest {
        cluster: cluster(),
        events: vec![WhatIf { event: None }],
        ..SimulateRequest::default()
    };
    let refused = error_of(client.simulate(nothing).await);
    assert_eq!(
        refused,
        not_applied(Code::InvalidArgument, "an event is empty")
    );

    let explain = |number| ExplainShardRequest {
        cluster: cluster(),
        group: "orders".to_owned(),
        number,
    };
    let explanation = client.explain_shard(explain(0)).await.unwrap().into_inner();
    let leader = explanation.shard.unwrap().leader;
    for node in explanation.nodes {
        let words = if node.node == leader {
            "leads as the preferred replica; the only replica"
        } else {
            "eligible target"
        };
        assert_eq!(
            (node.reason.as_str(), node.has_copy),
            (words, node.node == leader)
        );
    }
    let unknown = error_of(client.explain_shard(explain(9)).await);
    let text = "group \"orders\" has no shard 9";
    assert_eq!(unknown, not_applied(Code::NotFound, text));
}

#[tokio::test]
async fn policy_update_checks_the_expected_policy() {
    let rig = uneven().await;
    let mut client = rig.client().await;
    let policy = |priority| {
        Some(Policy {
            replicas: 1,
            min_isr: 1,
            priority,
            ..Policy::default()
        })
    };
    let update = |from, to| UpdateGroupRequest {
        cluster: cluster(),
        name: "orders".to_owned(),
        policy: policy(to),
        shards: None,
        expected_policy: policy(from),
        ..Default::default()
    };
    client.update_group(update(0, 5)).await.unwrap();
    let text = "the policy of the group has changed since";
    let refused = error_of(client.update_group(update(0, 6)).await);
    assert_eq!(refused, not_applied(Code::Aborted, text));
    client.update_group(update(5, 6)).await.unwrap();
}

mod slow {
    use super::*;

    #[tokio::test]
    async fn plan_is_created_read_approved_and_cancelled() {
        let rig = uneven().await;
        let mut client = rig.client().await;
        let made = client.make_plan(make()).await.unwrap().into_inner();
        let (plan, outcome) = (made.plan.unwrap(), made.outcome.unwrap());
        assert_eq!((outcome.copies, outcome.lower_bound), (2, 2));
        assert_eq!((plan.state.as_str(), plan.moves_left), ("proposed", 2));
        let get = GetPlanRequest {
            cluster: cluster(),
            id: plan.id,
        };
        let kept = client.get_plan(get).await.unwrap().into_inner().plan;
        let moves = kept.unwrap().moves;
        assert!(moves.iter().all(|part| part.to == 4 && part.from != 0));

        let other = client.make_plan(make()).await.unwrap().into_inner();
        let approve = |id| ApprovePlanRequest {
            cluster: cluster(),
            id,
        };
        client.approve_plan(approve(plan.id)).await.unwrap();
        let refused = client.approve_plan(approve(other.plan.unwrap().id)).await;
        let refused = error_of(refused);
        // The code depends on whether a move has started.
        assert!(
            matches!(refused.0, Code::Aborted | Code::FailedPrecondition),
            "{refused:?}"
        );
        let cancel = CancelPlanRequest {
            cluster: cluster(),
            id: plan.id,
        };
        client.cancel_plan(cancel.clone()).await.unwrap();
        let text = "it has ended already";
        let again = error_of(client.cancel_plan(cancel).await);
        assert_eq!(again, not_applied(Code::FailedPrecondition, text));
        let revert = RevertPlanRequest {
            cluster: cluster(),
            id: plan.id,
        };
        let text = "the cluster is rebalanced automatically: set its balance to manual first";
        let back = error_of(client.revert_plan(revert.clone()).await);
        assert_eq!(back, not_applied(Code::FailedPrecondition, text));
        let manual = SetBalanceRequest {
            cluster: cluster(),
            balance: Balance::Manual.into(),
        };
        client.set_balance(manual).await.unwrap();
        let text = "invalid: the plan has no moves that can be reverted";
        let back = error_of(client.revert_plan(revert).await);
        assert_eq!(back, not_applied(Code::InvalidArgument, text));
        let list = ListPlansRequest { cluster: cluster() };
        let plans = client.list_plans(list).await.unwrap().into_inner().plans;
        let states: Vec<&str> = plans.iter().map(|plan| plan.state.as_str()).collect();
        assert_eq!(states, ["proposed", "cancelled"]);
    }
}
