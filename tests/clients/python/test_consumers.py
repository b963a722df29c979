"""Consumer groups."""

import itertools
import unittest

from center import Center, until
from placement_client import DeposedError, NewGroup, RefusedError


class Consumers(unittest.TestCase):
    def start(self, members: int = 1) -> None:
        self.center = Center(self, members)
        self.center.ctl("cluster create worker:main")
        self.client = self.center.client()
        self.client.groups.create(NewGroup("orders", 4, mode="assignment"))

    def test_a_shard_moves_with_its_last_commit_once_its_holder_polls(self) -> None:
        self.start()
        first = self.client.consume("orders", "billing")
        self.assertEqual([shard.number for shard in itertools.islice(first, 6)], [0, 1, 2, 3, 0, 1])
        before = first.poll()
        with self.client.consume("orders", "billing") as second:
            self.assertEqual(second.poll(1.5), [])
            self.assertIn("MOVING TO", self.center.ctl("consumer show orders billing"))
            before[3].commit(7)
            until("the release", lambda: len(first.poll()) == 2)
            self.assertEqual(first.poll(), before[:2])
            self.assertEqual([(shard.number, shard.offset) for shard in second.poll()], [(2, None), (3, 7)])
            self.assertFalse(before[3].is_held())
            self.assertRaises(DeposedError, before[3].commit, 9)
            self.assertRaisesRegex(RefusedError, "7 already", second.poll()[1].commit, 6)
        self.assertEqual(len(self.center.show("consumer show orders billing")["members"]), 1)
        self.client.groups.update("orders", shards=5)
        until("all shards", lambda: len(first.poll()) == 5)
        stale = first.poll()[0]
        self.center.ctl("consumer reset orders billing --shard 0 --to 3")
        self.assertRaises(DeposedError, stale.commit, 9)
        self.assertNotIn(stale, first.poll())
        self.assertIsNone(self.center.show("consumer list")["consumers"][0]["lag"])
        self.client.groups.delete("orders")
        self.assertRaisesRegex(RefusedError, "no group", until, "the end", lambda: first.poll(1) is None)
        self.assertEqual(self.center.show("consumer list")["consumers"], [])
        self.client.groups.create(NewGroup("orders", 4, mode="assignment"))
        self.assertRaises(DeposedError, stale.commit, 9)

    def test_a_member_that_hangs_loses_its_shards_and_joins_again(self) -> None:
        self.start()
        hanging = self.client.consume("orders", "billing")
        stale = hanging.poll()[0]
        other = self.client.consume("orders", "billing")
        until("all shards", lambda: len(other.poll(1)) == 4)
        self.assertFalse(stale.is_held())
        self.assertRaises(DeposedError, stale.commit, 1)
        until("its return", lambda: [len(other.poll(0)), len(hanging.poll(0))] == [2, 2])

    def test_offsets_outlast_the_leader_of_the_center_and_a_restart_of_all_members(self) -> None:
        self.start(3)
        leader = self.center.leader()
        with self.client.consume("orders", "billing") as consumer:
            consumer.poll()[0].commit(5)
            self.center.kill(leader)
            consumer.poll()[1].commit(6)
        for member in {0, 1, 2} - {leader}:
            self.center.kill(member)
        for member in range(3):
            self.center.start(member)
        shards = self.client.consume("orders", "billing").poll()
        self.assertEqual([shard.offset for shard in shards], [5, 6, None, None])
