"""Tests the agent's Redis driver and its Sentinel port. Each test runs in namespaces of its own, side by side."""

import contextlib
import json
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from redis import RedisError

import client
import troubles
from managed import OPT_OUT, SENTINEL_PORT, Setup, UnderDriver
from rig import (
    BINARIES,
    BRIDGE,
    FAILURES,
    NODES,
    Writer,
    run,
    run_tests,
    send_signal,
    until,
    write_snapshot,
)

TESTS: dict[str, Callable[[Path], None]] = {}
KEYS = [f"old:{number}" for number in range(1000)]


def test(function: Callable[[Path], None]) -> None:
    TESTS[function.__name__] = function


def filled(directory: Path, setup: Setup | None = None, *flags: str) -> UnderDriver:
    """By default without persistence, so that a kill shows."""
    rig = UnderDriver(directory, setup or Setup(['save ""'], settings=OPT_OUT)).open(*flags)
    primary = rig.local(rig.primary())
    until(
        "the keys",
        lambda: primary.mset(dict.fromkeys(KEYS, "x")) and primary.wait(2, 500) == len(rig.shard()["isr"]) - 1,
    )
    # An agent notes a server's first copy at its next look. Until then the data is unknown, and elections wait.
    files = [directory / f"host{node}/placement-redis.epochs" for node in rig.shard()["isr"]]
    until("the epochs", lambda: all(json.loads(file.read_text())["starts"] for file in files))
    return rig


def check_keys(rig: UnderDriver, keys: list[str] = KEYS) -> None:
    rig.wait_healthy()
    assert client.missing_keys(rig.local(rig.primary()), keys) == []


def log(rig: UnderDriver, node: int) -> str:
    return (rig.directory / f"host{node}.out").read_text()


def ask(node: int, request: bytes) -> bytes:
    """Everything that an agent's Sentinel port answers."""
    answer = b""
    with (
        socket.create_connection((f"10.77.0.{node}", SENTINEL_PORT), timeout=1.5) as connection,
        contextlib.suppress(OSError),
    ):
        connection.sendall(request)
        while part := connection.recv(4096):
            answer += part
    return answer


def encode(*commands: str) -> bytes:
    lists = [command.split() for command in commands]
    return "".join(
        f"*{len(words)}\r\n" + "".join(f"${len(word)}\r\n{word}\r\n" for word in words) for words in lists
    ).encode()


@test
def fifty_transfers_lose_no_write(directory: Path) -> None:
    rig = filled(directory)
    primary = rig.discovery(2).master_for("cache")
    writer = Writer("plain", lambda key: primary.set(key, "x"), pause_s=0.001)
    for _turn in range(50):
        old = rig.primary()
        rig.switch_over()
        switched = time.monotonic()
        until("writes", lambda: rig.primary() != old and len(writer.times_after(switched)) > 50)  # noqa: B023
        rig.wait_healthy()
    writer.stop()
    check_keys(rig, list(writer.written))
    print(f"50 transfers under {len(writer.written)} writes")


@test
def restoring_the_center_keeps_the_servers_running(directory: Path) -> None:
    rig = filled(directory)
    backup = str(directory / "backup.snap")
    rig.ctl("snapshot", "save", backup)
    # The brokers get epochs that the backup does not know.
    rig.ctl("broker", "config", "placement.restart_soak_ms=1000")
    rig.ctl("restart", "start", "--wait")
    check_keys(rig)
    servers = {node: rig.local(node).info()["run_id"] for node in NODES}
    rig.center.kill()
    rig.center.wait()
    (directory / "center").rename(directory / "lost")
    member = ["--node-id=1", "--cluster-name=placement-center"]
    rig.ctl("snapshot", "restore", backup, f"--data-path={directory}/center", *member)
    rig.start_center()
    check_keys(rig)
    assert {node: rig.local(node).info()["run_id"] for node in NODES} == servers


@test
def agent_that_is_cut_off_names_no_deposed_primary(directory: Path) -> None:
    rig = filled(directory, Setup(settings="keep_roles = true"))
    old = rig.primary()
    rig.set_managers(False)
    time.sleep(6)
    assert rig.discovery().master_for("cache").set("without the center", "x")
    run("ip", "-n", f"host{old}", "rule", "add", "to", BRIDGE, "dport", "8871", "blackhole")
    rig.set_managers(True)
    until("a successor", lambda: rig.shard()["leader"] not in (None, old))
    time.sleep(2)
    assert rig.local(old).role()[0] == b"master"
    assert ask(old, encode("SENTINEL masters", "SENTINEL get-master-addr-by-name cache", "PING")) == b"*0\r\n"


