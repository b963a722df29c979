"""Leases, etcd's locks and elections, and the registry."""

from typing import Any

from center import until

from .measure import ETCD, LINEAR, MEMORY, SERVER, Floor, Scene, in_gateway
from .servers import BATCH, CLUSTER, LEASE_S, Site, encoded, expect, prefix_range

DNS_INSTANCES_MAX = 200


class Leases(Site):
    """The first lease has as many keys as there are leases."""

    def fill(self) -> None:
        self.leases = [lease.ID for lease in self.call_each("Lease/LeaseGrant", [{"TTL": LEASE_S}] * self.size)]
        self.store(self.names("key/", self.size), lease=self.leases[0])

    def lease(self) -> int:
        return int(self.random.choice(self.leases))

    def attach(self) -> None:
        self.doomed = self.grant()
        self.store(self.names("doomed/", self.size), lease=self.doomed)


def grant_and_revoke(_site: Leases, send: Any) -> None:
    lease = send("Lease/LeaseGrant", TTL=LEASE_S)
    expect(int(lease.TTL), LEASE_S)
    send("Lease/LeaseRevoke", ID=int(lease.ID))


def rest_grant_and_revoke(site: Leases) -> None:
    lease = site.rest("POST", "/v1/leases", {"ttl": LEASE_S})
    expect("revision" in site.rest("DELETE", f"/v1/leases/{lease['id']}"))


def python_grant_and_revoke(site: Leases) -> None:
    with site.client.lease(LEASE_S) as lease:
        expect(lease.is_held())


def renew(site: Leases) -> None:
    with site.stream("Lease/LeaseKeepAlive", {"ID": site.lease()}) as responses:
        expect(next(responses).TTL, LEASE_S)


def gateway_renew(site: Leases) -> None:
    expect(int(site.rest("POST", "/v3/lease/keepalive", {"ID": str(site.lease())})["result"]["TTL"]), LEASE_S)


def list_leases(site: Leases, send: Any) -> None:
    expect(len(send("Lease/LeaseLeases").leases), site.size)


def list_keys(site: Leases, send: Any) -> None:
    expect(len(send("Lease/LeaseTimeToLive", ID=site.leases[0], keys=True).keys), site.size)


def rest_keys(site: Leases) -> None:
    expect(len(site.rest("GET", f"/v1/leases/{site.leases[0]:x}?keys=true")["keys"]), site.size)


def revoke_keys(site: Leases) -> None:
    site.call("Lease/LeaseRevoke", ID=site.doomed)
    expect(site.call("KV/Range", **prefix_range(b"doomed/"), count_only=True).count, 0)


RENEW = Floor[Leases]("etcd's gateway", gateway_renew, "etcd")
CTL_LEASES = Floor[Leases]("etcdctl", lambda s: s.etcdctl("lease list", "\n", s.size + 1), "etcd")
CTL_RENEW = Floor[Leases]("etcdctl", lambda s: s.etcdctl(f"lease keep-alive --once {s.lease():x}", "3600"), "etcd")

leases = Scene("leases", Leases, 3_000, "leases, and keys of one")
leases.add_etcd("list", list_leases)
leases.add_etcd("keys", list_keys)
leases.add("rest/list", lambda s: s.rest_list("/v1/leases", "leases", s.size), in_gateway(list_leases))
leases.add("rest/keys", rest_keys, in_gateway(list_keys))
leases.add("ctl/list", lambda s: s.ctl(f"lease list --limit {s.size}", "\n", s.size + 1), CTL_LEASES)
leases.add("etcd/renew", renew, ETCD)
leases.add("gateway/renew", gateway_renew, ETCD)
leases.add("rest/renew", lambda s: expect(s.rest("POST", f"/v1/leases/{s.lease():x}/renew")["ttl"], LEASE_S), RENEW)
leases.add("ctl/renew", lambda s: s.ctl(f"lease renew {s.lease():x} -o json", str(LEASE_S)), CTL_RENEW)
leases.add_etcd("grant_revoke", grant_and_revoke)
leases.add("rest/grant_revoke", rest_grant_and_revoke, in_gateway(grant_and_revoke))
leases.add("python/grant_revoke", python_grant_and_revoke, Floor("etcd", lambda s: grant_and_revoke(s, s.call), "etcd"))
leases.add("etcd/revoke_keys", revoke_keys, ETCD, prepare=Leases.attach)


