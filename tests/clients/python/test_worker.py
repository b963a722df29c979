"""Workers: exclusive ownership under faults, and callbacks that are slow or raise."""

import signal
import sys
import threading
import time
import unittest
from subprocess import Popen
from unittest import mock

from center import DEADLINE_S, LONG_LEASE, ROOT, Center, Link, Running, until
from marks import slow
from placement_client import Client, DeposedError, LostError, NewGroup, Shard

SHARDS = 6


class Processes(unittest.TestCase):
    def start(self, node: int) -> Popen[bytes]:
        flags = ["--center", ",".join(self.center.starting_with(node - 1)), f"--node={node}"]
        return self.center.spawn([sys.executable, ROOT / "example/python/worker.py", *flags], "work")

    def work(self) -> list[tuple[float, str, int, int]]:
        lines = map(str.split, (self.center.directory / "work").read_text().split("\n")[:-1])
        return sorted((float(at), shard, int(epoch), int(node)) for at, shard, epoch, node in lines)

    def wait_for_work(self, *nodes: int) -> None:
        since = time.clock_gettime(time.CLOCK_BOOTTIME)
        until(
            f"all shards on {nodes}",
            lambda: len({shard for at, shard, _, node in self.work() if at > since and node in nodes}) == SHARDS,
        )

    @slow
    def test_three_workers_never_share_a_shard(self) -> None:
        center = self.center = Center(self, 3)
        workers = {node: self.start(node) for node in (1, 2, 3)}
        center.create_jobs(SHARDS, 3)
        self.wait_for_work(1, 2, 3)

        center.kill(leader := center.leader())
        workers[1].kill()
        self.wait_for_work(2, 3)
        center.start(leader)
        center.client(center.endpoints[leader]).get("ready")
        workers[1] = self.start(1)
        center.wait_serving(3)

        center.pause(leader := center.leader())
        workers[2].send_signal(signal.SIGSTOP)
        self.wait_for_work(1, 3)
        workers[2].send_signal(signal.SIGCONT)
        center.resume(leader)
        center.client(center.endpoints[leader]).get("ready")
        center.wait_serving(3)

        center.kill(center.leader())
        workers[3].terminate()
        self.assertEqual(workers[3].wait(DEADLINE_S), 0)
        self.wait_for_work(1, 2)

        owners: dict[str, tuple[int, int]] = {}
        for at, shard, epoch, node in self.work():
            last = owners.get(shard, (epoch, node))
            self.assertTrue(last == (epoch, node) or last[0] < epoch, f"{at}: {shard} had {last} and {epoch, node}")
            owners[shard] = epoch, node
        self.assertNotIn("Traceback", (center.directory / "work.err").read_text())


