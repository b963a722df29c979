"""Labels, deadlines, caches and resumed watches, and the sessions of the guide "Metadata for your own broker"."""

import re
import sys
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import Any
from unittest import mock

from center import DEADLINE_S, ROOT, Center, until
from marks import slow
from placement_client import Client, Condition, Event, InvalidError, Operation, OutcomeUnknownError, RefusedError


def guide_source() -> str:
    guide = (ROOT / "docs/guides/broker-metadata.md").read_text()
    block = re.search(r"Save this as `sessions.py`:\s+```python\n(.*?)```", guide, re.DOTALL)
    assert block
    return block[1]


def guide() -> dict[str, Any]:
    names: dict[str, Any] = {}
    exec(guide_source(), names)
    return names


class Keys(unittest.TestCase):
    def setUp(self) -> None:
        self.center = Center(self)
        self.client = self.center.client()

    def test_keys_are_found_by_label_and_become_due(self) -> None:
        client = self.client
        with client.watch("s/", prefix=True, label="due=true") as watch:
            for number in range(5):
                client.put(f"s/{number}", "", labels={"user": "a=b" if number else "bob"}, expire_after=3600)
            self.assertEqual([it.key for it in client.list("s/", label="user=a=b", page_size=3)][2:], [b"s/3", b"s/4"])
            self.assertEqual([client.count("s/"), client.count("s/", label="user=bob")], [5, 1])
            self.assertFalse(client.txn([Condition.count_below("s/", 4, label="user=a=b")]))
            revision = client.set_deadline("s/0", due_after=0)
            assert revision
            due = Event(b"s/0", b"", revision + 1, {"user": "bob", "due": "true"}, True)
            self.assertEqual(watch.next(DEADLINE_S), due)
            client.set_deadline("s/0", never=True)
            self.assertEqual(watch.next(DEADLINE_S), Event(b"s/0", None, revision + 2, {"user": "bob"}))
        self.assertIsNone(client.set_deadline("missing", never=True))
        with self.assertRaisesRegex(InvalidError, "expire_after must be from 0"):
            client.put("k", "", expire_after=-1)
        with client.lease(60) as lease, self.assertRaisesRegex(RefusedError, "not both"):
            client.put("k", "", expire_after=1, lease=lease)

    def test_the_command_line_has_labels_and_deadlines(self) -> None:
        center = self.center
        center.ctl("kv put s/1 online --label user=ann --label broker=7 --expire-after 1h")
        center.ctl("kv create s/2 online --label user=bob")
        center.ctl("kv deadline s/2 --due-after 0s")
        until("the deadline", lambda: center.ctl("kv count --prefix s/ --label due=true") == "1\n")
        (found,) = center.show("kv list --prefix s/ --label user=ann")["items"]
        self.assertEqual(found["labels"], {"user": "ann", "broker": "7"})
        self.assertRegex(center.ctl("kv list"), r"broker=7,user=ann +expires 2")
        self.assertEqual(center.run_ctl("kv deadline missing --never").returncode, 3)
        self.assertIn("from 0s on", center.run_ctl("kv put k v --expire-after -5s").stderr)

    def test_a_watch_resumes_within_a_transaction(self) -> None:
        client, keys = self.client, [b"a", b"b", b"c", b"end"]

        def events(after: int, count: int) -> list[Event]:
            with client.watch("", prefix=True, after=after) as watch:
                return [it for it in (watch.next(DEADLINE_S) for _ in range(count)) if it]

        before = client.put("first", "")
        whole = client.txn(then=[Operation.put(key, "") for key in keys[:3]]).revision
        client.put("end", "")
        a, b, c, _ = events(int(before), 4)
        for after, expected in (a.revision, 1), (b.revision, 2), (c.revision, 3), (whole, 3), (int(b.revision), 1):
            self.assertEqual([it.key for it in events(after, 4 - expected)], keys[expected:])
        item = client.get("b")
        assert item
        self.assertEqual([it.key for it in events(item.mod_revision, 1)], [b"end"])

    def test_a_cache_follows_and_lists_again_after_a_compaction(self) -> None:
        client = self.client
        client.put("c/gone", "")
        with client.cache("c/") as cache:
            stored = cache.snapshot()
            client.txn(then=[Operation.put(f"c/{it}", bytes(300_000), labels={"n": str(it)}) for it in range(4)])
            client.delete("c/gone")
            revision = client.put("elsewhere", "")
            cache.wait_for(revision)
            self.assertEqual(cache.snapshot(), (revision, list(client.list("c/"))))
        self.assertFalse(cache.in_touch)
        self.center.ctl(f"compact {revision} --yes")
        for position in stored[0], revision + 1000:
            with client.cache("c/", stored=(position, stored[1])) as resumed:
                until("a new list", lambda: resumed.revision == revision and resumed.in_touch)
                self.assertEqual(resumed.snapshot(), cache.snapshot())

    def test_the_guide_takes_a_session_over_and_expires_it(self) -> None:
        client, sessions = self.client, guide()
        old = sessions["connect"](client, "car-7", "ann", "lost")
        new = sessions["connect"](client, "car-7", "ann", "lost")
        self.assertEqual([sessions["keep_alive"](client, "car-7", it) for it in (old, new)], [False, True])
        sessions["SESSION_EXPIRY"] = 0
        sessions["disconnect"](client, "car-7", new)
        until("the expiry", lambda: client.count("mqtt/") == 0)

    def test_the_guide_ousts_no_newer_connection_after_a_lost_reply(self) -> None:
        client, sessions = self.client, guide()
        newer: list[str] = []

        def lose_first_reply(*when: Any, **lists: Any) -> Any:
            result = client.txn(*when, **lists)
            if newer:
                return result
            newer.append(sessions["connect"](client, "car-7", "ann", "new"))
            raise OutcomeUnknownError("the reply was lost")

        with suppress(OutcomeUnknownError):
            sessions["connect"](mock.Mock(txn=lose_first_reply), "car-7", "ann", "old")
        self.assertTrue(sessions["keep_alive"](client, "car-7", newer[0]))


