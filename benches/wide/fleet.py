"""Topics, shards, brokers, lookups, plans and health, with brokers that exist only as their requests."""

import functools
from collections.abc import Iterator, Sequence
from typing import Any

from center import DEADLINE_S, until
from placement_client import Group, NewGroup

from .measure import LINEAR, SERVER, Floor, Scene
from .servers import BATCH, CLUSTER, CLUSTER_PATH, Site, batches, expect

RACKS = 3
GROUP_SHARDS_MAX = 10_000
POLICY = {"replicas": 3, "min_isr": 2}
REGISTER = "PlacementService/RegisterNode"


class Fleet(Site):
    """A cluster whose brokers have sent one heartbeat, and whose shards move only on request."""

    def start_brokers(self, count: int) -> None:
        self.call("PlacementService/CreateCluster", cluster=CLUSTER)
        self.place("SetBalance", balance="MANUAL")
        nodes = range(1, count + 1)
        self.sessions: dict[int, dict[str, Any]] = {}
        for response, node in zip(self.call_each(REGISTER, map(self.registration, nodes)), nodes, strict=True):
            self.sessions[node] = {"cluster": CLUSTER, "node": node, "epoch": response.epoch}
        revision = self.place("ListNodes").revision
        for node in nodes:
            self.heartbeat(node, revision)
        until("the brokers", lambda: not self.rest("GET", "health")["nodes_not_serving"])

    def registration(self, node: int) -> dict[str, Any]:
        identity = {"cluster": CLUSTER, "node": node, "incarnation": self.random.randbytes(16), "seals_shards": True}
        return identity | {"addresses": [f"127.0.0.1:{20_000 + node}"], "labels": {"rack": f"rack-{node % RACKS}"}}

    def heartbeat(self, node: int, revision: int) -> None:
        request = {"session": self.sessions[node], "sequence": next(self.serial), "applied_revision": revision}
        with self.stream("PlacementService/Heartbeat", request) as responses:
            expect(next(responses).sequence, request["sequence"])

    def place(self, method: str, /, **fields: Any) -> Any:
        return self.call(f"PlacementService/{method}", cluster=CLUSTER, **fields)

    def create(self, names: Sequence[str], shards: int) -> None:
        for batch in batches(names):
            groups = [{"name": name, "shards": shards, "policy": POLICY} for name in batch]
            expect([result.message for result in self.place("CreateGroups", groups=groups).results], [""] * len(batch))

    def shards(self, count: int, **selection: Any) -> list[Any]:
        found: list[Any] = []
        for _ in range(count // BATCH + 1):
            page = self.place("ListShards", limit=BATCH, after=found[-1].id if found else None, **selection)
            found += page.shards
            if not page.more:
                break
        expect(len(found), count)
        return found


class Topics(Fleet):
    def fill(self) -> None:
        self.start_brokers(6)
        self.topics = self.names("topic-", self.size)
        self.create(self.topics, 2)

    def topic(self) -> str:
        return self.random.choice(self.topics)

    def tenth(self) -> list[str]:
        return self.names("new-", max(1, self.size // 10))


def list_topics(site: Topics) -> None:
    names = [""]
    for _ in range(site.size // BATCH + 1):
        page = site.place("ListGroups", limit=BATCH, after=names[-1])
        names += [group.name for group in page.groups]
        if not page.more:
            break
    expect(len(names) - 1, site.size)


def follow_leaders(site: Topics) -> None:
    found = set()
    with site.stream("ShardService/FollowLeaders", {"cluster": CLUSTER, "prefix": "topic-"}) as responses:
        for response in responses:
            found |= {group.group for group in response.groups}
            if response.complete:
                break
    expect(len(found), site.size)


def grpc_topics(site: Topics, names: list[str]) -> None:
    site.create(names, 2)
    expect([result.message for result in site.place("DeleteGroups", names=names).results], [""] * len(names))


def rest_topics(site: Topics, names: list[str]) -> None:
    groups = [{"name": name, "shards": 2, "policy": POLICY} for name in names]
    for path, body in ("create-groups", {"groups": groups}), ("delete-groups", {"names": names}):
        expect([result.get("error") for result in site.rest("POST", path, body)["results"]], [None] * len(names))


def python_topics(site: Topics, names: list[str]) -> None:
    expect({type(group) for group in site.client.groups.create_many(NewGroup(name, 2) for name in names)}, {Group})
    expect(site.client.groups.delete_many(names), [None] * len(names))


def ctl_topics(site: Topics, names: list[str]) -> None:
    site.ctl(f"group create --shards 2 {' '.join(names)}", names[-1])
    site.ctl(f"group delete {' '.join(names)}", names[-1])


def retention(site: Site) -> dict[str, str]:
    return {"retention": f"{next(site.serial)}d"}


def grpc_setting(site: Topics) -> None:
    settings = retention(site)
    expect(dict(site.place("UpdateGroup", name=site.topic(), set_settings=settings).group.settings), settings)


def rest_setting(site: Topics) -> None:
    expect(site.rest("PATCH", f"groups/{site.topic()}", {"settings": retention(site)})["revision"] > 0)


def python_setting(site: Topics) -> None:
    settings = retention(site)
    expect(site.client.groups.update(site.topic(), settings=settings).settings, settings)


def split(site: Topics) -> None:
    site.place("CreateGroup", name="elastic", shards=1, policy=POLICY, elastic=True)
    resharding = site.begin("ShardService/Reshard", cluster=CLUSTER, group="elastic", parents=[0], children=2)
    until("the sealing", lambda: site.place("GetShard", group="elastic").shard.lineage.phase)
    shard = site.place("GetShard", group="elastic").shard
    led = {"leader": site.sessions[shard.leader], "shard": shard.id, "leader_epoch": shard.leader_epoch}
    site.call("ShardService/SealShard", shard=led, shard_epoch=shard.shard_epoch, end=1)
    resharding.result(DEADLINE_S)
    expect(len(site.place("GetGroup", name="elastic").group.ranges), 2)
    site.place("DeleteGroup", name="elastic")


def put_each(site: Topics) -> None:
    names = site.tenth()
    site.store(names, 1)
    site.store(names, 1)


TOPICS = Floor[Topics]("gRPC", list_topics)
MANY_TOPICS = Floor[Topics]("gRPC", lambda s: grpc_topics(s, s.tenth()))

topics = Scene("topics", Topics, 3_000, "topics")
topics.add("grpc/get", lambda s: expect(s.place("GetGroup", name=s.topic()).group.shards, 2))
topics.add("grpc/list", list_topics, LINEAR)
topics.add("grpc/follow_leaders", follow_leaders, LINEAR)
topics.add("rest/get", lambda s: expect(s.rest("GET", f"groups/{s.topic()}")["shards"], 2))
topics.add("rest/list", lambda s: s.rest_list("groups", "groups", s.size), TOPICS)
topics.add("python/get", lambda s: expect(s.client.groups.get(s.topic()).shards, 2))
topics.add("python/list", lambda s: expect(len(list(s.client.groups)), s.size), TOPICS)
topics.add("ctl/show", lambda s: s.ctl(f"group show {s.topic()}", "topic-"))
topics.add("ctl/list", lambda s: s.ctl("group list", "topic-", s.size), SERVER)
topics.add("dns/leader", lambda s: s.resolve(f"0.{s.topic()}.leader", 1))
topics.add("grpc/setting", grpc_setting)
topics.add("rest/setting", rest_setting)
topics.add("python/setting", python_setting)
topics.add("ctl/setting", lambda s: s.ctl(f"group settings {s.topic()} retention={next(s.serial)}d", "retention"))
topics.add("grpc/create_delete_one", lambda s: grpc_topics(s, [s.name()]))
topics.add("rest/create_delete_one", lambda s: rest_topics(s, [s.name()]))
topics.add("python/create_delete_one", lambda s: python_topics(s, [s.name()]))
topics.add("ctl/create_delete_one", lambda s: ctl_topics(s, [s.name()]))
topics.add("grpc/create_delete_a_tenth", lambda s: grpc_topics(s, s.tenth()), Floor("two puts for each", put_each))
topics.add("rest/create_delete_a_tenth", lambda s: rest_topics(s, s.tenth()), MANY_TOPICS)
topics.add("python/create_delete_a_tenth", lambda s: python_topics(s, s.tenth()), MANY_TOPICS)
topics.add("ctl/create_delete_a_tenth", lambda s: ctl_topics(s, s.tenth()), SERVER)
topics.add("grpc/split", split)


class Shards(Fleet):
    """Ten topics on six brokers."""

    def fill(self) -> None:
        self.start_brokers(6)
        self.topics, self.width = self.names("topic-", 10), max(1, self.size // 10)
        self.total = 10 * self.width
        for topic in self.topics:
            self.place("CreateGroup", name=topic, shards=self.width, policy=POLICY)

    @functools.cached_property
    def load_reports(self) -> list[dict[str, Any]]:
        """One for each broker, with all its replicas."""
        numbers: dict[int, dict[int, list[int]]] = {node: {} for node in self.sessions}
        for shard in self.shards(self.total):
            for node in shard.replicas:
                numbers[node].setdefault(shard.id.group, []).append(shard.id.number)

        def loads(node: int) -> Iterator[dict[str, Any]]:
            for group, held in numbers[node].items():
                yield {"group": group, "numbers": held, "disk_bytes": self.random.choices(range(1 << 20), k=len(held))}

        capacity = {"disk_bytes": 1 << 40}
        return [{"session": self.sessions[node], "capacity": capacity, "groups": list(loads(node))} for node in numbers]

    def shard(self) -> dict[str, Any]:
        return {"group": self.random.choice(self.topics), "number": self.random.randrange(self.width)}

    def path(self) -> str:
        return "{group}/{number}".format(**self.shard())


def leaders(site: Shards) -> None:
    found = 0
    with site.stream("ShardService/WatchLeaders", {"cluster": CLUSTER, "group": site.topics[0]}) as responses:
        for response in responses:
            found += len(response.leaders)
            if response.complete:
                break
    expect(found, site.width)


def rest_leaders(site: Shards) -> None:
    found, path = 0, f"groups/{site.topics[0]}/leaders"
    for _ in range(site.width // BATCH + 1):
        page = site.rest("GET", path)
        found, path = found + len(page["leaders"]), page["next"]
        if page["complete"]:
            break
    expect(found, site.width)


def watch_cluster(site: Shards) -> None:
    found = 0
    with site.stream("PlacementService/WatchCluster", {"cluster": CLUSTER}) as responses:
        for response in responses:
            found += sum(change.HasField("shard") for change in response.changes)
            if response.complete:
                break
    expect(found, site.total)


def locate(site: Shards) -> None:
    location = site.call("ShardService/Locate", cluster=CLUSTER, group=site.topics[0], key=site.text().encode())
    expect(location.leader.node in site.sessions)


def rest_locate(site: Shards) -> None:
    expect(b"127.0.0.1:" in site.http("GET", f"{CLUSTER_PATH}/groups/{site.topics[0]}/locate?key={site.text()}"))


def transfer(site: Shards) -> None:
    name = site.shard()
    shard = site.place("GetShard", **name).shard
    follower = next(node for node in shard.isr if node != shard.leader)
    transferring = site.begin("PlacementService/TransferLeader", cluster=CLUSTER, **name, to=follower)
    until("the transfer", lambda: site.place("GetShard", **name).shard.leader != shard.leader)
    # The new leader starts once the old one has applied the change.
    site.heartbeat(shard.leader, site.place("GetShard", **name).revision)
    transferring.result(DEADLINE_S)
    until("the new leader", lambda: site.place("GetShard", **name).shard.leader == follower)


def move(site: Shards) -> None:
    name = site.shard()
    shard = site.place("GetShard", **name).shard
    source = next(node for node in shard.replicas if node != shard.leader)
    target = next(node for node in site.sessions if node != source and node % RACKS == source % RACKS)
    operator = site.place("MoveReplica", **name, **{"from": source, "to": target}).operator
    expect(site.call("PlacementService/CancelOperator", id=operator).revision > 0)


def simulate(site: Shards) -> None:
    expect(site.place("Simulate", events=[{"lose_node": 1}]).outcome.copies > 0)


def rest_simulate(site: Shards) -> None:
    expect(site.rest("POST", "simulate", {"events": [{"lose_node": 1}]})["copies"] > 0)


def unbalance(site: Shards) -> None:
    site.place("UpdateNode", node=1, weight=50)


def plan(site: Shards) -> None:
    made = site.place("MakePlan").plan
    expect(len(site.place("GetPlan", id=made.id).plan.moves) > 0)
    site.place("CancelPlan", id=made.id)


def rest_plan(site: Shards) -> None:
    made = site.rest("POST", "plans")
    expect(len(site.rest("GET", f"plans/{made['id']}")["moves"]) > 0)
    site.rest("POST", f"plans/{made['id']}/cancel")


def report_load(site: Shards) -> None:
    for request in site.load_reports:
        expect(site.call("SchedulingService/ReportLoad", **request).interval_ms > 0)


def rest_load(site: Shards) -> None:
    expect(len(site.rest("GET", "load")["nodes"]), len(site.sessions))


def await_load(site: Shards) -> None:
    report_load(site)
    until("the load", lambda: site.rest("GET", "load")["nodes"])


def wide_topic(site: Shards) -> None:
    expect(site.place("CreateGroup", name="wide", shards=site.width, policy=POLICY).group.shards, site.width)
    site.place("DeleteGroup", name="wide")


SHARDS = Floor[Shards]("gRPC's list of shards", lambda s: s.shards(s.total))

shards = Scene("shards", Shards, 10 * GROUP_SHARDS_MAX, "shards")
shards.add("grpc/get", lambda s: expect(len(s.place("GetShard", **s.shard()).shard.replicas), 3))
shards.add("grpc/explain", lambda s: expect(len(s.place("ExplainShard", **s.shard()).nodes), 6))
shards.add("grpc/list", lambda s: s.shards(s.total), LINEAR)
shards.add("grpc/watch_cluster", watch_cluster, SHARDS)
shards.add("grpc/locate", locate)
shards.add("grpc/leaders", leaders, LINEAR)
shards.add("rest/get", lambda s: expect(len(s.rest("GET", f"shards/{s.path()}")["isr"]), 3))
shards.add("rest/page", lambda s: expect(len(s.rest("GET", "shards?limit=10")["shards"]), 10))
shards.add("rest/list", lambda s: s.rest_list("shards", "shards", s.total), SHARDS)
shards.add("rest/topic", lambda s: expect(s.rest("GET", f"groups/{s.topics[0]}")["shards"], s.width))
shards.add("rest/locate", rest_locate)
shards.add("rest/leaders", rest_leaders, Floor("gRPC", leaders))
shards.add("rest/health", lambda s: expect(s.rest("GET", "health")["shards"], s.total))
shards.add("rest/metrics", lambda s: expect(b"# TYPE" in s.http("GET", "/metrics")))
shards.add("dns/leader", lambda s: s.resolve("{number}.{group}.leader".format(**s.shard()), 1))
shards.add("dns/isr", lambda s: s.resolve("{number}.{group}.isr".format(**s.shard()), 3))
shards.add("python/locate", lambda s: expect(s.client.locate(s.topics[0], s.text()).node in s.sessions))
shards.add("ctl/show", lambda s: s.ctl(f"shard show {s.path()}", "topic-"))
shards.add("ctl/list", lambda s: s.ctl("shard list --limit 0", "topic-", s.total), SERVER)
shards.add("ctl/list_json", lambda s: s.ctl("shard list --limit 0 -o json", '"isr"', s.total), SERVER)
shards.add("ctl/locate", lambda s: s.ctl(f"locate {s.topics[0]} {s.text()}", "127.0.0.1:"))
shards.add("ctl/health", lambda s: s.ctl("cluster health -o json", f'"shards": {s.total}'))
shards.add("grpc/simulate", simulate, LINEAR)
shards.add("rest/simulate", rest_simulate, Floor("gRPC", simulate))
shards.add("ctl/simulate", lambda s: s.ctl("simulate --fail broker=1 -o json", '"copies"'), Floor("gRPC", simulate))
shards.add("grpc/create_delete_a_tenth", wide_topic, LINEAR)
shards.add("grpc/plan", plan, LINEAR, prepare=unbalance)
shards.add("rest/plan", rest_plan, Floor("gRPC", plan), prepare=unbalance)
shards.add("grpc/transfer", transfer)
shards.add("grpc/move_cancel", move)
# Load reports change how plans are made, so they come last.
shards.add("grpc/report_load", report_load, LINEAR, prepare=await_load)
shards.add("rest/load", rest_load, prepare=await_load)


class Brokers(Fleet):
    def fill(self) -> None:
        self.start_brokers(self.size)
        self.revision = self.place("ListNodes").revision

    def node(self) -> int:
        return self.random.randint(1, self.size)


def join_and_leave(site: Brokers) -> None:
    node = site.size + next(site.serial)
    expect(site.call(REGISTER, **site.registration(node)).epoch > 0)
    site.place("UnregisterNode", node=node, force=True)


def broadcast(site: Brokers) -> None:
    published = site.call("CoordinationService/Publish", cluster=CLUSTER, subject="flush", timeout_ms=60_000)
    receipts = ({"session": session, "broadcast": published.id} for session in site.sessions.values())
    site.call_each("CoordinationService/Acknowledge", receipts)
    expect(site.rest("GET", f"broadcasts/{published.id}")["closed"])


def rest_config(site: Brokers) -> None:
    expect(site.rest("PATCH", "config", {"values": {"level": site.name()}})["version"] > 0)


def list_brokers(site: Brokers) -> None:
    expect(len(site.place("ListNodes").nodes), site.size)


def weight(site: Brokers) -> int:
    return site.random.randint(50, 150)


PUT_EACH = Floor[Brokers]("a put for each", lambda s: s.store(s.names("key/", s.size), 1))

brokers = Scene("brokers", Brokers, 500, "brokers")
brokers.add("grpc/list", list_brokers, LINEAR)
brokers.add("grpc/heartbeat", lambda s: s.heartbeat(s.node(), s.revision))
brokers.add("grpc/owner", lambda s: expect(len(s.place("LocateOwner", keys=[s.text().encode()]).owners), 1), LINEAR)
brokers.add("rest/list", lambda s: s.rest_list("nodes", "nodes", s.size), Floor("gRPC", list_brokers))
brokers.add("rest/show", lambda s: expect(s.rest("GET", f"nodes/{s.node()}")["state"], "serving"))
brokers.add("rest/health", lambda s: expect(not s.rest("GET", "health")["nodes_not_serving"]), LINEAR)
brokers.add("ctl/list", lambda s: s.ctl("broker list", "serving", s.size), LINEAR)
brokers.add("ctl/show", lambda s: s.ctl(f"broker show {s.node()}", "serving"))
brokers.add("grpc/weight", lambda s: expect(s.place("UpdateNode", node=s.node(), weight=weight(s)).revision > 0))
brokers.add(
    "rest/weight", lambda s: expect(s.rest("PATCH", f"nodes/{s.node()}", {"weight": weight(s)})["revision"] > 0)
)
brokers.add("ctl/weight", lambda s: s.ctl(f"broker weight {s.node()} {weight(s)} -o json", "revision"))
brokers.add("grpc/config", lambda s: expect(s.place("SetConfig", set={"level": s.name()}).version > 0))
brokers.add("rest/config", rest_config)
brokers.add("grpc/broadcast", broadcast, PUT_EACH)
brokers.add("grpc/join_leave", join_and_leave)


class Returning(Fleet):
    """Broker 1 leads all shards. Each call takes broker 3 out of their ISRs, or back in."""

    def fill(self) -> None:
        self.start_brokers(3)
        assignment = [{"nodes": [1, 2, 3]}] * self.size
        self.place("CreateGroup", name="topic", shards=self.size, policy=POLICY, assignment=assignment)

    def propose(self) -> None:
        self.proposals = [
            {
                "shard": shard.id,
                "leader_epoch": shard.leader_epoch,
                "shard_epoch": shard.shard_epoch,
                "isr": [
                    {"node": node, "epoch": self.sessions[node]["epoch"]}
                    for node in ((1, 2) if 3 in shard.isr else (1, 2, 3))
                ],
            }
            for shard in self.shards(self.size)
        ]

    def check(self, responses: list[Any]) -> None:
        pairs = zip(responses, self.proposals, strict=True)
        expect(sum(response.shard_epoch > proposal["shard_epoch"] for response, proposal in pairs), self.size)


def report_each(site: Returning) -> None:
    requests = ({"leader": site.sessions[1], **proposal} for proposal in site.proposals)
    site.check(site.call_each("PlacementService/ReportIsr", requests))


def report_many(site: Returning) -> None:
    requests = ({"leader": site.sessions[1], "proposals": batch} for batch in batches(site.proposals))
    site.check([result for some in site.call_each("PlacementService/ReportIsr", requests) for result in some.results])


PUTS = Floor[Returning]("a put for each", lambda s: s.store(s.names("key/", s.size), 1))

isr = Scene("isr", Returning, 2_500, "shards")
isr.add("grpc/report_each", report_each, PUTS, prepare=Returning.propose)
isr.add("grpc/report_many", report_many, Floor("a call for each", report_each), prepare=Returning.propose)

SCENES: list[Scene[Any]] = [topics, shards, brokers, isr]
