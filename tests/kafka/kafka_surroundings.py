"""The example behind a port mapping, beside brokers that are down, and with large requests and groups."""

import struct
import time
from pathlib import Path

from confluent_kafka.admin import ConfigResource, NewTopic

import kafka_wire as wire
from kafka_fleet import Fleet, refusal, write
from kafka_protocol import TOPIC, Member
from kafka_wire import Connection, array, batch, record, sized, string
from rig import DEADLINE_S, NODES, until


def metadata(connection: Connection) -> tuple[list[int], int]:
    """The brokers, and the leader of the topic's first partition."""
    response = connection.call(wire.METADATA, 0, array(string(TOPIC)))
    brokers = []
    for _ in range(response.take("i")):
        brokers.append(response.take("i"))
        response.string()
        response.take("i")
    response.take("ih")
    response.string()
    return brokers, response.take("ihii")[3]


def metadata_does_not_probe_advertised_addresses(directory: Path) -> None:
    fleet = Fleet(directory)
    for node in NODES:
        fleet.stop(node)
        fleet.start(node, "--advertise", f"127.0.0.1:{29091 + node}")
        fleet.await_replicas()
    fleet.ctl(f"group create {TOPIC} --shards 1")
    until("all brokers", lambda: metadata(Connection(1))[0] == list(NODES))
    connection, began = Connection(1), time.monotonic()
    for _ in range(10):
        metadata(connection)
    # Each request would wait a second for a failover.
    assert time.monotonic() - began < 5


def metadata_just_after_a_kill_has_the_next_leader(directory: Path) -> None:
    fleet = Fleet(directory)
    fleet.ctl("cluster balance manual")
    fleet.create(TOPIC, 1)
    write(TOPIC, {1: b"first"})
    leader = fleet.leader(TOPIC)
    connection = Connection(leader % len(NODES) + 1)
    fleet.kill(leader)
    time.sleep(0.005)
    assert metadata(connection)[1] in set(NODES) - {leader}


def crash_is_known_to_a_broker_that_shares_no_shard(directory: Path) -> None:
    fleet = Fleet(directory)
    fleet.ctl("cluster balance manual")
    fleet.create(TOPIC, 1)
    write(TOPIC, {1: b"first"})
    fleet.transfer(TOPIC, 1)
    fleet.start(4)
    until("the new broker", lambda: metadata(Connection(4)) == ([1, 2, 3, 4], 1))
    fleet.kill(1)
    until("the failover", lambda: metadata(Connection(4))[1] in (2, 3))
    assert metadata(Connection(4))[0] == [2, 3, 4]


def topics_are_created_while_a_broker_is_down(directory: Path) -> None:
    def create(name: str, replicas: int) -> None:
        fleet.admin.create_topics([NewTopic(name, 1, replicas)])[name].result(DEADLINE_S)

    fleet = Fleet(directory)
    fleet.stop(3)
    for name in ("stopped", "fenced"):
        create(name, 3)
        write(name, {1: b"first"})
        until("the fence", lambda: fleet.show("broker show 3")["state"] != "serving")
    write("first-use", {1: b"first"})
    assert refusal(lambda: create("too-many", 4)) == "INVALID_REPLICATION_FACTOR"
    fleet.start(3)
    fleet.await_replicas()


def large_produce_is_accepted(directory: Path) -> None:
    partitions = 32
    fleet = Fleet(directory)
    fleet.admin.create_topics([NewTopic(TOPIC, partitions)])[TOPIC].result(DEADLINE_S)
    records = sized(batch(records=record(0, bytes(1_000_000))))
    entries = array(*(struct.pack(">i", index) + records for index in range(partitions)))
    body = string(None) + struct.pack(">hi", -1, 10_000) + array(string(TOPIC) + entries)

    def accepted() -> int:
        response = Connection(1).call(wire.PRODUCE, 7, body)
        response.take("i")
        response.string()
        return sum(response.take("ihqqq")[1] == 0 for _ in range(response.take("i")))

    until("the partitions that this broker leads", accepted)


def first_rebalance_waits_for_members_that_keep_coming(directory: Path) -> None:
    fleet = Fleet(directory)
    fleet.ctl("cluster balance manual")
    until("the coordinators", lambda: not fleet.admin.list_consumer_groups().result().errors)
    members = [Member(f"member-{number}") for number in range(4)]
    for member in members:
        member.begin_join(rebalance_ms=60_000)
        time.sleep(1.5)
    members[0].end_join()
    assert (members[0].generation, members[0].count) == (1, len(members))


def only_chosen_configs_are_the_topics_own(directory: Path) -> None:
    fleet = Fleet(directory)
    fleet.create(TOPIC, 1, {"retention.bytes": "1000000"})
    [configs] = fleet.admin.describe_configs([ConfigResource("topic", TOPIC)]).values()
    entries = configs.result(DEADLINE_S).values()
    assert [entry.name for entry in entries if not entry.is_default] == ["retention.bytes"]
    assert {entry.name for entry in entries if not entry.is_read_only} >= {"retention.ms", "min.insync.replicas"}


TESTS = (
    metadata_does_not_probe_advertised_addresses,
    metadata_just_after_a_kill_has_the_next_leader,
    crash_is_known_to_a_broker_that_shares_no_shard,
    topics_are_created_while_a_broker_is_down,
    large_produce_is_accepted,
    first_rebalance_waits_for_members_that_keep_coming,
    only_chosen_configs_are_the_topics_own,
)
