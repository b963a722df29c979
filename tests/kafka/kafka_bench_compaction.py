"""What compaction leaves on the disks of the Kafka example, and what it costs.

Each part has a new fleet. An argument selects the parts by their names.
"""

import contextlib
import os
import random
import statistics
import struct
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from confluent_kafka import Producer

from kafka_bench import (
    MANY_PARTITIONS,
    PARTITIONS,
    RECORD,
    ROUNDS,
    SAMPLE,
    TOPIC,
    UNANSWERED,
    connect,
    counters,
    cpu_ms,
)
from kafka_fleet import BROKERS, CONFIG, Fleet
from kafka_wire import Connection
from rig import DEADLINE_S, NODES, isolated

COMPACTED = "table"
# Without a least lag of 0, the brokers would keep the records of the last hour.
COMPACT = {"cleanup.policy": "compact", "min.compaction.lag.ms": "0"}
KEYS = 100_000
UPDATE_BYTES = 5_000_000_000
MANY_KEYS = 10_000_000
# The cleaner of a round finds this many records, with half as many keys.
BACKLOG = 200_000
CLEANING_S_MAX = 600
# Brokers that use less CPU time than this in each of five seconds have no cleaner at work.
IDLE_MS = 60
# The steady writer first writes to a topic that is not compacted: at full speed, and then at half of that.
UNCOMPACTED = "plain"
PEAK_S = 15
USUAL_S = 60
STEADY_S = int(os.environ.get("STEADY_S", "600"))
DISK_SAMPLE_S = 10
PROBE_PAUSE_S = 0.01


def report(name: str, value: float) -> None:
    print(f"| {name} | {value:.2f} |", flush=True)


def disk_bytes(fleet: Fleet) -> int:
    """The fullest data directory, with all that is in it."""

    def size(file: Path) -> int:
        with contextlib.suppress(FileNotFoundError):
            return 512 * file.stat().st_blocks
        return 0

    return max(sum(map(size, (fleet.directory / str(node)).rglob("*"))) for node in NODES)


def await_condition(what: str, check: Callable[[], bool]) -> None:
    deadline = time.monotonic() + CLEANING_S_MAX
    while not check():
        assert time.monotonic() < deadline, f"{what}: not within {CLEANING_S_MAX} s"
        time.sleep(0.2)


def await_idle(fleet: Fleet) -> None:
    def is_idle_second() -> bool:
        before = cpu_ms(fleet)
        time.sleep(1)
        return cpu_ms(fleet) - before < IDLE_MS

    await_condition("idle brokers", lambda: all(is_idle_second() for _ in range(5)))


