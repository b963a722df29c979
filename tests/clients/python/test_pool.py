"""Workers in a pool: their ids, caps, labels and load."""

import asyncio
import pickle
import socket
import unittest
from typing import Any

from center import LONG_LEASE, PORTS, Center, Link, Running, until
from marks import slow
from placement_client import AsyncWorker, Client, InvalidError, Resources, Shard, Worker


class Pool(unittest.TestCase):
    def test_workers_without_an_id_get_one_each(self) -> None:
        center = Center(self, 1, LONG_LEASE)
        first = Running(center, None)
        second = Running(center, None)
        center.create_jobs(2, 2)
        until("a shard each", lambda: first.shards and second.shards)
        aliases = {node["id"]: node["alias"] for node in center.show("broker list")["nodes"]}
        self.assertEqual(aliases, dict.fromkeys([first.worker.node, second.worker.node], socket.gethostname()))
        first.stop()
        self.assertIsNone(first.error)
        until("the transfer", lambda: len(second.shards) == 2)

    @slow
    def test_forgotten_worker_registers_anew(self) -> None:
        center = Center(self)
        link = Link(self, center.grpc[0])
        stopped: list[tuple[Shard, int | None]] = []

        def stop(shard: Shard) -> None:
            stopped.append((shard, running.worker.node))

        # With kept roles, the shard still runs when the worker learns that it is forgotten.
        running: Running = Running(center, None, stop=stop, client=center.client(link.address), keep_roles=True)
        center.create_jobs(1, 1)
        old = until("a shard", lambda: running.shards.get(0))
        old_node = running.worker.node
        link.is_cut = True
        until("the end of the record", lambda: not center.show("broker list")["nodes"])
        link.is_cut = False
        until("a new start", lambda: running.worker.node != old_node and running.shards.get(0, old).epoch > old.epoch)
        self.assertIn((old, old_node), stopped)
        self.assertFalse(old.is_held())

    @slow
    def test_shards_beyond_the_cap_wait(self) -> None:
        center = Center(self, 1, LONG_LEASE)
        first = Running(center, None, max_replicas=2)
        center.create_jobs(3, 1)
        until("a lack of capacity", lambda: "no_capacity" in str(center.rest(0, "/v1/clusters/worker:main/health")))
        client = center.client()
        until("the first shards", lambda: len(first.shards) == 2)
        owners = {first.worker.node, None}
        until("the owners", lambda: {client.locate("jobs", key).node for key in "abcdefghijkl"} == owners)
        second = Running(center, None, max_replicas=2)
        until("all shards", lambda: (len(first.shards), len(second.shards)) == (2, 1))

    def test_rack_labels_and_weight_are_registered(self) -> None:
        center = Center(self, 1, LONG_LEASE)
        Running(center, 1, rack="r1", zone="z1", host="h1", labels={"tier": "ssd"}, weight=250)
        center.create_jobs(1, 1)
        [node] = center.show("broker list")["nodes"]
        self.assertEqual(node["labels"], {"rack": "r1", "zone": "z1", "host": "h1", "others": {"tier": "ssd"}})
        self.assertEqual(node["weight"], 250)

    @slow
    def test_load_reports_carry_every_resource(self) -> None:
        center = Center(self, 1, LONG_LEASE)
        center.ctl("cluster create worker:main")
        center.ctl("load settings --report-interval-ms 500")
        load = Resources(
            cpu_millicores=1000,
            memory_bytes=2000,
            disk_bytes=3000,
            bytes_in_per_second=4000,
            bytes_out_per_second=5000,
            requests_per_second=6000,
        )
        shown = {"cpu": 1000, "memory": 2000, "disk": 3000, "bytes_in": 4000, "bytes_out": 5000, "requests": 6000}
        capacity = Resources(**{name: 100 * amount for name, amount in vars(load).items()})
        running = Running(center, 1, lambda shard: shard.report_load(load), capacity=capacity)
        center.create_jobs(1, 1)

        def rounded_loads() -> list[dict[str, int]]:
            """The center smooths them."""
            nodes = center.show("load show")["nodes"]
            return [{name: round(amount, -3) for name, amount in node["used"].items()} for node in nodes]

        until("the load", lambda: rounded_loads() == [shown])
        [node] = center.show("load show")["nodes"]
        self.assertEqual(node["capacity"], {name: 100 * amount for name, amount in shown.items()})
        running.worker.report_usage(disk_bytes=capacity.disk_bytes)
        until("a full disk", lambda: center.show("load show")["nodes"][0]["watermark"] == "high")

    @slow
    def test_keep_roles_lasts_until_the_center_responds(self) -> None:
        center = Center(self)
        link = Link(self, center.grpc[0])
        keeping = Running(center, 1, client=center.client(link.address), keep_roles=True)
        center.create_jobs(1, 1)
        until("a shard", lambda: keeping.shards)
        link.is_cut = True
        successor = Running(center, 2)
        newer = until("the next owner", lambda: successor.shards.get(0))
        [kept] = until("a kept shard", lambda: [shard for shard in keeping.shards.copy().values() if shard.is_held()])
        self.assertLess(kept.epoch, newer.epoch)
        link.is_cut = False
        until("the end of the kept shard", lambda: not kept.is_held() and not keeping.shards)

    def test_misuse_of_a_shard_is_named(self) -> None:
        center = Center(self, 1, LONG_LEASE)
        running = Running(center, 1)
        center.create_jobs(1, 1)
        shard = until("a shard", lambda: running.shards.get(0))
        self.assertRaisesRegex(InvalidError, "capacity=", shard.report_load, Resources())
        self.assertRaisesRegex(InvalidError, "cannot be pickled", pickle.dumps, shard)


class Options(unittest.TestCase):
    def setUp(self) -> None:
        self.client = self.enterContext(Client(f"127.0.0.1:{next(PORTS)}", cluster="worker:main"))

    def test_bad_options_are_named(self) -> None:
        cases: dict[str, dict[str, Any]] = {
            "stop must be a function": {"stop": None},
            "on_config must not be async": {"on_config": asyncio.sleep},
            "on_broadcast must be a function": {"on_broadcast": ""},
            "rack must be str": {"rack": 1},
            "labels must be a mapping": {"labels": ["a=b"]},
            "label tier must be str": {"labels": {"tier": 1}},
            "as zone=": {"labels": {"zone": "a"}},
            "weight": {"weight": 0},
            "max_replicas": {"max_replicas": -1},
            "capacity": {"capacity": Resources()},
            "keep_roles": {"keep_roles": "false"},
        }
        for text, options in cases.items():
            with self.subTest(text):
                self.assertRaisesRegex(InvalidError, text, Worker, self.client, **{"start": id, "stop": id} | options)
        self.assertRaisesRegex(InvalidError, "cpu_millicores must be an integer", Resources, cpu_millicores=0.5)
        self.assertRaisesRegex(InvalidError, "work must be an async function", AsyncWorker, self.client, id)
