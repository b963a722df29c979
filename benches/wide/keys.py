"""Keys, large values, transactions, deletions, labels and deadlines."""

import time
from typing import Any

from center import DEADLINE_S
from placement_client import Condition, Operation

from .measure import COMMAND_CPU, ETCD, Floor, Scene, in_gateway
from .servers import BATCH, LEASE_S, VALUE_BYTES, Site, batches, expect, prefix_range

# The keys that have one label, whatever the size of the store.
LABELED = 5
PAGE = 5


class Keys(Site):
    def fill(self) -> None:
        self.keys = self.names("key/", self.size)
        self.store(self.keys)
        self.value = self.text().encode()

    def key(self) -> bytes:
        return self.random.choice(self.keys).encode()


def is_value(value: bytes | str) -> None:
    expect(len(value), VALUE_BYTES)


def is_revision(revision: int | str | None) -> None:
    expect(int(revision or 0) > 1)


def etcd_get(site: Keys, send: Any) -> None:
    is_value(send("KV/Range", key=site.key()).kvs[0].value)


def etcd_put(site: Keys, send: Any) -> None:
    is_revision(send("KV/Put", key=site.key(), value=site.value).header.revision)


def etcd_list(site: Keys, send: Any) -> None:
    expect(len(send("KV/Range", **prefix_range(b"key/")).kvs), site.size)


def etcd_count(site: Keys, send: Any) -> None:
    expect(int(send("KV/Range", **prefix_range(b"key/"), count_only=True).count), site.size)


def etcd_page(site: Keys, send: Any) -> None:
    expect(len(send("KV/Range", **prefix_range(b"key/"), limit=PAGE).kvs), min(PAGE, site.size))


