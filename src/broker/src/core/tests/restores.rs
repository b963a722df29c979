//! Episodes in which the center elects by the logs alone: after its restore, and in an unclean election.

use placement_model::entity::{BrokerId, BrokerIdentity, ClusterIdentity, Kind};
use placement_model::{Command, MoveRequest, Record, Recovery, State};

use super::Checked;
use super::center::{CLUSTER, GROUP, node_key, shard_id};
use super::disk::Disk;
use super::pressure::ensure;
use super::world::{BROKERS, LOAD, SHARDS, World};

/// What a restore adds to the revision and the epochs.
const JUMP: u64 = 1 << 40;

impl World {
    /// Restores the center from a backup after which leaders have changed and a replica has moved.
    pub(super) fn restore_center(&mut self) -> Checked {
        self.await_calm()?;
        let backup = self.center.state().clone();
        for number in 0..SHARDS {
            let isr = self.isr(number);
            let node = *self.random.pick(&isr);
            self.transfer(number, node);
        }
        self.run(1_000)?;
        let isr = self.isr(0);
        self.center.apply(Command::StartMove(MoveRequest {
            shard: shard_id(0),
            expected: self
                .center
                .state()
                .shard(shard_id(0))
                .expect("a shard")
                .shard_epoch,
            kind: Kind::Manual,
            from: Some(BrokerId(isr[0])),
            to: (1..BROKERS).find(|node| !isr.contains(node)).map(BrokerId),
            plan: None,
        }));
        let pause_ms = self.random.below(3_000);
        self.run(pause_ms)?;
        (1..=BROKERS).for_each(|node| self.crash(node, 0));
        self.late_reports.clear();

        let identity = BrokerIdentity {
            directory: "d".to_owned(),
            durable: true,
            served_epoch: 0,
            user: String::new(),
        };
        let identities = [
            Record::ClusterIdentity(
                CLUSTER,
                ClusterIdentity {
                    uuid: "c".to_owned(),
                    restored_at: 0,
                },
            ),
            Record::BrokerIdentity(node_key(1), identity),
        ];
        let records = backup.records().chain(identities).map(|mut record| {
            match &mut record {
                Record::Counters(counters) => counters.revision += JUMP,
                Record::Shard(_, shard) => (shard.leader_epoch, shard.shard_epoch) = (JUMP, JUMP),
                _ => {}
            }
            record
        });
        self.center.0.host.state = State::restore(records).expect("a state");
        self.center.apply(Command::MarkRestored);
        self.center.elect();
        // Only the records that a client has seen are promised to stay.
        self.history.committed.clear();
        self.run(10_000)?;
        self.await_shards("serve after the restore", World::serves_all)
    }

    /// Recovers the shards of state machines while only a broker with a new disk runs, and then as the guide says.
    pub(super) fn elect_empty_replica(&mut self) -> Checked {
        self.await_calm()?;
        if (0..SHARDS).any(|number| self.isr(number).iter().any(|node| *node > 3)) {
            return Ok(());
        }
        self.load = 0;
        self.run(2_000)?;
        (1..=3).for_each(|node| self.crash(node, u64::MAX));
        self.run(8_000)?;
        let machine = self.machine(1);
        (machine.disk, machine.is_wiped, machine.resumes_ms) = (Disk::default(), true, 0);
        self.recover_uncleanly()?;
        let ends = |world: &World| {
            Vec::from_iter(
                world.machines[&2]
                    .disk
                    .0
                    .lock()
                    .visible
                    .values()
                    .map(|stored| stored.end()),
            )
        };
        let before = ends(self);
        for node in [2, 3] {
            self.machine(node).resumes_ms = 0;
        }
        self.run(5_000)?;
        ensure(ends(self) == before, "an empty leader has erased a replica")?;
        self.crash(1, u64::MAX);
        self.recover_uncleanly()?;
        self.machine(1).resumes_ms = 0;
        self.load = LOAD;
        self.await_shards("serve their state", World::serves_all)
    }

    /// Approves an unclean election for each shard, once the center has fenced the dead brokers.
    pub(super) fn recover_uncleanly(&mut self) -> Checked {
        self.run(8_000)?;
        for shard in (0..SHARDS).map(shard_id) {
            let reports = self.center.0.log_ends(shard).expect("it leads");
            let expected = self
                .center
                .state()
                .shard(shard)
                .expect("a shard")
                .shard_epoch;
            self.center.apply(Command::ApproveUnclean(Recovery {
                shard,
                expected,
                reports,
                waited: true,
                approved: true,
            }));
        }
        let mut shards = self.center.state().numbered(GROUP);
        ensure(
            shards.all(|(_, shard)| shard.recovering),
            "an unclean election is refused",
        )
    }
}
