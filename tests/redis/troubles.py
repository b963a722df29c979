"""What goes wrong with Redis in production. Each function brings a fault about, lets it last, and ends it."""

import contextlib
import signal
import socket
import time
from collections.abc import Callable

from managed import DISK_BYTES, Managed
from rig import FAILURES, NODES, PORT, run, send_signal, until

Fault = Callable[[Managed, int, float], None]
FAULTS: dict[str, Fault] = {}
# The pause before systemd starts a service again.
RESTART_S = 0.1
# Long enough for files to differ by some writes.
AGE_S = 1


def fault(function: Fault) -> Fault:
    FAULTS[function.__name__] = function
    return function


def take_down(rig: Managed, nodes: list[int], number: signal.Signals, seconds: float) -> None:
    rig.halt(nodes, number)
    time.sleep(seconds)
    for node in nodes:
        rig.boot(node)


@fault
def host_dies(rig: Managed, node: int, seconds: float) -> None:
    take_down(rig, [node], signal.SIGKILL, seconds)


@fault
def two_hosts_die(rig: Managed, node: int, seconds: float) -> None:
    take_down(rig, [node, node % len(NODES) + 1], signal.SIGKILL, seconds)


@fault
def power_fails(rig: Managed, _node: int, seconds: float) -> None:
    take_down(rig, list(NODES), signal.SIGKILL, seconds)


@fault
def service_restarts(rig: Managed, node: int, seconds: float) -> None:
    take_down(rig, [node], signal.SIGTERM, seconds)


@fault
def redis_crashes(rig: Managed, node: int, _seconds: float) -> None:
    send_signal(rig.server_pids(node), signal.SIGKILL)
    time.sleep(RESTART_S)
    rig.supervise(node)


def pause(pids: list[int], seconds: float) -> None:
    send_signal(pids, signal.SIGSTOP)
    time.sleep(seconds)
    send_signal(pids, signal.SIGCONT)


@fault
def host_pauses(rig: Managed, node: int, seconds: float) -> None:
    pause(rig.pids(node), seconds)


@fault
def redis_pauses(rig: Managed, node: int, seconds: float) -> None:
    pause(rig.server_pids(node), seconds)


@fault
def partition(rig: Managed, node: int, seconds: float) -> None:
    rig.set_connected(node, False)
    time.sleep(seconds)
    rig.set_connected(node, True)


@fault
def firewall(rig: Managed, node: int, seconds: float) -> None:
    rig.set_blocked(node, "sport", True)
    time.sleep(seconds)
    rig.set_blocked(node, "sport", False)


@fault
def replication_breaks(rig: Managed, node: int, seconds: float) -> None:
    """Clients and managers still reach the host."""
    for action, wait_s in (("add", seconds), ("del", 0)):
        for other in set(NODES) - {node}:
            run("ip", "-n", f"host{node}", "route", action, "blackhole", f"10.77.0.{other}")
        time.sleep(wait_s)


def command(rig: Managed, node: int, *words: object) -> None:
    """The server may be demoted or restarted before it replies."""
    with contextlib.suppress(*FAILURES):
        rig.local(node).execute_command(*words)


def persist(rig: Managed, node: int) -> None:
    """Rewrites the append-only file, or takes a snapshot."""
    command(rig, node, "BGREWRITEAOF" if "appendonly yes" in rig.setup.lines else "BGSAVE")

    def is_done() -> bool:
        state = rig.local(node).info("persistence")
        return not (
            state["aof_rewrite_scheduled"] or state["aof_rewrite_in_progress"] or state["rdb_bgsave_in_progress"]
        )

    until("the end of the save", is_done)


@fault
def power_fails_after_staggered_saves(rig: Managed, node: int, seconds: float) -> None:
    """The victim has the oldest snapshot or rewrite."""
    for distance in range(len(NODES)):
        persist(rig, (node - 1 + distance) % len(NODES) + 1)
        time.sleep(AGE_S)
    power_fails(rig, node, seconds)


@fault
def power_fails_after_a_host_saved_and_died(rig: Managed, node: int, seconds: float) -> None:
    """The victim has the newest snapshot or rewrite, and misses the writes of `seconds`."""
    persist(rig, node)
    rig.halt([node], signal.SIGKILL)
    time.sleep(seconds)
    power_fails(rig, node, AGE_S)


@fault
def power_fails_after_a_replica_saved_and_died(rig: Managed, node: int, seconds: float) -> None:
    power_fails_after_a_host_saved_and_died(rig, node % len(NODES) + 1, seconds)


@fault
def slow_commands(rig: Managed, _node: int, seconds: float) -> None:
    """A client repeats its command on whichever server is the primary."""
    for _attempt in range(3):
        command(rig, rig.primary(), "DEBUG", "SLEEP", seconds / 2)
        time.sleep(1)


@fault
def endless_script(rig: Managed, node: int, _seconds: float) -> None:
    command(rig, node, "EVAL", "while true do end", 0)


@fault
def clients_are_killed(rig: Managed, node: int, _seconds: float) -> None:
    for kind in ("replica", "master", "pubsub", "normal"):
        command(rig, node, "CLIENT", "KILL", "TYPE", kind)


@fault
def too_many_clients(rig: Managed, node: int, seconds: float) -> None:
    command(rig, node, "CONFIG", "SET", "maxclients", 40)
    with contextlib.ExitStack() as connections:
        for _client in range(50):
            with contextlib.suppress(OSError):
                connections.enter_context(socket.create_connection((rig.host(node), PORT), timeout=0.1))
        time.sleep(seconds)


@fault
def memory_is_full(rig: Managed, _node: int, seconds: float) -> None:
    for limit, wait_s in ((1, seconds), (0, 0)):
        for node in NODES:
            command(rig, node, "CONFIG", "SET", "maxmemory-policy", "noeviction", "maxmemory", limit)
        time.sleep(wait_s)


@fault
def disk_is_full(rig: Managed, node: int, seconds: float) -> None:
    filler = rig.directory / f"host{node}/filler"
    with contextlib.suppress(OSError):
        filler.write_bytes(bytes(DISK_BYTES))
    command(rig, node, "BGSAVE")
    time.sleep(seconds)
    filler.unlink()
    # With `appendfsync always`, Redis exits.
    rig.supervise(node)
    command(rig, node, "BGSAVE")


@fault
def promoted_by_hand(rig: Managed, node: int, _seconds: float) -> None:
    command(rig, node, "REPLICAOF", "NO", "ONE")


@fault
def switchover(rig: Managed, _node: int, _seconds: float) -> None:
    """Either manager may refuse it after another fault."""
    with contextlib.suppress(*FAILURES):
        rig.switch_over()


@fault
def managers_are_down(rig: Managed, _node: int, seconds: float) -> None:
    rig.set_managers(False)
    time.sleep(seconds)
    rig.set_managers(True)


@fault
def watcher_crashes(rig: Managed, node: int, _seconds: float) -> None:
    rig.crash_watcher(node)
