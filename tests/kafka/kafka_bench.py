"""The Kafka example with librdkafka, records of 1 KiB and acks=all, in turn with an earlier build.

`KAFKA_BASELINE` names that build. Each measurement has a new fleet. An argument selects the parts by their names.
"""

import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from confluent_kafka import OFFSET_END, Consumer, Producer, TopicPartition

from kafka_fleet import BROKERS, CONFIG, Fleet
from rig import DEADLINE_S, isolated

ROUNDS = int(os.environ.get("ROUNDS", "3"))
TOPIC = "news"
PARTITIONS = 3
MANY_PARTITIONS = 1_000
RECORD = os.urandom(1_024)
RECORDS = 500_000
MB = RECORDS * len(RECORD) / 1e6
# The records that wait in the producer or for their response. At full speed, the latency includes that queue.
UNANSWERED = 10_000
# One in this many records has its latency measured.
SAMPLE = 100
# In a large batch, a partition gets this many samples in a row.
SAMPLES_PER_LARGE_BATCH = 5
RECORDS_PER_SYNC = 1_000
POLLED_RECORDS = 200
PEAK = "produced, MB/s"

Figures = dict[str, float]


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


def processes(fleet: Fleet) -> list[Path]:
    return [Path(f"/proc/{broker.pid}") for broker in fleet.brokers.values()]


def cpu_ms(fleet: Fleet) -> float:
    stats = [(process / "stat").read_text().split() for process in processes(fleet)]
    return 1_000 * sum(int(ticks) for stat in stats for ticks in stat[13:15]) / os.sysconf("SC_CLK_TCK")


def counters(fleet: Fleet, file: str, name: str) -> list[int]:
    """Each broker's number in the line `name` of a file in /proc."""
    lines = [line.split() for process in processes(fleet) for line in (process / file).read_text().splitlines()]
    return [int(fields[1]) for fields in lines if fields[0] == f"{name}:"]


def connect(fleet: Fleet, partitions: int) -> Producer:
    fleet.create(TOPIC, partitions)
    fleet.await_replicas()
    producer = Producer(CONFIG | {"acks": "all", "enable.idempotence": True})
    producer.list_topics(TOPIC, DEADLINE_S)
    for partition in range(partitions):
        producer.produce(TOPIC, RECORD, None, partition)
    assert producer.flush(DEADLINE_S) == 0
    return producer


