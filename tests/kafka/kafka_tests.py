"""The Kafka example with unmodified clients. `make kafka-test ARGS=NAME` selects by a part of the name."""

import contextlib
import os
import random
import re
import socket
import struct
import subprocess
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path

import kafka
from confluent_kafka import OFFSET_INVALID, Consumer, Producer, TopicPartition
from confluent_kafka.admin import ConfigResource, NewPartitions

import kafka_cleaner
import kafka_compaction
import kafka_configs
import kafka_degraded
import kafka_faults
import kafka_memory
import kafka_migration
import kafka_protocol
import kafka_surroundings
from kafka_fleet import BROKERS, CONFIG, Fleet, enter_namespace, read, refusal, write
from kafka_outage import clients_go_on
from kafka_released import REQUEST_COUNTS, released_directories_keep_their_records_and_commits
from kafka_restarts import consumers_go_on, upgrade_keeps_producers_and_offsets
from kafka_stateful import state_is_restored
from kafka_transactions import transactions_are_refused
from rig import BINARIES, DEADLINE_S, ROOT, run, run_tests, until

TOPIC = "news"
CLIENTS = os.environ["KAFKA_CLIENTS"]
PYTHON_CLIENT = [sys.executable, str(Path(__file__).with_name("kafka_client.py"))]
LIBRARIES = {
    "confluent": [*PYTHON_CLIENT, "confluent"],
    "python": [*PYTHON_CLIENT, "python"],
    "kafkajs": ["node", f"{CLIENTS}/client.js"],
    "aiokafka": [sys.executable, str(Path(__file__).with_name("kafka_aio.py"))],
    "sarama": [f"{CLIENTS}/sarama"],
}
KCAT = {"produce": "-P -t", "consume": "-u -X auto.offset.reset=earliest -G readers"}


def application(packages: str, script: str) -> list[str]:
    return ["env", f"PYTHONPATH={CLIENTS}/{packages}", sys.executable, str(Path(__file__).with_name(script))]


QUIX = [*application("quix", "kafka_quix.py"), "consume", BROKERS, TOPIC]
QUIX_COUNTER = application("quix", "kafka_quix_counter.py")
FAUST_COUNTER = application("faust", "kafka_faust_counter.py")


def client_command(client: str, mode: str) -> list[str]:
    if client == "kcat":
        # Without -E, kcat ends once each broker has failed before it has connected to any again.
        return ["kcat", "-E", "-b", BROKERS, *KCAT[mode].split(), TOPIC]
    return [*LIBRARIES[client], mode, BROKERS, TOPIC]


def client_fails_over(client: str, directory: Path) -> None:
    """Each broker dies once, and so does the group's coordinator."""
    command = partial(client_command, client)

    def exchange() -> None:
        values = [f"record-{len(sent) + index}" for index in range(40)]
        sent.update(values)
        # kcat reads its input in blocks.
        print(*values, "x" * 5_000, sep="\n", file=producer.stdin, flush=True)
        until("the topic", lambda: fleet.leader(TOPIC))

    fleet = Fleet(directory)
    sent: set[str] = set()
    received = directory / "received"
    log = (directory / "clients.out").open("w")
    producer = subprocess.Popen(command("produce"), stdin=subprocess.PIPE, stderr=log, text=True)
    exchange()
    subprocess.Popen(command("consume"), stdout=received.open("w"), stderr=log)
    until("the first records", lambda: sent <= set(received.read_text().split()))
    for node in (1, 2, 3):
        fleet.kill(node)
        exchange()
        until(f"the records without broker {node}", lambda: sent <= set(received.read_text().split()))
        fleet.start(node)
        fleet.await_replicas()
    producer.communicate(timeout=DEADLINE_S)
    assert producer.returncode == 0
    total = sum(1 for _ in read(TOPIC, 4))
    observer = Consumer(CONFIG | {"group.id": "readers"})
    partitions = [TopicPartition(TOPIC, index) for index in range(4)]
    until("the commits", lambda: sum(max(0, found.offset) for found in observer.committed(partitions)) == total)


