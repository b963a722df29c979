"""Tests that the Redis driver keeps the data through restarts, and the primary through an outage of the center."""

import functools
import shutil
import signal
import sys
import time
from collections.abc import Callable
from pathlib import Path
from unittest import mock

import redis

import troubles
from driver import KEYS, check_keys, filled, log
from managed import OPT_OUT, SERVERS, Setup, UnderDriver
from rig import BRIDGE, NODES, Writer, run, run_tests, send_signal, set_and_wait, until

TESTS: dict[str, Callable[[Path], None]] = {}
SYNCED = ["appendonly yes", "appendfsync always"]
VOLATILE = ['save ""']
# Without it, the center waits for an administrator if a server returns empty.
ALLOW = "--unclean=allow"


def test(function: Callable[[Path], None]) -> None:
    TESTS[function.__name__] = function


def with_each_server(function: Callable[[str, Path], None]) -> None:
    for server in SERVERS:
        TESTS[f"{function.__name__}_{server}"] = functools.partial(function, server)


def roles(rig: UnderDriver) -> list[int]:
    """The primary, and then the replicas. The center leaves them as they are."""
    rig.ctl("cluster", "balance", "manual")
    primary = rig.primary()
    return [primary, *(node for node in NODES if node != primary)]


def write_confirmed(rig: UnderDriver, node: int) -> list[str]:
    keys = [f"new:{number}" for number in range(20)]
    connection = rig.local(node)
    for key in keys:
        until("a confirmation", functools.partial(set_and_wait, connection, key))
    return keys


def wait_for_files(rig: UnderDriver) -> None:
    pending = ("aof_rewrite_in_progress", "aof_rewrite_scheduled")
    until("the files", lambda: not any(rig.local(node).info()[name] for node in NODES for name in pending))


def check_after_power_loss(rig: UnderDriver, keys: list[str]) -> None:
    epoch = rig.shard()["leader_epoch"]
    troubles.power_fails(rig, 0, 0)
    until("a new epoch", lambda: rig.shard()["leader_epoch"] > epoch)
    check_keys(rig, KEYS + keys)