def produce(producer: Producer, partition_of: Callable[[int], int]) -> list[float]:
    """Sends all records, and returns the percentiles of their latency in ms. `partition_of` may wait for a sample."""

    def note(error: Any, message: Any) -> None:
        assert error is None, error
        latencies.append(1_000 * message.latency())

    latencies: list[float] = []
    for sample in range(RECORDS // SAMPLE):
        while len(producer) > UNANSWERED:
            producer.poll(0.01)
        partition = partition_of(sample)
        producer.produce(TOPIC, RECORD, None, partition, note)
        for _ in range(SAMPLE - 1):
            producer.produce(TOPIC, RECORD, None, partition)
    assert producer.flush(DEADLINE_S) == 0
    return statistics.quantiles(latencies, n=100)


def full_speed(fleet: Fleet, _rate: float) -> Figures:
    limit = disk_limit(fleet.directory)
    producer = connect(fleet, PARTITIONS)
    began, cpu_before = time.monotonic(), cpu_ms(fleet)
    percentiles = produce(producer, lambda sample: sample % PARTITIONS)
    produced, cpu_produced = time.monotonic(), cpu_ms(fleet)
    # With the default, librdkafka pauses for a second whenever its queue is full.
    kcat = f"kcat -q -C -b {BROKERS} -t {TOPIC} -c {RECORDS} -f . -X queued.max.messages.kbytes=1000000"
    output = subprocess.check_output([*kcat.split(), "-X", "queued.min.messages=1000000"], timeout=DEADLINE_S)
    assert len(output) == RECORDS
    return {
        "the disk's limit, MB/s": limit,
        PEAK: MB / (produced - began),
        "p99, ms": percentiles[-1],
        "the brokers' CPU for producing, ms/MB": (cpu_produced - cpu_before) / MB,
        "consumed, MB/s": MB / (time.monotonic() - produced),
        "the brokers' CPU for consuming, ms/MB": (cpu_ms(fleet) - cpu_produced) / MB,
        "bytes written for each byte and replica": statistics.mean(counters(fleet, "io", "write_bytes")) / MB / 1e6,
    }


def fixed_rate(fleet: Fleet, rate: float) -> Figures:
    def when_due(sample: int) -> int:
        due = began + sample * SAMPLE * len(RECORD) / 1e6 / rate
        producer.poll(0)
        time.sleep(max(0, due - time.monotonic()))
        return sample % PARTITIONS

    producer = connect(fleet, PARTITIONS)
    began = time.monotonic()
    percentiles = produce(producer, when_due)
    return {f"p50 at {rate:.0f} MB/s, ms": percentiles[49], f"p99 at {rate:.0f} MB/s, ms": percentiles[-1]}


def many_partitions(fleet: Fleet, _rate: float) -> Figures:
    def note_descriptors(sample: int) -> int:
        if sample % SAMPLE == 0:
            descriptors.extend(len(list((process / "fd").iterdir())) for process in processes(fleet))
        return sample // SAMPLES_PER_LARGE_BATCH % MANY_PARTITIONS

    producer = connect(fleet, MANY_PARTITIONS)
    consumer = Consumer(CONFIG | {"group.id": "poller", "enable.partition.eof": True})
    consumer.assign([TopicPartition(TOPIC, index, OFFSET_END) for index in range(MANY_PARTITIONS)])
    assert len(consumer.consume(MANY_PARTITIONS, DEADLINE_S)) == MANY_PARTITIONS
    cpu_before = cpu_ms(fleet)
    for partition in range(POLLED_RECORDS):
        producer.produce(TOPIC, RECORD, None, partition)
        # An error only says that a partition is at its end.
        messages = (message for _ in range(MANY_PARTITIONS) for message in consumer.consume(1, DEADLINE_S))
        assert next(message for message in messages if not message.error()).partition() == partition
    poll_ms = (cpu_ms(fleet) - cpu_before) / POLLED_RECORDS
    consumer.close()
    descriptors: list[int] = []
    began = time.monotonic()
    produce(producer, note_descriptors)
    return {
        f"the brokers' CPU for a record of a long poll over {MANY_PARTITIONS} partitions, ms": poll_ms,
        "produced to all of them, MB/s": MB / (time.monotonic() - began),
        "a broker's most descriptors": max(descriptors),
        "a broker's most memory, MiB": max(counters(fleet, "status", "VmHWM")) / 1_024,
    }


PARTS = {part.__name__: part for part in (full_speed, fixed_rate, many_partitions)}


def measure(part: str, program: str, rate: float) -> Figures:
    with tempfile.TemporaryDirectory(prefix="kafka-") as directory:
        command = isolated([sys.executable, __file__, "--inside", part, str(rate), directory])
        figures: Figures = json.loads(subprocess.check_output(command, env=os.environ | {"KAFKA": program}))
    os.sync()
    return figures


def compare(selection: str) -> None:
    programs = [os.environ["KAFKA"], os.environ["KAFKA_BASELINE"]]
    rate = 0.0
    if any(selection in part for part in PARTS):
        print("| | This build | Baseline | Ratio |\n|---|--:|--:|--:|")
    for part in PARTS:
        # The fixed rate is half of the baseline's peak.
        if selection not in part and not (part == "full_speed" and selection in "fixed_rate"):
            continue
        rounds = [[measure(part, program, rate) for program in programs] for _ in range(ROUNDS)]
        for name in rounds[0][0]:
            new, old = (statistics.median(figures[name] for figures in runs) for runs in zip(*rounds, strict=True))
            print(f"| {name} | {new:.2f} | {old:.2f} | {new / old:.2f} |", flush=True)
            rate = old / 2 if name == PEAK else rate


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["--inside", part, rate, directory]:
            print(json.dumps(PARTS[part](Fleet(Path(directory)), float(rate))))
        case selection:
            compare("".join(selection))