def stopped_broker_leaves_the_metadata_before_its_fence(directory: Path) -> None:
    fleet = Fleet(directory)
    fleet.stop(3)
    listed = run("kcat", "-L", "-b", BROKERS.split(",")[0])
    assert "broker 2 at" in listed and "broker 3 at" not in listed, listed


def compressed_batches_are_kept_and_found_by_time(directory: Path) -> None:
    fleet = Fleet(directory)
    records = {1_000 + 10 * index: b"%d" % index + b" " * 1_000 for index in range(3_000)}
    consumer = Consumer(CONFIG | {"group.id": "times"})
    for codec in ("gzip", "snappy", "lz4", "zstd"):
        fleet.create(codec, 1)
        write(codec, records, {"compression.type": codec})
        assert [message.value() for message in read(codec)] == list(records.values())
        for timestamp, offset in ((0, 0), (1_015, 2), (26_000, 2_500), (99_000, -1)):
            assert consumer.offsets_for_times([TopicPartition(codec, 0, timestamp)])[0].offset == offset
    assert sum(file.stat().st_size for file in directory.glob("1/logs/*")) < 2_000_000


def topics_are_created_grown_expired_and_deleted(directory: Path) -> None:
    fleet = Fleet(directory)
    consumer = Consumer(CONFIG | {"group.id": "readers"})
    for name, value in (("retention.ms", "1000"), ("retention.bytes", "1000000")):
        fleet.create(name, 1, {name: value})
        [configs] = fleet.admin.describe_configs([ConfigResource("topic", name)]).values()
        assert configs.result()[name].value == value
        write(name, dict.fromkeys(range(1, 7), b"x" * 600_000))
    partitions = [TopicPartition("retention.ms", 0), TopicPartition("retention.bytes", 0)]
    until("the expiry", lambda: list(map(consumer.get_watermark_offsets, partitions)) == [(6, 6), (4, 6)])

    fleet.create("endless", 1, {"retention.ms": str(2**63 - 1), "retention.bytes": "1000000"})
    assert fleet.show("group show endless")["settings"] == {"retention": "1000000B"}

    assert refusal(lambda: fleet.create("a b", 1)) == "TOPIC_EXCEPTION"
    assert refusal(lambda: fleet.create(TOPIC, 1, {"compression.type": "brotli"})) == "INVALID_CONFIG"
    fleet.create(TOPIC, 1)
    assert refusal(lambda: fleet.create(TOPIC, 1)) == "TOPIC_ALREADY_EXISTS"
    fleet.admin.create_partitions([NewPartitions(TOPIC, 3)])[TOPIC].result()
    assert fleet.show(f"group show {TOPIC}")["shards"] == 3
    consumer.commit(offsets=[TopicPartition(TOPIC, 0, 7, "a note")], asynchronous=False)
    [found] = consumer.committed([TopicPartition(TOPIC, 0)])
    assert (found.offset, found.metadata) == (7, "a note")
    fleet.admin.delete_topics([TOPIC])[TOPIC].result()
    fleet.create(TOPIC, 1)
    assert consumer.committed([TopicPartition(TOPIC, 0)])[0].offset == OFFSET_INVALID
    transactional = Producer(CONFIG | {"transactional.id": "one"})
    assert refusal(lambda: transactional.init_transactions(10)) == "TRANSACTIONAL_ID_AUTHORIZATION_FAILED"