class Locks(Site):
    """A queue for the etcd lock `busy`."""

    def fill(self) -> None:
        self.lease = self.grant()
        self.call("Lock/Lock", name=b"busy", lease=self.lease)
        leases = self.call_each("Lease/LeaseGrant", [{"TTL": LEASE_S}] * self.size)
        self.waiters = [self.begin("Lock/Lock", name=b"busy", lease=lease.ID) for lease in leases]
        until("the queue", lambda: self.call("KV/Range", **prefix_range(b"busy/"), count_only=True).count > self.size)


def lock_and_unlock(site: Locks, send: Any) -> None:
    key = send("Lock/Lock", name=b"free", lease=site.lease).key
    expect(key.startswith(b"free/"))
    send("Lock/Unlock", key=key)


def campaign(site: Locks) -> None:
    request = {"name": encoded(b"chief"), "lease": str(site.lease), "value": encoded(site.text().encode())}
    leader = site.rest("POST", "/v3/election/campaign", request)["leader"]
    expect(site.rest("POST", "/v3/election/leader", {"name": request["name"]})["kv"]["value"], request["value"])
    site.rest("POST", "/v3/election/resign", {"leader": leader})


def python_lock(site: Locks) -> None:
    with site.client.lock("free", ttl=LEASE_S, timeout=10) as lock:
        expect(lock.is_held())


locks = Scene("locks", Locks, 500, "waiters for another lock")
locks.add_etcd("free_lock", lock_and_unlock)
locks.add("gateway/election", campaign, ETCD)
locks.add("python/free_lock", python_lock)


