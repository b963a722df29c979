"""Keys, watches, leases and locks on one member."""

import subprocess
import sys
import tempfile
import threading
import unittest
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from center import DEADLINE_S, PORTS, ROOT, Center, Link, until
from marks import slow
from placement_client import (
    Client,
    CompactedError,
    Condition,
    Event,
    InvalidError,
    LostError,
    Operation,
    RefusedError,
    Tls,
    UnavailableError,
    Worker,
)


class Keys(unittest.TestCase):
    def setUp(self) -> None:
        self.center = Center(self)
        self.client = self.center.client()

    def test_transactions_run_one_branch(self) -> None:
        client = self.client
        revision = client.put("a", "é")
        when = [Condition.mod_revision("a", revision), Condition.value("a", "é".encode()), Condition.missing("b")]
        then = [Operation.put("b", b""), Operation.delete("a"), Operation.get("a")]
        self.assertEqual(client.txn(when, then).results, [revision + 1, 1, None])
        lost = client.txn(when, then, [Operation.get("b")])
        self.assertFalse(lost)
        self.assertEqual(lost.results, [client.get("b")])
        self.assertEqual([client.delete("b"), client.delete("b")], [1, 0])
        with self.assertRaisesRegex(RefusedError, "not applied"):
            client.put("large", bytes(5 << 20))

    def test_listing_keeps_its_revision_and_a_watch_continues_it(self) -> None:
        keys = [b"a\xff" + bytes([it]) for it in range(6)]
        for key in [*keys, b"b"]:
            self.client.put(key, bytes(1 << 20))
        listing = self.client.list(b"a\xff", page_size=2)
        self.assertEqual(self.client.delete(b"a\xff", prefix=True), 6)
        self.assertEqual([it.key for it in listing], keys)
        with self.client.watch("", prefix=True, after=listing.revision) as watch:
            self.assertEqual(
                [watch.next(DEADLINE_S) for _ in keys], [Event(it, None, listing.revision + 1) for it in keys]
            )
            self.assertIsNone(watch.next(0))
        self.assertEqual(list(watch), [])

        self.center.rest(0, "/v3/kv/compaction", {"revision": self.client.put("b", "")})
        self.assertRaises(CompactedError, list, listing)
        with self.assertRaises(CompactedError):
            self.client.watch("b", after=1).next(DEADLINE_S)

    @slow
    def test_lease_is_renewed_past_a_hung_member_until_its_client_closes(self) -> None:
        link = Link(self, self.center.grpc[0])
        with self.center.client([link.address, *self.center.endpoints]).lease(8) as lease:
            link.is_muted = True
            self.client.put("kept", "", lease=lease)
            with self.center.client() as other:
                abandoned = other.lease(8)
                other.put("abandoned", "", lease=abandoned)
            until("the expiry", lambda: not self.client.get("abandoned"))
            self.assertFalse(abandoned.is_held())
            self.assertTrue(lease.is_held() and self.client.get("kept"))
        self.assertIsNone(self.client.get("kept"))

    def test_lock_excludes_other_threads(self) -> None:
        def increment(_: int) -> tuple[int, int]:
            with self.client.lock("lock", ttl=DEADLINE_S, timeout=DEADLINE_S) as lock:
                count = int(it.value) if (it := self.client.get("count")) else 0
                self.assertTrue(self.client.txn([lock.condition], [Operation.put("count", str(count + 1))]))
                return lock.token, count

        with ThreadPoolExecutor(4) as pool:
            self.assertEqual([count for _, count in sorted(pool.map(increment, range(20)))], list(range(20)))

    def test_lock_times_out_and_reports_its_loss(self) -> None:
        with self.assertRaisesRegex(LostError, "in use") as lost, self.client.lock("lock", ttl=5) as lock:
            self.assertRaises(UnavailableError, self.client.lock, "lock", timeout=0.2)
            [holder] = self.client.list("lock/")
            self.center.rest(0, "/v3/lease/revoke", {"ID": str(int(holder.key.split(b"/")[1], 16))})
            self.assertFalse(self.client.txn([lock.condition]))
            until("the loss", lock.ended.is_set)
        self.assertEqual(lost.exception.outcome, "unknown")

    def test_close_ends_watches_and_threads(self) -> None:
        before = set(threading.enumerate())
        watch = self.client.watch("a")
        self.client.close()
        self.assertRaisesRegex(InvalidError, "closed", watch.next, DEADLINE_S)
        self.assertRaisesRegex(InvalidError, "closed", self.client.put, "a", "")
        until("no threads", lambda: set(threading.enumerate()) <= before)


class WithoutCenter(unittest.TestCase):
    def test_bad_input_is_named(self) -> None:
        endpoint = f"127.0.0.1:{next(PORTS)}"
        client: Any = self.enterContext(Client(endpoint))
        cases: dict[str, Callable[[], object]] = {
            "HOST:PORT": lambda: Client("127.0.0.1"),
            "one endpoint": lambda: Client([]),
            "user and password": lambda: Client(endpoint, user="ann"),
            "plaintext": lambda: Client(f"http://{endpoint}", tls=Tls()),
            "cannot read": lambda: Client(endpoint, tls=Tls("missing.crt")),
            "PEM": lambda: Client(endpoint, tls=Tls(__file__)),
            "cert and key": lambda: Client(endpoint, tls=Tls(cert=__file__)),
            "key is empty": lambda: client.delete("", prefix=True),
            "str or bytes": lambda: client.put("a", 1),
            "Client.lease": lambda: client.put("a", "", lease=1),
            "list of Condition": lambda: client.txn([Operation.get("a")]),
            "ttl": lambda: client.lease(float("nan")),
            "after": lambda: client.watch("a", after=-1),
            "KIND:NAME": lambda: client.locate("jobs", "a"),
            "node": lambda: Worker(Client(endpoint, cluster="a:b"), 0, id, id),
        }
        for text, case in cases.items():
            with self.subTest(text):
                self.assertRaisesRegex(InvalidError, text, case)

    @slow
    def test_own_stubs_of_other_versions_load_beside_the_package(self) -> None:
        directory = self.enterContext(tempfile.TemporaryDirectory())
        protos = ROOT / "src/protocol/proto"
        # The same messages under other file names, which one pool would reject.
        protoc = ["-m", "grpc_tools.protoc", f"-I{protos}/etcd", f"-I{protos}/placement/v1", "--python_out=."]
        subprocess.run([sys.executable, *protoc, "kv.proto", "placement.proto"], cwd=directory, check=True)
        imports = "import kv_pb2, placement_client, placement_pb2"
        subprocess.run([sys.executable, "-c", imports], cwd=directory, check=True)