def members_share_the_partitions(directory: Path) -> None:
    def shares() -> list[int]:
        for member in members:
            member.poll(0)
        return sorted(len(member.assignment()) for member in members)

    fleet = Fleet(directory)
    fleet.create(TOPIC, 6)
    members = [Consumer(CONFIG | {"group.id": "readers"}) for _ in range(2)]
    for member in members:
        member.subscribe([TOPIC])
    third = subprocess.Popen(["kcat", "-q", "-b", BROKERS, "-X", "session.timeout.ms=6000", "-G", "readers", TOPIC])
    until("three members", lambda: shares() == [2, 2])
    assert [group.group_id for group in fleet.admin.list_consumer_groups().result().valid] == ["readers"]
    assert refusal(fleet.admin.delete_consumer_groups(["readers"])["readers"].result) == "NON_EMPTY_GROUP"
    third.kill()
    until("the end of its session", lambda: shares() == [3, 3])
    members.pop().close()
    until("one member", lambda: shares() == [6])


def old_versions_of_the_protocol_work(directory: Path) -> None:
    Fleet(directory)
    for version in ((0, 11), (1, 1), (2, 1), (2, 3)):
        name = "-".join(map(str, version))
        settings = {"bootstrap_servers": BROKERS, "api_version": version}
        kafka.KafkaProducer(**settings).send(name, b"old").get(DEADLINE_S)
        consumer = kafka.KafkaConsumer(
            name, group_id=name, auto_offset_reset="earliest", consumer_timeout_ms=30_000, **settings
        )
        assert next(consumer).value == b"old"
        consumer.commit()
        consumer.close()


def bad_requests_close_only_their_connections(directory: Path) -> None:
    def frame(key: int, version: int, body: bytes) -> bytes:
        return struct.pack(">ihhih", 10 + len(body), key, version, 1, 0) + body

    def response(request: bytes, is_last: bool = False) -> bytes:
        with socket.create_connection(("127.0.0.1", 9092), 10) as connection, contextlib.suppress(ConnectionError):
            connection.sendall(request)
            if is_last:
                with contextlib.suppress(OSError):
                    connection.shutdown(socket.SHUT_WR)
            return connection.recv(100)
        return b""

    fleet = Fleet(directory)
    many_topics = struct.pack(">hhii", -1, 1, 0, 1_300_000) + bytes(6 * 1_300_000)
    for request in (
        b"GET / HTTP/1.1\r\n\r\n",
        bytes(4),
        b"\xff" * 4,
        frame(999, 0, b""),
        frame(3, 1, b"\x7f\xff\xff\xff"),
        frame(3, 1, bytes(2 << 20)),
        frame(0, 3, many_topics),
    ):
        assert response(request) == b"", request[:20]
    assert response(frame(18, 99, b""))[8:10] == struct.pack(">h", 35)
    draw = random.Random(0)
    for _ in range(5_000):
        body = bytes(draw.choices([0, 1, 97, 255], [12, 3, 1, 1], k=draw.randrange(80)))
        # Not Fetch, which may wait. Produce may have no response.
        response(frame(draw.choice([0, *range(2, 23), 32, 33, 37, 42, 44]), draw.randrange(6), body), is_last=True)
    # These announce a large request, and send half of it or what the broker takes.
    stalled = [socket.create_connection(("127.0.0.1", 9092), 0.02) for _ in range(200)]
    for connection in stalled:
        with contextlib.suppress(TimeoutError):
            connection.sendall(struct.pack(">i", 8 << 20) + bytes(4 << 20))
    fleet.create(TOPIC, 1)
    write(TOPIC, {1: b"fine"})
    [peak_kib] = re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{fleet.brokers[1].pid}/status").read_text())
    assert int(peak_kib) < 300_000, peak_kib
    assert "panicked" not in (directory / "broker1.out").read_text()


