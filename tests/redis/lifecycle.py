"""Tests example/redis under confirmed writes. Each test runs in namespaces of its own, side by side."""

import os
import signal
import socket
import sys
import threading
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

import client
from rig import (
    BRIDGE,
    NODES,
    AgentRig,
    Writer,
    address,
    confirming_writer,
    lost_writes,
    run,
    run_tests,
    send_signal,
    set_and_wait,
    until,
    write_snapshot,
)

REQUEST_BYTES_MAX = 1024


def followers(rig: AgentRig) -> list[int]:
    primary = rig.primary()
    return [node for node in NODES if node != primary]


def crashed_primary_returns_empty_and_catches_up(rig: AgentRig, _: Writer) -> None:
    for _round in range(3):
        old = rig.primary()
        epoch = rig.request(f"nodes/{old}")["epoch"]
        send_signal(rig.pids(old, "redis-server"), signal.SIGKILL)
        until("a new registration", lambda: rig.request(f"nodes/{old}")["epoch"] > epoch)  # noqa: B023
        rig.wait_in_sync(NODES)


def drained_primary_is_moved_and_emptied(rig: AgentRig, _: Writer) -> None:
    old = rig.primary()
    rig.add(4, f"rack{old}")
    rig.ctl("node", "drain", str(old))
    rig.wait_in_sync([node for node in (*NODES, 4) if node != old])
    until("the drop hook", lambda: rig.local(old).dbsize() == 0)
    # The emptied instance has to copy everything again, not resume where it was.
    rig.ctl("node", "undrain", str(old))
    rig.ctl("node", "drain", "4")
    rig.wait_in_sync(NODES)
    rig.ctl("shard", "transfer", "cache/0", "--to", str(old))
    until("the transfer", lambda: rig.primary() == old)


def lost_host_is_replaced(rig: AgentRig, _: Writer) -> None:
    rig.request("limits", put=rig.request("")["limits"] | {"replace_after_ms": 2000})
    old = rig.primary()
    rig.add(4, f"rack{old}")
    send_signal(rig.pids(old, "placement-agent"), signal.SIGKILL)
    until("the end of the killed agent's Redis", lambda: not rig.pids(old))
    rig.wait_in_sync([node for node in (*NODES, 4) if node != old])


def rolling_restart(rig: AgentRig, _: Writer) -> None:
    for node in NODES:
        rig.processes[node].terminate()
        assert rig.processes[node].wait(60) == 0
        rig.start(node, f"rack{node}")
        rig.wait_in_sync(NODES)


def write_is_unconfirmed_while_an_electable_replica_lacks_it(rig: AgentRig, _: Writer) -> None:
    primary, behind = rig.primary(), followers(rig)[0]
    connection = client.connect(address(primary))
    rig.set_connected(behind, False)
    until("WAIT 1", lambda: set_and_wait(connection, "key") == 1)
    try:
        client.set_confirmed(connection, "key", "x", timeout_s=0.3)
    except client.UnconfirmedError:
        pass
    else:
        assert behind not in rig.shard()["isr"], "confirmed without an in-sync replica"
    rig.wait_in_sync([node for node in NODES if node != behind])
    rig.set_connected(behind, True)
    rig.wait_in_sync(NODES)


def replica_promoted_by_hand_is_demoted(rig: AgentRig, _: Writer) -> None:
    rogue = followers(rig)[0]
    run_id = rig.local(rogue).info()["run_id"]
    epoch = rig.request(f"nodes/{rogue}")["epoch"]
    rig.local(rogue).replicaof("no", "one")
    until("a new registration", lambda: rig.request(f"nodes/{rogue}")["epoch"] > epoch)
    rig.wait_in_sync(NODES)
    assert rig.local(rogue).info()["run_id"] == run_id


