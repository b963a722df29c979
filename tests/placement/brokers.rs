//! End-to-end placement tests: example brokers in three racks and three members, under write load, while brokers join,
//! leave and crash and the Raft leader is killed.
//!
//! `BROKERS_SHARDS` sets the number of shards.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::cluster::Plan as Founding;
use harness::placement::{self, View};
use harness::{Brokers, Cluster};
use protocol::placement::v1::{
    ListOperatorsRequest, ListPlansRequest, MakePlanRequest, NodeState, Plan, Policy, Shard,
    Unclean, UpdateGroupRequest, UpdateNodeRequest,
};

/// Timeout for any step on a busy machine.
const DEADLINE: Duration = Duration::from_secs(180);
/// Concurrent writers.
const CLIENTS: usize = 16;
const GROUP: &str = "orders";

fn shards() -> u32 {
    let wanted = std::env::var("BROKERS_SHARDS").ok();
    wanted.and_then(|shards| shards.parse().ok()).unwrap_or(60)
}

/// Starts six brokers in three racks and waits until a new shard group is fully replicated.
async fn start(center: &Cluster) -> Result<(Brokers, View)> {
    let mut brokers = Brokers::under(center)?;
    for (node, rack) in (1..).zip(["a", "b", "c", "a", "b", "c"]) {
        brokers.add(node, rack)?;
    }
    brokers.create_group(GROUP, shards())?;
    let mut view = View::new(center.urls());
    wait_fully_replicated(&mut view).await?;
    Ok((brokers, view))
}

async fn wait_fully_replicated(view: &mut View) -> Result<()> {
    let all = shards() as usize;
    let found = view.until("every shard fully replicated", DEADLINE, |view| {
        (view.fully_replicated() == all).then_some(())
    });
    found.await.map(drop)
}

