"""The responses to single requests, where the example must do as Kafka does."""

import struct
import subprocess
import time
from pathlib import Path

from confluent_kafka import Consumer, ConsumerGroupState, KafkaError, TopicPartition
from confluent_kafka.admin import AlterConfigOpType, ConfigEntry, ConfigResource

import kafka_wire as wire
from kafka_fleet import BROKERS, CONFIG, Fleet, read, refusal, write
from kafka_wire import Connection, array, batch, record, sized, string
from rig import DEADLINE_S, run, until

TOPIC = "news"
LAST_SEQUENCE = 2**31 - 1
# More than a partition remembers.
MANY_PRODUCERS = 10_050


def connect(fleet: Fleet) -> Connection:
    """Creates the topic with one record, and connects to its leader."""
    fleet.ctl("cluster balance manual")
    fleet.create(TOPIC, 1, {"max.message.bytes": "1048588"})
    write(TOPIC, {1: b"first"})
    return Connection(fleet.leader(TOPIC))


def sequences_follow_the_rules_of_kafka(directory: Path) -> None:
    leader = connect(Fleet(directory))
    for count, sequence, expected in (
        (1, (7, 0, 5), (0, 1)),
        (1, (7, 0, 5), (0, 1)),
        (2, (7, 0, 5), (KafkaError.OUT_OF_ORDER_SEQUENCE_NUMBER, -1)),
        (1, (7, 1, 6), (KafkaError.OUT_OF_ORDER_SEQUENCE_NUMBER, -1)),
        (1, (7, 1, 0), (0, 2)),
        (1, (7, 0, 6), (KafkaError.INVALID_PRODUCER_EPOCH, -1)),
        (1, (8, 0, LAST_SEQUENCE), (0, 3)),
        (1, (8, 0, 0), (0, 4)),
        (1, (8, 0, LAST_SEQUENCE), (0, 3)),
    ):
        assert leader.produce(TOPIC, batch(count, sequence)) == (*expected, 0), sequence
    for producer in range(100, 100 + MANY_PRODUCERS):
        assert leader.produce(TOPIC, batch(1, (producer, 0, 0)))[0] == 0
    assert leader.produce(TOPIC, batch(1, (8, 0, 1)))[0] == 0


def batches_are_checked_and_found_by_time(directory: Path) -> None:
    leader = connect(Fleet(directory))
    for codec in (0, wire.GZIP):
        for count, records in (
            (2, record(0)),
            (1, record(0) + record(1)),
            (2, record(0) + record(5)),
            (1, record(0)[:-2]),
        ):
            assert (
                leader.produce(TOPIC, batch(count, records=records, attributes=codec))[0] == KafkaError.INVALID_RECORD
            )
    for malformed, error in (
        (batch(attributes=4), KafkaError.INVALID_RECORD),
        (b"\1" + batch()[1:], KafkaError.INVALID_RECORD),
        (batch()[:-1] + b"\7", KafkaError.INVALID_MSG),
        (batch(attributes=8), KafkaError.INVALID_TIMESTAMP),
        (batch(first_ms=int(time.time() + 7_200) * 1_000), KafkaError.INVALID_TIMESTAMP),
        (batch(records=record(0, bytes(100 << 20)), attributes=wire.GZIP), KafkaError.MSG_SIZE_TOO_LARGE),
    ):
        assert leader.produce(TOPIC, malformed)[0] == error
    assert leader.produce(TOPIC, batch(3))[:2] == (0, 1)
    assert leader.produce(TOPIC, batch(3, attributes=wire.GZIP, first_ms=2_000))[:2] == (0, 4)
    consumer = Consumer(CONFIG | {"group.id": "times"})
    for timestamp, offset in ((1_015, 3), (2_005, 5), (2_021, -1)):
        assert consumer.offsets_for_times([TopicPartition(TOPIC, 0, timestamp)])[0].offset == offset
    assert len(list(read(TOPIC))) == 7


def dropped_versions_get_responses(directory: Path) -> None:
    fleet = Fleet(directory)
    leader = connect(fleet)
    for version, rest in ((0, 0), (1, 4), (2, 12)):
        body = struct.pack(">hi", 1, 0) + array(string(TOPIC) + array(bytes(4) + sized(b"old")))
        response = leader.call(wire.PRODUCE, version, body).first_partition()
        assert (response.take("hq"), len(response.rest)) == ((KafkaError.UNSUPPORTED_VERSION, -1), rest)
    body = struct.pack(">i", -1) + array(string(TOPIC) + array(struct.pack(">iqi", 0, -1, 1)))
    assert leader.call(wire.LIST_OFFSETS, 0, body).first_partition().take("hiq") == (0, 1, 1)
    response = leader.call(wire.DESCRIBE_CONFIGS, 0, array(b"\2" + string(TOPIC) + array(string("compression.type"))))
    assert response.rest.endswith(array(string("compression.type") + string("producer") + b"\0\1\0"))
    partition = struct.pack(">iqq", 0, 1, -1) + string("a note")
    body = string("readers") + struct.pack(">i", -1) + string("") + array(string(TOPIC) + array(partition))
    until("a commit", lambda: coordinator().call(wire.OFFSET_COMMIT, 1, body).first_partition().take("h") == 0)
    [found] = Consumer(CONFIG | {"group.id": "readers"}).committed([TopicPartition(TOPIC, 0)])
    assert (found.offset, found.metadata) == (1, "a note")

    topic = string("twice") + struct.pack(">ih", 1, 1) + array() + array()
    response = leader.call(wire.CREATE_TOPICS, 2, array(topic, topic) + struct.pack(">i?", 1_000, False))
    assert (response.take("ii"), response.string(), response.take("h")) == ((0, 1), "twice", KafkaError.INVALID_REQUEST)