def empty_replica_is_not_elected_after_all_have_stopped(rig: AgentRig, writer: Writer) -> None:
    for process in rig.processes.values():
        process.terminate()
    assert [process.wait(60) for process in rig.processes.values()] == [0, 0, 0]
    # Whichever replica stopped last, another one has every confirmed write too.
    (rig.directory / "host1/dump.rdb").unlink()
    for node in NODES:
        rig.start(node, f"rack{node}")
    until("all three", lambda: all(node["state"] == "serving" for node in rig.request("nodes")["nodes"]))
    assert rig.shard()["leader"] is None
    time.sleep(3)  # For their reports of the log ends.
    until("the recovery", lambda: rig.ctl("shard", "recover", "cache/0", "--accept-loss"))
    assert rig.primary() != 1
    assert not lost_writes(rig, writer)


def existing_data_is_kept_and_adopted(rig: AgentRig, writer: Writer) -> None:
    rig.ctl("group", "delete", "cache")
    until("the drops", lambda: not list(rig.directory.glob("host*/placement-shards/*.json")))
    writer.written.clear()
    source = rig.local(2)
    source.config_set("replica-read-only", "no")
    source.mset({f"old:{number}": "x" for number in range(1000)})
    source.config_set("replica-read-only", "yes")
    rig.create_group()
    until("the reason", lambda: "--adopt-from 2" in rig.ctl("cluster", "health"))
    rig.ctl("group", "delete", "cache")
    until("the drops", lambda: not list(rig.directory.glob("host*/placement-shards/*.json")))
    writer.written.clear()
    writer.written.update({f"old:{number}": 0 for number in range(1000)})
    rig.create_group("--adopt-from", "2")
    rig.wait_in_sync(NODES)
    rig.processes[2].kill()
    rig.wait_in_sync([1, 3])


def busy_replica_is_not_restarted(rig: AgentRig, _: Writer) -> None:
    busy = followers(rig)[0]
    pids = rig.pids(busy, "redis-server")
    rig.local(busy).execute_command("DEBUG", "SLEEP", "10")  # type: ignore[no-untyped-call]
    rig.wait_in_sync(NODES)
    assert rig.pids(busy, "redis-server") == pids


def kept_roles_outlast_the_center(rig: AgentRig, writer: Writer) -> None:
    primary, epoch = client.connect(address(rig.primary())), rig.shard()["leader_epoch"]
    rig.center.kill()
    for second in range(int(os.environ.get("OUTAGE_SECONDS", "15"))):
        time.sleep(1)
        client.set_confirmed(primary, f"outage:{second}", "x")
        writer.written[f"outage:{second}"] = time.monotonic()
    rig.start_center()
    rig.wait_in_sync(NODES)
    assert rig.shard()["leader_epoch"] == epoch


def kept_roles_lose_nothing_when_the_primary_is_cut_off_from_the_center(rig: AgentRig, _: Writer) -> None:
    old = rig.primary()
    local = rig.local(old)
    stale = Writer("stale", lambda key: client.set_confirmed(local, key, "x"))
    run("ip", "-n", f"host{old}", "route", "add", "blackhole", BRIDGE)
    run("ip", "route", "add", "blackhole", f"10.77.0.{old}")
    rig.wait_in_sync([node for node in NODES if node != old])
    assert local.set("unconfirmed", "x"), "it has kept its role"
    run("ip", "-n", f"host{old}", "route", "del", "blackhole", BRIDGE)
    run("ip", "route", "del", "blackhole", f"10.77.0.{old}")
    rig.wait_in_sync(NODES)
    stale.stop()
    assert stale.written and not lost_writes(rig, stale)


def wait_asynchronous(rig: AgentRig) -> None:
    until("compared positions", lambda: all(rig.request(f"nodes/{node}")["asynchronous"] for node in followers(rig)))


def kill_host(rig: AgentRig, node: int) -> None:
    send_signal(rig.pids(node), signal.SIGKILL)


