"""Tests that Redis keeps its writes under the driver's defaults: the append-only file, elections, and the min ISR."""

import contextlib
import functools
import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterable
from pathlib import Path

import redis

import client
from driver import KEYS, check_keys, filled
from durability import roles, wait_for_files, write_confirmed
from managed import DISK_BYTES, OPT_OUT, SERVERS, Setup, UnderDriver
from rig import BINARIES, BRIDGE, DEADLINE_S, NODES, Writer, run_tests, until, write_snapshot

TESTS: dict[str, Callable[[Path], None]] = {}
MIB = 1 << 20


def test(function: Callable[[Path], None]) -> None:
    TESTS[function.__name__] = function


def with_each_server(function: Callable[[str, Path], None]) -> None:
    for server in SERVERS:
        TESTS[f"{function.__name__}_{server}"] = functools.partial(function, server)


def write_everywhere(rig: UnderDriver, prefix: str) -> list[str]:
    keys = [f"{prefix}:{number}" for number in range(20)]
    primary = rig.local(rig.primary())
    until("the keys", lambda: primary.mset(dict.fromkeys(keys, "x")) and primary.wait(2, 500) == 2)
    wait_for_files(rig)
    return keys


def cut_power(rig: UnderDriver) -> None:
    rig.halt(list(NODES), signal.SIGKILL)
    until("a shard without a leader", lambda: not rig.shard()["isr"])


def boot(rig: UnderDriver, nodes: Iterable[int]) -> None:
    for node in nodes:
        rig.boot(node)


def restart(rig: UnderDriver, nodes: list[int], settings: str | None = None) -> None:
    """Stops agents in order, and starts them with these further keys."""
    rig.halt(nodes, signal.SIGTERM)
    until("their stop", lambda: not set(nodes) & set(rig.shard()["isr"]))
    if settings is not None:
        rig.configure(settings)
    boot(rig, nodes)
    rig.wait_healthy()


def check_leaderless(rig: UnderDriver, reports: int) -> None:
    until("the reports", lambda: len(rig.request("recovery")["shards"][0]["logs"]) == reports)
    # Gives the center time for a wrong election.
    time.sleep(2)
    assert rig.shard()["leader"] is None


@with_each_server
def replica_leads_if_the_primarys_file_has_lost_its_end(server: str, directory: Path) -> None:
    rig = filled(directory, Setup(server=server))
    for outage, pause in enumerate((0.1, 2.5)):
        primary = roles(rig)[0]
        keys = write_everywhere(rig, f"synced{outage}")
        # The agents note the size of their files once a second.
        time.sleep(2.5)
        (file,) = directory.glob(f"host{primary}/appendonlydir/*.incr.aof")
        synced_bytes = file.stat().st_size
        keys += write_everywhere(rig, f"unsynced{outage}")
        time.sleep(pause)
        cut_power(rig)
        os.truncate(file, synced_bytes)
        boot(rig, NODES)
        rig.wait_healthy()
        check_keys(rig, KEYS + keys)


def is_refused(rig: UnderDriver, node: int) -> bool:
    try:
        rig.local(node).set("probe", "x")
    except redis.ResponseError as error:
        return "NOREPLICAS" in str(error)
    return False


def min_replicas(rig: UnderDriver, node: int) -> int:
    return int(rig.local(node).config_get("min-replicas-to-write")["min-replicas-to-write"])


def doctor(rig: UnderDriver) -> str:
    """Its exit code depends on the machine too."""
    command = [str(BINARIES / "placement-ctl"), "--endpoint", f"{BRIDGE}:8871", "doctor"]
    return subprocess.run(command, capture_output=True, text=True, timeout=DEADLINE_S, check=False).stdout


@with_each_server
def power_loss_keeps_confirmed_writes(server: str, directory: Path) -> None:
    rig = filled(directory, Setup(server=server))
    keys = KEYS + write_everywhere(rig, "first")
    cut_power(rig)
    boot(rig, NODES)
    check_keys(rig, keys)

    # This replica loads a snapshot afterwards, and the others their files.
    primary, stopped, _ = roles(rig)
    keys += write_everywhere(rig, "second")
    rig.halt([stopped], signal.SIGTERM)
    assert (directory / f"host{stopped}/dump.rdb").exists()
    keys += write_confirmed(rig, primary)
    cut_power(rig)
    boot(rig, NODES)
    check_keys(rig, keys)


