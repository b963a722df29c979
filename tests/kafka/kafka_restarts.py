"""Applications through a rolling restart of all brokers, and through the upgrade from the last release."""

import itertools
import os
import subprocess
import threading
import time
from collections.abc import Iterable
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition

from kafka_fleet import CONFIG, Fleet, read
from rig import DEADLINE_S, NODES, until

TOPIC = "news"
PARTITIONS = 6
RECORD_INTERVAL_S = 0.02
# Longer than the clients' heartbeats and automatic commits are apart.
SETTLE_S = 6


class Writer:
    """Writes numbered records with an idempotent producer, until it is closed."""

    def __init__(self) -> None:
        self.values: list[str] = []
        self.errors: list[object] = []
        self.is_closed = threading.Event()
        self.thread = threading.Thread(target=self.write, daemon=True)
        self.thread.start()

    def write(self) -> None:
        producer = Producer(CONFIG | {"enable.idempotence": True})
        for number in itertools.takewhile(lambda _: not self.is_closed.wait(RECORD_INTERVAL_S), itertools.count()):
            self.values.append(value := f"record-{number}")
            producer.produce(TOPIC, value, value, on_delivery=lambda error, _: self.errors.append(error))
            producer.poll(0)
        producer.flush(DEADLINE_S)

    def close(self) -> list[str]:
        self.is_closed.set()
        self.thread.join()
        assert self.errors == [None] * len(self.values), set(map(str, self.errors))
        return self.values


def restart(fleet: Fleet, nodes: Iterable[int]) -> None:
    def is_whole() -> bool:
        return all(len(shard["isr"]) == len(shard["replicas"]) for shard in fleet.show("shard list")["shards"])

    for node in nodes:
        fleet.stop(node)
        fleet.start(node)
        until(f"broker {node}", is_whole)
        time.sleep(SETTLE_S)


def consumers_go_on(command: list[str], directory: Path, may_repeat: bool = False) -> None:
    """Two consumers share a group. Neither ends, and each record arrives, only once unless the client `may_repeat`."""

    def received() -> list[str]:
        return [line for output in outputs for line in output.read_text().splitlines()]

    def has_two_members() -> bool:
        group = fleet.admin.describe_consumer_groups(["readers"])["readers"].result()
        return bool(group.state.name == "STABLE" and len(group.members) == 2)

    fleet = Fleet(directory)
    fleet.create(TOPIC, PARTITIONS)
    outputs = [directory / f"received{index}" for index in range(2)]
    log = (directory / "clients.out").open("w")
    consumers = [subprocess.Popen(command, stdout=output.open("w"), stderr=log) for output in outputs]
    until("two members", has_two_members)
    writer = Writer()
    until("the first records", received)
    restart(fleet, NODES)
    sent = writer.close()
    until("all records", lambda: set(sent) <= set(received()) or any(consumer.poll() for consumer in consumers))
    assert [consumer.poll() for consumer in consumers] == [None, None], "a consumer has ended"
    assert may_repeat or len(received()) == len(sent), f"{len(received())} lines for {len(sent)} records"


def upgrade_keeps_producers_and_offsets(directory: Path) -> None:
    """Once all brokers are upgraded, a group that has formed under the last release outlasts its coordinator."""

    def member_id() -> str:
        consumer.poll(0.1)
        return str(consumer.memberid()) if consumer.assignment() else ""

    fleet = Fleet(directory, program=os.environ["KAFKA_BASELINE"])
    fleet.create(TOPIC, PARTITIONS)
    consumer = Consumer(CONFIG | {"group.id": "readers", "enable.auto.commit": False})
    consumer.commit(offsets=[TopicPartition(TOPIC, 0, 1)], asynchronous=False)
    consumer.subscribe([TOPIC])
    until("the group", member_id)
    writer = Writer()
    fleet.program = os.environ["KAFKA"]
    restart(fleet, NODES)
    consumer.consume(100_000, SETTLE_S)
    before = until("the group after the upgrade", member_id)
    restart(fleet, NODES)
    consumer.commit(offsets=[TopicPartition(TOPIC, 1, 2)], asynchronous=False)
    assert member_id() == before
    found = consumer.committed([TopicPartition(TOPIC, 0), TopicPartition(TOPIC, 1)], DEADLINE_S)
    assert [partition.offset for partition in found] == [1, 2]
    sent = writer.close()
    assert sorted(message.value().decode() for message in read(TOPIC, PARTITIONS)) == sorted(sent)
