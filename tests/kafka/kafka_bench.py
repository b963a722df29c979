"""The Kafka example with librdkafka, records of 1 KiB and acks=all, in turn with the limit of the same disk."""

import os
import statistics
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from confluent_kafka import Producer

from kafka_fleet import BROKERS, CONFIG, Fleet
from rig import DEADLINE_S, run_tests

ROUNDS = 3
PARTITIONS = 3
RECORD = os.urandom(1_024)
RECORDS = 500_000
MB = RECORDS * len(RECORD) / 1e6
# The records that wait in the producer or for their response. The latency includes that queue.
UNANSWERED = 10_000
# One in this many records has its latency measured.
SAMPLE = 100
RECORDS_PER_SYNC = 1_000


def disk_limit(directory: Path) -> float:
    """MB a second for each of three writers that append and sync."""

    def append(index: int) -> None:
        block = RECORD * RECORDS_PER_SYNC
        with (directory / f"limit{index}").open("wb", buffering=0) as file:
            for _ in range(RECORDS // RECORDS_PER_SYNC):
                file.write(block)
                os.fdatasync(file)

    began = time.monotonic()
    with ThreadPoolExecutor() as pool:
        list(pool.map(append, range(3)))
    rate = MB / (time.monotonic() - began)
    for file in directory.glob("limit*"):
        file.unlink()
    os.sync()
    return rate


def cpu_seconds(fleet: Fleet) -> float:
    stats = [Path(f"/proc/{broker.pid}/stat").read_text().split() for broker in fleet.brokers.values()]
    return sum(int(ticks) for stat in stats for ticks in stat[13:15]) / os.sysconf("SC_CLK_TCK")


def measure(fleet: Fleet, topic: str) -> dict[str, float]:
    def note(_error: Any, message: Any) -> None:
        latencies.append(message.latency())

    limit = disk_limit(fleet.directory)
    fleet.create(topic, PARTITIONS)
    latencies: list[float] = []
    producer = Producer(CONFIG | {"acks": "all", "enable.idempotence": True})
    producer.list_topics(topic, DEADLINE_S)
    producer.produce(topic, RECORD)
    producer.flush(DEADLINE_S)
    began, cpu_before = time.monotonic(), cpu_seconds(fleet)
    for sample in range(RECORDS // SAMPLE):
        while len(producer) > UNANSWERED:
            producer.poll(0.01)
        producer.produce(topic, RECORD, None, sample % PARTITIONS, note)
        for _ in range(SAMPLE - 1):
            producer.produce(topic, RECORD, None, sample % PARTITIONS)
    producer.flush(DEADLINE_S)
    produced, cpu_produced = time.monotonic(), cpu_seconds(fleet)
    # With the default, librdkafka pauses for a second whenever its queue is full.
    kcat = f"kcat -q -C -b {BROKERS} -t {topic} -c {RECORDS} -f . -X queued.max.messages.kbytes=1000000"
    output = subprocess.check_output([*kcat.split(), "-X", "queued.min.messages=1000000"], timeout=DEADLINE_S)
    assert len(output) == RECORDS
    figures = {
        "the disk's limit, MB/s": limit,
        "produced, MB/s": MB / (produced - began),
        "produced / limit": MB / (produced - began) / limit,
        "p99, ms": 1_000 * statistics.quantiles(latencies, n=100)[-1],
        "the brokers' CPU for producing, ms/MB": 1_000 * (cpu_produced - cpu_before) / MB,
        "consumed, MB/s": MB / (time.monotonic() - produced),
        "the brokers' CPU for consuming, ms/MB": 1_000 * (cpu_seconds(fleet) - cpu_produced) / MB,
    }
    os.sync()
    return figures


def bench(_name: str, directory: Path) -> None:
    fleet = Fleet(directory)
    rounds = [measure(fleet, f"round{index}") for index in range(ROUNDS)]
    for name in rounds[0]:
        print(f"| {name} | {statistics.median(figures[name] for figures in rounds):.2f} |")


if __name__ == "__main__":
    sys.exit(run_tests(["bench"], bench))