def set_save_time(rig: UnderDriver, node: int, seconds: int) -> None:
    rig.local(node).config_set("rdb-key-save-delay", seconds * 1_000_000 // len(KEYS))


def set_center_reachable(node: int, is_reachable: bool) -> None:
    run("ip", "-n", f"host{node}", "rule", "del" if is_reachable else "add", "to", BRIDGE, "dport", "8871", "blackhole")


@with_each_server
def rewritten_file_of_a_dead_replica_does_not_win(server: str, directory: Path) -> None:
    rig = filled(directory, Setup(SYNCED, server=server))
    primary, _, stale = roles(rig)
    # These count in the offset, and not in the size of the file.
    rig.local(primary).publish("channel", bytes(50_000))
    until("the message", lambda: set_and_wait(rig.local(primary), "last") and rig.local(stale).get("last"))
    wait_for_files(rig)
    rig.local(stale).bgrewriteaof()
    wait_for_files(rig)
    rig.halt([stale], signal.SIGKILL)
    check_after_power_loss(rig, write_confirmed(rig, primary))


@with_each_server
def snapshot_of_an_abandoned_history_does_not_win(server: str, directory: Path) -> None:
    rig = filled(directory, Setup([*VOLATILE, "repl-diskless-load swapdb"], settings=OPT_OUT, server=server), ALLOW)
    old, *_ = roles(rig)
    rig.set_connected(old, False)
    rig.local(old).set("abandoned", bytes(100_000))
    rig.local(old).save()
    until("a successor", lambda: rig.shard()["leader"] not in (None, old))
    rig.set_connected(old, True)
    rig.wait_healthy()
    keys = write_confirmed(rig, rig.primary())
    rig.local(rig.primary()).save()
    check_after_power_loss(rig, keys)


@with_each_server
def snapshot_of_a_primary_without_a_backlog_wins(server: str, directory: Path) -> None:
    rig = filled(directory, Setup([*VOLATILE, "repl-backlog-ttl 1"], settings=OPT_OUT, server=server), "--min-isr=1")
    primary, *replicas = roles(rig)
    rig.halt(replicas, signal.SIGTERM)
    until("the end of the backlog", lambda: not rig.local(primary).info()["repl_backlog_active"])
    # Its agent has to see that.
    time.sleep(2)
    rig.local(primary).set("alone", "x")
    rig.local(primary).save()
    check_after_power_loss(rig, ["alone"])


@with_each_server
def primary_whose_file_predates_its_full_copy_does_not_win(server: str, directory: Path) -> None:
    rig = filled(directory, Setup([*SYNCED, "repl-diskless-load swapdb"], server=server))
    primary, _, late = roles(rig)
    wait_for_files(rig)
    rig.halt([late], signal.SIGTERM)
    keys = write_confirmed(rig, primary)
    conf = rig.example / "redis.conf"
    conf.write_text(rig.conf() + "rdb-key-save-delay 200000\n")
    rig.local(primary).config_set("repl-backlog-size", "16kb")
    for _message in range(20):
        rig.local(primary).publish("channel", bytes(50_000))
    rig.boot(late)
    rig.wait_healthy()
    conf.write_text(rig.conf())
    rig.ctl("shard", "transfer", "cache/0", "--to", str(late))
    rig.wait_healthy()
    assert rig.local(late).info()["aof_rewrite_in_progress"]
    check_after_power_loss(rig, keys)


@with_each_server
def primary_that_has_lost_its_files_does_not_win(server: str, directory: Path) -> None:
    rig = filled(directory, Setup(SYNCED, server=server), ALLOW)
    wait_for_files(rig)
    shutil.rmtree(directory / f"host{rig.primary()}/appendonlydir")
    check_after_power_loss(rig, [])


@test
def rolling_restart_waits_for_a_long_save(directory: Path) -> None:
    rig = filled(directory)
    _, slow, _ = roles(rig)
    set_save_time(rig, slow, 23)
    rig.ctl("broker", "config", "placement.restart_soak_ms=1000")
    rig.ctl("restart", "start")
    until("its turn", lambda: "handing over" in log(rig, slow))
    before = len(log(rig, slow))
    until("its return", lambda: "registered as" in log(rig, slow)[before:])
    check_keys(rig)
    assert not list(directory.glob("host*/temp-*.rdb"))
    assert "Full resync from" not in log(rig, slow)[before:]


@with_each_server
def killed_agent_leaves_its_primary_time_to_save(server: str, directory: Path) -> None:
    rig = filled(directory, Setup(VOLATILE, settings=OPT_OUT, server=server), ALLOW)
    primary, *replicas = roles(rig)
    # Redis waits for these before it saves.
    send_signal([pid for node in replicas for pid in rig.pids(node)], signal.SIGSTOP)
    rig.local(primary).set("alone", "x")
    set_save_time(rig, primary, 5)
    rig.processes[primary].kill()
    until("the exit", lambda: not rig.pids(primary))
    check_after_power_loss(rig, ["alone"])


@with_each_server
def primary_outlives_the_center_while_its_replicas_follow(server: str, directory: Path) -> None:
    rig = filled(directory, Setup(VOLATILE, server=server))
    primary, replica, _ = roles(rig)
    connection = rig.local(primary)
    identity = connection.client_id()
    epoch = rig.shard()["leader_epoch"]
    rig.set_managers(False)
    # An idle primary has the least evidence.
    time.sleep(20)
    assert connection.set("without the center", "x")
    assert rig.discovery().master_for("cache").set("from a new client", "x")
    rig.set_managers(True)
    time.sleep(6)
    rig.wait_healthy()
    assert (connection.client_id(), rig.shard()["leader_epoch"]) == (identity, epoch)

    rig.set_managers(False)
    time.sleep(5)
    rig.set_connected(replica, False)
    until("the demotion", lambda: connection.role()[0] == b"slave")


@test
def successor_waits_for_a_primary_that_only_the_center_has_lost(directory: Path) -> None:
    rig = filled(directory)
    for is_cut_off_later in (False, True):
        old, *replicas = roles(rig)
        confirmed: list[str] = []

        def write(node: int, confirmed: list[str], key: str) -> None:
            if set_and_wait(rig.local(node, 1), key):
                confirmed.append(key)

        writers = {
            node: Writer(f"{is_cut_off_later}{node}", functools.partial(write, node, confirmed)) for node in NODES
        }
        set_center_reachable(old, False)
        if is_cut_off_later:
            # It then does not see its replicas leave.
            time.sleep(3.5)
            rig.set_connected(old, False)
        until("a successor", lambda: any(len(writers[node].written) > 20 for node in replicas))  # noqa: B023
        for writer in writers.values():
            writer.stop()
        first = min(moment for node in replicas for moment in writers[node].written.values())
        assert max(writers[old].written.values()) < first
        set_center_reachable(old, True)
        rig.set_connected(old, True)
        check_keys(rig, confirmed)


@test
def primary_does_not_count_on_a_replica_that_would_not_wait(directory: Path) -> None:
    rig = filled(directory)
    primary, replica, _ = roles(rig)
    with (rig.example / "agent.toml").open("a") as settings:
        settings.write("\nfailsafe = false\n")
    troubles.service_restarts(rig, replica, 0)
    rig.wait_healthy()
    rig.set_managers(False)
    until("the demotion", lambda: rig.local(primary).role()[0] == b"slave")


@with_each_server
def server_that_restarts_empty_refuses_reads_until_it_has_the_data(server: str, directory: Path) -> None:
    rig = filled(directory, Setup(VOLATILE, settings=OPT_OUT, server=server))
    _, replica, _ = roles(rig)
    rig.set_blocked(replica, "dport", True)
    troubles.redis_crashes(rig, replica, 0)
    until("an empty server", lambda: not rig.local(replica).info("keyspace"))
    until("its role", lambda: rig.local(replica).info()["master_port"])
    try:
        raise AssertionError(f"the server answers {rig.local(replica).get(KEYS[0])}")
    except redis.ResponseError as error:
        assert "Link with" in str(error)
    rig.local(replica).config_rewrite()
    rig.set_blocked(replica, "dport", False)
    check_keys(rig, KEYS)
    until("the default", lambda: "yes" in rig.local(replica).config_get("replica-serve-stale-data").values())
    until("the user's file", lambda: "stale-data no" not in (rig.example / "redis.conf").read_text())


@test
def reads_are_not_held_if_an_acl_would_keep_them_so(directory: Path) -> None:
    rig = filled(directory, Setup(["user default on nopass ~* &* +@all -config|set"]))
    assert all("yes" in rig.local(node).config_get("replica-serve-stale-data").values() for node in NODES)


@test
def replica_with_the_address_of_another_cannot_lead(directory: Path) -> None:
    rig = filled(directory)
    primary, impostor, other = roles(rig)
    rig.halt([impostor], signal.SIGTERM)
    with mock.patch.object(rig, "host", return_value=rig.host(other)):
        rig.boot(impostor)
    until("its link", lambda: rig.local(impostor).info()["master_link_status"] == "up")
    assert "address_clash" in str(rig.request("health")["problems"])
    time.sleep(3)
    assert sorted(rig.shard()["isr"]) == sorted([primary, other])


@test
def health_allows_for_a_primary_in_failsafe_mode(directory: Path) -> None:
    rig = filled(directory)
    rig.halt(list(NODES), signal.SIGKILL)
    until("fenced brokers", lambda: "unavailable" in str(rig.request("health")["problems"]))
    assert "failsafe mode may still serve" in str(rig.request("health")["problems"])


if __name__ == "__main__":
    sys.exit(run_tests(list(TESTS), lambda name, directory: TESTS[name](directory)))