@test
def replicas_that_return_first_wait_for_the_primary(directory: Path) -> None:
    rig = filled(directory, Setup())
    primary, *replicas = roles(rig)
    wait_for_files(rig)
    for node in replicas:
        rig.set_connected(node, False)
    rig.local(primary).set("last", "x")
    cut_power(rig)
    for node in replicas:
        rig.set_connected(node, True)
    boot(rig, replicas)
    check_leaderless(rig, 2)
    rig.boot(primary)
    check_keys(rig, [*KEYS, "last"])


@test
def file_that_is_older_than_the_snapshot_is_not_loaded(directory: Path) -> None:
    rig = filled(directory, Setup(), "--replicas=1")
    node = rig.primary()
    for key, settings in (("on", OPT_OUT), ("off", ""), ("on again", "")):
        rig.local(node).set(key, "x")
        restart(rig, [node], settings)
        assert rig.local(node).info()["aof_enabled"] == (not settings)
    check_keys(rig, [*KEYS, "on", "off", "on again"])


@test
def snapshot_that_ends_after_the_last_write_does_not_hide_it(directory: Path) -> None:
    rig = filled(directory, Setup(), "--replicas=1")
    node = rig.primary()
    server = rig.local(node)
    server.config_set("rdb-key-save-delay", 2000)
    server.bgsave()
    server.set("during", "x")
    until("the end of the save", lambda: not server.info()["rdb_bgsave_in_progress"])
    cut_power(rig)
    # The file is loaded once more, although the agent opts out.
    rig.configure(OPT_OUT)
    boot(rig, NODES)
    check_keys(rig, [*KEYS, "during"])
    assert not rig.local(node).info()["aof_enabled"]


@with_each_server
def clean_restart_needs_no_full_copy(server: str, directory: Path) -> None:
    rig = filled(directory, Setup(server=server))
    primary, replica, _ = roles(rig)
    writer = Writer("plain", lambda key: rig.local(primary).set(key, "x"))
    wait_for_files(rig)
    before = rig.local(primary).info()["sync_full"]
    restart(rig, [replica])
    writer.stop()
    assert rig.local(primary).info()["sync_full"] == before
    assert rig.local(replica).info()["aof_enabled"]


@test
def servers_that_differ_in_persistence_wait_for_an_administrator(directory: Path) -> None:
    rig = filled(directory, Setup(), "--unclean=allow")
    primary, plain, logged = roles(rig)
    restart(rig, [plain], OPT_OUT)
    rig.local(plain).save()
    keys = write_everywhere(rig, "late")
    cut_power(rig)
    rig.boot(plain)
    until("its start", lambda: rig.local(plain).ping())
    rig.configure("")
    boot(rig, [primary, logged])
    check_leaderless(rig, 3)
    rig.ctl("shard", "recover", "cache/0", "--copy", str(primary), "--accept-loss")
    check_keys(rig, KEYS + keys)


@with_each_server
def full_disks_cost_the_file_and_no_server(server: str, directory: Path) -> None:
    rig = filled(directory, Setup(['save ""'], server=server))
    primary, *_ = roles(rig)
    wait_for_files(rig)
    runs = [rig.local(node).info()["run_id"] for node in NODES]
    fillers = [directory / f"host{node}/filler" for node in NODES]
    for filler in fillers:
        with contextlib.suppress(OSError):
            filler.write_bytes(bytes(DISK_BYTES))
    until("a write beyond the file's last block", lambda: rig.local(primary).set("large", bytes(MIB)))
    until("the servers", lambda: not any(rig.local(node).info()["aof_enabled"] for node in NODES))
    until("the cause", lambda: "without its append-only file" in str(rig.request("health")["problems"]))
    assert rig.discovery().master_for("cache").set("without room", "x")
    assert client.find_primary([f"{BRIDGE}:8971"]).startswith(rig.host(primary))
    for filler in fillers:
        filler.unlink()
    until("health", lambda: rig.request("health")["healthy"])
    assert [rig.local(node).info()["run_id"] for node in NODES] == runs
    wait_for_files(rig)
    cut_power(rig)
    boot(rig, NODES)
    check_keys(rig, [*KEYS, "without room"])


@test
def server_starts_without_room_for_the_file(directory: Path) -> None:
    rig = filled(directory, Setup(settings=OPT_OUT), "--replicas=1")
    node = rig.primary()
    rig.local(node).mset({f"large:{number}": os.urandom(MIB) for number in range(24)})
    rig.halt([node], signal.SIGTERM)
    rig.configure("")
    rig.boot(node)
    until("the cause", lambda: "free disk space" in str(rig.request("health")["problems"]))
    until("a write", lambda: rig.discovery().master_for("cache").set("without room", "x"))
    assert rig.local(node).save()
    assert client.missing_keys(rig.local(node), KEYS) == []


