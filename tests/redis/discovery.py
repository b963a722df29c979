"""Tests the agents' Sentinel port with real clients. Each test runs in namespaces of its own, side by side."""

import functools
import signal
import sys
import time
import urllib.request
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

import client
from driver import KEYS, ask, check_keys, encode, filled
from libraries import LIBRARIES, Application, Usage
from managed import SENTINEL_PORT, Setup, UnderDriver
from rig import BRIDGE, NODES, Writer, run, run_tests, send_signal, until

TESTS: dict[str, Callable[[Path], None]] = {}
EXPORTER = "127.0.0.1:9121"
# Enough to show that a client works again, and does not just empty its buffers.
SUCCESSES = 20


def test(function: Callable[[Path], None]) -> None:
    TESTS[function.__name__] = function


def settled(directory: Path, setup: Setup | None = None) -> UnderDriver:
    """The primary stays where a fault has put it."""
    rig = filled(directory, setup)
    rig.ctl("cluster", "balance", "manual")
    return rig


def list_first(rig: UnderDriver, node: int) -> None:
    rig.sentinels.sort(key=lambda sentinel: sentinel[0] != rig.host(node))


def wait_for_successes(*users: Writer) -> None:
    start = time.monotonic()
    for user in users:
        until(f"the {user.name}", lambda: len(user.times_after(start)) > SUCCESSES)  # noqa: B023


def cut_from_center(node: int) -> None:
    run("ip", "-n", f"host{node}", "rule", "add", "to", BRIDGE, "dport", "8871", "blackhole")


def wait_until_uninformed(node: int) -> None:
    until("an agent that knows no primary", lambda: ask(node, encode("SENTINEL masters", "QUIT")).startswith(b"*0"))


class Subscriber:
    """Collects all events of one agent."""

    def __init__(self, rig: UnderDriver, node: int) -> None:
        # Its connections end with it.
        self.agent: Any = client.connect(f"{rig.host(node)}:{SENTINEL_PORT}")
        self.subscription = self.agent.pubsub()
        self.subscription.psubscribe("*")
        until("the subscription", self.subscription.get_message)
        self.events: list[str] = []

    def expect(self, start: str) -> None:
        def has_arrived() -> bool:
            while event := self.subscription.get_message():
                assert event["type"] == "pmessage", "the subscription was interrupted"
                self.events.append(f"{event['channel']} {event['data']}")
            return any(event.startswith(start) for event in self.events)

        try:
            until(start, has_arrived)
        except TimeoutError as error:
            error.add_note(f"received: {self.events}")
            raise


def writes_and_subscribes_through_faults(usage: Usage, directory: Path) -> None:
    rig = settled(directory)

    def start_users(node: int) -> list[Writer]:
        list_first(rig, node)
        channel = f"news{node}"
        application = Application(rig, usage)
        subscriber = Application(rig, replace(usage, channel=channel))

        def write(key: str) -> None:
            application.set_confirmed(key)
            application.call(f"PUBLISH {channel} {key}")

        return [Writer(f"writer{node}", write, 0.05), Writer(f"subscriber{node}", lambda _: subscriber.receive(), 0)]

    # One pair starts with the agent on the host that falls silent, and one with another.
    first = rig.primary()
    users = [*start_users(first), *start_users(first % len(NODES) + 1)]
    faults: dict[str, Callable[[int], None]] = {
        "a silent host": lambda old: rig.set_connected(old, False),
        "a transfer": lambda _: rig.switch_over(),
        "a crash of Redis": lambda old: send_signal(rig.server_pids(old), signal.SIGKILL),
        "a crash of Redis and its agent": lambda old: rig.halt([old], signal.SIGKILL),
    }
    for name, strike in faults.items():
        wait_for_successes(*users)
        old = rig.primary()
        start = time.monotonic()
        strike(old)
        until("a successor", lambda: rig.primary() != old)  # noqa: B023
        wait_for_successes(*users)
        print(f"{usage.library}, {name}: down for {[user.downtime(start, time.monotonic()) for user in users]} s")
        rig.set_connected(old, True)
        rig.supervise(old)
        check_keys(rig, [key for writer in users[::2] for key in list(writer.written)])


for each in [*map(Usage, LIBRARIES), Usage("redis-py", protocol=3), Usage("ioredis", protocol=3)]:
    title = f"{each.library}_writes_and_subscribes_through_faults_with_resp{each.protocol}"
    TESTS[title] = functools.partial(writes_and_subscribes_through_faults, each)