def most_advanced_replica_succeeds_a_dead_primary(rig: AgentRig, writer: Writer) -> None:
    rig.ctl("cluster", "balance", "manual")
    for victim in ("", "redis-server"):
        wait_asynchronous(rig)
        old = rig.primary()
        # Without positions, the first one would be elected.
        behind, ahead = (node for node in rig.shard()["replicas"] if node != old)
        connection = client.connect(address(old))
        run("ip", "-n", f"host{old}", "route", "add", "blackhole", f"10.77.0.{behind}")
        for number in range(20):
            if set_and_wait(connection, f"{victim}:{number}"):
                writer.written[f"{victim}:{number}"] = 0
        send_signal(rig.pids(old, victim), signal.SIGKILL)
        assert until("a successor", lambda: {rig.primary()} - {old}) == {ahead}  # noqa: B023
        run("ip", "-n", f"host{old}", "route", "del", "blackhole", f"10.77.0.{behind}")
        if not victim:
            rig.start(old, f"rack{old}")
        rig.wait_in_sync(NODES)


def transfers_lose_no_plain_write(rig: AgentRig, writer: Writer) -> None:
    for turn in range(6):
        wait_asynchronous(rig)
        connection = client.connect(address(rig.primary()))
        plain = Writer(f"plain{turn}", lambda key: connection.set(key, "x"), pause_s=0)  # noqa: B023
        until("writes", lambda: len(plain.written) > 200)  # noqa: B023
        rig.ctl("shard", "transfer", "cache/0", "--to", str(followers(rig)[turn % 2]))
        plain.stop()
        rig.wait_in_sync(NODES)
        writer.written.update(plain.written)


def primary_resumes_if_its_successor_cannot_catch_up(rig: AgentRig, writer: Writer) -> None:
    wait_asynchronous(rig)
    old = rig.primary()
    behind = followers(rig)[0]
    run("ip", "-n", f"host{old}", "route", "add", "blackhole", f"10.77.0.{behind}")
    rig.local(old).set("last", "x")
    writer.written["last"] = 0
    try:
        rig.ctl("shard", "transfer", "cache/0", "--to", str(behind))
    except ChildProcessError as error:
        assert "did not catch up" in str(error), error
    else:
        raise AssertionError("the transfer has succeeded")
    assert rig.primary() == old


def power_loss_keeps_the_data_of_the_last_in_sync_replicas(rig: AgentRig, writer: Writer) -> None:
    with (rig.example / "redis.conf").open("a") as conf:
        conf.write("appendonly yes\nappendfsync always\n")
    rolling_restart(rig, writer)
    until("the files", lambda: not any(rig.local(node).info()["aof_rewrite_in_progress"] for node in NODES))
    # A tie would go to the first replica. It must miss records of the last leader epoch.
    stale, *others = rig.shard()["replicas"]
    rig.ctl("shard", "transfer", "cache/0", "--to", str(others[0]))
    rig.wait_in_sync(NODES)
    kill_host(rig, stale)
    rig.wait_in_sync(others)
    count = len(writer.written)
    until("further writes", lambda: len(writer.written) > count + 100)
    send_signal([pid for node in others for pid in rig.pids(node)], signal.SIGKILL)
    for node in NODES:
        until("the end of its processes", lambda: not rig.pids(node))  # noqa: B023
        rig.start(node, f"rack{node}")
    count = len(writer.written)
    until("writes without an administrator", lambda: len(writer.written) > count + 20)
    assert rig.primary() != stale
    assert all(rig.request(f"nodes/{node}")["asynchronous"] for node in NODES)


def firewalled_primary_is_replaced(rig: AgentRig, _: Writer) -> None:
    old = rig.primary()
    started = time.monotonic()
    rig.set_blocked(old, "sport", True)
    until("a successor", lambda: rig.primary() != old)
    print(f"a firewalled primary was replaced after {time.monotonic() - started:.1f} s")
    assert f"broker {old} is suspect" in rig.ctl("cluster", "health")
    rig.set_blocked(old, "sport", False)
    until("the end of the suspicion", lambda: rig.request("health")["healthy"])