class Callbacks(unittest.TestCase):
    def setUp(self) -> None:
        self.proceed = threading.Event()
        self.addCleanup(self.proceed.set)

    def test_owner_writes_until_it_has_stopped(self) -> None:
        center = Center(self, 1, LONG_LEASE)

        def stop(shard: Shard) -> None:
            shard.put("offset", "100")

        old = Running(center, 1, stop=stop)
        center.create_jobs(1, 1)
        until("the start", lambda: old.shards)
        deposed = old.shards[0]
        new = Running(center, 2)
        center.wait_serving(2)
        center.ctl("shard transfer jobs/0 --to 2")
        until("the next owner", lambda: new.shards)
        self.assertEqual(new.shards[0].delete("offset"), 1)
        self.assertRaises(DeposedError, deposed.put, "offset", "100")
        self.assertIsNone(center.client().get("offset"))

    def test_owner_writes_in_a_cluster_whose_name_is_not_ascii(self) -> None:
        center = Center(self, 1, LONG_LEASE)
        client = self.enterContext(Client(center.endpoints, cluster="worker:订单", timeout=DEADLINE_S))
        client.groups.create(NewGroup("jobs", 1, mode="assignment"))
        running = Running(center, 1, client=client)
        until("the start", lambda: running.shards)
        shard = running.shards[0]
        shard.put("offset", "100")
        self.assertEqual(shard.delete("offset"), 1)
        client.groups.delete("jobs")
        self.assertRaises(DeposedError, shard.put, "offset", "100")

    @slow
    def test_stop_is_not_repeated_for_a_refused_last_write(self) -> None:
        center = Center(self, 1, LONG_LEASE)
        stopped = []

        def stop(shard: Shard) -> None:
            stopped.append(shard)
            shard.put("offset", "100")

        running = Running(center, 1, stop=stop)
        center.create_jobs(1, 1)
        until("the start", lambda: running.shards)
        center.ctl("group delete jobs")
        until("the release", lambda: stopped and not stopped[0].is_held())
        self.assertEqual(len(stopped), 1)

    def test_shard_moves_only_after_its_stop_has_returned(self) -> None:
        center, raised = Center(self, 1, LONG_LEASE), []

        def start(shard: Shard) -> None:
            if shard.number == 2:
                self.proceed.wait()

        def stop(shard: Shard) -> None:
            if shard.number == 0:
                self.proceed.wait()
            if shard.number == 1 and not self.proceed.is_set():
                raised.append(shard)
                raise OSError("still busy")

        old = Running(center, 1, start, stop, shutdown_timeout=600)
        center.create_jobs(4, 1)
        until("the quick starts", lambda: len(old.shards) == 3)
        new, slow = Running(center, 2), old.shards[0]
        center.wait_serving(2)
        old.worker.shutdown()
        until("the quick stop, and some retries", lambda: 3 in new.shards and len(raised) >= 3)
        self.assertEqual(list(new.shards), [3])
        self.assertTrue(slow.is_held())
        self.proceed.set()
        until("the others", lambda: len(new.shards) == 4)
        self.assertFalse(slow.is_held())
        self.assertGreater(new.shards[0].epoch, slow.epoch)
        old.stop()
        self.assertIsNone(old.error)

    @slow
    def test_cut_off_worker_loses_its_shard_before_the_next_starts(self) -> None:
        center, overlaps = Center(self), []
        link = Link(self, center.grpc[0])
        old = Running(center, 1, stop=lambda _: self.proceed.wait(), client=center.client(link.address))
        center.create_jobs(1, 1)
        shard = until("a shard", lambda: old.shards.get(0))
        new = Running(center, 2, lambda _: overlaps.append(shard.is_held()))
        link.is_cut = True
        until("the next owner", lambda: new.shards)
        self.assertFalse(any(overlaps))
        until("the request to stop", shard.stopping.is_set)
        link.is_cut = False
        self.proceed.set()
        center.wait_serving(2)
        self.assertFalse(shard.is_held())

    # Without pings, only the heartbeats can move the watches.
    @slow
    @mock.patch("placement_client._member.CHANNEL_OPTIONS", [("grpc.enable_http_proxy", 0)])
    def test_heartbeats_and_watches_leave_a_hung_member_within_the_lease(self) -> None:
        center = Center(self, 1, LONG_LEASE)
        link = Link(self, center.grpc[0])
        worker = Running(center, 1, client=center.client([link.address, *center.endpoints]))
        center.create_jobs(1, 1)
        shard = until("a shard", lambda: worker.shards.get(0))
        link.flowing.clear()
        center.ctl("group update jobs --shards 2")
        until("the new shard", lambda: 1 in worker.shards)
        center.ctl("broadcast send ping --within 600")
        until("the receipt", lambda: center.show("broadcast list")["broadcasts"][0]["failed"])
        self.assertTrue(shard.is_held())

    @slow
    def test_failing_start_is_retried_and_moves_the_shard(self) -> None:
        center, attempts = Center(self), []

        def start(shard: Shard) -> None:
            attempts.append(shard)
            raise OSError("no disk")

        Running(center, 1, start)
        center.create_jobs(1, 1)
        until("a retry", lambda: len(attempts) > 1)
        until("the report", lambda: "no disk" in str(center.rest(0, "/v1/clusters/worker:main/health")))
        healthy = Running(center, 2)
        until("the move", lambda: healthy.shards)

    @slow
    def test_removed_worker_stops_its_shards_and_raises(self) -> None:
        center = Center(self)
        worker = Running(center, 1)
        center.create_jobs(2, 1)
        until("the shards", lambda: len(worker.shards) == 2)
        center.ctl("node remove 1 --force")
        self.assertIsInstance(until("the error", lambda: worker.error), LostError)
        self.assertEqual(worker.shards, {})

    @slow
    def test_shutdown_gives_up_on_a_stop_that_hangs(self) -> None:
        center = Center(self)
        worker = Running(center, 1, stop=lambda _: self.proceed.wait(), shutdown_timeout=0.5)
        center.create_jobs(1, 1)
        shard = until("a shard", lambda: worker.shards.get(0))
        worker.stop()
        self.assertIn("did not stop in time: [jobs/0]", str(worker.error))
        self.assertFalse(shard.is_held())
