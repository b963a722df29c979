"""Programs that fork or use gevent, and so need a process of their own. Usage: programs.py FUNCTION ENDPOINT"""

import importlib
import json
import multiprocessing
import os
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path
from wsgiref.types import StartResponse, WSGIApplication, WSGIEnvironment

from placement_client import Client, InvalidError, NewGroup, Shard, Worker

FORK = multiprocessing.get_context("fork")
# Longer than a test waits, and short enough that a failed test leaves nothing behind.
LIFETIME_S = 120
FORKS = 12


def connect(endpoint: str) -> Client:
    return Client(endpoint, cluster="worker:main", timeout=LIFETIME_S)


def say(text: object) -> None:
    os.write(sys.stdout.fileno(), f"{text}\n".encode())


def attempt(action: Callable[[], object]) -> None:
    try:
        say(action())
    except InvalidError as error:
        say(error)


def in_child(action: Callable[[], object]) -> None:
    child = FORK.Process(target=attempt, args=[action], daemon=True)
    child.start()
    child.join(LIFETIME_S)
    assert child.exitcode == 0, child


def patch() -> None:
    importlib.import_module("gevent.monkey").patch_all()
    # gevent would do this only after its first fork, and never see a child that has exited by then.
    importlib.import_module("gevent").get_hub().loop.install_sigchld()


def terminating_worker(client: Client) -> None:
    def start(shard: Shard) -> None:
        child = FORK.Process(target=time.sleep, args=[LIFETIME_S])
        child.start()
        child.terminate()
        child.join()
        say(f"exit code {child.exitcode}")

    Worker(client, 1, start, id).run()


def careless_worker(client: Client) -> None:
    """It never stops its child. Its `stop` returns once the file `proceed` exists."""

    def wait_until(condition: Callable[[], bool]) -> None:
        end = time.monotonic() + LIFETIME_S
        while not condition() and time.monotonic() < end:
            time.sleep(0.05)

    def work(shard: Shard) -> None:
        attempt(lambda: shard.fail("in the child"))
        say(f"child {os.getpid()}")
        shard.stopping.wait(LIFETIME_S)
        say(f"stopping, held: {shard.is_held()}")
        wait_until(lambda: not shard.is_held())
        say("lost")
        time.sleep(LIFETIME_S)

    def start(shard: Shard) -> None:
        FORK.Process(target=work, args=[shard]).start()

    Worker(client, 1, start, lambda _: wait_until(Path("proceed").exists)).run()


def forks_during_requests(client: Client) -> None:
    watch = client.watch("parent")

    def fork() -> None:
        for _ in range(FORKS):
            in_child(lambda: client.put("child", ""))

    forks = threading.Thread(target=fork)
    forks.start()
    revisions = []
    while forks.is_alive():
        revisions.append(client.put("parent", ""))
    say(f"all events: {[next(watch).revision for _ in revisions] == revisions}")


def inherited_objects(client: Client) -> None:
    with client.watch("a") as watch, client.lock("lock", ttl=LIFETIME_S) as lock:
        in_child(watch.next)
        in_child(lock.release)
        in_child(lambda: f"held in the child: {lock.is_held()}")
        child = FORK.Process(target=lambda: say(f"ended: {lock.ended.wait(LIFETIME_S)}, held: {lock.is_held()}"))
        child.start()
    child.join()


def inherited_groups(client: Client) -> None:
    groups = client.groups
    groups.create(NewGroup("jobs", 1, mode="assignment"))
    client.locate("jobs", "a")
    tables = client._own_leaders()._shared
    assert tables

    def grow() -> str:
        # As if another thread had held the lock during the fork.
        holder = threading.Thread(target=tables._changed.acquire, args=[False])
        holder.start()
        holder.join()
        client.locate("jobs", "a")
        groups.update("jobs", shards=2)
        return f"found shard {client.locate_shard('jobs', 1).shard}"

    in_child(grow)


def fork_after_request(client: Client) -> None:
    client.get("a")
    in_child(lambda: client.get("a"))


def gevent_worker(early: Client) -> None:
    patch()
    attempt(lambda: early.get("a"))
    client = connect(sys.argv[2])
    shards = []

    def start(shard: Shard) -> None:
        shards.append(shard)
        say(client.locate("jobs", "a"))

    Worker(client, 1, start, id).run()
    fork_after_request(client)
    in_child(shards[0].is_held)


def lookup_app(endpoint: str) -> WSGIApplication:
    """For gunicorn."""
    client = connect(endpoint)
    client.locate("jobs", "a")

    def app(_: WSGIEnvironment, start_response: StartResponse) -> list[bytes]:
        location = client.locate("jobs", "a")
        start_response("200 OK", [])
        return [json.dumps([location.node, location.stale]).encode()]

    return app


if __name__ == "__main__":
    globals()[sys.argv[1]](connect(sys.argv[2]))
