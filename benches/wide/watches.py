"""Watches that replay a history, and writes beside many watchers."""

import itertools
from collections.abc import Iterable
from typing import Any

from .measure import ETCD, Floor, Scene
from .servers import LEASE_S, Site, encoded, expect, prefix_range

FIRST_REVISION = 2


class History(Site):
    keys_in_a_revision = 100

    def fill(self) -> None:
        self.store(self.names("key/", self.size), self.keys_in_a_revision)


class SingleWrites(History):
    keys_in_a_revision = 1


def receive(counts: Iterable[int], wanted: int) -> None:
    """Reads a stream, given as the number of events in each message, until it has had `wanted` events."""
    expect(next((total for total in itertools.accumulate(counts) if total >= wanted), None), wanted)


def etcd_replay(site: History) -> None:
    request = {"create_request": {**prefix_range(b"key/"), "start_revision": FIRST_REVISION}}
    with site.stream("Watch/Watch", request) as responses:
        receive((len(response.events) for response in responses), site.size)


def gateway_replay(site: History) -> None:
    create = {name: encoded(key) for name, key in prefix_range(b"key/").items()}
    request = {"create_request": {**create, "start_revision": FIRST_REVISION}}
    with site.http_lines("POST", "/v3/watch", request) as lines:
        receive((line.count(b'"kv"') for line in lines), site.size)


def grpc_replay(site: History) -> None:
    request = {"keys": {"prefix": b"key/"}, "after_revision": FIRST_REVISION - 1}
    with site.stream("KvService/Watch", request) as responses:
        receive((len(response.events) for response in responses), site.size)


def rest_replay(site: History) -> None:
    with site.http_lines("GET", f"/v1/watch?prefix=key/&from={FIRST_REVISION}") as lines:
        receive((line.count(b'"event":"put"') for line in lines), site.size)


def python_replay(site: History) -> None:
    with site.client.watch("key/", prefix=True, after=FIRST_REVISION - 1) as watch:
        receive((1 for _ in iter(lambda: watch.next(10), None)), site.size)


def ctl_replay(site: History) -> None:
    site.ctl(f"kv watch --prefix key/ --from {FIRST_REVISION}", "key/", site.size, lines=site.size)


def etcdctl_replay(site: History) -> None:
    site.etcdctl(f"watch --prefix key/ --rev {FIRST_REVISION}", "key/", site.size, lines=3 * site.size)


REPLAY = Floor[History]("etcd's Watch", etcd_replay, "etcd")

history = Scene("history", History, 50_000, "events, 100 in a revision")
history.add("etcd/replay", etcd_replay, ETCD)
history.add("gateway/replay", gateway_replay, ETCD)
history.add("grpc/replay", grpc_replay, REPLAY)
history.add("rest/replay", rest_replay, Floor("etcd's gateway", gateway_replay, "etcd"))
history.add("python/replay", python_replay, REPLAY)
history.add("ctl/replay", ctl_replay, Floor("etcdctl", etcdctl_replay, "etcd"))

revisions = Scene[History]("revisions", SingleWrites, 3_000, "events, one in a revision")
revisions.add("etcd/replay", etcd_replay, ETCD)
revisions.add("grpc/replay", grpc_replay, REPLAY)


class Watchers(Site):
    """Half of the watchers wait for the key `shared`, and each of the others for a prefix of its own."""

    def fill(self) -> None:
        self.sharing = (self.size + 1) // 2
        ranges = [prefix_range(name.encode()) for name in self.names("idle/", self.size - self.sharing)]
        requests = [{"create_request": keys} for keys in [{"key": b"shared"}] * self.sharing + ranges]
        self.responses = self.cleanups.enterContext(self.stream("Watch/Watch", *requests, timeout=LEASE_S // 6))
        receive((response.created for response in self.responses), self.size)


def put_unwatched(site: Watchers) -> None:
    expect(site.call("KV/Put", key=site.name("idle-").encode(), value=b"value").header.revision > 1)


def put_watched(site: Watchers) -> None:
    site.call("KV/Put", key=b"shared", value=site.text().encode())
    receive((len(response.events) for response in site.responses), site.sharing)


def add_watcher(site: Watchers) -> None:
    with site.stream("Watch/Watch", {"create_request": prefix_range(site.name("idle/").encode())}) as responses:
        expect(next(responses).created)


watchers = Scene("watchers", Watchers, 2_000, "watchers")
watchers.add("etcd/put_unwatched", put_unwatched, ETCD)
watchers.add("etcd/put_watched", put_watched, ETCD)
watchers.add("etcd/create", add_watcher, ETCD)

SCENES: list[Scene[Any]] = [history, revisions, watchers]
