"""A center and brokers of the Kafka example, on the loopback of a new network namespace."""

import json
import os
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic

from kafka_wire import Connection
from rig import BINARIES, DEADLINE_S, run, until

BROKERS = "127.0.0.1:9092,127.0.0.1:9093,127.0.0.1:9094"
CONFIG = {"bootstrap.servers": BROKERS, "log_level": 0}


def enter_namespace() -> None:
    if run("ip", "link", "show", "up"):
        raise RuntimeError("a fleet needs a new network namespace")
    run("ip", "link", "set", "lo", "up")


class Fleet:
    def __init__(self, directory: Path, members: int = 1, program: str | None = None) -> None:
        enter_namespace()
        self.program = program or os.environ["KAFKA"]
        self.directory = directory
        self.center = ",".join(f"127.0.0.1:{8871 + 10 * index}" for index in range(members))
        self.brokers: dict[int, subprocess.Popen[bytes]] = {}
        self.ctl(f"local start --members {members} --folder {directory}/center")
        for node in (1, 2, 3):
            self.start(node)
        until("the internal topic", lambda: self.ctl("group show __consumer_offsets"))
        # A broker closes connections until it has its lease.
        until("the leases", lambda: [run("kcat", "-L", "-b", address) for address in BROKERS.split(",")])
        self.admin = AdminClient(CONFIG)

    def ctl(self, line: str) -> str:
        return run(str(BINARIES / "placement-ctl"), "--endpoint", self.center, *line.split())

    def show(self, line: str) -> Any:
        return json.loads(self.ctl(f"{line} -o json"))

    def start(self, node: int, *more: str) -> None:
        flags = f"--node {node} --listen 127.0.0.1:{9091 + node} --replication 127.0.0.1:{19091 + node}"
        command = [self.program, *flags.split(), *more, "--center", self.center, "--data", f"{self.directory}/{node}"]
        with (self.directory / f"broker{node}.out").open("ab") as output:
            self.brokers[node] = subprocess.Popen(command, stderr=output)

    def stop(self, node: int) -> None:
        self.brokers[node].terminate()
        assert self.brokers[node].wait(DEADLINE_S) == 0

    def kill(self, node: int) -> None:
        self.brokers[node].kill()
        self.brokers[node].wait()

    def leader(self, topic: str) -> int:
        return int(until("a leader", lambda: self.show(f"shard show {topic}/0")["leader"]))

    def transfer(self, topic: str, node: int) -> None:
        def is_done() -> bool:
            if self.leader(topic) != node:
                self.ctl(f"shard transfer {topic}/0 --to {node}")
            return Connection(node).fetch(topic, 0)[0] in (0, KafkaError.OFFSET_OUT_OF_RANGE)

        until("the transfer", is_done)

    def await_replicas(self) -> None:
        until("full replication", lambda: self.show("cluster health")["under_replicated"] == 0)

    def create(self, topic: str, partitions: int, config: dict[str, str] | None = None) -> None:
        self.admin.create_topics([NewTopic(topic, partitions, config=config or {})])[topic].result(DEADLINE_S)

    def alter(self, topic: str, config: dict[str, str], operation: Any = AlterConfigOpType.SET) -> None:
        entries = [ConfigEntry(name, value, incremental_operation=operation) for name, value in config.items()]
        resource = ConfigResource("topic", topic, incremental_configs=entries)
        self.admin.incremental_alter_configs([resource])[resource].result(DEADLINE_S)

    def configs(self, topic: str) -> dict[str, str]:
        [described] = self.admin.describe_configs([ConfigResource("topic", topic)]).values()
        return {name: entry.value for name, entry in described.result(DEADLINE_S).items()}


def refusal(call: Callable[[], Any]) -> str:
    try:
        call()
    except KafkaException as error:
        return str(error.args[0].name())
    raise AssertionError("it has succeeded")


def write(topic: str, records: dict[int, bytes], config: dict[str, Any] | None = None) -> None:
    """Writes values by their timestamps to partition 0, in as few batches as it can."""
    errors = []
    producer = Producer(CONFIG | {"linger.ms": 200, "enable.idempotence": True} | (config or {}))
    producer.list_topics(topic, DEADLINE_S)
    for timestamp, value in records.items():
        producer.produce(
            topic, value, partition=0, timestamp=timestamp, on_delivery=lambda error, _: errors.append(str(error))
        )
    producer.flush(DEADLINE_S)
    assert errors == ["None"] * len(records), set(errors)


def read(topic: str, partitions: int = 1) -> Iterator[Any]:
    """Yields all records of a topic."""
    consumer = Consumer(CONFIG | {"group.id": "checker", "enable.partition.eof": True, "check.crcs": True})
    consumer.assign([TopicPartition(topic, index, OFFSET_BEGINNING) for index in range(partitions)])
    ended: set[int] = set()
    deadline = time.monotonic() + 2 * DEADLINE_S
    while len(ended) < partitions:
        assert time.monotonic() < deadline, f"only the partitions {ended} have ended"
        for message in consumer.consume(10_000, 0.1):
            if message.error():
                assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
                ended.add(message.partition())
            else:
                yield message
    consumer.close()
