"""Fleet commands: configuration, broadcasts and rolling restarts."""

import threading
import unittest
from collections.abc import Iterator, Mapping
from typing import Any

import grpc

from center import DEADLINE_S, LONG_LEASE, Center, Running, until
from marks import slow
from placement_client import Broadcast
from placement_client._pb.placement.v1 import placement_pb2 as pb
from placement_client._pb.placement.v1 import shards_pb2


class Commands(unittest.TestCase):
    def setUp(self) -> None:
        self.center = Center(self, 1, LONG_LEASE)
        self.proceed = threading.Event()
        self.addCleanup(self.proceed.set)

    def send(self, message: str) -> int:
        return int(self.center.show(f"broadcast send {message} --within 600")["id"])

    def receipts(self, broadcast: int) -> Any:
        until("the receipts", lambda: self.center.show(f"broadcast show {broadcast}")["closed"])
        return self.center.show(f"broadcast show {broadcast}")

    def wait_for_restart(self) -> None:
        self.center.ctl("broker config placement.restart_soak_ms=1000")
        until("the end of the restart", lambda: self.center.show("restart list")["restarts"][0]["state"] == "done")

    def test_configuration_is_applied_only_after_its_callback(self) -> None:
        center = self.center
        calls: list[object] = []
        wanted = {"retention": "7d", "level": "info"}

        def on_config(values: Mapping[str, str]) -> None:
            calls.append(dict(values))
            if values == wanted and not self.proceed.is_set():
                raise OSError("not now")

        center.ctl("cluster create worker:main")
        center.ctl("broker config retention=1d level=info")
        running: Running = Running(
            center, 1, lambda _: calls.append(running.worker.config["retention"]), on_config=on_config
        )
        center.create_jobs(1, 1)
        until("a shard", lambda: running.shards)
        self.assertEqual(calls, [{"retention": "1d", "level": "info"}, "1d"])
        center.ctl("broker config --broker 1 retention=7d")
        until("some retries", lambda: calls.count(wanted) > 3)
        self.assertEqual(center.show("broker config --broker 1")["pending"], [1])
        self.proceed.set()
        until("the confirmation", lambda: center.show("broker config --broker 1")["in_force"] == [1])

    def limit_copies(self) -> None:
        for command in "create worker:main", "limits --copy-rate 1MiB", "pause-moves":
            self.center.ctl(f"cluster {command}")
        self.center.ctl("broker config level=info placement.restart_soak_ms=1")

    @slow
    def test_callback_gets_no_setting_of_the_center(self) -> None:
        self.limit_copies()
        calls: list[Mapping[str, str]] = []
        Running(self.center, 1, on_config=calls.append)
        self.assertEqual(dict(until("a call", lambda: calls)[0]), {"level": "info"})

    @slow
    def test_limits_on_copies_reach_only_a_broker_that_knows_them(self) -> None:
        self.check_limits_on_copies(watched=0, reported=0)

    @slow
    def test_limits_on_copies_reach_a_broker_that_reports_through_another_member(self) -> None:
        self.center = Center(self, 3, LONG_LEASE)
        leader = self.center.leader()
        self.check_limits_on_copies(watched=(leader + 1) % 3, reported=(leader + 2) % 3)

    def check_limits_on_copies(self, watched: int, reported: int) -> None:
        self.limit_copies()
        channels = [self.enterContext(grpc.insecure_channel(endpoint)) for endpoint in self.center.endpoints]
        cluster = pb.ClusterName(kind="worker", name="main")

        def call(method: str, request: Any) -> Iterator[bytes]:
            channel = channels[watched if "Watch" in method else reported]
            return channel.unary_stream(f"/placement.v1.{method}")(request.SerializeToString(), DEADLINE_S)

        def settings(*, elastic: bool) -> Iterator[set[str]]:
            request = pb.WatchClusterRequest(cluster=cluster, only_node=1, elastic=elastic)
            for message in map(pb.WatchClusterResponse.FromString, call("PlacementService/WatchCluster", request)):
                yield from (set(change.config.values) for change in message.changes if change.HasField("config"))

        registration = pb.RegisterNodeRequest(cluster=cluster, node=1, incarnation=b"1" * 16)
        epoch = pb.RegisterNodeResponse.FromString(*call("PlacementService/RegisterNode", registration)).epoch
        limits = {"placement.copy_rate", "placement.moves_paused"}
        self.assertLess(limits, next(settings(elastic=True)))
        plain = settings(elastic=False)
        self.assertEqual(next(plain), {"level"})
        session = pb.Session(cluster=cluster, node=1, epoch=epoch)
        report = shards_pb2.ReportShardsRequest(session=session, sequence=1, enforces_copy_rate=True)
        next(call("ShardService/ReportShards", report))
        self.assertLess(limits, next(plain))

    def test_broadcast_is_answered(self) -> None:
        def on_broadcast(broadcast: Broadcast) -> str:
            text = "é" * int(broadcast.payload)
            if broadcast.subject == "raise":
                raise OSError(text)
            return text

        Running(self.center, None, on_broadcast=on_broadcast)
        self.center.create_jobs(1, 1)
        self.assertEqual(self.receipts(self.send("return 512"))["results"][0]["result"], "é" * 512)
        self.assertIn("1026 bytes; the limit is 1024", self.receipts(self.send("return 513"))["failed"][0]["error"])
        self.assertEqual(self.receipts(self.send("raise 500"))["failed"][0]["error"], "OSError('" + "é" * 123)

    @slow
    def test_broadcast_is_declined_without_a_callback(self) -> None:
        Running(self.center, 1)
        self.center.create_jobs(1, 1)
        self.assertIn("no on_broadcast", self.receipts(self.send("ping"))["failed"][0]["error"])

    @slow
    def test_slow_broadcast_blocks_nothing_and_runs_once_across_a_restart(self) -> None:
        subjects = []

        def on_broadcast(broadcast: Broadcast) -> None:
            subjects.append(broadcast.subject)
            if broadcast.subject == "slow":
                self.proceed.wait()

        running = Running(self.center, 1, on_broadcast=on_broadcast)
        self.center.create_jobs(1, 1)
        slow = self.send("slow")
        until("the call", lambda: subjects)
        self.center.ctl("restart start")
        self.wait_for_restart()
        until("the shard", lambda: running.shards)
        self.assertEqual(self.receipts(self.send("quick"))["applied"], [1])
        self.proceed.set()
        self.assertEqual(self.receipts(slow)["applied"], [1])
        self.assertEqual(subjects, ["slow", "quick"])

    @slow
    def test_receipt_is_sent_again_once_the_worker_serves(self) -> None:
        calls: list[Broadcast] = []
        running = Running(self.center, 1, on_config=lambda _: self.proceed.wait(), on_broadcast=calls.append)
        until("the cluster", lambda: "main" in self.center.ctl("cluster list"))
        until("the registration", lambda: self.center.show("broker list")["nodes"])
        early = self.send("early")
        until("the call", lambda: calls)
        self.assertEqual(self.center.show("broker list")["nodes"][0]["state"], "registered")
        self.proceed.set()
        self.assertEqual(self.receipts(early)["applied"], [running.worker.node])

    @slow
    def test_rolling_restart_registers_each_worker_again(self) -> None:
        pool = [Running(self.center, 1), Running(self.center, None)]
        self.center.create_jobs(2, 2)
        until("a shard each", lambda: all(running.shards for running in pool))
        shards = [shard for running in pool for shard in running.shards.values()]
        epochs = {node["id"]: node["epoch"] for node in self.center.show("broker list")["nodes"]}
        self.center.ctl("restart start")
        self.wait_for_restart()
        is_newer = {
            node["id"]: node["epoch"] > max(epochs.values()) for node in self.center.show("broker list")["nodes"]
        }
        self.assertEqual(is_newer, dict.fromkeys(epochs, True))
        self.assertFalse(any(shard.is_held() for shard in shards))
        until("both shards", lambda: sum(len(running.shards) for running in pool) == 2)

    @slow
    def test_rolling_restart_can_leave_it_to_a_supervisor(self) -> None:
        # The center waits until the old worker's lease has expired.
        self.center = Center(self)
        old = Running(self.center, None, exit_on_restart=True)
        self.center.create_jobs(1, 1)
        self.center.ctl("restart start")
        until("the end of the worker", lambda: not old.thread.is_alive())
        self.assertEqual((old.error, old.shards), (None, {}))
        new = Running(self.center, None)
        self.wait_for_restart()
        until("the shard", lambda: new.shards)
