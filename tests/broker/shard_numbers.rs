//! Applications' logs that cannot store every shard number, and the library's auxiliary logs, whose numbers have the
//! highest bit set.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::{Server, binary, ports, wait};
use placement_broker::{
    Broker, Bytes, Directory, Error, Extent, FileLog, Log, ProducerTable, Record, Retention,
    Running, ShardId, Snapshot, StateMachine, conformance,
};
use placement_client::Client;
use placement_client::cluster::{NewGroup, Policy};
use tempfile::TempDir;

use super::DEADLINE;

/// How a log stores a shard's number.
#[derive(Clone, Copy)]
enum Width {
    /// Drops the higher bits.
    U16,
    /// Panics for a number with the highest bit.
    I32,
    U32,
}

/// What a log says in [`Log::keeps_auxiliary_logs`].
#[derive(Clone, Copy, PartialEq)]
enum Claim {
    Nothing,
    KeepsAuxiliaryLogs,
}

struct Numbered(FileLog, Width, Claim);

impl Numbered {
    fn opener(width: Width, claim: Claim) -> impl Fn(&Directory) -> io::Result<Numbered> {
        move |directory| Ok(Numbered(FileLog::open(directory)?, width, claim))
    }

    fn stored(&self, shard: ShardId) -> ShardId {
        let number = match self.1 {
            Width::U16 => (shard.number as u16).into(),
            Width::I32 => i32::try_from(shard.number).expect("an i32").unsigned_abs(),
            Width::U32 => shard.number,
        };
        ShardId { number, ..shard }
    }

    /// Like [`Numbered::stored`], for a reset. Only `conformance` may erase a shard under another's number.
    fn erased(&self, shard: ShardId) -> ShardId {
        let stored = self.stored(shard);
        let is_tested = self.2 == Claim::KeepsAuxiliaryLogs;
        assert!(is_tested || stored == shard, "{shard:?} erases {stored:?}");
        stored
    }
}

impl Log for Numbered {
    fn shards(&self) -> Vec<ShardId> {
        self.0.shards()
    }

    fn extent(&self, shard: ShardId) -> Extent {
        self.0.extent(self.stored(shard))
    }

    fn read(&mut self, shard: ShardId, offset: u64, bytes: usize) -> io::Result<Vec<Record>> {
        self.0.read(self.stored(shard), offset, bytes)
    }

    fn append(&mut self, shard: ShardId, records: &[Record]) -> io::Result<()> {
        self.0.append(self.stored(shard), records)
    }

    fn truncate(&mut self, shard: ShardId, end: u64) -> io::Result<()> {
        self.0.truncate(self.stored(shard), end)
    }

    fn reset(&mut self, shard: ShardId, start: u64) -> io::Result<()> {
        self.0.reset(self.erased(shard), start)
    }

    fn sync(&mut self) -> io::Result<()> {
        self.0.sync()
    }

    fn commit(&mut self, shard: ShardId, end: u64) {
        self.0.commit(self.stored(shard), end);
    }

    fn stored_commit(&self, shard: ShardId) -> u64 {
        self.0.stored_commit(self.stored(shard))
    }

    fn expire(&mut self, shard: ShardId, retention: Retention) -> io::Result<()> {
        self.0.expire(self.stored(shard), retention)
    }

    fn keeps_batches(&self) -> bool {
        true
    }

    fn producers(&self, shard: ShardId) -> Option<Arc<ProducerTable>> {
        self.0.producers(self.stored(shard))
    }

    fn reset_with(&mut self, shard: ShardId, start: u64, table: ProducerTable) -> io::Result<()> {
        self.0.reset_with(self.erased(shard), start, table)
    }

    fn keeps_auxiliary_logs(&self) -> bool {
        self.2 == Claim::KeepsAuxiliaryLogs
    }
}

/// Counts its commands.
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

    fn restore(&mut self, piece: Bytes) -> io::Result<()> {
        self.0 = String::from_utf8_lossy(&piece)
            .parse()
            .map_err(io::Error::other)?;
        Ok(())
    }
}

/// Starts broker `node`, which runs a [`Counter`] in the group `counter`.
async fn start_node(server: &Server, node: u32, width: Width) -> Result<(Broker, Running)> {
    let [port] = ports::several()?;
    let options =
        harness::embedded::options(node, port, server.dir().join(format!("broker{node}")))?
            .shutdown_timeout(Duration::ZERO)
            .state_machine(|group| group == "counter", Counter::default);
    let center = Client::new([server.url()])?;
    let starting = async {
        loop {
            let open = Numbered::opener(width, Claim::Nothing);
            match Broker::start(center.clone(), options.clone(), open).await {
                // The lock of an earlier run in this process can outlast that run by a moment.
                Err(error) if error.to_string().contains("another process") => {
                    wait::back_off().await
                }
                started => return started,
            }
        }
    };
    Ok(tokio::time::timeout(DEADLINE, starting).await??)
}

/// Creates a group of one shard unless it exists, and waits until that serves.
async fn only_shard(broker: &Broker, group: &str, replicas: u32) -> Result<ShardId> {
    let policy = Policy {
        replicas,
        ..Policy::default()
    };
    let create = |_| broker.create_group(NewGroup::new(group, 1).policy(policy));
    broker.at_leader(DEADLINE, create).await?;
    let shard = broker.shard(group, 0)?;
    broker.anywhere(DEADLINE).committed(shard).await?;
    Ok(shard)
}

