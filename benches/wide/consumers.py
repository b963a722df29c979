"""Consumer groups and their offsets."""

import functools
from typing import Any

from center import until
from placement_client import Consumer

from .fleet import Fleet
from .measure import LINEAR, SERVER, Floor, Scene
from .servers import CLUSTER, expect


class Consumers(Fleet):
    """The topic `wide` has as many shards as `narrow` has consumer groups. Each topic has a member of `billing`."""

    def fill(self) -> None:
        self.start_brokers(3)
        self.create(["narrow"], 1)
        self.create(["wide"], self.size)
        others = (self.consumer("narrow", name) for name in self.names("readers-", self.size))
        self.call_each("ConsumerService/Consume", ({"consumer": consumer} for consumer in others))
        self.members = {topic: self.join(topic) for topic in ("narrow", "wide")}

    def consumer(self, topic: str, name: str) -> dict[str, Any]:
        return {"cluster": CLUSTER, "group": topic, "name": name, "incarnation": self.random.randbytes(16)}

    def join(self, topic: str, name: str = "billing") -> tuple[dict[str, Any], Any]:
        """Returns the request for a heartbeat, and the shards that the member holds."""
        request: dict[str, Any] = {"consumer": self.consumer(topic, name)}

        def held() -> Any:
            response = self.call("ConsumerService/Consume", **request)
            request.update(member=response.member, revision=response.revision, applied_revision=response.revision)
            return response.shards

        return request, until("the shards", held)

    def commits(self, topic: str) -> list[dict[str, Any]]:
        (request, held), offset = self.members[topic], next(self.serial)
        commit = {"consumer": request["consumer"], "offset": offset}
        return [commit | {"number": shard.leader.number, "epoch": shard.epoch} for shard in held]

    def offsets(self) -> list[tuple[int, int]]:
        return [(number, self.random.randrange(1 << 30)) for number in range(self.size)]

    @functools.cached_property
    def subscription(self) -> Consumer:
        return self.cleanups.enterContext(self.client.consume("wide", "python"))


def heartbeat(site: Consumers, topic: str) -> None:
    request, _held = site.members[topic]
    expect(site.call("ConsumerService/Consume", **request).member, request["member"])


def join_and_leave(site: Consumers, topic: str) -> None:
    request, held = site.join(topic, "visitors")
    site.call("ConsumerService/LeaveConsumerGroup", **request["consumer"])
    expect(len(held), site.size if topic == "wide" else 1)


def commit(site: Consumers, topic: str) -> None:
    request, held = site.members[topic]
    position = {"number": held[0].leader.number, "epoch": held[0].epoch, "offset": next(site.serial)}
    # The response is empty, and a refusal is an error.
    site.call("ConsumerService/CommitOffset", consumer=request["consumer"], **position)


def commit_all(site: Consumers) -> None:
    expect(list(site.call("ConsumerService/CommitOffsets", commits=site.commits("wide")).failures), [])


def python_commit_all(site: Consumers) -> None:
    held = site.subscription.poll(10)
    expect(len(held), site.size)
    site.subscription.commit(dict.fromkeys(held, next(site.serial)))


def store_and_get(site: Consumers) -> None:
    offsets = site.offsets()
    stored = [{"group": "wide", "number": number, "offset": offset} for number, offset in offsets]
    site.call("ConsumerService/StoreOffsets", cluster=CLUSTER, name="external", offsets=stored)
    found = site.call("ConsumerService/GetOffsets", cluster=CLUSTER, name="external").offsets
    expect([(offset.number, offset.offset) for offset in found], offsets)


def rest_store_and_get(site: Consumers) -> None:
    stored = [{"group": "wide", "shard": number, "offset": offset} for number, offset in site.offsets()]
    site.rest("POST", "consumers/external/offsets", {"offsets": stored})
    expect(site.rest("GET", "consumers/external/offsets")["offsets"], stored)


def python_store_and_get(site: Consumers) -> None:
    offsets = {("wide", number): offset for number, offset in site.offsets()}
    site.client.consumer_offsets("external").store(offsets)
    expect(site.client.consumer_offsets("external").get(), offsets)


def import_and_export(site: Consumers) -> None:
    lines = "".join(f"wide,{number},{offset}\n" for number, offset in site.offsets())
    (site.center.directory / "offsets.csv").write_text(lines)
    site.ctl("consumer import external offsets.csv")
    site.ctl("consumer export external", lines)


def rest_reset(site: Consumers) -> None:
    reset = site.rest("POST", "groups/wide/consumers/billing/reset", {"to": {"offset": next(site.serial)}})
    expect(len(reset["offsets"]), site.size)


def rest_show(site: Consumers, topic: str) -> None:
    expect(len(site.rest("GET", f"groups/{topic}/consumers/billing")["shards"]), site.size if topic == "wide" else 1)


STORE = Floor[Consumers]("gRPC", store_and_get)
PUT_ALL = Floor[Consumers]("a transaction with a put for each", lambda s: s.store(s.names("key/", s.size)))

consumers = Scene("consumers", Consumers, 1_000, "shards, and consumer groups")
consumers.add("rest/list", lambda s: s.rest_list("consumers?group=narrow", "consumers", s.size + 1), LINEAR)
consumers.add("rest/show_narrow", lambda s: rest_show(s, "narrow"))
consumers.add("rest/show_wide", lambda s: rest_show(s, "wide"), LINEAR)
consumers.add("ctl/list", lambda s: s.ctl("consumer list narrow", "readers-", s.size), SERVER)
consumers.add("ctl/show_wide", lambda s: s.ctl("consumer show wide billing -o json", '"offset"', s.size), LINEAR)
consumers.add("grpc/heartbeat_narrow", lambda s: heartbeat(s, "narrow"))
consumers.add("grpc/heartbeat_wide", lambda s: heartbeat(s, "wide"), LINEAR)
consumers.add("grpc/commit_narrow", lambda s: commit(s, "narrow"))
consumers.add("grpc/commit_one_of_wide", lambda s: commit(s, "wide"))
consumers.add("grpc/commit_wide", commit_all, PUT_ALL)
consumers.add("grpc/join_leave_narrow", lambda s: join_and_leave(s, "narrow"))
consumers.add("grpc/join_leave_wide", lambda s: join_and_leave(s, "wide"), LINEAR)
consumers.add("grpc/store_get", store_and_get, PUT_ALL)
consumers.add("rest/store_get", rest_store_and_get, STORE)
consumers.add("python/store_get", python_store_and_get, STORE)
consumers.add("ctl/import_export", import_and_export, LINEAR)
# The Python consumer sends heartbeats from here on, and a reset deposes the member whose commits are timed above.
consumers.add("python/commit_wide", python_commit_all, Floor("gRPC", commit_all))
consumers.add("rest/reset_wide", rest_reset, PUT_ALL)

SCENES: list[Scene[Any]] = [consumers]