@test
def server_without_config_has_the_file_too(directory: Path) -> None:
    rig = UnderDriver(directory, Setup(['rename-command CONFIG ""']))
    write_snapshot(directory / "host1", KEYS)
    boot(rig, NODES)
    rig.create_group("--adopt-from=1")
    until("three replicas", lambda: len(rig.shard()["isr"]) == len(NODES))
    keys = write_everywhere(rig, "late")
    rig.wait_healthy()
    cut_power(rig)
    boot(rig, NODES)
    check_keys(rig, KEYS + keys)
    assert "allow it CONFIG SET" in doctor(rig)


@with_each_server
def primary_refuses_writes_below_the_min_isr(server: str, directory: Path) -> None:
    rig = filled(directory, Setup(server=server))
    primary, first, second = roles(rig)
    until("the limit", lambda: min_replicas(rig, primary))
    rig.halt([first], signal.SIGKILL)
    write_confirmed(rig, primary)
    rig.halt([second], signal.SIGKILL)
    assert is_refused(rig, primary)
    until("a smaller ISR", lambda: rig.shard()["isr"] == [primary])
    # It copies the driver's value into redis.conf, where that must not stay.
    rig.local(primary).config_rewrite()
    rig.ctl("broker", "remove", str(first), "--force")
    assert "group update cache --min-isr 1" in rig.ctl("broker", "remove", str(second), "--force")
    rig.ctl("group", "update", "cache", "--min-isr=1")
    until("a write", lambda: not is_refused(rig, primary))
    until("the user's file", lambda: "min-replicas-to-write 1" not in (rig.example / "redis.conf").read_text())


@test
def min_isr_begins_once_an_adopted_group_has_reached_it(directory: Path) -> None:
    rig = UnderDriver(directory, Setup(["min-replicas-max-lag 0"]))
    write_snapshot(directory / "host1", KEYS)
    rig.set_blocked(1, "sport", True)
    boot(rig, NODES)
    rig.create_group("--adopt-from=1")
    until("a write without replicas", lambda: rig.local(1).set("alone", "x"))
    rig.set_blocked(1, "sport", False)
    until("the limit", lambda: min_replicas(rig, rig.primary()) == 1)
    primary, *replicas = roles(rig)
    rig.halt(replicas, signal.SIGKILL)
    assert is_refused(rig, primary)


@test
def earlier_group_is_named_until_its_min_isr_is_set_again(directory: Path) -> None:
    rig = filled(directory, Setup())
    primary, *_ = roles(rig)
    until("the limit", lambda: min_replicas(rig, primary))
    assert "min ISR" not in doctor(rig)
    rig.ctl("group", "settings", "cache", "--remove", "placement.enforced_min_isr")
    rig.ctl("group", "update", "cache", "--priority=1")
    until("no limit", lambda: not min_replicas(rig, primary))
    assert "group update cache --min-isr 2" in doctor(rig) and rig.request("health")["healthy"]
    rig.ctl("group", "update", "cache", "--min-isr=2")
    until("the limit again", lambda: min_replicas(rig, primary) == 1)


@test
def new_pair_outlives_a_server(directory: Path) -> None:
    rig = filled(directory, Setup(), "--replicas=2")
    assert rig.request("groups/cache")["policy"]["min_isr"] == 1
    old = rig.primary()
    rig.halt([old], signal.SIGKILL)
    until("a write", lambda: rig.discovery().master_for("cache").set("alone", "x"))


@test
def higher_limit_of_the_user_stays(directory: Path) -> None:
    rig = filled(directory, Setup(["min-replicas-to-write 2"]))
    old = rig.primary()
    until("the min ISR", lambda: rig.request("groups/cache")["settings"]["placement.enforced_min_isr"] == "2")
    rig.switch_over()
    until("a successor", lambda: rig.primary() != old)
    rig.wait_healthy()
    assert [min_replicas(rig, node) for node in NODES] == [2, 2, 2]


@test
def kept_roles_are_exempt_from_the_min_isr(directory: Path) -> None:
    rig = filled(directory, Setup(settings="keep_roles = true"))
    primary, *replicas = roles(rig)
    rig.halt(replicas, signal.SIGKILL)
    until("a smaller ISR", lambda: rig.shard()["isr"] == [primary])
    assert rig.local(primary).set("alone", "x") and "min ISR of" not in doctor(rig)


if __name__ == "__main__":
    sys.exit(run_tests(list(TESTS), lambda name, directory: TESTS[name](directory)))
