"""The Kafka example, through requests that are encoded by hand, so that no client adds requests of its own."""

import contextlib
import os
import socket
import struct
import subprocess
import time
from collections.abc import Sequence
from typing import Any

import kafka_wire as wire
from center import DEADLINE_S, PORTS, ROOT, until
from kafka_wire import Connection, Reader, array, of_partition, sized, string

from .measure import ELAPSED, LINEAR, Floor, Scene
from .servers import Site, batches, expect

PROGRAM = (ROOT / os.environ.get("KAFKA", "target/kafka/release/kafka-example")).resolve()
CLUSTER = {"kind": "kafka", "name": "main"}
DELETE_TOPICS = 20
TOPIC_RESOURCE = b"\2"
LATEST = -1
TIMEOUT = struct.pack(">i", 1_000 * DEADLINE_S)
BATCH_BYTES = 4_000
# The batches of a log have this many different times, because a checksum is slow in Python.
TIMES = 50
IDLE_S = 1
CHANGES = 5


class Kafka(Site):
    """Broker 1 is timed, and leads the topic `probe`, which has one record."""

    broker_count = 1
    lease_ms = 30_000

    def fill(self) -> None:
        self.ports = {node: (next(PORTS), next(PORTS)) for node in range(1, self.broker_count + 1)}
        self.timed, *_others = (self.start(node) for node in self.ports)
        self.connect()
        until("the internal topic", lambda: self.center.run_ctl("group show __consumer_offsets").returncode == 0)
        self.place("SetBalance", balance="MANUAL")
        self.create_led("probe")
        self.await_end("probe", 0)
        self.record = wire.batch()
        expect(self.broker.produce("probe", self.record)[0], 0)

    def start(self, node: int) -> subprocess.Popen[bytes]:
        listen, replication = self.ports[node]
        flags = f"--node {node} --listen 127.0.0.1:{listen} --replication 127.0.0.1:{replication}"
        flags += f" --center {self.endpoint} --data broker{node} --replicas {self.broker_count}"
        return self.center.spawn([PROGRAM, *flags.split()], f"broker{node}.out")

    def connect(self) -> None:
        def responds() -> bool:
            # A broker closes connections until it has its lease.
            with contextlib.suppress(OSError, struct.error):
                self.broker = Connection(port=self.ports[1][0])
                self.broker.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                return bool(self.broker.call(wire.API_VERSIONS, 0, b"").take("h") == 0)
            return False

        until("the broker", responds)

    def place(self, method: str, /, **fields: Any) -> Any:
        return self.call(f"PlacementService/{method}", cluster=CLUSTER, **fields)

    def policy(self) -> dict[str, int]:
        return {"replicas": self.broker_count, "min_isr": self.broker_count // 2 + 1}

    def create_led(self, topic: str) -> None:
        self.place("CreateGroup", name=topic, shards=1, policy=self.policy(), assignment=[{"nodes": list(self.ports)}])

    def create_in_center(self, topics: Sequence[str], partitions: int) -> None:
        for batch in batches(topics):
            groups = [{"name": name, "shards": partitions, "policy": self.policy()} for name in batch]
            expect({result.message for result in self.place("CreateGroups", groups=groups).results}, {""})

    def look_up(self, topic: str, time_ms: int) -> tuple[int, int]:
        """Returns the error and the offset."""
        body = struct.pack(">i", -1) + of_partition(topic, 0, struct.pack(">q", time_ms))
        error, _time, offset = self.broker.call(wire.LIST_OFFSETS, 1, body).first_partition().take("hqq")
        return error, offset

    def await_end(self, topic: str, end: int) -> None:
        until(f"the leader of {topic}", lambda: self.look_up(topic, LATEST) == (0, end))


def each(topics: Sequence[str], fields: bytes = b"", before: bytes = b"") -> bytes:
    return array(*(before + string(topic) + fields for topic in topics))


def first_partitions(topics: Sequence[str], fields: bytes = b"") -> bytes:
    return each(topics, array(struct.pack(">i", 0) + fields))


def expect_no_errors(response: Reader, count: int, *layouts: str) -> None:
    """Reads a list whose items have `layouts`, in which `s` is a string and `e` the error."""
    expect(response.take("i"), count)
    for _ in range(count):
        for layout in layouts:
            if layout == "s":
                response.string()
            elif layout == "e":
                expect(response.take("h"), 0)
            else:
                response.take(layout)


def after_throttle(response: Reader) -> Reader:
    response.take("i")
    return response


def create_topics(site: Kafka, topics: Sequence[str]) -> None:
    body = each(topics, struct.pack(">ih", 1, site.broker_count) + array() + array()) + TIMEOUT + b"\0"
    expect_no_errors(after_throttle(site.broker.call(wire.CREATE_TOPICS, 2, body)), len(topics), "s", "e", "s")


def delete_topics(site: Kafka, topics: Sequence[str]) -> None:
    response = site.broker.call(DELETE_TOPICS, 1, each(topics) + TIMEOUT)
    expect_no_errors(after_throttle(response), len(topics), "s", "e")


def alter_topics(site: Kafka, topics: Sequence[str]) -> None:
    setting = array(string("retention.ms") + b"\0" + string(str(10**14 + 1_000 * next(site.serial))))
    response = site.broker.call(wire.INCREMENTAL_ALTER_CONFIGS, 0, each(topics, setting, TOPIC_RESOURCE) + b"\0")
    expect_no_errors(after_throttle(response), len(topics), "e", "s", "b", "s")


def metadata(site: Kafka, topics: Sequence[str]) -> None:
    response = site.broker.call(wire.METADATA, 0, each(topics))
    for _ in range(response.take("i")):
        _id, _host, _port = response.take("i"), response.string(), response.take("i")
    expect(response.take("i"), len(topics))
    for _ in topics:
        error, _name, partitions = response.take("h"), response.string(), response.take("i")
        expect((error, partitions > 0), (0, True))
        for _ in range(partitions):
            _head, _replicas, _isr = response.take("hii"), response.numbers(), response.numbers()


def produce(site: Kafka, topics: Sequence[str]) -> None:
    body = string(None) + struct.pack(">h", -1) + TIMEOUT + first_partitions(topics, sized(site.record))
    expect_no_errors(site.broker.call(wire.PRODUCE, 7, body), len(topics), "s", "ii", "e", "qqq")


def fetch(site: Kafka, topics: Sequence[str]) -> None:
    """Fetches the first batch of each topic."""
    partitions = first_partitions(topics, struct.pack(">qi", 0, len(site.record)))
    response = after_throttle(site.broker.call(wire.FETCH, 4, struct.pack(">iiiib", -1, 0, 0, 1 << 24, 0) + partitions))
    expect(response.rest.count(b"value"), len(topics))


def list_offsets(site: Kafka, topics: Sequence[str]) -> None:
    body = struct.pack(">i", -1) + first_partitions(topics, struct.pack(">q", LATEST))
    expect_no_errors(site.broker.call(wire.LIST_OFFSETS, 1, body), len(topics), "s", "ii", "e", "qq")


class Topics(Kafka):
    """Topics of one partition with one record. `batch` names those that a line creates or deletes."""

    def fill(self) -> None:
        super().fill()
        self.topics = self.names("topic-", self.size)
        self.batch: list[str] = []
        self.add(self.topics)
        produce(self, self.topics)
        until("the coordinator", lambda: succeeds(commit_offsets, self))
        # Only the first join of a group waits for further members.
        self.member = string("")
        until("the group", lambda: succeeds(rebalance, self))

    def add(self, topics: list[str]) -> None:
        self.create_in_center(topics, 1)
        until("the topics", lambda: succeeds(list_offsets, self, topics))

    def name_batch(self) -> None:
        if self.batch:
            self.place("DeleteGroups", names=self.batch)
        self.batch = self.names("new-", self.size)

    def add_batch(self) -> None:
        self.name_batch()
        self.add(self.batch)


def succeeds(call: Any, *arguments: object) -> bool:
    with contextlib.suppress(AssertionError):
        call(*arguments)
        return True
    return False


def delete_in_center(site: Topics) -> None:
    expect({result.message for result in site.place("DeleteGroups", names=site.batch).results}, {""})


def update_in_center(site: Topics) -> None:
    settings = {"retention": f"{10_000 + next(site.serial)}d"}
    requests = ({"cluster": CLUSTER, "name": name, "set_settings": settings} for name in site.batch)
    site.call_each("PlacementService/UpdateGroup", requests)


def grow_topics(site: Topics) -> None:
    response = site.broker.call(
        wire.CREATE_PARTITIONS, 0, each(site.batch, struct.pack(">ii", 2, -1)) + TIMEOUT + b"\0"
    )
    expect_no_errors(after_throttle(response), site.size, "s", "e", "s")


def describe_configs(site: Topics) -> None:
    response = site.broker.call(wire.DESCRIBE_CONFIGS, 0, each(site.topics, struct.pack(">i", -1), TOPIC_RESOURCE))
    expect(response.rest.count(string("cleanup.policy")), site.size)


def commit_offsets(site: Topics) -> None:
    head = string("readers") + struct.pack(">i", -1) + string("") + struct.pack(">q", -1)
    body = head + first_partitions(site.topics, struct.pack(">q", 1) + string(""))
    expect_no_errors(site.broker.call(wire.OFFSET_COMMIT, 2, body), site.size, "s", "ii", "e")


def fetch_offsets(site: Topics) -> None:
    response = site.broker.call(wire.OFFSET_FETCH, 1, string("readers") + first_partitions(site.topics))
    expect(response.rest.count(struct.pack(">iiq", 1, 0, 1)), site.size)


def delete_records(site: Topics) -> None:
    response = site.broker.call(wire.DELETE_RECORDS, 0, first_partitions(site.batch, struct.pack(">q", 1)) + TIMEOUT)
    expect_no_errors(after_throttle(response), site.size, "s", "iiq", "e")


def add_records(site: Topics) -> None:
    site.add_batch()
    produce(site, site.batch)


def rebalance(site: Topics) -> None:
    group, subscription = string("members"), sized(struct.pack(">h", 0) + each(site.topics) + sized(b""))
    body = group + struct.pack(">i", 300_000) + site.member + string("consumer") + array(string("range") + subscription)
    joined = site.broker.call(wire.JOIN, 0, body)
    (error, generation), _protocol, _leader, site.member = (
        joined.take("hi"),
        *(string(joined.string()) for _ in range(3)),
    )
    expect(error, 0)
    head = group + struct.pack(">i", generation) + site.member
    expect(site.broker.call(wire.SYNC, 0, head + array(site.member + subscription)).take("h"), 0)
    expect(site.broker.call(wire.HEARTBEAT, 0, head).take("h"), 0)


CREATE = Floor[Topics]("the center's CreateGroups", lambda s: s.create_in_center(s.batch, 1))
DELETE = Floor[Topics]("the center's DeleteGroups", delete_in_center)
UPDATE = Floor[Topics]("the center's UpdateGroup for each", update_in_center)
PRODUCE = Floor[Topics]("a record for each", lambda s: produce(s, s.batch))
NAME, ADD = Topics.name_batch, Topics.add_batch

topics = Scene("admin", Topics, 300, "topics in a request")
topics.add("kafka/metadata", lambda s: metadata(s, s.topics), LINEAR)
topics.add("kafka/describe_configs", describe_configs, LINEAR)
topics.add("kafka/list_offsets", lambda s: list_offsets(s, s.topics), LINEAR)
topics.add("kafka/fetch", lambda s: fetch(s, s.topics), LINEAR)
topics.add("kafka/produce", lambda s: produce(s, s.topics), LINEAR)
topics.add("kafka/commit_offsets", commit_offsets, LINEAR)
topics.add("kafka/fetch_offsets", fetch_offsets, LINEAR)
topics.add("kafka/rebalance", rebalance, LINEAR)
topics.add("kafka/create_topics", lambda s: create_topics(s, s.batch), CREATE, meter=ELAPSED, prepare=NAME)
topics.add("kafka/delete_topics", lambda s: delete_topics(s, s.batch), DELETE, meter=ELAPSED, prepare=ADD)
topics.add("kafka/alter_configs", lambda s: alter_topics(s, s.batch), UPDATE, meter=ELAPSED, prepare=ADD)
topics.add("kafka/create_partitions", grow_topics, UPDATE, meter=ELAPSED, prepare=ADD)
topics.add("kafka/delete_records", delete_records, PRODUCE, meter=ELAPSED, prepare=add_records)


class Crowded(Kafka):
    """Each of three brokers has a replica of every shard."""

    broker_count = 3

    def fill(self) -> None:
        super().fill()
        self.create_in_center(self.names("topic-", max(1, self.size // 10)), min(10, self.size))
        # A broker applies changes in order, so it has all other topics once it leads this one.
        self.create_led("last")
        self.await_end("last", 0)
        until("the followers", lambda: self.broker.produce("last", self.record)[0] == 0)
        time.sleep(IDLE_S)


def new_topics(site: Crowded) -> None:
    for _ in range(CHANGES):
        create_topics(site, [site.name("new-")])


def new_settings(site: Crowded) -> None:
    for _ in range(CHANGES):
        alter_topics(site, ["last"])


IDLE = Floor[Crowded]("3 % of a core", derive=lambda _, large: 0.03 * large.elapsed)

crowded = Scene("replicas", Crowded, 10_000, "replicas on a broker")
crowded.add("kafka/idle_second", lambda _: time.sleep(IDLE_S), IDLE)
crowded.add("kafka/metadata", lambda s: metadata(s, ["probe"]))
crowded.add("kafka/fetch", lambda s: fetch(s, ["probe"]))
crowded.add("kafka/produce", lambda s: produce(s, ["probe"]))
crowded.add(f"kafka/{CHANGES}_new_topics", new_topics, less_idle=True)
crowded.add(f"kafka/{CHANGES}_new_settings", new_settings, less_idle=True)


class Log(Kafka):
    """The topic `log` has batches of one record. `step` selects one of their times."""

    def fill(self) -> None:
        super().fill()
        self.create_led("log")
        self.await_end("log", 0)
        self.began_ms = int(1_000 * time.time())
        self.steps = min(TIMES, self.size)
        for step in range(self.steps):
            record = wire.record(0, self.random.randbytes(BATCH_BYTES))
            batch = sized(wire.batch(records=record, first_ms=self.began_ms + step))
            count = self.offset(step + 1) - self.offset(step)
            for _ in range(count):
                head = string(None) + struct.pack(">h", -1) + TIMEOUT
                self.broker.send(wire.PRODUCE, 7, head + of_partition("log", 0, batch))
            for _ in range(count):
                expect(self.broker.receive().first_partition().take("h"), 0)
        self.step = 0

    def offset(self, step: int) -> int:
        return step * self.size // self.steps

    def restart(self) -> None:
        """Also reads another topic, so that a timed call is not the first of its kind in the process."""
        self.timed.terminate()
        expect(self.timed.wait(DEADLINE_S), 0)
        self.timed = self.start(1)
        self.connect()
        self.await_end("log", self.size)
        self.await_end("probe", 1)
        fetch(self, ["probe"])
        expect(self.look_up("probe", 0), (0, 0))
        self.step = self.random.randrange(self.steps)

    def fetch_batch(self) -> None:
        error, found = self.broker.fetch("log", self.offset(self.step), bytes_max=BATCH_BYTES)
        expect((error, *struct.unpack_from(">q", found)), (0, self.offset(self.step)))

    def find_time(self) -> None:
        expect(self.look_up("log", self.began_ms + self.step), (0, self.offset(self.step)))

    def read_all(self) -> None:
        offset = 0
        while offset < self.size:
            error, found = self.broker.fetch("log", offset)
            count = len(found) // (12 + int.from_bytes(found[8:12]))
            expect((error, count > 0), (0, True))
            offset += count
        expect(offset, self.size)


NEXT_FETCH = Floor[Log]("the same fetch again", prepare=Log.fetch_batch)
NEXT_LOOKUP = Floor[Log]("the same lookup again", prepare=Log.find_time)

log = Scene("log", Log, 10_000, "batches of 4 kB")
log.add("kafka/read_all", Log.read_all, LINEAR)
log.add("kafka/first_fetch", Log.fetch_batch, NEXT_FETCH, prepare=Log.restart)
log.add("kafka/first_lookup_by_time", Log.find_time, NEXT_LOOKUP, prepare=Log.restart)

SCENES: list[Scene[Any]] = [topics, crowded, log]
