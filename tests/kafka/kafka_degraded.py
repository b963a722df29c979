"""What the APIs answer while one or two of three brokers are down."""

import os
import signal
import struct
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from confluent_kafka import KafkaError
from confluent_kafka.admin import NewTopic

import kafka_wire as wire
from kafka_fleet import Fleet, write
from kafka_wire import Connection, array, batch, of_partition, string
from rig import DEADLINE_S, NODES, until

TOPIC = "news"
OFFSETS = "__consumer_offsets"
LATEST, EARLIEST = -1, -2


@dataclass
class Metadata:
    controller: int
    # Of each partition.
    leaders: list[int]
    offline: list[list[int]]


def metadata(node: int) -> Metadata:
    response = Connection(node).call(wire.METADATA, 5, array(string(TOPIC)) + b"\0")
    for _ in range(response.take("ii")[1]):
        _broker = response.take("i"), response.string(), response.take("i"), response.string()
    response.string()
    found = Metadata(response.take("i"), [], [])
    _topic = response.take("ih"), response.string(), response.take("?")
    for _ in range(response.take("i")):
        found.leaders.append(response.take("hii")[2])
        _replicas, _isr, offline = response.numbers(), response.numbers(), response.numbers()
        found.offline.append(offline)
    return found


def led_by(node: int, directory: Path) -> Fleet:
    """A fleet with a topic that has records, and whose leader is `node`."""
    fleet = Fleet(directory)
    fleet.ctl("cluster balance manual")
    fleet.create(TOPIC, 1)
    write(TOPIC, {1: b"first"})
    fleet.transfer(TOPIC, node)
    until("a write", lambda: Connection(node).produce(TOPIC, batch())[0] == 0)
    return fleet


def kill_and_fence(fleet: Fleet, *nodes: int) -> None:
    for node in nodes:
        fleet.brokers[node].kill()
    until("the fence", lambda: all(fleet.show(f"broker show {node}")["state"] != "serving" for node in nodes))


def down_brokers_are_offline_replicas(directory: Path) -> None:
    fleet = led_by(1, directory)
    assert metadata(1).offline == [[]]
    for node, expected in ((3, [3]), (2, [2, 3])):
        kill_and_fence(fleet, node)
        time.sleep(0.5)
        assert sorted(metadata(1).offline[0]) == expected


def down_broker_with_the_only_replica_is_not_the_controller(directory: Path) -> None:
    """It stays in the list of brokers until its fence, because no other can lead its partition."""
    fleet = Fleet(directory)
    fleet.admin.create_topics([NewTopic(TOPIC, 3, 1)])[TOPIC].result(DEADLINE_S)
    until("the leaders", lambda: sorted(metadata(2).leaders) == [1, 2, 3])
    fleet.kill(1)
    time.sleep(0.1)
    assert metadata(2).controller == 2


def down_leader_hands_over_without_a_leaderless_moment(directory: Path) -> None:
    def restart_all() -> None:
        for node in NODES[1:] * 2:
            fleet.transfer(TOPIC, node)
            fleet.stop(node)
            fleet.start(node)
            fleet.await_replicas()

    fleet = led_by(2, directory)
    leaders = set()
    with ThreadPoolExecutor() as pool:
        restarts = pool.submit(restart_all)
        while not restarts.done():
            leaders.update(metadata(1).leaders)
        restarts.result()
    assert {2, 3} <= leaders <= set(NODES), leaders


