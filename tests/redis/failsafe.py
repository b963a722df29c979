"""Tests that failsafe mode keeps a primary writable without the center, and loses no write that `WAIT` has confirmed.

`OUTAGE_SECONDS` sets the length of the center's outage under a client that sends `WAIT`.
"""

import contextlib
import functools
import os
import signal
import sys
import time
from collections.abc import Callable, Iterable
from pathlib import Path

import client
from driver import KEYS, check_keys, filled
from durability import VOLATILE, roles, set_center_reachable
from managed import SERVERS, Setup, UnderDriver
from rig import FAILURES, NODES, Writer, run, run_tests, set_and_wait, until

TESTS: dict[str, Callable[[Path], None]] = {}
OUTAGE_S = int(os.environ.get("OUTAGE_SECONDS", "60"))


def test(function: Callable[[Path], None]) -> None:
    TESTS[function.__name__] = function


def with_each_server(function: Callable[[str, Path], None]) -> None:
    for server in SERVERS:
        TESTS[f"{function.__name__}_{server}"] = functools.partial(function, server)


def confirming_writer(rig: UnderDriver, node: int) -> Writer:
    connection = rig.local(node, 1)

    def write(key: str) -> None:
        if not set_and_wait(connection, key):
            raise client.UnconfirmedError(key)

    return Writer("confirmed", write, 0.01)


def set_responses(node: int, do_arrive: bool) -> None:
    run("ip", "rule", "del" if do_arrive else "add", "sport", "8871", "to", f"10.77.0.{node}", "blackhole")


def set_center_linked(node: int, is_linked: bool) -> None:
    set_responses(node, is_linked)
    set_center_reachable(node, is_linked)


def wait_until_fenced(rig: UnderDriver, nodes: Iterable[int]) -> None:
    until("the fences", lambda: all(rig.request(f"nodes/{node}")["state"] == "fenced" for node in nodes))


def watch_primaries(rig: UnderDriver, seconds: int) -> None:
    """Gives the center time for a wrong election."""
    connections = {node: rig.local(node) for node in rig.processes}
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        # A change of role closes the connection.
        with contextlib.suppress(*FAILURES):
            primaries = [node for node, connection in connections.items() if connection.role()[0] == b"master"]
            assert len(primaries) <= 1, f"two primaries: {primaries}"
        time.sleep(0.1)


def check_confirmed(rig: UnderDriver, writer: Writer) -> None:
    writer.stop()
    rig.wait_healthy()
    lost = client.missing_keys(rig.local(rig.primary()), list(writer.written))
    assert writer.written
    assert not lost, f"{len(lost)} of {len(writer.written)} confirmed writes are lost"


@test
def replica_that_reaches_the_center_first_waits_for_another(directory: Path) -> None:
    rig = filled(directory)
    primary, early, late = roles(rig)
    for node in NODES:
        set_center_linked(node, False)
    wait_until_fenced(rig, NODES)
    until("a shard without a leader", lambda: not rig.shard()["isr"])
    writer = confirming_writer(rig, primary)
    until("writes in failsafe mode", lambda: writer.written)
    set_center_linked(early, True)
    until("its return", lambda: rig.request(f"nodes/{early}")["state"] == "serving")
    watch_primaries(rig, 8)
    set_center_linked(late, True)
    until("a successor", lambda: rig.shard()["leader"])
    set_center_linked(primary, True)
    check_confirmed(rig, writer)


@test
def replica_that_keeps_the_center_waits_through_its_restart(directory: Path) -> None:
    rig = filled(directory, None, "--min-isr=1")
    primary, _, other = roles(rig)
    writer = confirming_writer(rig, primary)
    for node in (primary, other):
        set_center_linked(node, False)
    wait_until_fenced(rig, (primary, other))
    watch_primaries(rig, 5)
    rig.set_managers(False)
    rig.center.wait()
    rig.set_managers(True)
    watch_primaries(rig, 10)
    set_center_linked(primary, True)
    until("a leader", lambda: rig.shard()["leader"])
    set_center_linked(other, True)
    check_confirmed(rig, writer)