def lagging_replica_is_named_and_replaced(rig: AgentRig, _: Writer) -> None:
    wait_asynchronous(rig)
    behind = followers(rig)[0]
    rig.set_blocked(behind, "dport", True)
    until("its name", lambda: f"broker {behind} is suspect: it has fallen behind" in rig.ctl("cluster", "health"))
    # Only now: a replica that awaits its replacement no longer makes its broker suspect.
    rig.request("limits", put=rig.request("")["limits"] | {"replace_after_ms": 5000})
    rig.add(4, f"rack{behind}")
    until("its replacement", lambda: behind not in rig.shard()["replicas"])


def full_memory_costs_no_server(rig: AgentRig, _: Writer) -> None:
    restarted, other = followers(rig)
    run_ids = {node: rig.local(node).info()["run_id"] for node in (rig.primary(), other)}
    for node in run_ids:
        rig.local(node).config_set("maxmemory", 1)
    send_signal(rig.pids(restarted, "redis-server"), signal.SIGKILL)
    time.sleep(10)
    assert {node: rig.local(node).info()["run_id"] for node in run_ids} == run_ids
    until("the ISR", lambda: len(rig.shard()["isr"]) == len(NODES))
    for node in run_ids:
        rig.local(node).config_set("maxmemory", 0)


def too_many_clients_cost_no_server(rig: AgentRig, _: Writer) -> None:
    epoch = rig.shard()["leader_epoch"]
    connection = rig.local(rig.primary())
    connection.config_set("maxclients", 1)
    time.sleep(8)
    assert rig.shard()["leader_epoch"] == epoch
    assert "maxclients" in rig.ctl("cluster", "health")
    connection.config_set("maxclients", 100)


def status_whose_connection_is_killed_reports_no_problem(rig: AgentRig, _: Writer) -> None:
    """The first connection is closed, as by the `CLIENT KILL` of another hook. Later ones reach the primary."""
    path = rig.directory / "redis.sock"
    target = rig.directory / f"host{rig.primary()}/redis.sock"
    listener = socket.create_server(str(path), family=socket.AF_UNIX)

    def close_first() -> None:
        with listener, listener.accept()[0] as connection:
            # redis-cli begins with requests of its own.
            while (request := connection.recv(REQUEST_BYTES_MAX)) and b"replication" not in request:
                connection.sendall(b"-ERR unknown\r\n")
            path.unlink()
            path.symlink_to(target)

    threading.Thread(target=close_first, daemon=True).start()
    variables = [f"PLACEMENT_DATA={rig.directory}", "PLACEMENT_SHARDS=cache/0"]
    status = run("env", f"--chdir={rig.example}", *variables, "./redis.sh", "status")
    assert '"leading": true' in status, status


def transfer_closes_the_connections_of_the_old_primary(rig: AgentRig, _: Writer) -> None:
    connection = rig.local(rig.primary())
    before = connection.client_id()
    rig.ctl("shard", "transfer", "cache/0", "--to", str(followers(rig)[0]))
    assert until("a connection", connection.client_id) != before


def old_primary_takes_no_write_after_its_successor(rig: AgentRig, writer: Writer) -> None:
    rig.ctl("cluster", "balance", "manual")
    for paused in ("redis-server", "placement-agent", None):
        old = rig.primary()
        probes = {node: Writer(f"probe{node}", partial(rig.local(node).set, value="x")) for node in NODES}
        staying = Writer(f"staying:{paused}", partial(rig.set_confirmed, rig.local(old)))
        until("writes", lambda: staying.written)  # noqa: B023
        pids = rig.pids(old, paused) if paused else []
        send_signal(pids, signal.SIGSTOP)
        rig.set_connected(old, bool(paused))
        [new] = until("a successor", lambda: {rig.primary()} - {old})  # noqa: B023
        first = min(until("its writes", partial(probes[new].times_after, 0)))
        rig.set_connected(old, True)
        send_signal(pids, signal.SIGCONT)
        time.sleep(2)
        rig.wait_in_sync(NODES)
        for each in (staying, *probes.values()):
            each.stop()
        assert probes[old].times_after(first) == [], paused
        writer.written.update(staying.written)


