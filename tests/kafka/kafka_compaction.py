"""What compaction leaves of Kafka's batches, and that all clients read past its gaps."""

import random
import struct
import subprocess
from collections.abc import Iterable
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from confluent_kafka import Consumer, Producer, TopicPartition

import kafka_wire as wire
from kafka_fleet import CONFIG, Fleet, read
from kafka_wire import Connection, batch, record, sized
from rig import DEADLINE_S, NODES, until

TOPIC = "news"
# The cleaner begins a pass once in each lifetime of the tombstones.
QUICK = {"cleanup.policy": "compact", "delete.retention.ms": "1000", "min.compaction.lag.ms": "0"}
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
CODEC_BITS = 7


class Entry(NamedTuple):
    key: bytes
    value: bytes | None
    offset: int = -1
    timestamp: int = 0
    headers: Any = None


def write_batches(topic: str, batches: Iterable[list[Entry]], codec: str = "none") -> list[Entry]:
    """Writes to an empty partition 0, and returns the entries with their offsets, timestamps and headers."""
    written: list[Entry] = []
    errors = set()
    settings = {"linger.ms": 1_000, "enable.idempotence": True, "compression.type": codec}
    producer = Producer(CONFIG | settings | {"queue.buffering.max.messages": 0})
    producer.list_topics(topic, DEADLINE_S)
    for entries in batches:
        for key, value, *_ in entries:
            offset = len(written)
            entry = Entry(key, value, offset, 1_000 + 10 * offset, [("place", b"%d" % offset)])
            written.append(entry)
            producer.produce(
                topic,
                value,
                key,
                0,
                lambda error, _: errors.add(error),
                timestamp=entry.timestamp,
                headers=entry.headers,
            )
        assert (producer.flush(DEADLINE_S), errors) == (0, {None}), errors
    return written


def contents(topic: str) -> list[Entry]:
    return [Entry(it.key(), it.value(), it.offset(), it.timestamp()[1], it.headers()) for it in read(topic)]


def survivors(written: list[Entry]) -> list[Entry]:
    latest = {entry.key: entry for entry in written}
    return [entry for entry in written if latest[entry.key] is entry and entry.value is not None]


def has_only(topic: str, entries: list[Entry]) -> bool:
    return contents(topic) == entries


def compaction_keeps_the_last_records_in_each_codec(directory: Path) -> None:
    draw = random.Random(0)

    def entry() -> Entry:
        value = None if draw.random() < 0.1 else draw.randbytes(8).hex().encode() * draw.randrange(40)
        return Entry(b"key-%d" % draw.randrange(3_000), value)

    fleet = Fleet(directory)
    fleet.ctl("cluster balance manual")
    batches = [[entry() for _ in range(size)] for size in (1, 1_500, 3, 1_500, 1_500, 200)] + [[Entry(b"last", b"")]]
    for codec in CODECS:
        fleet.create(codec, 1, QUICK)
        written = write_batches(codec, batches, codec)
    kept = survivors(written)
    consumer = Consumer(CONFIG | {"group.id": "times"})
    for number, codec in enumerate(CODECS):
        for node in NODES:
            fleet.transfer(codec, node)
            until(f"the compaction of {codec} on broker {node}", partial(has_only, codec, kept))
        # The first batch that remains of the large ones.
        _error, stored = Connection(NODES[-1]).fetch(codec, 1)
        assert struct.unpack_from(">h", stored, 21)[0] & CODEC_BITS == number
        assert consumer.get_watermark_offsets(TopicPartition(codec, 0)) == (0, len(written))
        for wanted in (0, *(entry.timestamp for entry in draw.sample(written, 40))):
            expected = next(entry.offset for entry in kept if entry.timestamp >= wanted)
            assert consumer.offsets_for_times([TopicPartition(codec, 0, wanted)])[0].offset == expected, wanted


def java_snappy(plain: bytes) -> bytes:
    """One literal of up to 60 bytes in each block."""
    blocks = [plain[start : start + 60] for start in range(0, len(plain), 60)]
    framed = [sized(bytes([len(block), (len(block) - 1) << 2]) + block) for block in blocks]
    return b"\x82SNAPPY\0" + struct.pack(">ii", 1, 1) + b"".join(framed)