def down_followers_hold_a_write_only_for_its_timeout(directory: Path) -> None:
    fleet = led_by(1, directory)
    producer, deleter = Connection(1), Connection(1)
    for node in (2, 3):
        fleet.brokers[node].send_signal(signal.SIGSTOP)
        # On a busy machine, a follower's threads can still replicate a write after the signal was sent.
        os.waitid(os.P_PID, fleet.brokers[node].pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
    began = time.monotonic()
    deleter.send(wire.DELETE_RECORDS, 0, of_partition(TOPIC, 0, struct.pack(">q", 1)) + struct.pack(">i", 100))
    error = producer.produce(TOPIC, batch(), timeout_ms=100)[0]
    assert error == KafkaError.REQUEST_TIMED_OUT, error
    # The library's own limit is 15 s.
    assert time.monotonic() - began < 10
    assert struct.unpack(">h", deleter.receive().rest[-2:]) == (KafkaError.REQUEST_TIMED_OUT,)
    until("the refusal", lambda: producer.produce(TOPIC, batch(), timeout_ms=100)[0] == KafkaError.NOT_ENOUGH_REPLICAS)


def down_majority_leaves_only_the_earliest_offset(directory: Path) -> None:
    """The last broker becomes the leader, but cannot learn what is committed."""

    def look_up(timestamp: int, version: int = 5) -> tuple[int, int]:
        head, epoch = (struct.pack(">ib", -1, 0), struct.pack(">i", -1)) if version == 5 else (bytes(4), b"")
        body = head + of_partition(TOPIC, 0, epoch + struct.pack(">q", timestamp))
        response = Connection(1).call(wire.LIST_OFFSETS, version, body)
        response.take("i" if version == 5 else "0s")
        code, _time, offset = response.first_partition().take("hqq")
        return code, offset

    def error(version: int) -> int:
        return look_up(LATEST, version)[0]

    fleet = led_by(2, directory)
    leader = Connection(2)
    deletion = of_partition(TOPIC, 0, struct.pack(">q", 1)) + struct.pack(">i", 10_000)
    assert leader.call(wire.DELETE_RECORDS, 0, deletion).rest[-2:] == bytes(2)
    assert look_up(EARLIEST)[0] == error(5) == KafkaError.NOT_LEADER_FOR_PARTITION
    assert leader.produce(TOPIC, batch())[0] == 0
    kill_and_fence(fleet, 2, 3)
    until("the election", lambda: metadata(1).leaders == [1])
    time.sleep(0.5)
    assert (error(5), error(1)) == (KafkaError.OFFSET_NOT_AVAILABLE, KafkaError.LEADER_NOT_AVAILABLE)
    assert look_up(EARLIEST) == (0, 1)
    code, batches = Connection(1).fetch(TOPIC, 1)
    assert code == 0 and batches
    fleet.start(2)
    until("the offsets", lambda: error(5) == 0)


def down_majority_makes_new_partitions_wait(directory: Path) -> None:
    def errors(validate_only: bool) -> list[int]:
        topic = string("more") + struct.pack(">ih", 1, 3) + array() + array()
        requests = (
            (wire.CREATE_TOPICS, 2, topic),
            (wire.CREATE_PARTITIONS, 0, string(TOPIC) + struct.pack(">ii", 2, -1)),
        )
        codes = []
        for key, version, entry in requests:
            response = Connection(1).call(key, version, array(entry) + struct.pack(">i?", 10_000, validate_only))
            _entry = response.take("ii"), response.string()
            codes.append(response.take("h"))
        return codes

    fleet = led_by(1, directory)
    kill_and_fence(fleet, 2, 3)
    until("the view", lambda: sorted(metadata(1).offline[0]) == [2, 3])
    assert errors(validate_only=True) == errors(validate_only=False) == [KafkaError.REQUEST_TIMED_OUT] * 2
    fleet.start(2)
    until("the broker", lambda: metadata(1).offline == [[3]])
    assert errors(validate_only=True) == errors(validate_only=False) == [0, 0]


def down_coordinators_do_not_fail_the_list_of_groups(directory: Path) -> None:
    """The only broker that runs is out of sync, so the groups have no coordinator."""

    def shards() -> list[dict[str, list[int]]]:
        return [shard for shard in fleet.show("shard list")["shards"] if OFFSETS in shard["shard"]]

    fleet = Fleet(directory)
    fleet.stop(1)
    until("the others", lambda: all(sorted(shard["isr"]) == [2, 3] for shard in shards()))
    kill_and_fence(fleet, 2, 3)
    until("no leaders", lambda: not any(shard["leader"] for shard in shards()))
    fleet.start(1)
    until("the broker", lambda: fleet.show("broker show 1")["state"] == "serving")
    until("its port", lambda: Connection(1).call(wire.FIND_COORDINATOR, 0, string("readers")).take("h"))
    assert Connection(1).call(wire.LIST_GROUPS, 0, b"").take("hi") == (0, 0)


def coordinator_election_has_the_list_of_groups_repeated(directory: Path) -> None:
    """While a shard has no leader, no broker lists its groups. So even one that takes no part must not succeed."""

    def transfer_back_and_forth() -> None:
        for node in (2, 3) * 10:
            until("a transfer", partial(is_led_by, node))

    def is_led_by(node: int) -> bool:
        if fleet.leader(OFFSETS) != node:
            fleet.ctl(f"shard transfer {OFFSETS}/0 --to {node}")
        return fleet.leader(OFFSETS) == node

    def error() -> int:
        return int(bystander.call(wire.LIST_GROUPS, 0, b"").take("h"))

    fleet = Fleet(directory)
    fleet.ctl("cluster balance manual")
    until("a transfer", partial(is_led_by, 3))
    bystander, errors = Connection(1), set()
    until("the coordinators", lambda: error() == 0)
    with ThreadPoolExecutor() as pool:
        transfers = pool.submit(transfer_back_and_forth)
        while not transfers.done():
            errors.add(error())
        transfers.result()
    assert errors == {0, KafkaError.COORDINATOR_LOAD_IN_PROGRESS}, errors


TESTS = (
    down_brokers_are_offline_replicas,
    down_broker_with_the_only_replica_is_not_the_controller,
    down_leader_hands_over_without_a_leaderless_moment,
    down_followers_hold_a_write_only_for_its_timeout,
    down_majority_leaves_only_the_earliest_offset,
    down_majority_makes_new_partitions_wait,
    down_coordinators_do_not_fail_the_list_of_groups,
    coordinator_election_has_the_list_of_groups_repeated,
)