@test
def new_replica_is_not_elected_beside_the_primary(directory: Path) -> None:
    rig = filled(directory)
    primary, replica, _ = roles(rig)
    rig.add(4, "rack4")
    rig.set_blocked(4, "dport", True)
    until("the move", lambda: rig.ctl("shard", "move", "cache/0", "--from", str(replica), "--to", "4"))
    until("its role", lambda: rig.local(4).info()["master_port"])
    writer = confirming_writer(rig, primary)
    # The primary's agent reports the end of the copy, and does not hear that the center has accepted that.
    rig.set_blocked(4, "dport", False)
    until("the copy", lambda: rig.local(primary).info("replication").get("slave2", {}).get("offset"))
    rig.center.send_signal(signal.SIGSTOP)
    time.sleep(1)
    for node in NODES:
        set_responses(node, False)
    rig.center.send_signal(signal.SIGCONT)
    wait_until_fenced(rig, NODES)
    watch_primaries(rig, 40)
    for node in NODES:
        set_responses(node, True)
    check_confirmed(rig, writer)


@test
def last_replica_leads_once_the_others_are_removed(directory: Path) -> None:
    rig = filled(directory)
    *dead, survivor = roles(rig)
    rig.halt(dead, signal.SIGKILL)
    wait_until_fenced(rig, dead)
    until("the remedy", lambda: "broker remove" in str(rig.request("health")["problems"]))
    for node in dead:
        rig.ctl("broker", "remove", str(node), "--force")
    rig.ctl("group", "update", "cache", "--min-isr=1")
    until("a write", lambda: rig.local(survivor).set("alone", "x"))
    assert client.missing_keys(rig.local(survivor), KEYS) == []


@test
def last_replica_leads_if_the_others_die_in_turn(directory: Path) -> None:
    rig = filled(directory)
    primary, replica, survivor = roles(rig)
    rig.halt([replica], signal.SIGKILL)
    until("a smaller ISR", lambda: replica not in rig.shard()["isr"])
    rig.halt([primary], signal.SIGKILL)
    until("its leadership", lambda: rig.local(survivor).role()[0] == b"master")


@test
def last_replica_leads_once_the_primary_has_restarted_from_its_file(directory: Path) -> None:
    rig = filled(directory, Setup())
    *dead, survivor = roles(rig)
    rig.halt(dead, signal.SIGKILL)
    wait_until_fenced(rig, dead)
    rig.boot(dead[0])
    until("a write", lambda: rig.local(survivor).set("again", "x"))


@with_each_server
def primary_serves_a_waiting_client_without_the_center(server: str, directory: Path) -> None:
    rig = filled(directory, Setup(VOLATILE, server=server))
    connection = rig.local(roles(rig)[0])
    rig.set_managers(False)
    end = time.monotonic() + OUTAGE_S
    while time.monotonic() < end:
        connection.incr("count")
        assert connection.wait(1, 10_000)
        time.sleep(0.001)
    rig.set_managers(True)
    check_keys(rig, ["count"])


@with_each_server
def primary_outlasts_replicas_that_reconnect(server: str, directory: Path) -> None:
    rig = filled(directory, Setup(VOLATILE, server=server))
    connection = rig.local(roles(rig)[0])
    rig.set_managers(False)
    for _round in range(5):
        for _write in range(40):
            connection.incr("count")
            time.sleep(0.1)
        assert connection.client_kill_filter(_type="replica") == 2
        # The min ISR refuses writes until a replica is back. Without the center, nothing would end a longer refusal.
        until("a write", lambda: connection.incr("count"))


if __name__ == "__main__":
    sys.exit(run_tests(list(TESTS), lambda name, directory: TESTS[name](directory)))
