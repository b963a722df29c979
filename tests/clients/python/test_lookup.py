"""The key-to-shard function and the local table of leaders."""

import unittest

import xxhash

from center import PORTS, ROOT, Center, Running, until
from marks import slow
from placement_client import InvalidError, RefusedError, UnavailableError, Worker, shard_of


class Lookup(unittest.TestCase):
    def test_shard_of_matches_the_shared_vectors(self) -> None:
        lines = (ROOT / "src/protocol/proto/shard_of.tsv").read_text().splitlines()
        vectors = [line.split("\t") for line in lines if not line.startswith("#")]
        self.assertTrue(vectors)
        for key, digest, shards, shard in vectors:
            self.assertEqual(xxhash.xxh3_64_intdigest(bytes.fromhex(key)), int(digest, 16))
            self.assertEqual(shard_of(bytes.fromhex(key), int(shards)), int(shard))

    @slow
    def test_table_follows_the_leader_and_outlasts_the_center(self) -> None:
        center = Center(self)
        client, (of_worker, of_shard) = center.client(), (f"127.0.0.1:{next(PORTS)}" for _ in range(2))
        first = Running(center, 1, address=of_worker)
        center.create_jobs(4, 1)
        until("the worker's address", lambda: client.locate("jobs", "a").address == of_worker)
        shard = until("a start", lambda: first.shards.get(0))
        self.assertRaisesRegex(InvalidError, "without address=", shard.publish, of_shard)
        second = Running(center, 2, lambda shard: shard.publish(of_shard))
        center.wait_serving(2)
        first.stop()
        until("the shard's address", lambda: client.locate("jobs", "a").address == of_shard)
        found = client.locate("jobs", "a")
        self.assertEqual((found.node, found.epoch), (2, until("a start", lambda: second.shards.get(found.shard)).epoch))

        center.pause(0)
        until("a stale table", lambda: client.locate("jobs", "a").stale)
        center.kill(0)
        self.assertRaises(UnavailableError, center.client(timeout=0.3).locate, "jobs", "a")
        self.assertEqual(client.locate("jobs", "a").address, of_shard)
        center.start(0)
        until("a current table", lambda: not client.locate("jobs", "a").stale)

    def test_bad_address_is_refused_and_fails_only_its_shard(self) -> None:
        center = Center(self)
        client, worker, good = center.client(), Running(center, 1), f"127.0.0.1:{next(PORTS)}"
        center.create_jobs(2, 1)
        until("the shards", lambda: len(worker.shards) == 2)
        self.assertIsNone(client.locate("jobs", "a").address)
        number = shard_of("a", 2)
        other = worker.shards[1 - number]
        for bad in "0.0.0.0:5", "[::]:5", "[0::0]:5", "[1.2]:5":
            self.assertRaises(InvalidError, other.publish, bad)
            self.assertRaises(InvalidError, Worker, client, 2, id, id, address=bad)
        # As a client without that check would report it.
        other._address = "0.0.0.0:5"
        worker.shards[number].publish(good)
        until("the good address", lambda: client.locate("jobs", "a").address == good)
        shown = center.rest(0, f"/v1/clusters/worker:main/shards/{other}")
        self.assertEqual((shown["state"], shown.get("address")), ("failing", None))
        self.assertIn("0.0.0.0:5: a wildcard", shown["detail"])

    def test_group_is_grown_deleted_and_recreated(self) -> None:
        center = Center(self)
        client, worker = center.client(), Running(center, 1)
        keys = [str(it) for it in range(200)]

        def has_shards(count: int) -> bool:
            try:
                shards = [client.locate("jobs", it).shard for it in keys]
                return count > 0 and shards == [shard_of(it, count) for it in keys]
            except RefusedError as error:
                return count == 0 and error.code == "NOT_FOUND"

        self.assertTrue(has_shards(0))
        center.create_jobs(2, 1)
        self.assertTrue(has_shards(2))
        center.ctl("group update jobs --shards 9")
        until("the growth", lambda: has_shards(9) and len(worker.shards) == 9)
        center.ctl("group delete jobs")
        until("the deletion", lambda: has_shards(0) and not worker.shards)
        # The worker ignores a log group. Its table spans several messages.
        center.ctl("group create jobs --shards 10000 --replicas 1")
        self.assertTrue(has_shards(10_000))
        self.assertEqual(worker.shards, {})