def grpc_list(site: Keys) -> None:
    found, after = 0, b""
    for _ in range(site.size // BATCH + 1):
        page = site.call("KvService/ListPrefix", prefix=b"key/", limit=BATCH, after_key=after)
        found, after = found + len(page.items), page.items[-1].key
        if not page.more:
            break
    expect(found, site.size)


def pipeline(site: Site, operations: list[dict[str, Any]], kind: str) -> None:
    """Runs operations whose results are all of `kind`."""
    results: list[str] = []
    with site.stream("KvService/Pipeline", *({"operations": batch} for batch in batches(operations))) as responses:
        while len(results) < len(operations):
            results += [result.WhichOneof("result") for result in next(responses).results]
    expect(set(results), {kind})


def fill_cache(site: Keys) -> None:
    with site.client.cache("key/") as cache:
        expect(len(cache.snapshot()[1]), site.size)


GET = Floor[Keys]("etcd's Range", lambda s: etcd_get(s, s.call), "etcd")
PUT = Floor[Keys]("etcd's Put", lambda s: etcd_put(s, s.call), "etcd")
LIST = Floor[Keys]("etcd's Range", lambda s: etcd_list(s, s.call), "etcd")
COUNT = Floor[Keys]("etcd's Range", lambda s: etcd_count(s, s.call), "etcd")
JSON_GET = in_gateway(etcd_get)
JSON_PUT = in_gateway(etcd_put)
JSON_LIST = in_gateway(etcd_list)
CTL_GET = Floor[Keys]("etcdctl", lambda s: s.etcdctl(f"get {s.key().decode()}", "key/", 1), "etcd")
CTL_PUT = Floor[Keys]("etcdctl", lambda s: s.etcdctl(f"put {s.key().decode()} {s.text()}", "OK"), "etcd")
CTL_LIST = Floor[Keys]("etcdctl", lambda s: s.etcdctl("get --prefix key/", "key/", s.size), "etcd")
CTL_JSON = Floor[Keys]("etcdctl", lambda s: s.etcdctl("get --prefix key/ -w json", '"key"', s.size), "etcd")

keys = Scene("keys", Keys, 50_000, "keys")
keys.add_etcd("get", etcd_get)
keys.add_etcd("page", etcd_page)
keys.add_etcd("list", etcd_list)
keys.add_etcd("count", etcd_count)
keys.add("grpc/get", lambda s: is_value(s.call("KvService/Get", key=s.key()).item.value), GET)
keys.add("grpc/exists", lambda s: expect(s.call("KvService/Exists", key=s.key()).exists), GET)
keys.add("grpc/list", grpc_list, LIST)
keys.add("grpc/count", lambda s: expect(s.call("KvService/Count", prefix=b"key/").count, s.size), COUNT)
keys.add("rest/get", lambda s: is_value(s.rest("GET", f"/v1/kv/{s.key().decode()}")["value"]), JSON_GET)
keys.add("rest/list", lambda s: s.rest_list("/v1/kv?prefix=key/", "items", s.size), JSON_LIST)
keys.add("rest/count", lambda s: expect(s.rest("GET", "/v1/kv?prefix=key/&count=true")["count"], s.size), COUNT)
keys.add("python/get", lambda s: is_value(item.value if (item := s.client.get(s.key())) else b""), GET)
keys.add("python/list", lambda s: expect(sum(1 for _ in s.client.list("key/")), s.size), LIST)
keys.add("python/count", lambda s: expect(s.client.count("key/"), s.size), COUNT)
keys.add("python/cache", fill_cache, LIST)
keys.add("ctl/get", lambda s: is_value(s.ctl(f"kv get {s.key().decode()}").strip()), CTL_GET)
keys.add("ctl/list", lambda s: s.ctl("kv list --prefix key/ --limit 0", "key/", s.size), CTL_LIST, meter=COMMAND_CPU)
keys.add("ctl/list_json", lambda s: s.ctl("kv list --limit 0 -o json", '"key/', s.size), CTL_JSON, meter=COMMAND_CPU)
keys.add("ctl/count", lambda s: expect(int(s.ctl("kv count --prefix key/")), s.size))
# The writes come last, so that all reads find the same history.
keys.add_etcd("put", etcd_put)
keys.add("grpc/put", lambda s: expect(s.call("KvService/Set", key=s.key(), value=s.value).written), PUT)
keys.add("rest/put", lambda s: is_revision(s.rest("PUT", f"/v1/kv/{s.key().decode()}", s.value)["revision"]), JSON_PUT)
keys.add("python/put", lambda s: is_revision(s.client.put(s.key(), s.value)), PUT)
keys.add("ctl/put", lambda s: s.ctl(f"kv put {s.key().decode()} {s.text()} -o json", "revision"), CTL_PUT)


class Values(Keys):
    def fill(self) -> None:
        self.keys, self.value = ["large"], self.text(self.size).encode()
        etcd_put(self, self.call)


def etcd_get_value(site: Values, send: Any) -> None:
    expect(send("KV/Range", key=b"large").kvs[0].value, site.value)


GET_VALUE = Floor[Values]("etcd's Range", lambda s: etcd_get_value(s, s.call), "etcd")
PUT_VALUE = Floor[Values]("etcd's Put", lambda s: etcd_put(s, s.call), "etcd")
CTL_VALUE = Floor[Values]("etcdctl", lambda s: s.etcdctl("get large", s.value.decode()), "etcd")

values = Scene("values", Values, 500_000, "bytes in a value")
values.add_etcd("get", etcd_get_value)
values.add("grpc/get", lambda s: expect(s.call("KvService/Get", key=b"large").item.value, s.value), GET_VALUE)
values.add("rest/get", lambda s: expect(s.http("GET", "/v1/kv/large?raw=true"), s.value), GET_VALUE)
values.add("python/get", lambda s: expect((item := s.client.get("large")) and item.value, s.value), GET_VALUE)
values.add("ctl/get", lambda s: s.ctl("kv get large", s.value.decode()), CTL_VALUE)
values.add_etcd("put", etcd_put)
values.add("grpc/put", lambda s: expect(s.call("KvService/Set", key=b"large", value=s.value).written), PUT_VALUE)
values.add("rest/put", lambda s: is_revision(s.rest("PUT", "/v1/kv/large", s.value)["revision"]), PUT_VALUE)
values.add("python/put", lambda s: is_revision(s.client.put("large", s.value)), PUT_VALUE)


def etcd_txn(site: Keys, send: Any) -> None:
    compare = [{"key": key.encode(), "result": "GREATER", "target": "VERSION", "version": 0} for key in site.keys]
    puts = [{"request_put": {"key": key.encode(), "value": site.value}} for key in site.keys]
    expect(len(send("KV/Txn", compare=compare, success=puts).responses), site.size)


def grpc_txn(site: Keys) -> None:
    conditions = [{"key": key.encode(), "comparison": "GREATER", "version": 0} for key in site.keys]
    puts = [{"put": {"key": key.encode(), "value": site.value}} for key in site.keys]
    expect(len(site.call("KvService/Txn", conditions=conditions, success=puts).results), site.size)


def rest_txn(site: Keys) -> None:
    when = [{"key": key, "is": "greater", "version": 0} for key in site.keys]
    then = [{"put": {"key": key, "value": site.value.decode()}} for key in site.keys]
    expect(len(site.rest("POST", "/v1/txn", {"when": when, "then": then})["results"]), site.size)


def python_txn(site: Keys) -> None:
    puts = [Operation.put(key, site.value) for key in site.keys]
    expect(site.client.txn(list(map(Condition.exists, site.keys)), puts).succeeded)


def pipeline_puts(site: Keys) -> None:
    pipeline(site, [{"set": {"key": key.encode(), "value": site.value}} for key in site.keys], "set")


TXN = Floor[Keys]("etcd's Txn", lambda s: etcd_txn(s, s.call), "etcd")

transactions = Scene("transactions", Keys, 500, "conditions and puts")
transactions.add_etcd("txn", etcd_txn)
transactions.add("grpc/txn", grpc_txn, TXN)
transactions.add("grpc/pipeline", pipeline_puts, TXN)
transactions.add("rest/txn", rest_txn, in_gateway(etcd_txn))
transactions.add("python/txn", python_txn, TXN)


class Deletions(Site):
    def refill(self) -> None:
        self.prefix = f"{self.name()}/"
        self.store(self.names(self.prefix, self.size))

    def refill_and_delete(self) -> None:
        self.refill()
        self.revision = etcd_delete(self, self.call)


def etcd_delete(site: Deletions, send: Any) -> int:
    response = send("KV/DeleteRange", **prefix_range(site.prefix.encode()))
    expect(int(response.deleted), site.size)
    return int(response.header.revision)


def grpc_delete(site: Deletions) -> None:
    response = site.call("KvService/Txn", success=[{"delete": {"prefix": site.prefix.encode()}}])
    expect(response.results[0].deleted, site.size)


def rest_delete(site: Deletions) -> None:
    expect(site.rest("DELETE", f"/v1/kv?prefix={site.prefix}")["deleted"], site.size)


def compact(site: Deletions) -> None:
    is_revision(site.call("KV/Compact", revision=site.revision, physical=True).header.revision)


DELETE = Floor[Deletions]("etcd's DeleteRange", lambda s: etcd_delete(s, s.call), "etcd")
CTL_DELETE = Floor[Deletions]("etcdctl", lambda s: s.etcdctl(f"del --prefix {s.prefix}", str(s.size)), "etcd")
REFILL = Deletions.refill

deletions = Scene("deletions", Deletions, 20_000, "keys")
deletions.add("etcd/compact", compact, ETCD, prepare=Deletions.refill_and_delete)
deletions.add_etcd("prefix", etcd_delete, REFILL)
deletions.add("grpc/prefix", grpc_delete, DELETE, prepare=REFILL)
deletions.add("rest/prefix", rest_delete, DELETE, prepare=REFILL)
deletions.add("python/prefix", lambda s: expect(s.client.delete(s.prefix, prefix=True), s.size), DELETE, prepare=REFILL)
deletions.add("ctl/prefix", lambda s: s.ctl(f"kv del --prefix {s.prefix}", str(s.size)), CTL_DELETE, prepare=REFILL)


class Labels(Keys):
    """Each key has a deadline and the label `all=yes`. The first ones have `user=0`, the next ones `user=1`."""

    def fill(self) -> None:
        self.keys, self.value = self.names("key/", self.size), self.text().encode()
        self.found = min(LABELED, self.size)
        puts = [
            {"put": self.put(key.encode(), {"all": "yes", "user": str(index // LABELED)})}
            for index, key in enumerate(self.keys)
        ]
        pipeline(self, puts, "set")

    def put(self, key: bytes, labels: dict[str, str], expire_after_ms: int = 1_000 * LEASE_S) -> dict[str, Any]:
        return {"key": key, "value": self.value, "labels": labels, "expire_after_ms": expire_after_ms}


def search(site: Labels) -> None:
    found = site.call("KvService/Search", prefix=b"key/", label={"name": "user", "value": "0"})
    expect(len(found.items), site.found)


def count_labeled(site: Labels) -> None:
    expect(site.call("KvService/Count", prefix=b"key/", label={"name": "all", "value": "yes"}).count, site.size)


def watch_label(site: Labels) -> None:
    request = {"keys": {"prefix": b"key/"}, "label": {"name": "user", "value": "0"}, "after_revision": 1}
    found = 0
    with site.stream("KvService/Watch", request) as responses:
        while found < site.found:
            found += len(next(responses).events)
    expect(found, site.found)


def rest_labeled(site: Labels, verb: str, key: str, query: str) -> None:
    body = site.value if verb == "PUT" else None
    is_revision(site.rest(verb, f"/v1/kv/{key}?expire_after=1h{query}", body)["revision"])


def grpc_deadline(site: Labels) -> None:
    expect(site.call("KvService/SetDeadline", key=site.key(), expire_after_ms=1_000 * LEASE_S).written)


def expire(site: Labels) -> None:
    """Puts a tenth as many keys as the store has, and waits until they have expired."""
    puts = [{"put": site.put(key.encode(), {}, 0)} for key in site.names("brief/", max(1, site.size // 10))]
    pipeline(site, puts, "set")
    end = time.monotonic() + DEADLINE_S
    while site.call("KvService/Count", prefix=b"brief/").count:
        expect(time.monotonic() < end)
        time.sleep(0.05)


def put_and_delete(site: Labels) -> None:
    names = [key.encode() for key in site.names("plain/", max(1, site.size // 10))]
    pipeline(site, [{"set": {"key": key, "value": site.value}} for key in names], "set")
    pipeline(site, [{"delete": {"key": key}} for key in names], "delete")


PLAIN = Floor[Labels]("a plain put", lambda s: expect(s.call("KvService/Set", key=b"plain", value=s.value).written))
SCAN = Floor[Labels]("listing as many keys", grpc_list)

labels = Scene("labels", Labels, 50_000, "keys with labels and deadlines")
labels.add("grpc/search", search)
labels.add("grpc/count", count_labeled, SCAN)
labels.add("grpc/watch", watch_label, SCAN)
labels.add("rest/search", lambda s: s.rest_list("/v1/kv?prefix=key/&label=user=0", "items", s.found))
labels.add("python/search", lambda s: expect(len(list(s.client.list("key/", label="user=0"))), s.found))
labels.add("ctl/search", lambda s: s.ctl("kv list --prefix key/ --label user=0", "key/", s.found))
labels.add("grpc/put", lambda s: expect(s.call("KvService/Put", **s.put(b"new", {"user": s.name()})).written), PLAIN)
labels.add("rest/put", lambda s: rest_labeled(s, "PUT", "new", f"&label=user={s.name()}"), PLAIN)
labels.add("python/put", lambda s: is_revision(s.client.put("new", s.value, labels={"user": s.name()})), PLAIN)
labels.add("ctl/put", lambda s: s.ctl(f"kv put new {s.text()} --label user={s.name()} -o json", "revision"))
labels.add("grpc/deadline", grpc_deadline, PLAIN)
labels.add("rest/deadline", lambda s: rest_labeled(s, "PATCH", s.key().decode(), ""), PLAIN)
labels.add("python/deadline", lambda s: is_revision(s.client.set_deadline(s.key(), expire_after=LEASE_S)), PLAIN)
labels.add("ctl/deadline", lambda s: s.ctl(f"kv deadline {s.key().decode()} --expire-after 1h -o json", "revision"))
labels.add("grpc/expire_a_tenth", expire, Floor("a plain put and a delete for each", put_and_delete))

SCENES: list[Scene[Any]] = [keys, values, transactions, deletions, labels]