/// Kills and restarts the Raft leader.
fn bounce_leader(center: &mut Cluster) -> Result<()> {
    let leader = center.leader(DEADLINE)?;
    center.kill(leader)?;
    center.respawn(leader)
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_broker_fails_over_without_data_loss() -> Result<()> {
    let mut center = Cluster::three()?;
    let (mut brokers, mut view) = start(&center).await?;
    let load = brokers.load(GROUP, CLIENTS)?;
    for (victim, bounce) in [(3, false), (4, true)] {
        let led = view.led_by(victim);
        ensure!(led > 0, "broker {victim} leads nothing");
        let killed = Instant::now();
        brokers.kill(victim)?;
        if bounce {
            bounce_leader(&mut center)?;
        }
        let fenced = |view: &View| {
            let node = view.nodes.get(&victim)?;
            (node.state() == NodeState::Fenced).then_some(())
        };
        let ((), fenced) = view.until("the fence", DEADLINE, fenced).await?;
        let replaced = |view: &View| (view.led_by(victim) == 0).then_some(());
        let ((), replaced) = view.until("new leaders", DEADLINE, replaced).await?;
        let leaderless = view.led_by(0);
        ensure!(leaderless == 0, "{leaderless} shards have no leader");
        let (detection, election) = (fenced - killed, replaced - fenced);
        println!(
            "broker {victim} led {led}: fenced after {detection:?}, replaced {election:?} later"
        );
        brokers.start(victim)?;
        wait_fully_replicated(&mut view).await?;
    }
    println!("{}", load.finish()?);
    Ok(())
}

/// The newest plan, if there is one.
async fn newest_plan(view: &mut View) -> Result<Option<Plan>> {
    let request = ListPlansRequest {
        cluster: placement::cluster(),
    };
    let listed = view.client().await?.list_plans(request).await?;
    Ok(listed.into_inner().plans.into_iter().next())
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn new_brokers_are_balanced_with_minimal_moves() -> Result<()> {
        let mut center = Cluster::three()?;
        let (mut brokers, mut view) = start(&center).await?;
        let load = brokers.load(GROUP, CLIENTS)?;
        for (node, rack) in [(7, "a"), (8, "b")] {
            brokers.add(node, rack)?;
        }
        // The controller rebalances onto the empty brokers automatically.
        let started = |view: &View| (view.replicas_on(7) + view.replicas_on(8) > 0).then_some(());
        view.until("the first move", DEADLINE, started).await?;
        let plan = newest_plan(&mut view).await?.context("a plan")?;
        println!(
            "plan {}: {} replicas have to move",
            plan.id, plan.lower_bound
        );
        let wanted = usize::try_from(plan.lower_bound)?;
        let half =
            |view: &View| (view.replicas_on(7) + view.replicas_on(8) >= wanted / 2).then_some(());
        view.until("half of the moves", DEADLINE, half).await?;
        bounce_leader(&mut center)?;
        let all = |view: &View| (view.replicas_on(7) + view.replicas_on(8) >= wanted).then_some(());
        view.until("the last move", DEADLINE, all).await?;
        wait_fully_replicated(&mut view).await?;

        let request = ListOperatorsRequest {
            cluster: placement::cluster(),
            limit: 10_000,
            ..ListOperatorsRequest::default()
        };
        let operators = view.client().await?.list_operators(request).await?;
        let operators = operators.into_inner().operators;
        let unplanned = operators
            .iter()
            .find(|it| it.plan != plan.id || it.state == "cancelled");
        ensure!(unplanned.is_none(), "{unplanned:?}");
        ensure!(
            operators.len() == wanted,
            "{} replicas moved, {wanted} would have sufficed",
            operators.len()
        );
        let request = MakePlanRequest {
            cluster: placement::cluster(),
            ..MakePlanRequest::default()
        };
        let again = view.client().await?.make_plan(request).await?.into_inner();
        let copies = again.outcome.context("an outcome")?.copies;
        ensure!(copies == 0, "{copies} replicas are still misplaced");
        println!("{}", load.finish()?);
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn drain_empties_broker_and_controlled_shutdown_loses_nothing() -> Result<()> {
        let mut center = Cluster::three()?;
        let (mut brokers, mut view) = start(&center).await?;
        let load = brokers.load(GROUP, CLIENTS)?;
        for (node, rack) in [(7, "a"), (8, "b")] {
            brokers.add(node, rack)?;
        }
        let serving = |view: &View| {
            let nodes = view.nodes.values();
            let serving = nodes.filter(|node| node.state() == NodeState::Serving);
            (serving.count() == 8).then_some(())
        };
        view.until("eight brokers", DEADLINE, serving).await?;

        let drained = 1;
        let copies = view.replicas_on(drained);
        let request = UpdateNodeRequest {
            cluster: placement::cluster(),
            node: drained,
            draining: Some(true),
            ..UpdateNodeRequest::default()
        };
        view.client()
            .await?
            .update_node(request)
            .await
            .context("drain")?;
        let begin = Instant::now();
        let half = |view: &View| (view.replicas_on(drained) <= copies / 2).then_some(());
        view.until("half of the replicas moved", DEADLINE, half)
            .await?;
        bounce_leader(&mut center)?;
        let empty = |view: &View| (view.replicas_on(drained) == 0).then_some(());
        let ((), end) = view.until("an empty broker", DEADLINE, empty).await?;
        println!("{copies} replicas moved away in {:?}", end - begin);
        wait_fully_replicated(&mut view).await?;

        let status = brokers.stop(2, DEADLINE)?;
        ensure!(status.success(), "broker 2: {status}");
        view.until("the end of broker 2", DEADLINE, |view| {
            (view.led_by(2) == 0).then_some(())
        })
        .await?;
        brokers.start(2)?;
        wait_fully_replicated(&mut view).await?;
        println!("{}", load.finish()?);
        Ok(())
    }

    /// All three replicas are killed and one never returns. The group's policy allows unclean election, so the shards
    /// recover without an operator, giving up what only that replica held.
    #[tokio::test(flavor = "multi_thread")]
    async fn unclean_election_recovers_shards_when_policy_allows() -> Result<()> {
        let center = Cluster::start(Founding {
            config: "[placement]\nunclean_wait_ms = 1000".to_owned(),
            ..Founding::default()
        })?;
        let mut brokers = Brokers::under(&center)?;
        brokers.flags = vec!["--not-durable".to_owned()];
        for (node, rack) in (1..).zip(["a", "b", "c"]) {
            brokers.add(node, rack)?;
        }
        brokers.create_group(GROUP, shards())?;
        let mut view = View::new(center.urls());
        wait_fully_replicated(&mut view).await?;
        let all = shards() as usize;
        let policy = Policy {
            replicas: 3,
            min_isr: 2,
            unclean: Unclean::Allow.into(),
            ..Policy::default()
        };
        let request = UpdateGroupRequest {
            cluster: placement::cluster(),
            name: GROUP.to_owned(),
            policy: Some(policy),
            ..UpdateGroupRequest::default()
        };
        view.client().await?.update_group(request).await?;

        (1..=3).try_for_each(|node| brokers.kill(node))?;
        view.until("the loss of all shards", DEADLINE, |view| {
            (view.led_by(0) == all).then_some(())
        })
        .await?;
        (1..=2).try_for_each(|node| brokers.start(node))?;
        let serve = |view: &View| {
            let mut shards = view.shards.values();
            let serves =
                |shard: &Shard| shard.leader != 0 && !shard.recovering && shard.isr.len() == 2;
            shards.all(serves).then_some(())
        };
        view.until("two replicas in sync", DEADLINE, serve).await?;
        Ok(())
    }
}