/// Writes three records, runs `then`, restarts the broker, and returns the offsets that clients can read.
async fn offsets_after_restart(
    width: Width,
    then: impl AsyncFnOnce(&Broker, ShardId) -> Result<()>,
) -> Result<std::ops::Range<u64>> {
    let server = Server::center()?;
    let (broker, running) = start_node(&server, 1, width).await?;
    let shard = only_shard(&broker, "orders", 1).await?;
    broker.append(shard, vec!["record".into(); 3]).await?;
    then(&broker, shard).await?;
    running.until(async {}).await?.finish()?;
    let (broker, _running) = start_node(&server, 1, width).await?;
    Ok(broker.anywhere(DEADLINE).committed(shard).await?)
}

#[tokio::test(flavor = "multi_thread")]
async fn log_with_16_bits_shows_its_records_after_a_restart() -> Result<()> {
    let offsets = offsets_after_restart(Width::U16, async |_, _| Ok(())).await?;
    assert_eq!(offsets, 0..3);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn log_with_an_i32_sees_no_number_that_it_cannot_hold() -> Result<()> {
    let offsets = offsets_after_restart(Width::I32, async |_, _| Ok(())).await?;
    assert_eq!(offsets, 0..3);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn deletion_that_would_empty_a_log_with_16_bits_is_refused() -> Result<()> {
    let delete = async |broker: &Broker, shard| {
        let refused = broker.delete_before(shard, 1).await;
        ensure!(matches!(refused, Err(Error::Invalid(_))), "{refused:?}");
        Ok(())
    };
    assert_eq!(offsets_after_restart(Width::U16, delete).await?, 0..3);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn follower_that_cannot_store_a_deletion_names_the_cause() -> Result<()> {
    let server = Server::center()?;
    let (leader, _leader_running) = start_node(&server, 1, Width::U32).await?;
    let _second = start_node(&server, 2, Width::U32).await?;
    let _third = start_node(&server, 3, Width::U16).await?;
    let shard = only_shard(&leader, "orders", 3).await?;
    wait::until_async("the transfer", DEADLINE, || {
        let _ = server.ctl().output("shard transfer orders/0 --to 1");
        leader.writer(shard).is_ok()
    })
    .await?;
    leader.append(shard, vec!["record".into(); 3]).await?;
    // The deletion waits for that follower until it has left the ISR.
    let _ = leader.delete_before(shard, 2).await;
    wait::until_async("the cause", DEADLINE, || {
        let health = server.ctl().outcome("cluster health");
        health.is_ok_and(|(_, printed)| printed.contains("all 32 bits"))
    })
    .await
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn deletion_is_refused_on_a_log_with_16_bits_that_retention_has_emptied() -> Result<()> {
        let server = Server::center()?;
        let (broker, _running) = start_node(&server, 1, Width::U16).await?;
        let shard = only_shard(&broker, "orders", 1).await?;
        broker.append(shard, vec!["record".into(); 3]).await?;
        server.ctl().run("group settings orders retention=1s")?;
        wait::until_async("the expiry", DEADLINE, || broker.first_offset(shard) == 3).await?;
        let refused = broker.delete_before(shard, 3).await;
        ensure!(matches!(refused, Err(Error::Invalid(_))), "{refused:?}");
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn deletion_outlasts_a_restart_in_a_log_that_has_not_opted_in() -> Result<()> {
        let delete = async |broker: &Broker, shard| {
            assert_eq!(broker.delete_before(shard, 2).await?, 2);
            Ok(())
        };
        assert_eq!(offsets_after_restart(Width::U32, delete).await?, 2..3);
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn state_machine_on_a_log_with_16_bits_starts_over_from_a_snapshot() -> Result<()> {
        /// Commands of a MiB, which cause several snapshots.
        const COMMANDS: u64 = 8;
        let server = Server::center()?;
        let (first, _first_running) = start_node(&server, 1, Width::U16).await?;
        let (second, _second_running) = start_node(&server, 2, Width::U16).await?;
        let (_, third_running) = start_node(&server, 3, Width::U16).await?;
        let shard = only_shard(&first, "counter", 3).await?;
        let anywhere = first.anywhere(DEADLINE);
        // The second command tells the followers that the first one is committed.
        anywhere.propose(shard, "first", None).await?;
        anywhere.propose(shard, "second", None).await?;
        third_running.until(async {}).await?.finish()?;
        // A leader keeps the records that a live follower needs.
        let is_fenced = || {
            [&first, &second]
                .iter()
                .all(|broker| broker.live_brokers().len() == 2)
        };
        wait::until_async("the fence", DEADLINE, is_fenced).await?;
        for _ in 0..COMMANDS {
            anywhere.propose(shard, vec![0; 1 << 20], None).await?;
        }
        let is_cut = || {
            [&first, &second]
                .iter()
                .all(|broker| broker.first_offset(shard) > 2)
        };
        wait::until_async("the deletion of the first commands", DEADLINE, is_cut).await?;

        let (third, _third_running) = start_node(&server, 3, Width::U16).await?;
        wait::until_async("the transfer", DEADLINE, || {
            let _ = server.ctl().output("shard transfer counter/0 --to 3");
            third.writer(shard).is_ok()
        })
        .await?;
        let count = anywhere.propose(shard, "last", None).await?;
        assert_eq!(count, (COMMANDS + 3).to_string());
        Ok(())
    }

    #[test]
    fn conformance_tests_the_highest_bit_only_in_a_log_that_has_opted_in() -> Result<()> {
        let check = |width, claim| {
            let directory = TempDir::new_in(binary::scratch()?)?;
            let open = Numbered::opener(width, claim);
            anyhow::Ok(conformance::check(&directory, open, |_| "x".into()))
        };
        assert_eq!(check(Width::I32, Claim::Nothing)?, Ok(()));
        assert_eq!(check(Width::U32, Claim::KeepsAuxiliaryLogs)?, Ok(()));
        let aliased = check(Width::U16, Claim::KeepsAuxiliaryLogs)?;
        ensure!(aliased.is_err(), "a log with 16 bits has passed");
        Ok(())
    }
}