def records_are_deleted_and_configs_changed(directory: Path) -> None:
    def delete_before(offset: int) -> int:
        [deleted] = fleet.admin.delete_records([TopicPartition(TOPIC, 0, offset)]).values()
        return int(deleted.result().low_watermark)

    def alter(name: str, value: str | None) -> None:
        operation = AlterConfigOpType.SET if value else AlterConfigOpType.DELETE
        entry = ConfigEntry(name, value, incremental_operation=operation)
        resource = ConfigResource("topic", TOPIC, incremental_configs=[entry])
        fleet.admin.incremental_alter_configs([resource])[resource].result()

    fleet = Fleet(directory)
    leader = connect(fleet)
    leader.produce(TOPIC, batch(5))
    assert delete_before(3) == 3
    assert refusal(lambda: delete_before(7)) == "OFFSET_OUT_OF_RANGE"
    assert leader.produce(TOPIC, batch()) == (0, 6, 3)
    for node in (1, 2, 3):
        fleet.kill(node)
    for node in (1, 2, 3):
        fleet.start(node)
    assert [message.offset() for message in read(TOPIC)] == [3, 4, 5, 6]
    consumer = Consumer(CONFIG | {"group.id": "times"})
    assert consumer.offsets_for_times([TopicPartition(TOPIC, 0, 0)])[0].offset == 3

    alter("retention.bytes", "1000000")
    alter("min.insync.replicas", "1")
    assert refusal(lambda: alter("compression.type", "brotli")) == "INVALID_CONFIG"
    shown = fleet.show(f"group show {TOPIC}")
    assert (shown["settings"], shown["policy"]["min_isr"]) == ({"retention": "time:604800000ms,size:1000000B"}, 1), (
        shown
    )
    alter("retention.bytes", None)
    assert fleet.show(f"group show {TOPIC}")["settings"] == {"retention": "604800000ms"}
    resource = ConfigResource("topic", TOPIC, {"retention.ms": "1000"})
    fleet.admin.alter_configs([resource])[resource].result()
    until("the expiry", lambda: consumer.get_watermark_offsets(TopicPartition(TOPIC, 0)) == (7, 7))


def coordinator() -> Connection:
    def find() -> int:
        error, node = Connection(1).call(wire.FIND_COORDINATOR, 0, string("readers")).take("hi")
        return 0 if error else int(node)

    return Connection(until("a coordinator", find))


class Member:
    """A static member of the group `readers`, with a short time for a rebalance."""

    def __init__(self, instance: str) -> None:
        self.instance, self.id, self.generation, self.count = instance, "", 0, 0
        self.connection = coordinator()

    def begin_join(self, rebalance_ms: int = 2_000) -> None:
        protocols = string("consumer") + array(string("range") + sized(b""))
        body = string("readers") + struct.pack(">ii", 60_000, rebalance_ms) + string(self.id) + string(self.instance)
        self.connection.send(wire.JOIN, 5, body + protocols)

    def end_join(self) -> None:
        response = self.connection.receive()
        _throttle, error, self.generation = response.take("ihi")
        assert error == 0, error
        _protocol, _leader, self.id = response.string(), response.string(), response.string()
        self.count = response.take("i")

    def call(self, key: int, rest: bytes = b"") -> int:
        body = string("readers") + struct.pack(">i", self.generation) + string(self.id) + string(self.instance)
        return int(self.connection.call(key, 3, body + rest).take("ih")[1])