def start_over(rig: AgentRig, writer: Writer, lines: str) -> None:
    """Deletes the group and the data, stops the agents, and adds lines to redis.conf."""
    rig.ctl("group", "delete", "cache")
    until("the drops", lambda: not list(rig.directory.glob("host*/placement-shards/*.json")))
    writer.written.clear()
    for node in NODES:
        rig.processes[node].terminate()
        rig.processes[node].wait(60)
        (rig.directory / f"host{node}/dump.rdb").unlink()
    with (rig.example / "redis.conf").open("a") as conf:
        conf.write(lines)


def snapshot_is_adopted_with_an_append_only_file(rig: AgentRig, writer: Writer) -> None:
    start_over(rig, writer, "appendonly yes\n")
    writer.written.update({f"old:{number}": 0 for number in range(1000)})
    write_snapshot(rig.directory / "host2", list(writer.written))
    for node in NODES:
        rig.start(node, f"rack{node}")
    rig.create_group("--adopt-from", "2")
    rig.wait_in_sync(NODES)


def protected_mode_is_named_and_a_password_works(rig: AgentRig, writer: Writer) -> None:
    start_over(rig, writer, "protected-mode yes\n")
    for node in NODES:
        rig.start(node, f"rack{node}")
    until("the reason", lambda: "set requirepass" in (rig.directory / "host1.out").read_text())
    with (rig.example / "redis.conf").open("a") as conf:
        conf.write('requirepass "open sesame"\n')
    os.environ["REDISCLI_AUTH"] = "open sesame"
    rig.create_group()
    rig.wait_in_sync(NODES)


TESTS: dict[str, Callable[[AgentRig, Writer], None]] = {
    test.__name__: test
    for test in (
        crashed_primary_returns_empty_and_catches_up,
        drained_primary_is_moved_and_emptied,
        lost_host_is_replaced,
        rolling_restart,
        write_is_unconfirmed_while_an_electable_replica_lacks_it,
        replica_promoted_by_hand_is_demoted,
        empty_replica_is_not_elected_after_all_have_stopped,
        existing_data_is_kept_and_adopted,
        busy_replica_is_not_restarted,
        kept_roles_outlast_the_center,
        kept_roles_lose_nothing_when_the_primary_is_cut_off_from_the_center,
        most_advanced_replica_succeeds_a_dead_primary,
        transfers_lose_no_plain_write,
        primary_resumes_if_its_successor_cannot_catch_up,
        power_loss_keeps_the_data_of_the_last_in_sync_replicas,
        firewalled_primary_is_replaced,
        lagging_replica_is_named_and_replaced,
        full_memory_costs_no_server,
        old_primary_takes_no_write_after_its_successor,
        too_many_clients_cost_no_server,
        status_whose_connection_is_killed_reports_no_problem,
        transfer_closes_the_connections_of_the_old_primary,
        snapshot_is_adopted_with_an_append_only_file,
        protected_mode_is_named_and_a_password_works,
    )
}


def run_inside(name: str, directory: Path) -> None:
    rig = AgentRig(directory, "keep_roles = true\n" if name.startswith("kept_roles") else "")
    writer = confirming_writer(rig)
    until("confirmed writes", lambda: len(writer.written) > 20)
    TESTS[name](rig, writer)
    finished = time.monotonic()
    until("confirmed writes afterwards", lambda: len(writer.times_after(finished)) > 20)
    writer.stop()
    assert lost_writes(rig, writer) == []


if __name__ == "__main__":
    sys.exit(run_tests(list(TESTS), run_inside))
