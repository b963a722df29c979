"""Status, backup and restore, and the hash of a large store."""

import re
import shutil
from typing import Any

from .measure import ETCD, SERVER_CPU, Floor, Scene
from .servers import Site, expect

# Random hexadecimal digits take at least half of their size, however they are compressed.
BACKUP_BYTES_PER_KEY_MIN = 50


class Store(Site):
    def fill(self) -> None:
        self.store(self.names("key/", self.size))

    def check_backup(self, size: int) -> None:
        expect(size > BACKUP_BYTES_PER_KEY_MIN * self.size)

    def remove_backup(self) -> None:
        (self.center.directory / "backup").unlink(missing_ok=True)

    def save(self) -> None:
        (self.etcdctl if self.variant == "etcd" else self.ctl)("snapshot save backup")
        self.check_backup((self.center.directory / "backup").stat().st_size)

    def prepare_restore(self) -> None:
        if not (self.center.directory / "backup").exists():
            self.save()
        shutil.rmtree(self.center.directory / "restored", ignore_errors=True)

    def restore(self) -> None:
        if self.variant == "etcd":
            self.etcdctl("snapshot restore backup --data-dir restored")
        else:
            self.ctl("snapshot restore backup --data-path restored")
        self.check_backup(sum(file.stat().st_size for file in (self.center.directory / "restored").rglob("*")))


def stream_backup(site: Store) -> None:
    with site.stream("Maintenance/Snapshot", {}) as responses:
        site.check_backup(sum(len(response.blob) for response in responses))


def hash_keys(site: Store) -> None:
    expect(bool(re.search(rb", \d+", site.etcdctl("endpoint hashkv", site.endpoint))))


STREAM = Floor[Store]("etcd's Snapshot", stream_backup, "etcd")
CTL_STATUS = Floor[Store]("etcdctl", lambda s: s.etcdctl("endpoint status", s.endpoint), "etcd")
CTL_MEMBERS = Floor[Store]("etcdctl", lambda s: s.etcdctl("member list", "started"), "etcd")
CTL_VERIFY = Floor[Store]("etcdctl", lambda s: s.etcdctl("snapshot status backup", ", "), "etcd")

store = Scene("store", Store, 200_000, "keys")
store.add_etcd("status", lambda _, send: expect(int(send("Maintenance/Status").leader) > 0))
store.add_etcd("members", lambda _, send: expect(len(send("Cluster/MemberList").members), 1))
store.add("rest/status", lambda s: expect(s.rest("GET", "/v1/status")["role"], "leader"))
store.add("rest/health", lambda s: expect(s.rest("GET", "/health")["health"], "true"))
store.add("rest/metrics", lambda s: expect(b"# TYPE" in s.http("GET", "/metrics")))
store.add("ctl/status", lambda s: s.ctl("status", "leader"), CTL_STATUS)
store.add("ctl/members", lambda s: s.ctl("member list", "leader"), CTL_MEMBERS)
store.add("etcd/backup", stream_backup, ETCD)
store.add("rest/backup", lambda s: s.check_backup(len(s.http("GET", "/v1/backup"))), STREAM)
store.add("ctl/backup", Store.save, ETCD, prepare=Store.remove_backup)
store.add(
    "ctl/verify", lambda s: s.ctl("snapshot status backup", f" {s.size} "), CTL_VERIFY, prepare=Store.prepare_restore
)
store.add("ctl/restore", Store.restore, ETCD, prepare=Store.prepare_restore)

hashes = Scene("hash", Store, 2_000_000, "keys")
hashes.add("etcdctl/hashkv", hash_keys, ETCD, meter=SERVER_CPU)

SCENES: list[Scene[Any]] = [store, hashes]
