"""A million numbered records through 50 faults, a drain, a rolling restart and an election of the center."""

import functools
import signal
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, Producer, TopicPartition

from kafka_fleet import CONFIG, Fleet, read
from rig import DEADLINE_S, send_signal, until

TOPIC = "numbers"
PARTITIONS = 3
RECORDS = 1_000_000
FAULTS = 50
# Records are sent in bursts of this size, with a pause after each.
BURST = 10
PAUSE_S = 0.002
RUN_S = 1_800


class Traffic:
    """Record N goes to partition N modulo their number."""

    def __init__(self, is_idempotent: bool) -> None:
        self.producer = Producer(CONFIG | {"enable.idempotence": is_idempotent, "max.in.flight": 5, "linger.ms": 1})
        self.sent = 0
        self.acknowledged = 0
        self.errors: set[str] = set()
        self.faults_ended = threading.Event()
        self.flushed = threading.Event()
        self.deadline = time.monotonic() + RUN_S

    def note(self, error: Any, _message: Any) -> None:
        self.acknowledged += 1
        if error:
            self.errors.add(str(error))

    def produce(self) -> None:
        while (self.sent < RECORDS or not self.faults_ended.is_set()) and time.monotonic() < self.deadline:
            for number in range(self.sent, self.sent + BURST * (len(self.producer) < 50_000)):
                self.producer.produce(TOPIC, str(number), partition=number % PARTITIONS, on_delivery=self.note)
                self.sent += 1
            self.producer.poll(0)
            self.faults_ended.wait(PAUSE_S)
        assert self.producer.flush(DEADLINE_S) == 0 and not self.errors, self.errors
        self.flushed.set()

    def follow(self) -> None:
        """Reads during the faults, and expects each record once and in order."""
        consumer = Consumer(CONFIG | {"group.id": "follower", "auto.offset.reset": "error"})
        consumer.assign([TopicPartition(TOPIC, index, OFFSET_BEGINNING) for index in range(PARTITIONS)])
        expected = list(range(PARTITIONS))
        while not self.flushed.is_set() or min(expected) < self.sent:
            assert time.monotonic() < self.deadline, f"the consumer is stuck at {expected}"
            for message in consumer.consume(10_000, 0.2):
                assert message.value() == b"%d" % expected[message.partition()], (message.value(), expected)
                expected[message.partition()] += PARTITIONS

    def await_flow(self) -> None:
        """Waits until nothing is held up, so that the next fault hits requests in flight."""
        goal = self.sent + 1_000
        until("the flow", lambda: self.acknowledged > max(goal, self.sent - 300))


def kill(fleet: Fleet) -> None:
    node = fleet.leader(TOPIC)
    fleet.kill(node)
    fleet.start(node)


def pause(fleet: Fleet) -> None:
    node = fleet.leader(TOPIC)
    fleet.brokers[node].send_signal(signal.SIGSTOP)
    until("a failover", lambda: fleet.leader(TOPIC) != node)
    fleet.brokers[node].send_signal(signal.SIGCONT)


def transfer(fleet: Fleet) -> None:
    until("a transfer", lambda: fleet.ctl(f"shard transfer {TOPIC}/0"))


def drain(fleet: Fleet) -> None:
    fleet.start(4)
    until("broker 4", lambda: "serving" in fleet.ctl("broker show 4"))
    fleet.ctl("broker drain 1 --wait")


def restart(fleet: Fleet) -> None:
    fleet.ctl("broker config placement.restart_soak_ms=2000")
    fleet.ctl("restart start --wait")


def elect(fleet: Fleet) -> None:
    leader = next(line.split()[0] for line in fleet.ctl("member list").splitlines() if " leader " in line)
    pid = int((fleet.directory / f"center/node{leader}/placement-center.pid").read_text())
    send_signal([pid], signal.SIGKILL)
    until("an election", lambda: fleet.ctl("kv put elected yes"))


def run(directory: Path, is_idempotent: bool) -> None:
    fleet = Fleet(directory, members=3)
    fleet.create(TOPIC, PARTITIONS)
    traffic = Traffic(is_idempotent)
    faults: list[Callable[[Fleet], None]] = [(kill, pause, transfer)[index % 3] for index in range(FAULTS)]
    with ThreadPoolExecutor() as pool:
        tasks = [pool.submit(task) for task in [traffic.produce] + [traffic.follow] * is_idempotent]
        try:
            for fault in [*faults, drain, restart, elect]:
                traffic.await_flow()
                fleet.await_replicas()
                # Repeated faults make brokers suspect.
                for node in fleet.brokers:
                    until("trust", functools.partial(fleet.ctl, f"broker uncordon {node}"))
                fault(fleet)
            traffic.await_flow()
        finally:
            traffic.faults_ended.set()
            traffic.deadline = time.monotonic() + 2 * DEADLINE_S
            for task in tasks:
                task.result()
    numbers = [int(message.value()) for message in read(TOPIC, PARTITIONS)]
    assert traffic.sent >= RECORDS and set(numbers) == set(range(traffic.sent)), "records are lost"
    duplicates = len(numbers) - traffic.sent
    print(f"idempotence {is_idempotent}: {traffic.sent} records, {duplicates} duplicates")
    assert (duplicates == 0) == is_idempotent
