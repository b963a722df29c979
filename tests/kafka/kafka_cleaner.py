"""The cleaner under the example's defaults, on a full disk and with a lost record."""

from pathlib import Path

from confluent_kafka import Producer

from kafka_compaction import TOPIC, Entry, contents, write_batches
from kafka_fleet import CONFIG, Fleet
from kafka_migration import restart
from rig import DEADLINE_S, run, until

COMPACT = {"cleanup.policy": "compact"}


def lag_by_default_lets_a_late_consumer_get_every_update(directory: Path) -> None:
    fleet = Fleet(directory)
    batches = [[Entry(b"key-%d" % (index % 4), bytes(10_000)) for index in range(20)] for _ in range(20)]
    fleet.create(TOPIC, 1, COMPACT)
    written = write_batches(TOPIC, batches)
    # The cleaner takes the partitions in the order in which they have become due.
    fleet.create("later", 1, COMPACT | {"min.compaction.lag.ms": "0"})
    write_batches("later", batches)
    until("the compaction of the later topic", lambda: len(contents("later")) < len(written) / 2)
    assert len(contents(TOPIC)) == len(written)


def returning_replica_with_little_room_rejoins(directory: Path) -> None:
    keys, value = 2_000, bytes(100_000)

    def update_all() -> None:
        for key in range(keys):
            producer.produce(TOPIC, value, b"%d" % key, 0, lambda error, _: errors.add(error))
        assert (producer.flush(DEADLINE_S), errors) == (0, {None}), errors

    (directory / "3").mkdir()
    run("mount", "-t", "tmpfs", "-o", f"size={int(2.5 * keys * len(value))}", "tmpfs", str(directory / "3"))
    fleet = Fleet(directory)
    fleet.create(TOPIC, 1, COMPACT)
    producer = Producer(CONFIG | {"enable.idempotence": True})
    errors: set[object] = set()
    update_all()
    fleet.stop(3)
    update_all()
    update_all()
    fleet.start(3)
    until("the return", lambda: len(fleet.show(f"shard show {TOPIC}/0")["isr"]) == 3)
    fleet.await_replicas()


def lost_last_record_is_given_up_and_readers_reach_the_end(directory: Path) -> None:
    fleet = Fleet(directory)
    fleet.ctl(f"topic create {TOPIC} --shards 1 --replicas 1 --setting compaction=1d")
    written = write_batches(TOPIC, [[Entry(b"ann", b"kept")], [Entry(b"bob", b"lost")]])
    node = fleet.leader(TOPIC)
    # A start moves the records from the write-ahead log to their segment.
    restart(fleet, node)
    fleet.stop(node)
    [segment] = [file for file in directory.glob(f"{node}/logs/*-0-*.log") if b"lost" in file.read_bytes()]
    segment.write_bytes(segment.read_bytes().replace(b"lost", b"LOST"))
    fleet.start(node)
    command = f"shard give-up {TOPIC}/0 --offsets 1..2"
    until("the remedy", lambda: command in str(fleet.show("cluster health")))
    fleet.ctl(command)
    assert contents(TOPIC) == written[:1]


TESTS = (
    lost_last_record_is_given_up_and_readers_reach_the_end,
    lag_by_default_lets_a_late_consumer_get_every_update,
    returning_replica_with_little_room_rejoins,
)
