"""Stateful applications lose their local state, and restore it from a compacted changelog while brokers fail."""

import contextlib
import itertools
import shutil
import subprocess
import threading
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from kafka_fleet import BROKERS, CONFIG, Fleet, read
from kafka_restarts import SETTLE_S, restart
from rig import DEADLINE_S, NODES, until

TOPIC = "news"
OBSERVER = CONFIG | {"group.id": "counter"}
PARTITIONS = 6
KEYS = [f"key-{number}" for number in range(30)]
# These are deleted before each loss of the state.
FORGOTTEN = KEYS[:5]
RECORD_INTERVAL_S = 0.01


class Counting:
    """An application that counts the records of each key, and a producer that knows the true counts."""

    def __init__(self, command: list[str], directory: Path) -> None:
        self.state, self.output, self.log = directory / "state", directory / "counts", directory / "application.out"
        self.command = [*command, BROKERS, TOPIC, str(self.state)]
        self.producer = Producer(CONFIG | {"enable.idempotence": True})
        self.observer = Consumer(OBSERVER)
        self.errors: set[object] = set()
        self.truth: Counter[str] = Counter()
        self.probes = itertools.count()
        self.start()

    def start(self) -> None:
        self.state.mkdir()
        self.process = subprocess.Popen(self.command, stdout=self.output.open("a"), stderr=self.log.open("w"))

    def lose_state(self) -> None:
        self.process.terminate()
        self.process.wait(DEADLINE_S)
        shutil.rmtree(self.state)

    def send(self, key: str, value: str) -> None:
        self.truth[key] = 0 if value == "forget" else self.truth[key] + 1
        self.producer.produce(TOPIC, value, key, on_delivery=lambda error, _: self.errors.add(error))
        self.producer.poll(0)

    def flush(self) -> None:
        assert (self.producer.flush(DEADLINE_S), self.errors) == (0, {None}), self.errors

    def send_during(self, fault: Callable[[], None]) -> None:
        def send() -> None:
            for key in itertools.takewhile(lambda _: not is_over.wait(RECORD_INTERVAL_S), itertools.cycle(KEYS)):
                self.send(key, "more")

        is_over = threading.Event()
        sender = threading.Thread(target=send, daemon=True)
        sender.start()
        fault()
        is_over.set()
        sender.join()

    def probe(self) -> tuple[dict[str, int], dict[str, int]]:
        """Sends one record for each key. Returns the counts after its first and after its last processing."""

        def counts() -> list[tuple[str, int]]:
            lines = [line.split() for line in self.output.read_text().splitlines(keepends=True) if line[-1] == "\n"]
            return [
                (line[0].removeprefix(prefix), int(line[1])) for line in lines if line and line[0].startswith(prefix)
            ]

        def has_all() -> bool:
            if self.process.poll() is not None:
                # Quix ends if a leader has just changed when it gets its partitions, since it does not ask again.
                assert "Failed to get watermark offsets: Broker: Not leader" in self.log.read_text(), "it has ended"
                self.lose_state()
                self.start()
            return len(dict(counts())) == len(KEYS)

        prefix = f"probe-{next(self.probes)}:"
        for key in KEYS:
            self.send(key, prefix + key)
        until("the counts", has_all)
        self.await_commits()
        return dict(reversed(counts())), dict(counts())

    def ends(self, topic: str) -> list[int]:
        def ask() -> list[int] | None:
            # A partition may be changing its leader, and an earlier consumer would remember the old one.
            with contextlib.suppress(KafkaException), contextlib.closing(Consumer(OBSERVER)) as observer:
                return [observer.get_watermark_offsets(partition, DEADLINE_S)[1] for partition in partitions]
            return None

        partitions = [TopicPartition(topic, index) for index in range(PARTITIONS)]
        return until("the ends", ask)

    def await_commits(self) -> None:
        def commits() -> list[int] | None:
            partitions = [TopicPartition(TOPIC, index) for index in range(PARTITIONS)]
            # The coordinator may have changed.
            with contextlib.suppress(KafkaException):
                return [max(0, found.offset) for found in self.observer.committed(partitions, DEADLINE_S)]
            return None

        self.flush()
        until("the commits", lambda: commits() == self.ends(TOPIC))


def state_is_restored(command: list[str], changelog: str, is_exact: bool, directory: Path) -> None:
    """An application that is not exact may count a record twice, but must restore what it has counted."""

    def rolling_restart() -> None:
        restart(fleet, NODES)

    def kill() -> None:
        time.sleep(1)
        fleet.kill(node := fleet.leader(changelog))
        time.sleep(SETTLE_S)
        fleet.start(node)
        fleet.await_replicas()

    def is_compacted() -> bool:
        """The last batch of each partition stays as it is, and can repeat a key."""
        return max(Counter(message.key() for message in read(changelog, PARTITIONS)).values()) <= 3

    fleet = Fleet(directory)
    fleet.create(TOPIC, PARTITIONS)
    counting = Counting(command, directory)
    assert counting.probe()[0] == counting.truth
    assert fleet.configs(changelog)["cleanup.policy"] == "compact"
    # With the default, the cleaner would wait for an hour, and then for a megabyte or for a day.
    fleet.alter(changelog, {"delete.retention.ms": "1000", "min.compaction.lag.ms": "0"})
    for fault in (rolling_restart, kill):
        written = sum(counting.ends(changelog))
        counting.send_during(fault)
        # An application that has fallen behind writes its backlog in large batches. The second probe ends each
        # partition of the changelog with a small one, which `is_compacted` needs.
        counting.probe()
        _, before = counting.probe()
        assert before == counting.truth if is_exact else Counter(before) >= counting.truth, (before, counting.truth)
        for key in FORGOTTEN:
            counting.send(key, "forget")
        counting.await_commits()
        assert sum(counting.ends(changelog)) - written > 6 * len(KEYS)
        until("the compaction", is_compacted)
        counting.lose_state()
        counting.start()
        fault()
        restored, _ = counting.probe()
        assert restored == {key: 1 if key in FORGOTTEN else before[key] + 1 for key in KEYS}, (restored, before)
