"""Offsets without a membership, from the client and from placement-ctl."""

import os
import unittest
from unittest import mock

from center import LONG_LEASE, Center, Running, until
from marks import slow
from placement_client import DeposedError, InvalidError, NewGroup, RefusedError


class Offsets(unittest.TestCase):
    def setUp(self) -> None:
        self.center = Center(self, 1, LONG_LEASE)
        self.center.ctl("cluster create worker:main")
        self.client = self.center.client()
        self.billing = self.client.consumer_offsets("billing")

    def create(self, *topics: str) -> None:
        for topic in topics:
            self.client.groups.create(NewGroup(topic, 2, mode="assignment"))

    def test_a_member_goes_on_from_stored_offsets_and_blocks_stores_in_its_topic(self) -> None:
        self.create("orders", "refunds")
        self.billing.store({("orders", 1): 9, ("refunds", 0): 3}, expiry=3600)
        self.billing.store({("orders", 1): 7})
        self.assertEqual(self.billing.get(["orders"]), {("orders", 1): 7})
        self.assertEqual(self.billing.get([]), {})
        self.assertEqual(self.center.show("consumer show orders billing")["expiry_ms"], 3_600_000)
        self.assertRaisesRegex(InvalidError, "an offset", self.billing.store, {("orders", 0): -1})
        self.assertRaisesRegex(InvalidError, "a mapping", self.billing.store, {"orders": 1})
        with self.client.consume("orders", "billing") as consumer:
            self.assertEqual([shard.offset for shard in consumer.poll()], [None, 7])
            both = {("refunds", 0): 4, ("orders", 0): 1}
            self.assertRaisesRegex(RefusedError, 'members in group "orders"', self.billing.store, both)
            self.billing.store({("refunds", 1): 5})
            self.assertEqual(self.billing.get(), {("orders", 1): 7, ("refunds", 0): 3, ("refunds", 1): 5})

    def test_an_export_is_imported_under_another_name(self) -> None:
        self.create("orders")
        self.billing.store({("orders", 0): 4, ("orders", 1): 2})
        lines = self.center.ctl("consumer export billing")
        self.assertEqual(lines, "orders,0,4\norders,1,2\n")
        self.assertIn("no shard orders/2", self.center.run_ctl("consumer import audit -", lines + "orders,2,1").stderr)
        self.assertEqual(self.center.run_ctl("consumer export audit").returncode, 3)
        self.assertIn("2 offsets stored", self.center.ctl("consumer import audit -", lines))
        self.assertEqual(self.client.consumer_offsets("audit").get(), self.billing.get())
        self.assertIn("stored without a membership", self.center.ctl("consumer show orders audit"))

    def test_a_deposed_owner_stores_nothing(self) -> None:
        running = Running(self.center, 1)
        self.center.create_jobs(1, 1)
        until("the start", lambda: running.shards)
        shard = running.shards[0]
        self.create("orders")
        fenced = shard.consumer_offsets("billing")
        fenced.store({("orders", 0): 1})
        self.enterContext(mock.patch.dict(os.environ))
        (_, os.environ["PLACEMENT_SESSION"]), (_, os.environ["PLACEMENT_SHARD_FENCE"]) = shard._fence()
        self.center.ctl("consumer import billing - --fenced", "orders,1,2")
        self.client.groups.delete("jobs")
        self.assertRaises(DeposedError, fenced.store, {("orders", 0): 9})
        self.assertEqual(self.center.run_ctl("consumer import billing - --fenced", "orders,1,9").returncode, 1)
        self.assertEqual(fenced.get(), {("orders", 0): 1, ("orders", 1): 2})

    @slow
    def test_a_consumer_group_expires_after_its_last_store(self) -> None:
        self.create("orders")
        self.billing.store({("orders", 0): 1}, expiry=1)
        until("the expiry", lambda: not self.center.show("consumer list")["consumers"])
        self.assertEqual(self.billing.get(), {})