def check_first_requests(rig: UnderDriver) -> None:
    for library in LIBRARIES:
        for reads_replicas in (False, True):
            application = Application(rig, Usage(library, timeout_s=5, reads_replicas=reads_replicas))
            request = [] if reads_replicas else ["SET new x"]
            assert application.call(*request, f"GET {KEYS[0]}")[-1] == "x", library
            application.stop()


@test
def clients_pass_over_an_agent_without_a_lease_and_one_that_starts(directory: Path) -> None:
    rig = settled(directory)
    node = rig.primary() % len(NODES) + 1
    list_first(rig, node)
    cut_from_center(node)
    wait_until_uninformed(node)
    check_first_requests(rig)
    rig.halt([node], signal.SIGKILL)
    rig.boot(node)
    wait_until_uninformed(node)
    check_first_requests(rig)
    assert ask(node, encode("HELLO 3")) == b"", "Lettuce would ask no other"
    assert ask(rig.primary(), encode("SENTINEL get-master-addr-by-name typo", "QUIT")).startswith(b"*-1")


@test
def clients_find_the_primary_and_keep_their_connections_without_the_center(directory: Path) -> None:
    rig = settled(directory)
    node = rig.primary() % len(NODES) + 1
    list_first(rig, node)
    applications = [Application(rig, Usage(library, timeout_s=5)) for library in LIBRARIES]

    def connections() -> list[int]:
        return [application.call("SET new x", "CLIENT ID")[-1] for application in applications]

    before = connections()
    subscriber = Subscriber(rig, node)
    rig.set_managers(False)
    subscriber.expect("+sdown master cache")
    check_first_requests(rig)
    assert connections() == before
    rig.set_managers(True)
    subscriber.expect("-sdown master cache")
    rig.wait_healthy()
    assert connections() == before
    assert not any(event.startswith(("+switch-master", "+odown")) for event in subscriber.events)


@test
def replica_is_listed_and_announced_only_while_it_has_the_data(directory: Path) -> None:
    rig = settled(directory)
    primary = rig.primary()
    node = primary % len(NODES) + 1
    subscriber = Subscriber(rig, primary)
    host = rig.host(node)
    details = f"slave {host}:6379 {host} 6379 @ cache {rig.host(primary)} 6379"
    question = encode("SENTINEL replicas cache", "QUIT")
    rig.set_blocked(node, "dport", True)
    send_signal(rig.server_pids(node), signal.SIGKILL)
    until("an empty server", lambda: not rig.local(node).info("keyspace"))
    until("a list without it", lambda: host.encode() not in ask(primary, question))
    subscriber.expect(f"+sdown {details}")
    rig.set_blocked(node, "dport", False)
    for channel in ("+slave", "-sdown"):
        subscriber.expect(f"{channel} {details}")
    assert rig.local(node).dbsize() == len(KEYS)
    assert host.encode() in ask(primary, question)


@test
def exporter_reports_the_quorum_only_while_the_center_answers(directory: Path) -> None:
    rig = settled(directory, Setup(settings="keep_roles = true"))
    primary = rig.primary()
    target = f"{rig.host(primary)}:{SENTINEL_PORT}"
    rig.spawn("exporter", ["prometheus-redis-exporter", f"-redis.addr={target}", f"-web.listen-address={EXPORTER}"])

    def expect(**expected: int) -> None:
        def is_reported() -> bool:
            with urllib.request.urlopen(f"http://{EXPORTER}/metrics", timeout=10) as response:
                lines = [line.replace("{", " ").split() for line in response.read().decode().splitlines()]
            values = {words[0]: words[-1] for words in lines}
            return all(values.get(f"redis_sentinel_master_{name}") == str(value) for name, value in expected.items())

        until(str(expected), is_reported)

    expect(status=1, ckquorum_status=1, slaves=2, ok_slaves=2, sentinels=3, ok_sentinels=3)
    rig.halt([primary % len(NODES) + 1], signal.SIGKILL)
    expect(status=1, ckquorum_status=1, slaves=2, ok_slaves=1, sentinels=3, ok_sentinels=2)
    rig.set_managers(False)
    expect(status=1, ckquorum_status=0)


if __name__ == "__main__":
    sys.exit(run_tests(list(TESTS), lambda name, directory: TESTS[name](directory)))