def members_stay_in_their_group(directory: Path) -> None:
    def join(*members: Member) -> None:
        for member in members:
            member.begin_join()
            time.sleep(0.2)
        for member in members:
            member.end_join()

    def states(*wanted: ConsumerGroupState) -> list[str]:
        listed = fleet.admin.list_consumer_groups(states=set(wanted)).result().valid
        return [group.state.name for group in listed if group.group_id == "readers"]

    fleet = Fleet(directory)
    fleet.ctl("cluster balance manual")
    until("the coordinators", lambda: not fleet.admin.list_consumer_groups().result().errors)
    first, second, third = map(Member, ("first", "second", "third"))
    join(first, second)
    join(second)
    assert (first.generation, second.generation, first.call(wire.SYNC, array())) == (1, 1, 0)
    # The leader is late, so another member leads.
    join(third, second)
    assert (second.generation, second.count, second.call(wire.SYNC, array())) == (2, 3, 0)
    assert (states(), states(ConsumerGroupState.EMPTY)) == (["STABLE"], [])

    fleet.kill(node := first.connection.socket.getpeername()[1] - 9091)
    fleet.start(node)
    fleet.await_replicas()

    def is_heard() -> bool:
        third.connection = coordinator()
        error = third.call(wire.HEARTBEAT)
        assert error in (0, KafkaError.NOT_COORDINATOR, KafkaError.COORDINATOR_LOAD_IN_PROGRESS), error
        return error == 0

    until("the next coordinator", is_heard)


def emptied_group_is_deleted_and_commits_are_readable(directory: Path) -> None:
    fleet = Fleet(directory)
    connect(fleet)
    consumer = Consumer(CONFIG | {"group.id": "gone", "enable.auto.commit": False})
    consumer.subscribe([TOPIC])
    until("an assignment", lambda: consumer.poll(0.1) or consumer.assignment())
    consumer.close()
    fleet.admin.delete_consumer_groups(["gone"])["gone"].result()
    assert refusal(fleet.admin.delete_consumer_groups(["gone"])["gone"].result) == "GROUP_ID_NOT_FOUND"

    committer = Consumer(CONFIG | {"group.id": "readers"})
    committer.commit(offsets=[TopicPartition(TOPIC, 0, 1)], asynchronous=False)
    key = struct.pack(">h", 1) + string("readers") + string(TOPIC) + bytes(4)
    [value] = [message.value() for message in read("__consumer_offsets", 6) if message.key() == key]
    assert value.startswith(struct.pack(">hq", 3, 1))


def many_items_keep_their_order_and_their_own_errors(directory: Path) -> None:
    def errors(key: int, version: int, body: bytes) -> list[tuple[str, int]]:
        response = broker.call(key, version, body)
        found = []
        for _ in range(response.take("ii")[1]):
            found.append((response.string(), response.take("h")))
            if key != wire.DELETE_TOPICS:
                response.string()
        return found

    Fleet(directory)
    broker = Connection()
    timeout = struct.pack(">i", 10_000)
    # More than the broker handles at a time, and not in the order of their names.
    names = [f"topic-{number}" for number in range(150, 0, -1)]
    succeeded = [(name, 0) for name in names]

    topics = [string(name) + struct.pack(">ih", 1, 3) + array() + array() for name in ("twice", *names, "a b", "twice")]
    assert errors(wire.CREATE_TOPICS, 2, array(*topics) + timeout + b"\0") == [
        ("twice", KafkaError.INVALID_REQUEST),
        *succeeded,
        ("a b", KafkaError.TOPIC_EXCEPTION),
    ]

    growths = [string(name) + struct.pack(">ii", 2, -1) for name in (names[0], names[1], names[0])]
    assert errors(wire.CREATE_PARTITIONS, 0, array(*growths) + timeout + b"\0") == [
        *succeeded[:2],
        (names[0], KafkaError.INVALID_PARTITIONS),
    ]

    assert errors(wire.DELETE_TOPICS, 1, array(*map(string, ("twice", *names, names[0]))) + timeout) == [
        ("twice", KafkaError.UNKNOWN_TOPIC_OR_PART),
        *succeeded,
        (names[0], KafkaError.UNKNOWN_TOPIC_OR_PART),
    ]


def advertised_address_is_in_the_metadata(directory: Path) -> None:
    fleet = Fleet(directory)
    fleet.stop(3)
    fleet.start(3, "--advertise", "localhost:9094")
    until("the address", lambda: "broker 3 at localhost:9094" in run("kcat", "-L", "-b", BROKERS))
    fleet.stop(3)
    fleet.start(3, "--advertise", "localhost")
    assert fleet.brokers[3].wait(DEADLINE_S) == 2


def sarama_writes_are_found_by_time(command: list[str], directory: Path) -> None:
    fleet = Fleet(directory)
    fleet.create(TOPIC, 1)
    subprocess.run(command, input=b"".join(b"%d\n" % number for number in range(50)), timeout=DEADLINE_S, check=True)
    times = [message.timestamp()[1] for message in read(TOPIC)]
    consumer = Consumer(CONFIG | {"group.id": "times"})
    assert consumer.offsets_for_times([TopicPartition(TOPIC, 0, times[25])])[0].offset == times.index(times[25])


TESTS = (
    sequences_follow_the_rules_of_kafka,
    batches_are_checked_and_found_by_time,
    dropped_versions_get_responses,
    records_are_deleted_and_configs_changed,
    members_stay_in_their_group,
    emptied_group_is_deleted_and_commits_are_readable,
    many_items_keep_their_order_and_their_own_errors,
    advertised_address_is_in_the_metadata,
)
