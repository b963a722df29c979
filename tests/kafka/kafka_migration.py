"""What MirrorMaker and Kafka's tools need when they copy topics and groups to the example."""

import contextlib
import os
import re
import struct
import time
from functools import partial
from pathlib import Path
from typing import Any

from confluent_kafka import (
    TIMESTAMP_LOG_APPEND_TIME,
    Consumer,
    ConsumerGroupTopicPartitions,
    KafkaError,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    NewTopic,
    ResourcePatternType,
    ResourceType,
)

import kafka_wire as wire
from kafka_compaction import QUICK
from kafka_configs import in_effect
from kafka_fleet import CONFIG, Fleet, read, refusal, write
from kafka_protocol import coordinator
from kafka_wire import Connection, array, batch, record, string
from rig import DEADLINE_S, NODES, until

TOPIC = "news"
LARGEST_BATCH = (32 << 20) - 1_024
HOUR_MS = 3_600_000


def now_ms() -> int:
    return int(time.time() * 1_000)


def use(topic: str, node: int) -> int:
    """Asks a broker for a topic as a producer does, and returns the topic's error."""
    response = Connection(node).call(wire.METADATA, 0, array(string(topic)))
    for _ in range(response.take("i")):
        _id, _host, _port = response.take("i"), response.string(), response.take("i")
    return int(response.take("ih")[1])


def cluster_id(node: int) -> str:
    response = Connection(node).call(wire.METADATA, 2, array())
    for _ in range(response.take("i")):
        _id, _host, _port, _rack = response.take("i"), response.string(), response.take("i"), response.string()
    return response.string()


def serves(node: int) -> bool:
    with contextlib.suppress(OSError, struct.error):
        return use("__consumer_offsets", node) == 0
    return False


def restart(fleet: Fleet, node: int, *flags: str) -> None:
    fleet.stop(node)
    fleet.start(node, *flags)
    until(f"broker {node}", lambda: serves(node))


def copied_configs_are_honored(directory: Path) -> None:
    fleet = Fleet(directory)
    fleet.ctl("cluster balance manual")
    copied = {"cleanup.policy": "compact", "compression.type": "lz4", "compression.lz4.level": "12"}
    fleet.create("copy", 1, copied)
    assert "retention" not in in_effect(fleet, "copy")
    assert copied.items() <= fleet.configs("copy").items()

    assert refusal(partial(fleet.create, TOPIC, 1, {"max.message.bytes": str(LARGEST_BATCH + 1)})) == "INVALID_CONFIG"
    fleet.create(TOPIC, 1, {"max.message.bytes": str(LARGEST_BATCH)})
    large = bytes(LARGEST_BATCH - 100)
    write(TOPIC, {1: large}, {"message.max.bytes": 2 * LARGEST_BATCH})
    assert [len(message.value()) for message in read(TOPIC)] == [len(large)]

    limits = {"message.timestamp.before.max.ms": str(HOUR_MS), "message.timestamp.after.max.ms": str(3 * HOUR_MS)}
    fleet.alter(TOPIC, limits | {"max.message.bytes": str(len(batch()))})
    leader = Connection(fleet.leader(TOPIC))
    longer = batch(records=record(0, b"values"), first_ms=now_ms())
    until("the lower limit", lambda: leader.produce(TOPIC, longer)[0] == KafkaError.MSG_SIZE_TOO_LARGE)
    for hours, error in ((-2, KafkaError.INVALID_TIMESTAMP), (0, 0), (2, 0), (4, KafkaError.INVALID_TIMESTAMP)):
        assert leader.produce(TOPIC, batch(first_ms=now_ms() + hours * HOUR_MS))[0] == error, hours