# Connects 1,200 clients if it is told to, and otherwise fires wills.
BROKER = """
import sys, time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from placement_client import Client, OutcomeUnknownError
import sessions

center = Client(sys.argv[1], timeout=60)
if sys.argv[2] == "fire":
    sessions.fire_wills(center)
sessions.KEEP_ALIVE, sessions.WILL_DELAY = 1, 1
def connect(number):
    for _ in range(5):
        with suppress(OutcomeUnknownError):
            return sessions.connect(center, f"client-{number}", "ann", f"client-{number}")
with ThreadPoolExecutor(8) as pool:
    list(pool.map(connect, range(1200)))
time.sleep(600)
"""


class Wills(unittest.TestCase):
    @slow
    def test_a_will_that_became_due_in_a_full_store_fires_once_there_is_room(self) -> None:
        center = Center(self, 1, "--storage-quota-mib=1")
        (center.directory / "sessions.py").write_text(guide_source())
        (center.directory / "broker.py").write_text(BROKER)
        client = center.client()
        client.put("mqtt/wills/car-7", "lost", due_after=0)
        client.put("filler", bytes(1_200_000))
        center.spawn([sys.executable, "broker.py", center.endpoints[0], "fire"], "fire")
        until("the refusal", lambda: "space exceeded" in (center.directory / "fire.err").read_text())
        client.delete("filler")
        until("the will", lambda: client.count("mqtt/outbox/"))

    @slow
    def test_each_will_fires_once_through_kills_and_none_of_a_client_that_came_back(self) -> None:
        center = Center(self, 3, "--storage-deadline-grace-ms=2000")
        (center.directory / "sessions.py").write_text(guide_source())
        (center.directory / "broker.py").write_text(BROKER)
        client: Client = center.client()
        sessions = guide()
        sessions["KEEP_ALIVE"] = 3600

        def start(role: str) -> Any:
            return center.spawn([sys.executable, "broker.py", ",".join(center.endpoints), role], role)

        def come_back(number: int) -> Any:
            with suppress(OutcomeUnknownError):
                return sessions["connect"](client, f"client-{number}", "ann", "back")

        def kill_leader() -> None:
            center.kill(leader := center.leader())
            center.start(leader)

        def reach(prefix: str, keys: int) -> None:
            """Waits in steps, so that the deadline limits a standstill and not the speed of the machine."""
            while (count := client.count(prefix)) < keys:
                until(f"more keys in {prefix}", lambda: client.count(prefix) > count)

        connecting = start("connect")
        reach("mqtt/wills/", 1200)
        connecting.kill()
        kill_leader()
        until("a due will", lambda: client.count("mqtt/wills/", label="due=true"))
        with ThreadPoolExecutor(8) as pool:
            list(pool.map(lambda it: until("a connection", lambda: come_back(it)), range(0, 1200, 6)))

        brokers = [start("fire"), start("fire")]
        for fired in 1, 300:
            reach("mqtt/outbox/", fired)
            brokers.pop(0).kill()
            kill_leader()
            brokers.append(start("fire"))
        reach("mqtt/outbox/", 1000)
        self.assertEqual(client.count("mqtt/wills/"), 200)
        outbox = list(client.list("mqtt/outbox/"))
        expected = sorted(f"client-{it}".encode() for it in range(1200) if it % 6)
        self.assertEqual(sorted(it.value for it in outbox), expected)
        self.assertEqual({it.version for it in outbox}, {1})
