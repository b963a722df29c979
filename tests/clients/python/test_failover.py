"""Requests and watches while members die, hang or are partitioned."""

import contextlib
import unittest
from concurrent.futures import ThreadPoolExecutor

from center import DEADLINE_S, PORTS, Center, Link, until
from marks import slow
from placement_client import Client, Condition, Operation, OutcomeUnknownError, UnavailableError


def create(client: Client, key: str) -> None:
    """Writes a key exactly once, also during an election."""

    def attempt() -> bool:
        with contextlib.suppress(OutcomeUnknownError):
            return client.txn([Condition.missing(key)], [Operation.put(key, "")]).revision > 0
        return False

    until(f"the write of {key}", attempt)


class Failover(unittest.TestCase):
    @slow
    def test_dead_and_hung_endpoints_leave_no_outcome_unknown(self) -> None:
        center, dead = Center(self), f"127.0.0.1:{next(PORTS)}"
        with self.assertRaisesRegex(UnavailableError, f"not applied: {dead}"):
            center.client(dead, timeout=0.3).put("a", "")
        hung, closing = Link(self, center.grpc[0]), Link(self, center.grpc[0])
        hung.is_muted = closing.is_cut = True
        with self.assertRaises(UnavailableError):
            center.client(hung.address, timeout=0.3).put("a", "")
        self.assertEqual(center.client([dead, closing.address, hung.address, *center.endpoints]).put("a", ""), 2)

    def test_write_whose_response_is_lost_is_not_resent(self) -> None:
        center = Center(self)
        link, direct = Link(self, center.grpc[0]), center.client()
        link.mute_at = b"only once"
        client = center.client([link.address, *center.endpoints])
        with ThreadPoolExecutor() as pool:
            write = pool.submit(client.put, "a", "only once")
            until("the write", lambda: direct.get("a"))
            link.is_cut = True
            self.assertRaisesRegex(OutcomeUnknownError, "unknown", write.result)
        self.assertEqual([it.version for it in client.list("a")], [1])

    @slow
    def test_watch_outlasts_a_hung_member_and_a_dead_one_at_once(self) -> None:
        center = Center(self, 3)
        client, writer = center.client(), center.client(center.endpoints[2])
        watch = client.watch("k", prefix=True)
        keys = [f"k{it}" for it in range(200)]
        for key in keys[:50]:
            create(writer, key)
        center.pause(0)
        for key in keys[50:-1]:
            create(writer, key)
        center.kill(1)
        self.assertRaises(UnavailableError, center.client(timeout=1).get, "k")
        center.start(1)
        create(writer, keys[-1])
        for key in keys:
            event = watch.next(DEADLINE_S)
            self.assertEqual(event and event.key, key.encode())
        self.assertTrue(client.get(keys[-1]))

    @slow
    def test_watch_and_lock_waiter_leave_a_partitioned_member(self) -> None:
        center = Center(self, 3)
        leader = center.leader()
        cut, writer = (leader + 1) % 3, center.client(center.endpoints[leader])
        watching, waiting, writing = (center.client(center.starting_with(cut)) for _ in range(3))
        watch, lock = watching.watch("a"), writer.lock("lock", ttl=DEADLINE_S)
        with ThreadPoolExecutor() as pool:
            waiter = pool.submit(waiting.lock, "lock", ttl=30, timeout=DEADLINE_S)
            until("the waiter", lambda: len(list(writer.list("lock/"))) == 2)
            center.partition(cut)
            create(writer, "a")
            lock.release()
            self.assertTrue(watch.next(DEADLINE_S))
            self.assertRaises(UnavailableError, center.client(center.endpoints[cut], timeout=0.5).put, "b", "")
            create(writing, "b")
            self.assertTrue(writer.txn([waiter.result().condition]))