@test
def sentinel_port_needs_its_password_and_changes_nothing(directory: Path) -> None:
    (directory / "password").write_text("sesame\n")
    UnderDriver(directory, Setup(settings='redis.sentinel.password_file = "../password"')).open()
    answer = ask(
        1,
        encode(
            "SENTINEL masters",
            "AUTH wrong",
            "SUBSCRIBE +switch-master",
            "AUTH sesame",
            "SENTINEL failover cache",
            "SET a b",
            "QUIT",
        ),
    )
    assert [line.split()[0] for line in answer.splitlines()] == b"-NOAUTH -WRONGPASS -NOAUTH +OK -ERR -ERR +OK".split()
    for request in (
        b"*2000000000\r\n" + b"$0\r\n\r\n" * 3000,
        b"*1\r\n$9000000000000000000\r\n" + bytes(20_000),
        b"*1\r\n" * 4000,
        b"%-1\r\n" + bytes(20_000),
        b"GET / HTTP/1.1\r\n",
    ):
        assert ask(1, request).startswith(b"-ERR Protocol error"), request[:30]
    assert b"6379" in ask(1, encode("HELLO 3 AUTH default sesame", "SENTINEL get-master-addr-by-name cache", "QUIT"))


@test
def full_memory_and_too_many_clients_cost_no_server(directory: Path) -> None:
    rig = filled(directory)
    old = rig.primary()
    pids = rig.server_pids(old)[:1]
    connection = rig.local(old)
    connection.config_set("maxmemory", 1)
    troubles.host_dies(rig, old % 3 + 1, 6)
    rig.wait_healthy()
    connection.config_set("maxclients", 1)
    connection.client_kill_filter(_type="normal", skipme=True)
    time.sleep(6)
    assert "maxclients" in rig.ctl("cluster", "health")
    connection.config_set("maxclients", 100)
    check_keys(rig)
    assert rig.primary() == old and pids[0] in rig.server_pids(old)
    assert connection.dbsize() == len(KEYS), "the driver has a key of its own"
    until("its load", lambda: any(shard["load"]["cpu"] for shard in rig.request("load")["hottest"]))


@test
def transfer_closes_the_connections_of_the_old_primary(directory: Path) -> None:
    rig = filled(directory)
    connection = rig.local(rig.primary())
    before = connection.client_id()
    rig.switch_over()
    assert until("a connection", connection.client_id) != before


@test
def only_copy_outlasts_a_hang_a_paused_agent_and_a_killed_one(directory: Path) -> None:
    rig = filled(directory, None, "--replicas=1")
    node = rig.primary()
    pids = rig.server_pids(node)
    troubles.redis_pauses(rig, node, 8)
    check_keys(rig)
    rig.processes[node].send_signal(signal.SIGSTOP)
    until("the fence", lambda: rig.shard()["leader"] is None)
    send_signal(pids, signal.SIGCONT)
    with contextlib.suppress(RedisError):
        assert not rig.local(node, 1).ping(), "it runs without a lease"
    rig.processes[node].send_signal(signal.SIGCONT)
    check_keys(rig)
    assert rig.server_pids(node) == pids
    epoch = rig.shard()["leader_epoch"]
    rig.crash_watcher(node)
    until("a new epoch", lambda: rig.shard()["leader_epoch"] > epoch)
    check_keys(rig)


@test
def slow_commands_that_follow_the_primary_cause_one_failover(directory: Path) -> None:
    rig = filled(directory)
    rig.ctl("cluster", "balance", "manual")
    for _attempt in range(4):
        with contextlib.suppress(*FAILURES):
            rig.local(rig.primary(), 6).execute_command("DEBUG", "SLEEP", 5)
        time.sleep(1)
    check_keys(rig)
    assert sum(log(rig, node).count("freezing the program") for node in NODES) == 1


@test
def hung_primary_is_replaced_even_against_caps(directory: Path) -> None:
    rig = filled(directory)
    old = rig.primary()
    for node in set(NODES) - {old}:
        rig.ctl("broker", "caps", str(node), "--leaders=0")
    send_signal(rig.server_pids(old), signal.SIGSTOP)
    until("a successor", lambda: rig.primary() != old)
    # The promotion closes the connections of clients.
    until("its promotion", lambda: rig.local(rig.primary()).info("replication")["role"] == "master")
    assert client.missing_keys(rig.local(rig.primary()), KEYS) == []