def compaction_keeps_the_producers_and_the_records_without_keys(directory: Path) -> None:
    def keyed(*keys: bytes) -> bytes:
        return b"".join(record(index, key=key) for index, key in enumerate(keys))

    fleet = Fleet(directory)
    fleet.ctl("cluster balance manual")
    fleet.create(TOPIC, 1)
    fleet.transfer(TOPIC, 1)
    leader = Connection(1)
    thinned = batch(4, (7, 3, 20), java_snappy(keyed(b"a", b"b", b"c", b"a")), wire.SNAPPY)
    removed = batch(1, (8, 0, 0), keyed(b"c"))
    until("a write", lambda: leader.produce(TOPIC, batch(2, records=record(0) + record(1, key=b"a")))[0] == 0)
    for records in (thinned, removed, batch(2, records=keyed(b"a", b"c")), batch(records=keyed(b"last"))):
        assert leader.produce(TOPIC, records)[0] == 0
    fleet.alter(TOPIC, QUICK)
    expected = [(0, None), (3, b"b"), (7, b"a"), (8, b"c"), (9, b"last")]
    until("the compaction", lambda: [(entry.offset, entry.key) for entry in contents(TOPIC)] == expected)

    _error, stored = leader.fetch(TOPIC, 2)
    # The last offset delta, the first and the highest timestamp, the producer's fields, and the count.
    assert struct.unpack_from(">iqqqhii", stored, 23) == (3, 1_000, 1_010, 7, 3, 20, 1)
    assert stored[61:].startswith(b"\x82SNAPPY")
    # Even the smallest fetch gets the next record, from a gap and from behind the last record of a batch.
    for offset, first in ((3, 2), (4, 7), (6, 7)):
        assert struct.unpack_from(">q", leader.fetch(TOPIC, offset, bytes_max=1)[1]) == (first,)
    for node in NODES:
        fleet.kill(node)
    for node in NODES:
        fleet.start(node)
    fleet.await_replicas()
    fleet.transfer(TOPIC, 2)
    until("the next leader", lambda: Connection(2).fetch(TOPIC, 0)[0] == 0)
    assert [Connection(2).produce(TOPIC, retry)[:2] for retry in (thinned, removed)] == [(0, 2), (0, 6)]


def client_reads_past_gaps(command: list[str], directory: Path) -> None:
    """The log begins with a gap. Its large batches lose their last records, so a fetch also begins behind those."""

    def obsolete(count: int) -> list[Entry]:
        return [Entry(b"busy", b"obsolete")] * count

    def lasting(name: str, count: int, size: int) -> list[Entry]:
        keys = [f"{name}-{index}".encode() for index in range(count)]
        return [Entry(key, key + b"-" + draw.randbytes(size // 2).hex().encode()) for key in keys]

    def received() -> list[str]:
        assert consumer.poll() is None, "the consumer has ended"
        return output.read_text().splitlines()

    draw = random.Random(0)
    fleet = Fleet(directory)
    fleet.create(TOPIC, 1, QUICK)
    batches = [
        obsolete(100_000),
        lasting("first", 70, 10_000) + obsolete(20),
        lasting("second", 70, 10_000) + obsolete(20),
        *[obsolete(1)] * 200,
        obsolete(3) + lasting("third", 1, 10) + obsolete(100_000),
        [Entry(b"busy", None)],
        lasting("last", 1, 10),
    ]
    kept = survivors(write_batches(TOPIC, batches))
    until("the compaction", partial(has_only, TOPIC, kept))
    output = directory / "received"
    consumer = subprocess.Popen(command, stdout=output.open("w"), stderr=(directory / "clients.out").open("w"))
    expected = [(entry.value or b"").decode() for entry in kept]
    until("the last record", lambda: expected[-1] in received())
    assert received() == expected


TESTS = (compaction_keeps_the_last_records_in_each_codec, compaction_keeps_the_producers_and_the_records_without_keys)
