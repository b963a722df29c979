"""The memory that a client can make a broker take, and keep from others."""

import contextlib
import re
import struct
import time
from pathlib import Path

import kafka_wire as wire
from kafka_fleet import Fleet
from kafka_wire import Connection, batch, of_partition, record, sized, string

MIB = 1 << 20
PRODUCE_HEAD = string(None) + struct.pack(">hi", -1, 10_000)
# A broker waits 30 seconds for the rest of a request.
UNDISTURBED_S = 10


def peak_mib(fleet: Fleet) -> int:
    status = Path(f"/proc/{fleet.brokers[1].pid}/status").read_text()
    return int(re.findall(r"VmHWM:\s*(\d+)", status)[0]) >> 10


def millions_of_topics_are_refused_before_they_take_memory(directory: Path) -> None:
    fleet = Fleet(directory)
    before, topic = peak_mib(fleet), string("") + struct.pack(">i", 0)
    count = 99 * MIB // len(topic)
    connection = Connection(1)
    connection.send(wire.PRODUCE, 7, PRODUCE_HEAD + struct.pack(">i", count) + topic * count)
    assert connection.input.read(1) == b""
    assert peak_mib(fleet) - before < 250, peak_mib(fleet)


def slow_large_requests_delay_no_small_one(directory: Path) -> None:
    fleet = Fleet(directory)
    fleet.create("news", 1)
    slow = [Connection(1), Connection(1)]
    for connection in slow:
        connection.socket.settimeout(1)
        with contextlib.suppress(TimeoutError):
            connection.socket.sendall(struct.pack(">ihhi", 70 * MIB, wire.PRODUCE, 7, 1) + bytes(MIB))
    # The broker does not show when it has reserved memory for them.
    time.sleep(1)
    records = sized(batch(records=record(0, bytes(100_000))))
    producer = Connection(1)
    producer.socket.settimeout(UNDISTURBED_S)
    response = producer.call(wire.PRODUCE, 7, PRODUCE_HEAD + of_partition("news", 0, records))
    assert response.take("i") == 1


TESTS = (millions_of_topics_are_refused_before_they_take_memory, slow_large_requests_delay_no_small_one)