@test
def snapshot_is_adopted_with_an_append_only_file_and_nothing_is_not(directory: Path) -> None:
    rig = UnderDriver(directory, Setup(["appendonly yes"]))
    write_snapshot(directory / "host2", KEYS, rig.setup.executable)
    for node in NODES:
        rig.boot(node)
    rig.create_group("--adopt-from=1")
    until("the refusal", lambda: "its program reports none" in rig.ctl("cluster", "health"))
    assert rig.local(1).role()[0] == b"slave"
    rig.ctl("group", "delete", "cache")
    rig.create_group("--adopt-from=2")
    until("three replicas", lambda: len(rig.shard()["isr"]) == 3)
    check_keys(rig)
    troubles.power_fails(rig, 0, 6)
    check_keys(rig)


@test
def drained_server_is_emptied_with_renamed_commands(directory: Path) -> None:
    renamed = {"FLUSHALL": '""', "CONFIG": '""', "REPLICAOF": "source"}
    lines = ["appendonly yes", *(f"rename-command {old} {new}" for old, new in renamed.items())]
    rig = filled(directory, Setup(lines, "acl", uses_names=True), "--replicas=2")
    for _turn in range(2):
        old = rig.primary()
        rig.ctl("broker", "drain", str(old))
        until("the drop", lambda: ": dropped" in log(rig, old))  # noqa: B023
        assert rig.local(old).dbsize() == 0
        rig.ctl("broker", "undrain", str(old))
        check_keys(rig)


@test
def replicas_that_cannot_connect_are_never_healthy_nor_elected(directory: Path) -> None:
    rig = UnderDriver(directory, Setup(["masterauth wrong", 'save ""'], "password"))
    for node in NODES:
        rig.boot(node)
    rig.create_group()
    until("the keys", lambda: rig.local(rig.primary()).mset(dict.fromkeys(KEYS, "x")))

    def is_alone() -> Any:
        assert not rig.request("health")["healthy"]
        return len(rig.shard()["isr"] + rig.shard()["elr"]) == 1

    until("the end of their eligibility", is_alone)
    old = rig.primary()
    troubles.partition(rig, old, 8)
    for node in NODES:
        rig.local(node).config_set("masterauth", rig.setup.login()["password"])
    check_keys(rig)


@test
def replica_of_a_foreign_server_is_not_elected(directory: Path) -> None:
    rig = filled(directory)
    rig.spawn(
        "foreign", [rig.setup.executable, "--bind", BRIDGE, "--protected-mode", "no", "--repl-diskless-sync-delay", "0"]
    )
    foreign = client.connect(f"{BRIDGE}:6379")
    until("the foreign server", foreign.ping)
    old = rig.primary()
    stray = old % 3 + 1
    # Gives it the higher offset before its agent can notice.
    rig.processes[stray].send_signal(signal.SIGSTOP)
    rig.local(stray).replicaof(BRIDGE, 6379)
    until("the foreign data", lambda: foreign.set("foreign", bytes(100_000)) and foreign.wait(1, 100))
    send_signal(rig.server_pids(old), signal.SIGKILL)
    rig.processes[stray].send_signal(signal.SIGCONT)
    assert until("a successor", lambda: {rig.primary()} - {old}) != {stray}
    check_keys(rig)


@test
def unusable_configurations_are_named(directory: Path) -> None:
    (directory / "agent.toml").write_text(
        f'center = "127.0.0.1:1"\ncluster = "a:b"\nredis = {{ conf = "redis.conf", server = "{Setup().executable}" }}'
    )
    command = [
        str(BINARIES / "placement-agent"),
        "--conf=agent.toml",
        "--node=1",
        "--data=data",
        "--address=10.77.0.1:6379",
    ]
    for text, expected in {
        "": "protected mode",
        "requirepass a\nbind 127.0.0.1 -::1": "only loopback",
        "cluster-enabled yes": "cluster-enabled",
        "include missing.conf": "missing.conf",
    }.items():
        (directory / "redis.conf").write_text(text)
        result = subprocess.run(command, cwd=directory, capture_output=True, text=True, timeout=20, check=False)
        assert result.returncode == 2 and expected in result.stderr, result


if __name__ == "__main__":
    sys.exit(run_tests(list(TESTS), lambda name, directory: TESTS[name](directory)))
