"""Workers and lookups on an event loop."""

import asyncio
import importlib.util
import sys
import unittest
from collections.abc import Callable, Mapping

from center import DEADLINE_S, LONG_LEASE, PORTS, ROOT, Center, Running, fetch, try_fetch, until
from marks import slow
from placement_client import AsyncWorker, Broadcast, LostError, RefusedError, Shard, UnavailableError


async def eventually(what: str, condition: Callable[[], object]) -> None:
    await asyncio.to_thread(until, what, condition)


class Coroutines(unittest.IsolatedAsyncioTestCase):
    def setUp(self) -> None:
        self.center = Center(self, 1, LONG_LEASE)

    async def asyncSetUp(self) -> None:
        # The tests run placement-ctl on the loop.
        asyncio.get_running_loop().slow_callback_duration = DEADLINE_S

    async def start(self, worker: AsyncWorker, shards: int) -> asyncio.Task[None]:
        running = asyncio.create_task(worker.run())
        await asyncio.to_thread(self.center.create_jobs, shards, 1)
        return running

    async def test_shard_moves_only_after_its_task_has_ended(self) -> None:
        shards: dict[int, Shard] = {}
        proceed = asyncio.Event()
        self.addCleanup(proceed.set)

        async def work(shard: Shard) -> None:
            shards[shard.number] = shard
            try:
                await asyncio.Future()
            finally:
                if shard.number == 0:
                    await proceed.wait()

        running = await self.start(AsyncWorker(self.center.client(), work, node=1, shutdown_timeout=600), 2)
        await eventually("the shards", lambda: len(shards) == 2)
        successor = Running(self.center, 2)
        self.center.wait_serving(2)
        running.cancel()
        await eventually("the quick shard", lambda: 1 in successor.shards)
        self.assertEqual((list(successor.shards), shards[0].is_held(), running.done()), ([1], True, False))
        proceed.set()
        await eventually("the slow shard", lambda: 0 in successor.shards and running.cancelled())
        self.assertFalse(shards[0].is_held())

    @slow
    async def test_callbacks_run_on_the_loop_and_failures_are_reported(self) -> None:
        loops = []

        async def work(shard: Shard) -> None:
            raise OSError("no disk")

        async def record(_: Mapping[str, str] | Broadcast) -> None:
            loops.append(asyncio.get_running_loop())

        worker = AsyncWorker(self.center.client(), work, node=1, on_config=record, on_broadcast=record)
        running = await self.start(worker, 1)
        self.center.ctl("broadcast send ping now")
        await eventually("both callbacks", lambda: loops == [running.get_loop()] * 2)
        await eventually("the report", lambda: "no disk" in str(self.center.rest(0, "/v1/clusters/worker:main/health")))
        self.center.ctl("node remove 1 --force")
        with self.assertRaises(LostError):
            await asyncio.wait_for(running, DEADLINE_S)

    async def test_lookup_does_not_block_the_loop(self) -> None:
        Running(self.center, 1)
        self.center.create_jobs(1, 1)
        client = self.center.client()
        self.center.pause(0)
        lookup = asyncio.create_task(client.locate_async("jobs", "a"))
        await asyncio.sleep(0)
        with self.assertRaises(UnavailableError):
            await self.center.client(timeout=0.2).locate_async("jobs", "a")
        self.assertFalse(lookup.done())
        self.center.resume(0)
        self.assertEqual((await lookup).node, 1)
        with self.assertRaises(RefusedError):
            await client.locate_async("missing", "a")


@unittest.skipUnless(all(map(importlib.util.find_spec, ("fastapi", "uvicorn"))), "needs fastapi and uvicorn")
class Service(unittest.TestCase):
    @slow
    def test_fastapi_example_counts_each_key_on_its_owner(self) -> None:
        center = Center(self, 1, LONG_LEASE)
        ports = [next(PORTS), next(PORTS)]
        command = [sys.executable, str(ROOT / "example/python/service.py"), "--center", center.endpoints[0]]
        services = [center.spawn([*command, f"--port={port}"], "service") for port in ports]
        center.create_jobs(4, 2)

        def count(key: str) -> dict[str, int]:
            return dict(until(f"the owner of {key}", lambda: try_fetch(f"http://127.0.0.1:{ports[0]}/count/{key}")))

        first = {key: count(key) for key in "abcdefghijkl"}
        self.assertEqual(len({answer["node"] for answer in first.values()}), 2)
        for key, answer in first.items():
            self.assertEqual(fetch(f"http://127.0.0.1:{ports[1]}/count/{key}"), answer | {"count": 2})
        services[1].terminate()
        self.assertEqual(services[1].wait(DEADLINE_S), 0)
        self.assertEqual(len({count(key)["node"] for key in first}), 1)
        self.assertNotIn("Traceback", (center.directory / "service.err").read_text())
