//! What a protocol without redirects needs: requests on any broker, calls between brokers, the tasks of leaders, the
//! loss of a lease, and deletions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::future::{join_all, try_join_all};
use futures::{FutureExt, TryFutureExt};
use harness::job_queue::{Changes, JobQueue};
use harness::{Server, ports, wait};
use placement_broker::{
    Broker, Bytes, Directory, Error, FileLog, IsrMember, NewBatch, Options, Record, Running,
    Sequence, ShardId, Snapshot, StateMachine,
};
use placement_client::Client;
use placement_client::cluster::{NewGroup, Policy};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use super::DEADLINE;
use super::in_process::{leader_of, start_with};

/// Long enough for a call that should wait to return by mistake.
const QUIET_TIME: Duration = Duration::from_millis(300);

struct Rig {
    running: BTreeMap<u32, Running>,
    brokers: BTreeMap<u32, Broker>,
    /// The only shard of `orders`, which has one record.
    orders: ShardId,
    server: Server,
}

impl Rig {
    async fn start(configure: impl Fn(Options) -> Options) -> Result<Rig> {
        let server = Server::center()?;
        let center = Client::new([server.url()])?;
        let (brokers, running) =
            start_with(&center, &server.dir().join("brokers"), configure).await?;
        server.ctl().run("cluster balance manual")?;
        let (_, orders) = leader_of(&brokers).await?;
        let by_id = brokers
            .into_values()
            .map(|broker| (broker.member().node, broker));
        Ok(Rig {
            running: (1..).zip(running).collect(),
            brokers: by_id.collect(),
            orders,
            server,
        })
    }

    /// The first shard of a group, once all brokers know it.
    async fn shard(&self, group: &str) -> Result<ShardId> {
        let is_known = || {
            self.brokers
                .values()
                .all(|broker| broker.shard(group, 0).is_ok())
        };
        wait::until_async(group, DEADLINE, is_known).await?;
        Ok(self.brokers[&1].shard(group, 0)?)
    }

    async fn transfer(&self, group: &str, node: u32) -> Result<()> {
        let shard = self.shard(group).await?;
        let line = format!("shard transfer {group}/0 --to {node}");
        wait::until_async(&line, DEADLINE, || {
            let _ = self.server.ctl().output(&line);
            self.brokers[&node].writer(shard).is_ok()
        })
        .await
    }
}

#[derive(Default)]
struct Counter(u64);

impl StateMachine for Counter {
    fn apply(&mut self, _offset: u64, _record: Record) -> Bytes {
        self.0 += 1;
        self.0.to_string().into()
    }

    fn snapshot(&self) -> Snapshot {
        Box::new(std::iter::once(self.0.to_string().into()))
    }

    fn restore(&mut self, piece: Bytes) -> std::io::Result<()> {
        self.0 = String::from_utf8_lossy(&piece).parse().unwrap();
        Ok(())
    }

    fn ask(&self, question: Bytes) -> Option<Bytes> {
        assert_ne!(question, "panic");
        (question == "count").then(|| self.0.to_string().into())
    }
}