def full_disk_and_lost_replicas_fail_writes_early(directory: Path) -> None:
    (directory / "1").mkdir()
    run("mount", "-t", "tmpfs", "-o", "size=40m", "tmpfs", str(directory / "1"))
    fleet = Fleet(directory)
    fleet.create(TOPIC, 1)
    until("the transfer", lambda: fleet.ctl(f"shard transfer {TOPIC}/0 --to 1"))
    write(TOPIC, {1: b"first"})
    with contextlib.suppress(OSError):
        (directory / "1/filler").write_bytes(bytes(40 << 20))
    write(TOPIC, dict.fromkeys(range(1, 600), bytes(10_000)), {"delivery.timeout.ms": 12_000})
    fleet.kill(2)
    until("one replica", lambda: fleet.show(f"shard show {TOPIC}/0")["isr"] == [3])
    errors = []
    producer = Producer(CONFIG | {"retries": 0})
    producer.produce(TOPIC, b"refused", on_delivery=lambda error, _: errors.append(error.name()))
    producer.flush(DEADLINE_S)
    assert errors == ["NOT_ENOUGH_REPLICAS"], errors


def demo_works_as_printed(_directory: Path) -> None:
    enter_namespace()
    os.chdir(ROOT)
    Path("run").mkdir(exist_ok=True)
    run("mount", "-t", "tmpfs", "tmpfs", "run")
    os.environ.update(BIN=str(BINARIES / "placement-center"), CTL=str(BINARIES / "placement-ctl"))
    commands = [line for line in run("example/kafka/demo.sh", "start").splitlines() if line.startswith("  ")]
    assert sum(run("bash", "-c", command) == "hello\n" for command in commands) == 2
    run("example/kafka/demo.sh", "stop")
    until("the end", lambda: not run("ss", "-Hltn"))


TESTS: dict[str, Callable[[Path], None]] = {
    "faults_with_idempotence": partial(kafka_faults.run, is_idempotent=True),
    "faults_without_idempotence": partial(kafka_faults.run, is_idempotent=False),
    **{f"client_{client}": partial(client_fails_over, client) for client in ("kcat", *LIBRARIES)},
    **{f"outage_{client}": partial(clients_go_on, partial(client_command, client)) for client in ("kcat", *LIBRARIES)},
    **{f"restart_{client}": partial(consumers_go_on, client_command(client, "consume")) for client in LIBRARIES},
    # kafkajs rejoins when a fetch finds another leader, and drops the commits that are in flight then.
    "restart_kafkajs": partial(consumers_go_on, client_command("kafkajs", "consume"), may_repeat=True),
    "restart_quix": partial(consumers_go_on, QUIX),
    "state_quix": partial(state_is_restored, QUIX_COUNTER, f"changelog__counter--{TOPIC}--default", True),
    "state_faust": partial(state_is_restored, FAUST_COUNTER, "counter-counts-changelog", False),
    **{
        f"gaps_{client}": partial(kafka_compaction.client_reads_past_gaps, client_command(client, "consume"))
        for client in ("kcat", *LIBRARIES)
    },
    "gaps_quix": partial(kafka_compaction.client_reads_past_gaps, QUIX),
    "transactions": partial(transactions_are_refused, QUIX_COUNTER, LIBRARIES["kafkajs"]),
    **{
        f"released_directories_{release}": partial(released_directories_keep_their_records_and_commits, release)
        for release in REQUEST_COUNTS
    },
    "sarama_times": partial(kafka_protocol.sarama_writes_are_found_by_time, client_command("sarama", "batch")),
    **{
        test.__name__: test
        for test in (
            *kafka_protocol.TESTS,
            *kafka_memory.TESTS,
            *kafka_surroundings.TESTS,
            *kafka_degraded.TESTS,
            *kafka_configs.TESTS,
            *kafka_compaction.TESTS,
            *kafka_cleaner.TESTS,
            *kafka_migration.TESTS,
            upgrade_keeps_producers_and_offsets,
            compressed_batches_are_kept_and_found_by_time,
            topics_are_created_grown_expired_and_deleted,
            members_share_the_partitions,
            stopped_broker_leaves_the_metadata_before_its_fence,
            old_versions_of_the_protocol_work,
            bad_requests_close_only_their_connections,
            full_disk_and_lost_replicas_fail_writes_early,
            demo_works_as_printed,
        )
    },
}

if __name__ == "__main__":
    sys.exit(run_tests(list(TESTS), lambda name, directory: TESTS[name](directory)))
