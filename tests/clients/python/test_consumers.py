"""Consumer groups."""

import itertools
import threading
import time
import unittest

from center import Center, until
from marks import slow
from placement_client import ConsumedShard, DeposedError, NewGroup, RefusedError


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

    @slow
    def test_a_member_that_hangs_loses_its_shards_and_joins_again(self) -> None:
        self.start()
        hanging = self.client.consume("orders", "billing")
        stale = hanging.poll()[0]
        self.center.ctl("consumer update orders billing --poll-limit 2s")
        until(
            "the limit", lambda: self.center.show("consumer show orders billing")["members"][0]["last_poll_ms"] > 4000
        )
        self.assertTrue(stale.is_held())
        other = self.client.consume("orders", "billing")
        until("all shards", lambda: len(other.poll(1)) == 4)
        self.assertFalse(stale.is_held())
        self.assertRaises(DeposedError, stale.commit, 1)
        until("its return", lambda: [len(other.poll(0)), len(hanging.poll(0))] == [2, 2])

    @slow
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

    @slow
    def test_programs_share_many_topics_and_only_the_shards_that_move_stop(self) -> None:
        def commit(shards: list[ConsumedShard]) -> None:
            lost.extend(shards)
            first.commit(dict.fromkeys(shards, 7))

        self.start()
        topics = [f"topic-{index}" for index in range(200)]
        for topic in topics:
            self.client.groups.create(NewGroup(topic, 1, mode="assignment"))
        lost: list[ConsumedShard] = []
        threads = threading.active_count()
        first = self.client.subscribe(topics, "billing", on_lost=commit)
        before = set(first.poll())
        self.assertLessEqual(threading.active_count(), threads + 1)
        second = self.client.subscribe(topics, "billing")
        until("half each", lambda: [len(first.poll()), len(second.poll(0))] == [100, 100])
        self.assertCountEqual(lost + first.poll(), before)
        self.assertEqual({shard.offset for shard in second.poll()}, {7})
        self.assertRaises(DeposedError, first.commit, dict.fromkeys(before, 9))
        self.assertEqual({shard.offset for shard in first.poll()}, {9})
        self.client.groups.delete(second.poll()[0].group)
        until("the deletion", lambda: len(second.poll()) == 99)

    @slow
    def test_a_seek_on_gain_is_no_further_gain(self) -> None:
        self.start()
        self.assertRaisesRegex(RefusedError, "no consumer group", self.client.subscribe, ["orders"], "a", start="error")
        consumer = self.client.subscribe(["orders"], "a", on_gained=lambda shards: shards[1].seek(5))
        self.assertEqual([shard.offset for shard in consumer.poll()], [None, 5, None, None])
        consumer.poll()[1].seek(2)
        consumer.poll()[1].commit(3)
        time.sleep(1.5)
        self.assertEqual([shard.offset for shard in consumer.poll()], [None, 3, None, None])

    @slow
    def test_a_grant_can_be_limited_to_consumer_groups(self) -> None:
        center = Center(self, tls=True)
        for command in (
            "cluster create worker:main",
            "cluster open worker:main",
            "group create orders --mode assignment --shards 1",
            "user add root --no-password",
            "user grant root root",
            "user add bob --new-password-file -",
            "role add billing",
            "user grant bob billing",
            "access restrict",
        ):
            center.ctl(command, "secret\n")
        grant = "role grant-cluster billing consume worker:main --consumer-group billing-*"
        self.assertIn("this limits nothing", center.run_ctl(grant).stderr)
        center.ctl("cluster close worker:main")
        self.assertNotIn("this limits nothing", center.run_ctl(grant).stderr)
        shown = center.run_ctl("--user bob:secret consumer show orders billing-eu")
        self.assertIn("has `read` access to no cluster", shown.stderr)
        client = center.client(tls=center.tls("root"), user="bob", password="secret")
        [shard] = client.subscribe(["orders"], "billing-eu").poll()
        shard.commit(1)
        refusal = 'lacks consume access to cluster "worker:main", and to its consumer group "audit"'
        self.assertRaisesRegex(RefusedError, refusal, client.consume, "orders", "audit")
        self.assertRaisesRegex(RefusedError, refusal, client.subscribe, ["orders"], "audit")
        client.consumer_offsets("billing-us").store({("orders", 0): 4})
        self.assertRaisesRegex(RefusedError, refusal, client.consumer_offsets("audit").store, {("orders", 0): 4})
        self.assertRaisesRegex(RefusedError, refusal, client.consumer_offsets("audit").get)
        as_bob = "--user bob:secret --cluster worker:main consumer"
        center.ctl(f"{as_bob} import billing-us -", "orders,0,5")
        self.assertEqual(center.ctl(f"{as_bob} export billing-us"), "orders,0,5\n")
        self.assertIn("lacks consume access", center.run_ctl(f"{as_bob} import audit -", "orders,0,5").stderr)
        center.ctl("role revoke-cluster billing worker:main --consumer-group billing-*")
        self.assertRaises(RefusedError, shard.commit, 2)
