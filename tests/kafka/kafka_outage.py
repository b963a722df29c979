"""Kafka's clients while the center is down. `OUTAGE_SECONDS` sets for how long."""

import os
import signal
import subprocess
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from confluent_kafka import Consumer, TopicPartition

from kafka_fleet import CONFIG, Fleet, read, write
from rig import DEADLINE_S, run, send_signal, until

TOPIC = "news"
PARTITIONS = 4
OUTAGE_S = float(os.environ.get("OUTAGE_SECONDS", "15"))
# Longer than a fence would take after the center's return.
AFTERMATH_S = 8


def clients_go_on(commands: Callable[[str], list[str]], directory: Path) -> None:
    """A producer and a consumer run throughout, and others begin during the outage."""

    def has_arrived(value: str) -> bool:
        return any(value in line for line in output.readlines())

    def exchange_for(seconds: float) -> float:
        """Returns the longest time from the producer's input to the consumer's output."""
        longest, end = 0.0, time.monotonic() + seconds
        while (began := time.monotonic()) < end:
            value = f"record-{began}"
            # kcat reads its input in blocks.
            print(value, "x" * 5_000, sep="\n", file=producer.stdin, flush=True)
            until(value, partial(has_arrived, value))
            longest = max(longest, time.monotonic() - began)
        return longest

    def says(text: str) -> bool:
        return all(text in (directory / f"broker{node}.out").read_text() for node in fleet.brokers)

    fleet = Fleet(directory)
    for topic in (TOPIC, "late"):
        fleet.create(topic, PARTITIONS)
    received = directory / "received"
    log = (directory / "clients.out").open("w")
    producer = subprocess.Popen(commands("produce"), stdin=subprocess.PIPE, stderr=log, text=True)
    subprocess.Popen(commands("consume"), stdout=received.open("w"), stderr=log)
    output = received.open()
    exchange_for(1)
    usual = exchange_for(3)

    send_signal([int((directory / "center/node1/placement-center.pid").read_text())], signal.SIGKILL)
    without = exchange_for(OUTAGE_S)
    assert says("serving without the center")
    assert TOPIC in run("kcat", "-L", "-b", str(CONFIG["bootstrap.servers"]))
    write("late", {1: b"from a new producer"})
    newcomer = Consumer(CONFIG | {"group.id": "late", "auto.offset.reset": "earliest"})
    newcomer.subscribe(["late"])
    assert until("a new group", lambda: newcomer.poll(0.1)).value() == b"from a new producer"
    newcomer.commit(asynchronous=False)
    assert newcomer.committed([TopicPartition("late", 0)], DEADLINE_S)[0].offset == 1

    fleet.ctl(f"local start --members 1 --folder {directory}/center")
    afterwards = exchange_for(AFTERMATH_S)
    assert says("the lease is renewed")
    print(f"longest exchange: {usual:.2f} s with the center, {without:.2f} s without, {afterwards:.2f} s on its return")
    values = [message.value() for message in read(TOPIC, PARTITIONS) if message.value().startswith(b"record-")]
    assert len(values) == len(set(values)) == received.read_text().count("record-")