def append_time_replaces_the_timestamps_of_producers(directory: Path) -> None:
    def report(_error: object, message: Any) -> None:
        reported.append((message.offset(), message.timestamp()))

    def shown() -> list[tuple[int, tuple[int, int]]]:
        return [(message.offset(), message.timestamp()) for message in read(TOPIC)]

    fleet = Fleet(directory)
    fleet.create(TOPIC, 1, QUICK | {"message.timestamp.type": "LogAppendTime", "min.compaction.lag.ms": "0"})
    producer = Producer(CONFIG | {"linger.ms": 1_000, "enable.idempotence": True})
    producer.list_topics(TOPIC, DEADLINE_S)
    reported: list[tuple[int, tuple[int, int]]] = []
    start_ms = now_ms()
    for keys, timestamp in (("aab", 1_000), ("cd", start_ms + 9 * HOUR_MS)):
        for key in keys:
            producer.produce(TOPIC, b"value", key, 0, report, timestamp=timestamp)
        assert producer.flush(DEADLINE_S) == 0
        time.sleep(0.05)
    assert [(offset, kind) for offset, (kind, _) in reported] == [(it, TIMESTAMP_LOG_APPEND_TIME) for it in range(5)]
    times = [time_ms for _, (_, time_ms) in reported]
    assert start_ms - 1_000 < times[0] < times[3] < now_ms() + 1_000, times
    until("the compacted batch with its time", lambda: shown() == reported[1:])
    consumer = Consumer(CONFIG | {"group.id": "times"})
    for timestamp, offset in ((times[0], 1), (times[3], 3), (times[4] + 1, -1)):
        assert consumer.offsets_for_times([TopicPartition(TOPIC, 0, timestamp)])[0].offset == offset


def refused_topic_is_not_created_on_first_use(directory: Path) -> None:
    fleet = Fleet(directory)
    longest = "n" * 249
    impossible = {"cleanup.policy": "compact", "remote.storage.enable": "true"}
    assert refusal(partial(fleet.create, TOPIC, 7, impossible)) == "INVALID_CONFIG"
    assert refusal(fleet.admin.create_topics([NewTopic(longest, 1, 9)])[longest].result) == "INVALID_REPLICATION_FACTOR"
    checked = fleet.admin.create_topics([NewTopic("checked", 1, config=impossible)], validate_only=True)
    assert refusal(checked["checked"].result) == "INVALID_CONFIG"
    for node in NODES:
        assert [use(topic, node) for topic in (TOPIC, longest)] == [KafkaError.UNKNOWN_TOPIC_OR_PART] * 2, node
    restart(fleet, 3)
    assert use(TOPIC, 3) == KafkaError.UNKNOWN_TOPIC_OR_PART
    restart(fleet, 1, "--no-auto-create")
    assert use("checked", 1) == KafkaError.UNKNOWN_TOPIC_OR_PART
    assert use("checked", 2) == 0

    fleet.create(TOPIC, 7, {"cleanup.policy": "compact"})
    assert fleet.show(f"group show {TOPIC}")["shards"] == 7
    until("the topic", lambda: all(use(TOPIC, node) == 0 for node in NODES))
    fleet.admin.delete_topics([TOPIC])[TOPIC].result(DEADLINE_S)
    until("the first use", lambda: use(TOPIC, 2) == 0 and fleet.show(f"group show {TOPIC}")["shards"] == 4)


def acls_are_disabled(directory: Path) -> None:
    admin = Fleet(directory).admin
    resource = (ResourceType.TOPIC, TOPIC, ResourcePatternType.LITERAL)
    fields = (*resource, "User:reader", "*", AclOperation.READ, AclPermissionType.ALLOW)
    # librdkafka ignores the error of DescribeAcls. This filter matches all.
    anything = struct.pack(">bhbhhbb", 1, -1, 1, -1, -1, 1, 1)
    assert Connection(1).call(wire.DESCRIBE_ACLS, 1, anything).take("ih")[1] == KafkaError.SECURITY_DISABLED
    for future in (
        *admin.create_acls([AclBinding(*fields)]).values(),
        *admin.delete_acls([AclBindingFilter(*fields)]).values(),
    ):
        assert refusal(future.result) == "SECURITY_DISABLED"