def update(count: int, keys: int, meanwhile: Callable[[], None] = lambda: None) -> None:
    """Writes records with random keys."""
    errors: list[object] = []
    settings = {"enable.idempotence": True, "delivery.report.only.error": True}
    producer = Producer(CONFIG | settings | {"on_delivery": lambda error, _: errors.append(error)})
    names, draw = [b"key-%08d" % number for number in range(keys)], random.Random(0)
    for _ in range(count // UNANSWERED):
        for key in draw.choices(names, k=UNANSWERED):
            producer.produce(COMPACTED, RECORD, key)
        while len(producer) > UNANSWERED:
            producer.poll(0.01)
        meanwhile()
    assert (producer.flush(DEADLINE_S), errors) == (0, [])


def mark_ends(partitions: int) -> Callable[[], bool]:
    """Ends each partition with an obsolete record. The result says whether all leaders have removed theirs."""

    def is_removed(partition: int) -> bool:
        answers = [connection.fetch(COMPACTED, offsets[partition], partition, 1) for connection in connections]
        batches = [stored for error, stored in answers if stored and not error]
        return bool(batches) and struct.unpack_from(">q", batches[0])[0] > offsets[partition]

    offsets: dict[int, int] = {}
    producer = Producer(CONFIG)
    for partition in [*range(partitions)] * 3:
        producer.produce(
            COMPACTED, b"", b"end", partition, lambda _, it: offsets.setdefault(it.partition(), it.offset())
        )
        assert producer.flush(DEADLINE_S) == 0
    connections = [Connection(node) for node in NODES]
    return lambda: all(map(is_removed, offsets))


def count_records() -> int:
    kcat = f"kcat -q -C -e -b {BROKERS} -t {COMPACTED} -f . -X queued.min.messages=1000000"
    return len(subprocess.check_output(kcat.split(), timeout=CLEANING_S_MAX))


def compaction_disk(fleet: Fleet) -> None:
    fleet.create(COMPACTED, PARTITIONS, COMPACT)
    sizes: list[int] = []
    began = time.monotonic()
    update(UPDATE_BYTES // len(RECORD), KEYS, lambda: sizes.append(disk_bytes(fleet)))
    report(f"5 GB of updates to {KEYS} keys, MB/s", UPDATE_BYTES / 1e6 / (time.monotonic() - began))
    live = KEYS * len(RECORD)
    report("... the fullest disk meanwhile / live data", max(sizes) / live)
    report("... after the last write / live data", disk_bytes(fleet) / live)
    await_idle(fleet)
    report("... once the brokers are idle / live data", disk_bytes(fleet) / live)
    report("... records that remain for each key", count_records() / KEYS)


def produce_until(producer: Producer, is_over: Callable[[], bool], rate: float | None) -> tuple[float, float]:
    """Writes to the other topic, at `rate` MB/s or at full speed. Returns the MB/s, and the p99 in ms."""

    def note(error: Any, message: Any) -> None:
        assert error is None, error
        latencies.append(1_000 * message.latency())

    latencies: list[float] = []
    samples, sample_mb, began = 0, SAMPLE * len(RECORD) / 1e6, time.monotonic()
    while samples % SAMPLE or not is_over():
        assert time.monotonic() < began + CLEANING_S_MAX
        producer.poll(0)
        while len(producer) > UNANSWERED:
            producer.poll(0.01)
        if rate:
            time.sleep(max(0, began + samples * sample_mb / rate - time.monotonic()))
        producer.produce(TOPIC, RECORD, None, samples % PARTITIONS, note)
        for _ in range(SAMPLE - 1):
            producer.produce(TOPIC, RECORD, None, samples % PARTITIONS)
        samples += 1
    assert producer.flush(DEADLINE_S) == 0
    return samples * sample_mb / (time.monotonic() - began), statistics.quantiles(latencies, n=100)[-1]


def after(seconds: float) -> Callable[[], bool]:
    end = time.monotonic() + seconds
    return lambda: time.monotonic() > end


def compare_producers(fleet: Fleet, share: float | None) -> None:
    """Each round produces for as long as the cleaner works on a backlog, and then for as long without it."""
    fleet.ctl("cluster balance manual")
    producer = connect(fleet, PARTITIONS)
    fleet.alter(TOPIC, {"retention.bytes": "200000000"})
    peak, _ = produce_until(producer, after(5), None)
    rate = share and share * peak
    rounds = []
    for _ in range(ROUNDS):
        fleet.create(COMPACTED, PARTITIONS)
        update(BACKLOG, BACKLOG // 2)
        is_cleaned = mark_ends(PARTITIONS)
        os.sync()
        fleet.alter(COMPACTED, COMPACT)
        began = time.monotonic()
        beside = produce_until(producer, is_cleaned, rate)
        seconds = time.monotonic() - began
        await_idle(fleet)
        os.sync()
        rounds.append((*beside, *produce_until(producer, after(seconds), rate), seconds))
        fleet.admin.delete_topics([COMPACTED])[COMPACTED].result(DEADLINE_S)
        await_idle(fleet)
    speed, p99, usual_speed, usual_p99, seconds = map(statistics.median, zip(*rounds, strict=True))
    report(f"another topic at {'half of its' if share else 'full'} speed, MB/s", usual_speed)
    report("... beside the cleaner, MB/s", speed)
    report("... ratio", statistics.median(figures[0] / figures[2] for figures in rounds))
    report("... p99, ms", usual_p99)
    report("... p99 beside the cleaner, ms", p99)
    report("... ratio", statistics.median(figures[1] / figures[3] for figures in rounds))
    report(f"... the cleaner's time for {BACKLOG * len(RECORD) / 1e6:.0f} MB, s", seconds)


def compaction_throughput(fleet: Fleet) -> None:
    compare_producers(fleet, None)


def compaction_latency(fleet: Fleet) -> None:
    compare_producers(fleet, 0.5)


def compaction_memory(fleet: Fleet) -> None:
    """One partition has each key twice before its compaction begins."""
    fleet.create(COMPACTED, 1)
    for value in ("old", "new"):
        lines = f"seq --format key-%012.0f:{value} {MANY_KEYS}"
        kcat = f"kcat -P -K : -b {BROKERS} -t {COMPACTED} -X enable.idempotence=true"
        subprocess.run(["bash", "-o", "pipefail", "-c", f"{lines} | {kcat}"], timeout=CLEANING_S_MAX, check=True)
    is_cleaned = mark_ends(1)
    report("a broker's most memory before compaction, MiB", max(counters(fleet, "status", "VmHWM")) / 1_024)
    fleet.alter(COMPACTED, COMPACT | {"delete.retention.ms": "1000"})
    began = time.monotonic()
    await_condition("the compaction", is_cleaned)
    seconds = time.monotonic() - began
    await_idle(fleet)
    report(f"... until {MANY_KEYS} keys are cleaned, MiB", max(counters(fleet, "status", "VmHWM")) / 1_024)
    report("... the cleaner's time, s", seconds)
    report("... records that remain for each key", count_records() / MANY_KEYS)


def write_steadily(topic: str, seconds: float, rate: float | None) -> float:
    """Writes records with random keys, at `rate` MB/s or at full speed. Returns the MB/s."""
    errors: list[object] = []
    settings = {"enable.idempotence": True, "delivery.report.only.error": True}
    producer = Producer(CONFIG | settings | {"on_delivery": lambda error, _: errors.append(error)})
    producer.list_topics(topic, DEADLINE_S)
    draw, written_mb, began = random.Random(0), 0.0, time.monotonic()
    while time.monotonic() < began + seconds:
        for _ in range(SAMPLE):
            producer.produce(topic, RECORD, b"key-%08d" % draw.randrange(KEYS))
        written_mb += SAMPLE * len(RECORD) / 1e6
        producer.poll(0)
        while len(producer) > UNANSWERED:
            producer.poll(0.01)
        if rate:
            time.sleep(max(0, began + written_mb / rate - time.monotonic()))
    assert (producer.flush(DEADLINE_S), errors) == (0, [])
    return written_mb / (time.monotonic() - began)


def probe_latency(producer: Producer, seconds: float) -> float:
    """Writes one record at a time to the other topic. Returns the p99 in ms."""
    errors: set[object] = set()
    latencies: list[float] = []
    is_over = after(seconds)
    while not is_over():
        began = time.monotonic()
        producer.produce(TOPIC, RECORD, None, len(latencies) % PARTITIONS, lambda error, _: errors.add(error))
        assert (producer.flush(DEADLINE_S), errors) == (0, {None}), errors
        latencies.append(1_000 * (time.monotonic() - began))
        time.sleep(PROBE_PAUSE_S)
    return statistics.quantiles(latencies, n=100)[-1]


def sample_disks(fleet: Fleet, seconds: float) -> list[int]:
    """The sizes of the fullest data directory over time. `du` lists the files, so that the probe does not wait."""
    command = ["du", "--summarize", "--block-size=1", *(str(fleet.directory / str(node)) for node in NODES)]
    sizes: list[int] = []
    is_over = after(seconds)
    while not is_over():
        time.sleep(DISK_SAMPLE_S)
        # A file that is deleted meanwhile makes `du` fail, after it has printed all sums.
        lines = subprocess.run(command, capture_output=True, check=False).stdout.splitlines()
        sizes.append(max(int(line.split()[0]) for line in lines))
    return sizes


def compaction_steady(fleet: Fleet) -> None:
    """The same writer and the same probe run without a cleaner, and then with one."""

    def run(topic: str, seconds: float) -> tuple[float, float, list[int]]:
        with ThreadPoolExecutor() as pool:
            p99, sizes = pool.submit(probe_latency, probe, seconds), pool.submit(sample_disks, fleet, seconds)
            return write_steadily(topic, seconds, peak / 2), p99.result(), sizes.result()

    fleet.ctl("cluster balance manual")
    probe = connect(fleet, PARTITIONS)
    fleet.create(UNCOMPACTED, MANY_PARTITIONS, {"retention.bytes": "1000000"})
    fleet.await_replicas()
    peak = write_steadily(UNCOMPACTED, PEAK_S, None)
    _, usual_p99, _ = run(UNCOMPACTED, USUAL_S)
    fleet.admin.delete_topics([UNCOMPACTED])[UNCOMPACTED].result(DEADLINE_S)
    live = KEYS * len(RECORD)
    await_condition("the deletion of the files", lambda: disk_bytes(fleet) < live)
    fleet.create(COMPACTED, MANY_PARTITIONS, COMPACT)
    fleet.await_replicas()
    os.sync()
    speed, p99, sizes = run(COMPACTED, STEADY_S)
    report(f"{MANY_PARTITIONS} partitions at full speed, MB/s", peak)
    report(f"... compacted, at half of that for {STEADY_S} s, MB/s", speed)
    allowed, half = 4 * live + MANY_PARTITIONS * 2**20, len(sizes) // 2
    report("... four times the live data plus 1 MiB for each partition, MiB", allowed / 2**20)
    report("... the fullest disk in the first half / that", max(sizes[:half]) / allowed)
    report("... in the second half / that", max(sizes[half:]) / allowed)
    report("... another topic's p99 without compaction, ms", usual_p99)
    report("... with it, ms", p99)
    report("... ratio", p99 / usual_p99)


PARTS = {
    part.__name__: part
    for part in (compaction_disk, compaction_throughput, compaction_latency, compaction_memory, compaction_steady)
}


def measure(selection: str) -> None:
    selected = [part for part in PARTS if selection in part]
    if selected:
        print("\n| Compaction | |\n|---|--:|", flush=True)
    for part in selected:
        with tempfile.TemporaryDirectory(prefix="kafka-") as directory:
            subprocess.run(isolated([sys.executable, __file__, "--inside", part, directory]), check=True)
        os.sync()


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["--inside", part, directory]:
            PARTS[part](Fleet(Path(directory)))
        case selection:
            measure("".join(selection))