class Registry(Site):
    def fill(self) -> None:
        self.call("PlacementService/CreateCluster", cluster=CLUSTER)
        self.lease = self.grant()

    def claim(self, kind: str, name: str, holder: str = "first") -> dict[str, Any]:
        return {"cluster": CLUSTER, "kind": kind, "name": name, "holder": {"owner": self.owner(), "id": holder}}

    def owner(self) -> dict[str, int]:
        return {"lease": self.lease}

    def entries(self, kind: str) -> list[Any]:
        found: list[Any] = []
        after = None
        for _ in range(self.size // BATCH + 2):
            request = {"cluster": CLUSTER, "filter": {"kinds": [kind]}, "limit": BATCH, "after": after}
            page = self.call("CoordinationService/ListRegistry", **request)
            found += page.entries
            after = page.last
            if not page.more:
                break
        return found


def acquire_and_release(site: Registry, kind: str) -> None:
    claim = site.claim(kind, "free")
    expect(site.call("CoordinationService/Acquire", **claim).acquired)
    expect(site.call("CoordinationService/Release", **claim).released)


def rest_acquire_and_release(site: Registry, kind: str) -> None:
    expect(site.rest("PUT", f"{kind}/free", {"id": "first", "owner": {"lease": f"{site.lease:x}"}})["acquired"])
    expect(site.rest("DELETE", f"{kind}/free")["released"])


class Waiters(Registry):
    """All waiters want one lock, except in the variant `apart`, where each wants another."""

    def fill(self) -> None:
        super().fill()
        self.locks = self.names("busy", self.size) if self.variant == "apart" else ["busy"] * self.size
        self.call_each("CoordinationService/Acquire", (self.claim("LOCK", name) for name in dict.fromkeys(self.locks)))

    def queue(self) -> None:
        claims = [self.claim("LOCK", name, self.name()) for name in self.locks]
        self.waiters = [self.begin("CoordinationService/Acquire", **claim, wait_ms=600_000) for claim in claims]
        until("the queue", lambda: sum(len(entry.claim.waiting) for entry in self.entries("LOCK")) == self.size)


class Queued(Waiters):
    def fill(self) -> None:
        super().fill()
        self.queue()


APART = Floor[Waiters]("a lock for each waiter", variant="apart")

queue = Scene("queue", Waiters, 900, "waiters for a registry lock")
queue.add("grpc/memory", Waiters.queue, APART, meter=MEMORY, once=True)

waiters = Scene("waiters", Queued, 900, "waiters for another registry lock")
waiters.add("grpc/free_lock", lambda s: acquire_and_release(s, "LOCK"))
waiters.add("rest/free_lock", lambda s: rest_acquire_and_release(s, "locks"))


class Services(Registry):
    """As many names as instances of the service `web`. The service `db` has one."""

    def fill(self) -> None:
        super().fill()
        self.claimed = self.names("name-", self.size)
        self.call_each("CoordinationService/Acquire", (self.claim("NAME", name) for name in self.claimed))
        services = ["db"] + ["web"] * self.size
        self.call_each("CoordinationService/RegisterInstance", map(self.instance, services))

    def instance(self, service: str) -> dict[str, Any]:
        instance = {"service": service, "id": self.name("instance-"), "owner": self.owner(), "weight": 1}
        return {"cluster": CLUSTER, "instance": instance | {"address": f"127.0.0.1:{20_000 + next(self.serial)}"}}


def register(site: Services) -> None:
    request = site.instance("web")
    epoch = site.call("CoordinationService/RegisterInstance", **request).epoch
    name = {"cluster": CLUSTER, "service": "web", "id": request["instance"]["id"]}
    expect(site.call("CoordinationService/UnregisterInstance", **name, epoch=epoch).revision > 0)


def rest_register(site: Services) -> None:
    path = f"services/web/instances/{site.name()}"
    epoch = site.rest("PUT", path, {"address": "127.0.0.1:20000", "owner": {"lease": f"{site.lease:x}"}})["epoch"]
    expect(site.rest("DELETE", f"{path}?epoch={epoch}")["revision"] > 0)


def add_counter(site: Services) -> None:
    expect(site.call("CoordinationService/AddCounter", cluster=CLUSTER, name="hits", add=1).value > 0)


def watch_instances(site: Services) -> None:
    found = 0
    request = {"cluster": CLUSTER, "filter": {"kinds": ["INSTANCE"], "name": "web"}}
    with site.stream("CoordinationService/WatchRegistry", request) as responses:
        for response in responses:
            found += len(response.events)
            if response.complete:
                break
    expect(found, site.size)


NAMES = Floor[Services]("gRPC", lambda s: expect(len(s.entries("NAME")), s.size))
INSTANCES = Floor[Services]("gRPC's list", lambda s: expect(len(s.entries("INSTANCE")), s.size + 1))

registry = Scene("registry", Services, 3_000, "names and instances")
registry.add("grpc/list_names", lambda s: expect(len(s.entries("NAME")), s.size), LINEAR)
registry.add("grpc/watch_instances", watch_instances, INSTANCES)
registry.add("rest/list_names", lambda s: s.rest_list("names", "names", s.size), NAMES)
registry.add("rest/list_instances", lambda s: s.rest_list("services/web/instances", "instances", s.size), INSTANCES)
registry.add("rest/service", lambda s: expect(s.rest("GET", "services/web")["instances"], s.size))
registry.add("ctl/list_names", lambda s: s.ctl("name list", "name-", s.size), SERVER)
registry.add("ctl/list_instances", lambda s: s.ctl("service instances web", "instance-", s.size), SERVER)
registry.add("ctl/show_name", lambda s: s.ctl(f"name show {s.random.choice(s.claimed)}", "first"))
registry.add("dns/small_service", lambda s: s.resolve("db.service", 1))
registry.add("dns/large_service", lambda s: s.resolve("web.service", min(s.size, DNS_INSTANCES_MAX)), LINEAR)
registry.add("grpc/name", lambda s: acquire_and_release(s, "NAME"))
registry.add("grpc/election", lambda s: acquire_and_release(s, "ELECTION"))
registry.add("grpc/register", register)
registry.add("grpc/counter", add_counter)
registry.add("rest/name", lambda s: rest_acquire_and_release(s, "names"))
registry.add("rest/election", lambda s: rest_acquire_and_release(s, "elections"))
registry.add("rest/register", rest_register)
registry.add("rest/counter", lambda s: expect(s.rest("POST", "counters/hits", {"add": 1})["value"] > 0))

SCENES: list[Scene[Any]] = [leases, locks, queue, waiters, registry]
