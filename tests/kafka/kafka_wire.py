"""Requests that are encoded by hand, for what no client can be made to send."""

import gzip
import socket
import struct
from typing import Any

from rig import DEADLINE_S

PRODUCE, LIST_OFFSETS, OFFSET_COMMIT, FIND_COORDINATOR, JOIN, HEARTBEAT, SYNC = 0, 2, 8, 10, 11, 12, 14
FETCH, OFFSET_FETCH, DESCRIBE_GROUPS, CREATE_TOPICS, DELETE_RECORDS, DESCRIBE_CONFIGS = 1, 9, 15, 19, 21, 32
METADATA, LIST_GROUPS, INIT_PRODUCER, CREATE_PARTITIONS, INCREMENTAL_ALTER_CONFIGS = 3, 16, 22, 37, 44
API_VERSIONS, DELETE_TOPICS, DESCRIBE_ACLS, OFFSET_DELETE = 18, 20, 29, 47
GZIP, SNAPPY = 1, 2
CASTAGNOLI = 0x82F63B78


def string(text: str | None) -> bytes:
    return struct.pack(">h", -1) if text is None else struct.pack(">h", len(text)) + text.encode()


def sized(data: bytes) -> bytes:
    return struct.pack(">i", len(data)) + data


def array(*items: bytes) -> bytes:
    return struct.pack(">i", len(items)) + b"".join(items)


def of_partition(topic: str, partition: int, fields: bytes = b"") -> bytes:
    """A list of topics that has one partition, with the `fields` after its index."""
    return array(string(topic) + array(struct.pack(">i", partition) + fields))


def varint(number: int) -> bytes:
    zigzag, encoded = number << 1 ^ number >> 63, b""
    while zigzag > 0x7F:
        zigzag, encoded = zigzag >> 7, encoded + bytes([zigzag & 0x7F | 0x80])
    return encoded + bytes([zigzag])


def crc32c(data: bytes) -> int:
    checksum = 0xFFFFFFFF
    for byte in data:
        checksum ^= byte
        for _ in range(8):
            checksum = checksum >> 1 ^ CASTAGNOLI * (checksum & 1)
    return checksum ^ 0xFFFFFFFF


def record(index: int, value: bytes = b"value", key: bytes | None = None) -> bytes:
    """A record whose time is ten times its index."""
    sized_key = varint(-1) if key is None else varint(len(key)) + key
    fields = b"\0" + varint(10 * index) + varint(index) + sized_key + varint(len(value)) + value + varint(0)
    return varint(len(fields)) + fields


def batch(
    count: int = 1,
    sequence: tuple[int, int, int] = (-1, -1, -1),
    records: bytes | None = None,
    attributes: int = 0,
    first_ms: int = 1_000,
) -> bytes:
    """A batch without its highest timestamp. `sequence` has the producer, its epoch and the first number."""
    records = b"".join(map(record, range(count))) if records is None else records
    records = gzip.compress(records) if attributes == GZIP else records
    covered = struct.pack(">hiqqqhii", attributes, count - 1, first_ms, -1, *sequence, count) + records
    return bytes(8) + sized(struct.pack(">ibI", -1, 2, crc32c(covered)) + covered)


class Reader:
    def __init__(self, data: bytes) -> None:
        self.rest = data

    def take(self, layout: str) -> Any:
        size = struct.calcsize(f">{layout}")
        values, self.rest = struct.unpack(f">{layout}", self.rest[:size]), self.rest[size:]
        return values[0] if len(values) == 1 else values

    def string(self) -> str:
        return str(self.take(f"{max(0, self.take('h'))}s").decode())

    def text(self) -> str:
        """Takes a field of bytes."""
        return str(self.take(f"{self.take('i')}s").decode())

    def numbers(self) -> list[int]:
        return [self.take("i") for _ in range(self.take("i"))]

    def first_partition(self) -> "Reader":
        """Skips to the fields after the index of the first topic's first partition."""
        self.take("i")
        self.string()
        self.take("ii")
        return self


class Connection:
    def __init__(self, node: int = 1, port: int | None = None) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port or 9091 + node), DEADLINE_S)
        self.input = self.socket.makefile("rb")

    def send(self, key: int, version: int, body: bytes) -> None:
        self.socket.sendall(sized(struct.pack(">hhi", key, version, 1) + string("test") + body))

    def receive(self) -> Reader:
        length, _correlation = struct.unpack(">ii", self.input.read(8))
        return Reader(self.input.read(length - 4))

    def call(self, key: int, version: int, body: bytes) -> Reader:
        self.send(key, version, body)
        return self.receive()

    def fetch(self, topic: str, offset: int, partition: int = 0, bytes_max: int = 1 << 20) -> tuple[int, bytes]:
        """Returns the error and the batches."""
        limits = struct.pack(">iiiib", -1, 0, 0, bytes_max, 0)
        response = self.call(FETCH, 4, limits + of_partition(topic, partition, struct.pack(">qi", offset, bytes_max)))
        response.take("i")
        return response.first_partition().take("hqqii")[0], response.rest

    def produce(self, topic: str, records: bytes, partition: int = 0, timeout_ms: int = 10_000) -> tuple[int, int, int]:
        """Returns the error, the batch's offset and the partition's first offset."""
        body = string(None) + struct.pack(">hi", -1, timeout_ms) + of_partition(topic, partition, sized(records))
        error, offset, _time, start = self.call(PRODUCE, 7, body).first_partition().take("hqqq")
        return error, offset, start