/// A group that two of the three brokers have no replica of.
fn lone(name: &str) -> NewGroup {
    NewGroup::new(name, 1).policy(Policy {
        replicas: 1,
        ..Policy::default()
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn every_broker_serves_a_shard_that_only_one_has() -> Result<()> {
    let rig = Rig::start(|options| {
        let options = options.group(lone("queue")).group(lone("counter"));
        options.state_machine(|group| group == "counter", Counter::default)
    })
    .await?;
    let (queue, counter) = (rig.shard("queue").await?, rig.shard("counter").await?);
    for (index, broker) in (0..).zip(rig.brokers.values()) {
        let anywhere = broker.anywhere(DEADLINE);
        let values = vec![Bytes::from("one"), vec![7; 5 << 20].into()];
        assert_eq!(anywhere.append(queue, values.clone()).await?, 2 * index);
        let read = anywhere.read(queue, 2 * index, 64 << 20).await?;
        ensure!(read.records.iter().map(|record| &record.value).eq(&values));
        assert_eq!(anywhere.committed(queue).await?, 0..2 * index + 2);
        assert_eq!(anywhere.offset_at(queue, 0).await?, 0);
        let beyond = anywhere.read(queue, 99, 1).await;
        assert_eq!(beyond, Err(Error::OutOfRange(0..2 * index + 2)));
        let empty = anywhere.append(queue, Vec::new()).await;
        ensure!(matches!(empty, Err(Error::Invalid(_))), "{empty:?}");

        let repeated = Some(Sequence::new(7, 0));
        assert_eq!(anywhere.propose(counter, "", repeated).await?, "1");
        let count = anywhere.propose(counter, "", None).await?;
        assert_eq!(count, (index + 2).to_string());
        for question in ["unknown", "panic"] {
            let answer = anywhere.ask(counter, question).await;
            ensure!(matches!(answer, Err(Error::Invalid(_))), "{answer:?}");
        }
        assert_eq!(anywhere.ask(counter, "count").await?, count);
        let refused = anywhere.delete_before(counter, 1).await;
        ensure!(matches!(refused, Err(Error::Invalid(_))), "{refused:?}");
    }
    rig.server.ctl().run("group create gone --shards 1")?;
    let gone = rig.shard("gone").await?;
    rig.server.ctl().run("group delete gone --yes")?;
    wait::until_async("the deletion", DEADLINE, || {
        rig.brokers[&1].shard("gone", 0).is_err()
    })
    .await?;
    let missing = rig.brokers[&1].anywhere(DEADLINE).committed(gone).await;
    ensure!(matches!(missing, Err(Error::NotFound(_))), "{missing:?}");
    Ok(())
}

/// Lists a broker for as long as its task runs.
struct Listed(Arc<Mutex<BTreeSet<u32>>>, u32);

impl Drop for Listed {
    fn drop(&mut self) {
        self.0.lock().unwrap().remove(&self.1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn task_follows_the_leadership_and_ends_with_the_lease() -> Result<()> {
    let (leading, starts) = (
        Arc::<Mutex<BTreeSet<u32>>>::default(),
        Arc::<AtomicU64>::default(),
    );
    let configure = |options: Options| {
        let (leading, starts) = (Arc::clone(&leading), Arc::clone(&starts));
        let task = move |broker: Broker, shard| {
            let (leading, is_first) = (Arc::clone(&leading), starts.fetch_add(1, Relaxed) == 0);
            async move {
                ensure!(!is_first, "the first run fails");
                broker.committed(shard).await?;
                let listed = Listed(leading, broker.member().node);
                listed.0.lock().unwrap().insert(listed.1);
                std::future::pending::<Result<()>>().await
            }
        };
        options.while_leading(|group| group == "orders", task)
    };
    let mut rig = Rig::start(configure).await?;
    let runs_on = async |nodes: &[u32]| {
        let holds = || leading.lock().unwrap().iter().eq(nodes);
        wait::until_async(&format!("a task on {nodes:?}"), DEADLINE, holds).await
    };
    wait::until_async("the second run", DEADLINE, || starts.load(Relaxed) > 1).await?;
    for node in [2, 3] {
        rig.transfer("orders", node).await?;
        runs_on(&[node]).await?;
    }
    let mut lost = rig.brokers[&3].lease_lost().boxed();
    ensure!(timeout(QUIET_TIME, &mut lost).await.is_err());
    rig.server.kill()?;
    timeout(DEADLINE, lost).await?;
    ensure!(!rig.brokers[&3].has_lease());
    runs_on(&[]).await?;
    let mut held = rig.brokers[&3].lease_held().boxed();
    ensure!(timeout(QUIET_TIME, &mut held).await.is_err());
    rig.server.restart()?;
    timeout(DEADLINE, held).await?;
    wait::until_async("a task", DEADLINE, || leading.lock().unwrap().len() == 1).await
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_cover_state_machines_relays_calls_and_tasks() -> Result<()> {
    let rig = Rig::start(|options| {
        let failures = Arc::new(AtomicU64::new(0));
        options
            .group(NewGroup::new("jobs", 1))
            .state_machine(
                |group| group == "jobs",
                || JobQueue::<0>::new(Changes::Unlisted),
            )
            .on_call(async |_, _, request| Ok(request))
            .while_leading(
                |group| group == "jobs",
                move |_, _| {
                    let is_first = failures.fetch_add(1, Relaxed) == 0;
                    async move {
                        ensure!(!is_first);
                        std::future::pending().await
                    }
                },
            )
    })
    .await?;
    let (leader, other) = (&rig.brokers[&1], &rig.brokers[&2]);
    other.wait_for_group("jobs").await?;
    let (shard, anywhere) = (other.shard("jobs", 0)?, other.anywhere(DEADLINE));
    rig.transfer("jobs", 1).await?;
    anywhere.propose(shard, "next", None).await?;
    let refused = anywhere.wait_until(shard, "malformed").await;
    ensure!(matches!(refused, Err(Error::Invalid(_))), "{refused:?}");
    other.call(1, "request").await?;

    let has = async |broker: &Broker, line: &str| {
        let line = format!("\nplacement_broker_{line}\n");
        let found = timeout(DEADLINE, async {
            while !broker.metrics().await.contains(&line) {}
        });
        found.await.with_context(|| line.clone())
    };
    tokio::select! {
        result = anywhere.wait_until(shard, "mail 1") => panic!("{result:?}"),
        found = has(leader, "machine_waiting_callers 1") => found?,
    }
    for (broker, line) in [
        (leader, "machine_waiting_callers 0"),
        (leader, "leader_task_failures_total 1"),
        (leader, "leader_tasks 1"),
        (other, "leader_tasks 0"),
        (other, "machines{state=\"running\"} 1"),
        (other, "machine_commands_total 1"),
        (other, "anywhere_requests_total{outcome=\"acknowledged\"} 1"),
        (other, "anywhere_requests_total{outcome=\"refused\"} 1"),
        (other, "anywhere_request_seconds_count 1"),
        (other, "calls_total{outcome=\"acknowledged\"} 1"),
    ] {
        has(broker, line).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn run_that_the_view_has_yet_to_reach_is_not_taken_for_dead() -> Result<()> {
    let mut rig = Rig::start(|options| options).await?;
    let (asking, third) = (rig.brokers[&1].clone(), rig.brokers[&3].member());
    assert_eq!(asking.is_live(third).await, Ok(true));
    let earlier = IsrMember {
        epoch: third.epoch - 1,
        ..third
    };
    assert_eq!(asking.is_live(earlier).await, Ok(false));
    let later = IsrMember {
        epoch: u64::MAX,
        ..third
    };
    ensure!(timeout(QUIET_TIME, asking.is_live(later)).await.is_err());

    let missing = asking.wait_for_group("missing");
    let stopping = rig.running.remove(&1).context("a broker")?.until(async {});
    let (waited, _) = tokio::join!(missing, stopping);
    ensure!(matches!(waited, Err(Error::Unavailable(_))), "{waited:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn question_with_a_short_time_waits_through_a_transfer() -> Result<()> {
    const TIME: Duration = Duration::from_millis(1_500);
    let rig = Rig::start(|options| {
        let options = options.group(NewGroup::new("jobs", 1));
        options.state_machine(
            |group| group == "jobs",
            || JobQueue::<0>::new(Changes::Unlisted),
        )
    })
    .await?;
    let shard = rig.shard("jobs").await?;
    rig.transfer("jobs", 1).await?;
    rig.brokers[&3].anywhere(DEADLINE).committed(shard).await?;
    let anywhere = rig.brokers[&3].anywhere(TIME);
    let disturbing = async {
        wait::rest(TIME).await;
        rig.transfer("jobs", 2).await?;
        Ok(rig.brokers[&2]
            .anywhere(DEADLINE)
            .propose(shard, "next", None)
            .await?)
    };
    let waiting = anywhere
        .wait_until(shard, "mail 0")
        .map_err(anyhow::Error::from);
    assert_eq!(tokio::try_join!(waiting, disturbing)?.0, "next");
    Ok(())
}

#[test]
fn appender_fails_once_the_runtime_of_its_broker_has_stopped() -> Result<()> {
    let runtime = tokio::runtime::Runtime::new()?;
    let rig = runtime.block_on(Rig::start(|options| options))?;
    let mut appender = rig.brokers[&1].anywhere(DEADLINE).appender(rig.orders);
    runtime.shutdown_timeout(DEADLINE);
    let result = appender.append(NewBatch::new(&["late"])).now_or_never();
    let result = result.and_then(FutureExt::now_or_never);
    ensure!(
        matches!(result, Some(Err(Error::Unavailable(_)))),
        "{result:?}"
    );
    ensure!(appender.has_failed());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn broker_that_is_too_old_for_a_replica_is_not_ready() -> Result<()> {
    let mut rig = Rig::start(|options| {
        let options = options.version(1).group(NewGroup::new("jobs", 1));
        options.state_machine(
            |group| group == "jobs",
            || JobQueue::<1>::new(Changes::Unlisted),
        )
    })
    .await?;
    let shard = rig.shard("jobs").await?;
    rig.brokers[&1]
        .anywhere(DEADLINE)
        .propose(shard, "clear", None)
        .await?;
    ensure!(rig.brokers[&1].is_ready().await);

    let _ = rig
        .running
        .remove(&3)
        .context("a broker")?
        .until(async {})
        .await?;
    let directory = rig.server.dir().join("brokers/3");
    let is_unlocked = || Directory::open(&directory).is_ok();
    wait::until_async("the directory's lock", DEADLINE, is_unlocked).await?;
    let options = harness::embedded::options(3, ports::several::<1>()?[0], directory)?;
    let (old, _running) =
        Broker::start(Client::new([rig.server.url()])?, options, FileLog::open).await?;
    let failing = "placement_broker_local_replicas{state=\"failing\"} 1\n";
    timeout(DEADLINE, async {
        while !old.is_serving() || !old.metrics().await.contains(failing) {
            wait::back_off().await
        }
    })
    .await?;
    ensure!(!old.is_ready().await);
    Ok(())
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn long_polls_outlast_a_failover_and_hold_up_no_write() -> Result<()> {
        const POLLS: usize = 1_000;
        const WRITES: u64 = 500;
        let mut rig = Rig::start(|options| options).await?;
        rig.transfer("orders", 1).await?;
        let (anywhere, orders) = (rig.brokers[&3].anywhere(DEADLINE), rig.orders);
        let end = anywhere.committed(orders).await?.end;
        let mut polls = join_all((0..POLLS).map(|_| anywhere.wait_for(orders, end)));
        let mut first = anywhere.wait_for(orders, end).boxed();
        ensure!(timeout(QUIET_TIME, &mut polls).await.is_err());
        rig.transfer("orders", 2).await?;
        ensure!(timeout(QUIET_TIME, &mut first).await.is_err());

        let writes =
            (0..WRITES).map(|number| anywhere.append(orders, vec![number.to_string().into()]));
        drop(rig.running.remove(&2));
        let offsets = BTreeSet::from_iter(try_join_all(writes).await?);
        assert_eq!(offsets, (end..end + WRITES).collect());
        assert_eq!(anywhere.committed(orders).await?.end, end + WRITES);
        timeout(DEADLINE, polls).await?;
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn calls_reach_the_handler_of_any_broker() -> Result<()> {
        let handler = async |broker: Broker, caller, request: Bytes| match &request[..] {
            b"fail" => Err(Error::OutOfSequence(3)),
            b"panic" => panic!("on purpose"),
            _ => Ok(format!("{caller} to {}", broker.member().node).into()),
        };
        let mut rig = Rig::start(|options| options.on_call(handler)).await?;
        let first = rig.brokers[&1].clone();
        for node in 1..=3 {
            assert_eq!(first.call(node, "fail").await, Err(Error::OutOfSequence(3)));
            let panicked = first.call(node, "panic").await;
            ensure!(
                matches!(panicked, Err(Error::OutcomeUnknown(_))),
                "{panicked:?}"
            );
            assert_eq!(first.call(node, "").await?, format!("1 to {node}"));
        }
        assert_eq!(
            first.call(9, "").await,
            Err(Error::NotFound("broker 9".to_owned()))
        );

        let known = first.live_brokers();
        assert_eq!(
            known,
            Vec::from_iter(rig.brokers.values().map(Broker::member))
        );
        drop(rig.running.remove(&3));
        assert_eq!(
            timeout(DEADLINE, first.live_brokers_changed(&known)).await?,
            known[..2]
        );
        // The first call may still find the old connection.
        ensure!(first.call(3, "").await.is_err());
        let unreachable = first.call(3, "").await;
        ensure!(
            matches!(unreachable, Err(Error::Unavailable(_))),
            "{unreachable:?}"
        );
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn deleted_records_stay_deleted_under_every_leader() -> Result<()> {
        let mut rig = Rig::start(|options| options).await?;
        rig.transfer("orders", 1).await?;
        let (anywhere, orders) = (rig.brokers[&2].anywhere(DEADLINE), rig.orders);
        let first = anywhere
            .append_batch(orders, NewBatch::new(&["a", "b", "c"]))
            .await?
            .offset;
        let kept = first + 1..first + 3;
        assert_eq!(
            anywhere.delete_before(orders, kept.start).await?,
            kept.start
        );
        assert_eq!(rig.brokers[&1].first_offset(orders), kept.start);
        assert_eq!(anywhere.delete_before(orders, 0).await?, kept.start);
        let check = async || {
            assert_eq!(
                anywhere.read(orders, first, 100).await,
                Err(Error::OutOfRange(kept.clone()))
            );
            assert_eq!(
                anywhere.read(orders, kept.start, 100).await?.records[0].value,
                "b"
            );
            assert_eq!(anywhere.offset_at(orders, 0).await?, kept.start);
            anyhow::Ok(())
        };
        check().await?;
        drop(rig.running.remove(&1));
        check().await?;
        for node in [2, 3] {
            rig.transfer("orders", node).await?;
            check().await?;
        }
        assert_eq!(anywhere.delete_before(orders, u64::MAX).await?, kept.end);
        assert_eq!(anywhere.append(orders, vec!["d".into()]).await?, kept.end);
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn connection_that_panics_ends_alone() -> Result<()> {
        let mut rig = Rig::start(|options| options).await?;
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let talk = async |broker: Broker, mut stream: TcpStream| {
            assert_eq!(stream.read_u8().await?, 0, "on purpose");
            stream.write_u32(broker.member().node).await
        };
        let running = rig
            .running
            .remove(&1)
            .context("a broker")?
            .serve(listener, talk);
        let mut responses = Vec::new();
        let clients = async {
            for request in [1, 0] {
                let mut stream = TcpStream::connect(address).await.unwrap();
                stream.write_u8(request).await.unwrap();
                responses.push(stream.read_u32().await.ok());
            }
        };
        running.until(clients).await?.finish()?;
        assert_eq!(responses, [None, Some(1)]);
        ensure!(TcpStream::connect(address).await.is_err());
        Ok(())
    }
}
