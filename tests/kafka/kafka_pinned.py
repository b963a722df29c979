"""The requests of Kafka's protocol that the pinned responses of a release name, and those responses in their form."""

import struct
from collections.abc import Callable
from typing import Any

import kafka_wire as wire
from kafka_wire import Connection, Reader, array, of_partition, string

# The errors of a broker that does not lead a partition yet, or has yet to load a group.
NOT_READY = (5, 6, 14, 15, 16)
NO_BROKER, FETCH_BYTES = -1, 1 << 20


def after_throttle(response: Reader) -> Reader:
    response.take("i")
    return response


def list_offsets(broker: Connection, topic: str, partition: str, time_ms: str) -> list[Any]:
    body = struct.pack(">i", NO_BROKER) + of_partition(topic, int(partition), struct.pack(">q", int(time_ms)))
    error, _time, offset = broker.call(wire.LIST_OFFSETS, 1, body).first_partition().take("hqq")
    return [error, offset]


def fetch(broker: Connection, topic: str, partition: str, offset: str) -> list[Any]:
    wanted = of_partition(topic, int(partition), struct.pack(">qi", int(offset), FETCH_BYTES))
    response = broker.call(wire.FETCH, 4, struct.pack(">iiiib", NO_BROKER, 0, 0, FETCH_BYTES, 0) + wanted)
    return [after_throttle(response).first_partition().take("h")]


def produce(broker: Connection, topic: str, *numbers: str, key: bytes | None = None) -> list[Any]:
    partition, producer, epoch, sequence, count = map(int, numbers)
    records = b"".join(wire.record(index, b"after", key) for index in range(count))
    error, offset, _start = broker.produce(topic, wire.batch(count, (producer, epoch, sequence), records), partition)
    return [error, offset]


def produce_keyed(broker: Connection, topic: str, *arguments: str) -> list[Any]:
    *numbers, key = arguments
    return produce(broker, topic, *numbers, key=key.encode())


def delete_records(broker: Connection, topic: str, partition: str, offset: str) -> list[Any]:
    body = of_partition(topic, int(partition), struct.pack(">q", int(offset))) + struct.pack(">i", 10_000)
    start, error = after_throttle(broker.call(wire.DELETE_RECORDS, 0, body)).first_partition().take("qh")
    return [error, start]


def describe_groups(broker: Connection, group: str) -> list[Any]:
    response = after_throttle(broker.call(wire.DESCRIBE_GROUPS, 4, array(string(group)) + b"\0"))
    _groups, error = response.take("ih")
    fields = [response.string() for _ in ("id", "state", "protocol type", "protocol")]
    members = [
        [response.string() for _ in ("id", "instance", "client", "host")] + [response.text(), response.text()]
        for _ in range(response.take("i"))
    ]
    return [error, *fields, sorted(members)]


def of_member(group: str, generation: str, member: str) -> bytes:
    return string(group) + struct.pack(">i", int(generation)) + string(member) + string(None)


def heartbeat(broker: Connection, *member: str) -> list[Any]:
    return [after_throttle(broker.call(wire.HEARTBEAT, 3, of_member(*member))).take("h")]


def offset_fetch(broker: Connection, group: str, topic: str, partition: str) -> list[Any]:
    response = broker.call(wire.OFFSET_FETCH, 1, string(group) + of_partition(topic, int(partition))).first_partition()
    offset, metadata = response.take("q"), response.string()
    return [response.take("h"), offset, metadata]


def offset_commit(broker: Connection, *arguments: str) -> list[Any]:
    *member, topic, offset = arguments
    body = of_member(*member) + of_partition(topic, 0, struct.pack(">qi", int(offset), -1) + string(""))
    return [after_throttle(broker.call(wire.OFFSET_COMMIT, 7, body)).first_partition().take("h")]


REQUESTS: dict[str, Callable[..., list[Any]]] = {
    "ListOffsets": list_offsets,
    "Fetch": fetch,
    "Produce": produce,
    "ProduceKeyed": produce_keyed,
    "DeleteRecords": delete_records,
    "DescribeGroups": describe_groups,
    "Heartbeat": heartbeat,
    "OffsetFetch": offset_fetch,
    "OffsetCommit": offset_commit,
}


def respond(port: int, request: str, *arguments: str) -> list[Any] | None:
    """The response of a broker, with the error code first; `None` if the broker is not ready for the request."""
    broker = Connection(port=port)
    with broker.socket:
        response = REQUESTS[request](broker, *arguments)
    return None if response[0] in NOT_READY else response
