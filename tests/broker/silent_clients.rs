//! Clients of a shard's leader that hangs, and of a member of the center that does.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use harness::process::Signal;
use harness::{Cluster, binary, ports, wait};
use placement_broker::{Broker, Error, FileLog, Options, Producer};
use placement_client::Client;
use placement_client::broker::Registration;
use placement_client::cluster::{GroupChange, Leaders, NodeState, Policy, ShardId, cluster};
use tempfile::TempDir;
use tokio::sync::mpsc;
use tokio::task::block_in_place;

use super::DEADLINE;
use super::tiny::{BROKERS, Fleet};

/// Within the second that a replaced leader gets unless it is silent.
const LATE: Duration = Duration::from_millis(800);
const ROUNDS_MAX: usize = 30;

/// An attempt that is answered some time after shard 0 has another leader than `former`.
async fn respond_late(
    mut leaders: Leaders,
    former: u32,
    sent: mpsc::Sender<()>,
) -> Result<u64, Error> {
    let _ = sent.try_send(());
    while (leaders.shard(0)).is_some_and(|leader| [0, former].contains(&leader.node))
        && leaders.changed().await.is_ok()
    {}
    wait::rest(LATE).await;
    Ok(0)
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_silent_leader_gets_no_grace() -> Result<()> {
    let data = TempDir::new_in(binary::scratch()?)?;
    let (fleet, _) = block_in_place(|| Fleet::start(data.path()))?;
    let center = Client::new([fleet.center.url()])?;
    let (name, node) = (cluster("tiny", "main"), BROKERS as u32 + 1);
    let [port] = ports::several()?;
    let address = format!("127.0.0.1:{port}");
    let registration = Registration::new(name.clone(), node)?.address(&address);
    let options = Options::new(registration, data.path().join("own")).replication(&address);
    let (broker, _running) = Broker::start(center.clone(), options, FileLog::open).await?;
    wait::until_async("the group", DEADLINE, || broker.shard("orders", 0).is_ok()).await?;
    let shard = broker.shard("orders", 0)?;
    let leaders = center.leaders(name.clone(), "orders").await?;
    let whole = center.follow(name);

    for is_silent in [false, true] {
        let former = leaders.shard(0).context("a shard")?.node;
        let (sent, mut arrivals) = mpsc::channel(2);
        let table = leaders.clone();
        let respond = move || respond_late(table.clone(), former, sent.clone());
        let deliver = respond.clone();
        let producer = Producer::new(leaders.clone(), DEADLINE, move |_| deliver());
        let forwarded = broker.at_leader(DEADLINE, |address| {
            let (broker, late) = (&broker, respond());
            async move {
                match address {
                    None => broker.append(shard, vec!["record".into()]).await,
                    Some(_) => late.await,
                }
            }
        });
        let fault = async {
            arrivals.recv().await;
            arrivals.recv().await;
            if is_silent {
                fleet.processes[&former.into()].signal(Signal::Pause)
            } else {
                // The shard moves while the attempts are polled.
                let (ctl, next) = (fleet.center.ctl(), u64::from(former) % (BROKERS - 1) + 1);
                let command = format!("shard transfer orders/0 --to {next}");
                let transfer = move || ctl.retry(&command, DEADLINE).map(drop);
                tokio::task::spawn_blocking(transfer).await?
            }
        };
        let (produced, forwarded, fault) =
            tokio::join!(producer.send_to(0, "record"), forwarded, fault);
        fault?;
        for result in [produced.map(|written| written.offset), forwarded] {
            let is_given_up = matches!(result, Err(Error::OutcomeUnknown(_)));
            ensure!(is_given_up == is_silent, "silent: {is_silent}, {result:?}");
        }
        ensure!(leaders.is_silent(former) == is_silent);
        wait::until_async("the evidence", DEADLINE, || {
            whole.layout().is_silent(former) == is_silent
        })
        .await?;
    }
    Ok(())
}

mod slow {
    use super::*;

    /// A client begins with any member and moves on, so the members are paused in turn until a report has met that one.
    #[tokio::test(flavor = "multi_thread")]
    async fn clients_leave_a_paused_member() -> Result<()> {
        let mut center = block_in_place(Cluster::three)?;
        let name = cluster("log", "main");
        let (own, plain) = (Client::new(center.urls())?, Client::new(center.urls())?);
        let registration = Registration::new(name.clone(), 1)?;
        let broker = own.register(&registration, |_| {}).await?;
        broker.hurry_reports();
        let view = broker.follow();
        wait::until_async("it serves", DEADLINE, || {
            broker.acted_on(view.layout().revision, 0);
            broker.state() == NodeState::Serving
        })
        .await?;
        let policy = Policy {
            replicas: 1,
            ..Policy::default()
        };
        own.create_group(&name, "first", policy, 1).await?;
        let leaders = plain.leaders(name.clone(), "first").await?;
        let mut is_given_up = false;
        let members = center.ids();
        for (round, &member) in members.iter().cycle().take(ROUNDS_MAX).enumerate() {
            if is_given_up && round >= members.len() {
                break;
            }
            let others = center.others(member);
            let urls = others.iter().map(|other| center.url(*other));
            let admin = Client::new(urls.collect::<Result<Vec<_>>>()?)?;
            center.pause(member)?;
            let paused = Instant::now();
            let report = async {
                let result = broker.report_recovered(ShardId::default(), 0).await;
                println!("member {member}: {result:?} after {:?}", paused.elapsed());
                // The connection's keep-alive gives another reason.
                result.is_err_and(|error| error.to_string().contains("hangs"))
            };
            let table = async {
                block_in_place(|| center.leader_among(&others, DEADLINE))?;
                let shards = round as u32 + 2;
                admin
                    .update_group(&name, GroupChange::new("first").shards(shards))
                    .await?;
                let has_grown = || leaders.shard(shards - 1).is_some();
                wait::until_async("the new shard", DEADLINE, has_grown).await?;
                println!("member {member}: a table after {:?}", paused.elapsed());
                anyhow::Ok(())
            };
            let (has_hung, table) = tokio::join!(biased; report, table);
            table?;
            is_given_up |= has_hung;
            center.resume(member)?;
            block_in_place(|| center.leader(DEADLINE))?;
        }
        ensure!(is_given_up, "no report has left its member");
        Ok(())
    }
}