def offsets_are_stable_and_can_be_deleted(directory: Path) -> None:
    def delete(topic: str, group_error: int = 0) -> int | None:
        response = coordinator().call(wire.OFFSET_DELETE, 0, string("readers") + wire.of_partition(topic, 0))
        assert response.take("hi")[0] == group_error
        return None if group_error else int(response.first_partition().take("h"))

    def committed() -> dict[str, int]:
        request = [ConsumerGroupTopicPartitions("readers")]
        found = fleet.admin.list_consumer_group_offsets(request, require_stable=True)["readers"].result()
        return {partition.topic: partition.offset for partition in found.topic_partitions}

    fleet = Fleet(directory)
    fleet.ctl("cluster balance manual")
    response = Connection(1).call(wire.API_VERSIONS, 0, b"")
    assert (wire.OFFSET_FETCH, 1, 7) in [response.take("hhh") for _ in range(response.take("hi")[1])]
    for topic in (TOPIC, "old"):
        fleet.create(topic, 1)
    until("the coordinators", lambda: not fleet.admin.list_consumer_groups().result().errors)
    delete("old", KafkaError.GROUP_ID_NOT_FOUND)
    consumer = Consumer(CONFIG | {"group.id": "readers", "enable.auto.commit": False})
    consumer.subscribe([TOPIC])
    until("an assignment", lambda: consumer.poll(0.1) or consumer.assignment())
    consumer.commit(offsets=[TopicPartition(TOPIC, 0, 1), TopicPartition("old", 0, 2)], asynchronous=False)
    assert delete(TOPIC) == KafkaError.GROUP_SUBSCRIBED_TO_TOPIC
    assert delete("unknown") == KafkaError.UNKNOWN_TOPIC_OR_PART
    assert committed() == {TOPIC: 1, "old": 2}
    assert (delete("old"), committed()) == (0, {TOPIC: 1})
    key = struct.pack(">h", 1) + string("readers") + string("old") + bytes(4)
    assert [it.value() is None for it in read("__consumer_offsets", 6) if it.key() == key] == [False, True]
    consumer.close()
    assert (delete(TOPIC), committed()) == (0, {})


def new_cluster_has_an_id_of_its_own(directory: Path) -> None:
    fleet = Fleet(directory)
    first = until("the id", lambda: cluster_id(1))
    assert re.fullmatch(r"[\w-]{22}", first), first
    restart(fleet, 1)
    assert [cluster_id(node) for node in NODES] == [first] * 3
    for node in NODES:
        fleet.kill(node)
    fleet.directory = directory / "other"
    fleet.directory.mkdir()
    for node in NODES:
        fleet.start(node, "--cluster", "other")
    until("the other cluster", lambda: serves(1))
    assert len(cluster_id(1)) == len(first)
    assert cluster_id(1) != first


def upgraded_cluster_keeps_its_id_and_promises_only_what_all_brokers_keep(directory: Path) -> None:
    fleet = Fleet(directory, program=os.environ["KAFKA_BASELINE"])
    fleet.program = os.environ["KAFKA"]
    restart(fleet, 1)
    assert [cluster_id(node) for node in NODES] == ["main"] * 3

    def create() -> int:
        config = string("min.compaction.lag.ms") + string("60000")
        topic = string(TOPIC) + struct.pack(">ih", 1, 3) + array() + array(config)
        response = Connection(1).call(wire.CREATE_TOPICS, 2, array(topic) + struct.pack(">i?", 10_000, False))
        _throttle_and_count, _name = response.take("ii"), response.string()
        return int(response.take("h"))

    assert create() == KafkaError.INVALID_CONFIG
    for node in (2, 3):
        restart(fleet, node)
    until("the creation", lambda: create() == 0)


TESTS = (
    copied_configs_are_honored,
    append_time_replaces_the_timestamps_of_producers,
    refused_topic_is_not_created_on_first_use,
    acls_are_disabled,
    offsets_are_stable_and_can_be_deleted,
    new_cluster_has_an_id_of_its_own,
    upgraded_cluster_keeps_its_id_and_promises_only_what_all_brokers_keep,
)
