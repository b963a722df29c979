"""A worker that owns shards of assignment groups, directly over gRPC. docs/placement.md has the rules."""

import argparse
import asyncio
import contextlib
import itertools
import os
import signal
import sys
import time

import grpc
from placement.v1 import placement_pb2 as pb
from placement.v1.placement_pb2_grpc import PlacementServiceStub

TIMEOUT_S = 1.0
RETRY_S = 0.1
REGISTRATION_ENDED = (grpc.StatusCode.ABORTED, grpc.StatusCode.NOT_FOUND)
MAY_PASS = (grpc.StatusCode.FAILED_PRECONDITION, grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED)
# Pings end a watch on a member that hangs.
CHANNEL_OPTIONS = [
    ("grpc.keepalive_time_ms", 2000),
    ("grpc.http2.ping_timeout_ms", 2000),
    ("grpc.http2.max_pings_without_data", 0),
    ("grpc.max_reconnect_backoff_ms", 1000),
]


def now() -> float:
    """Seconds on a clock that also advances while the machine is suspended."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


class Worker:
    """One registration. Its tasks share one thread, so the state changes only at an `await`."""

    def __init__(self, center: list[str], cluster: pb.ClusterName, node: int) -> None:
        channels = [grpc.aio.insecure_channel(member, CHANNEL_OPTIONS) for member in center]
        self.members = [PlacementServiceStub(channel) for channel in channels]  # type: ignore[no-untyped-call]
        self.session = pb.Session(cluster=cluster, node=node)
        self.groups: dict[int, pb.Group] = {}
        self.owned: dict[tuple[int, int], int] = {}  # The epoch of each shard, by group id and number.
        self.revision = 0
        self.lease_end = 0.0
        self.applied = asyncio.Event()

    async def register(self) -> float:
        """Waits until the center accepts this process, and returns the heartbeat interval in seconds."""
        me = pb.RegisterNodeRequest(cluster=self.session.cluster, node=self.session.node, incarnation=os.urandom(16))
        members = itertools.cycle(self.members)
        while True:
            try:
                response = await next(members).RegisterNode(me, timeout=TIMEOUT_S)
                self.session.epoch = response.epoch
                return float(response.heartbeat_ms / 1000)
            except grpc.aio.AioRpcError as error:
                if error.code() not in MAY_PASS:
                    raise
                print(f"not registered yet: {error.details()}", file=sys.stderr)
                await asyncio.sleep(TIMEOUT_S)

    async def heartbeat(self, interval_s: float) -> str:
        """Renews the lease and reports the applied revision. Returns why the registration has ended."""
        members = itertools.cycle(self.members)
        while True:
            stream = next(members).Heartbeat()
            with contextlib.suppress(TimeoutError, asyncio.InvalidStateError, grpc.aio.AioRpcError):
                for sequence in itertools.count(1):
                    self.applied.clear()
                    request = pb.HeartbeatRequest(session=self.session, sequence=sequence)
                    request.applied_revision, sent = self.revision, now()  # The lease counts from before sending.
                    await asyncio.wait_for(stream.write(request), interval_s)
                    if (response := await asyncio.wait_for(stream.read(), interval_s)) is grpc.aio.EOF:
                        break
                    self.lease_end = sent + (response.lease_ms - response.drift_ms) / 1000
                    with contextlib.suppress(TimeoutError):
                        await asyncio.wait_for(self.applied.wait(), interval_s)
            stream.cancel()
            if await stream.code() in REGISTRATION_ENDED:
                return f"the registration has ended: {await stream.details()}"
            await asyncio.sleep(RETRY_S)

    async def watch(self) -> None:
        """Follows this worker's shards. A change may span several messages, and is applied only as a whole."""
        for member in itertools.cycle(self.members):
            request = pb.WatchClusterRequest(cluster=self.session.cluster, only_node=self.session.node)
            request.after_revision, groups, owned = self.revision, dict(self.groups), dict(self.owned)
            with contextlib.suppress(grpc.aio.AioRpcError):
                async for message in member.WatchCluster(request):
                    if message.reset:
                        groups, owned = {}, {}
                    for change in message.changes:
                        self.apply(change, groups, owned)
                    if message.complete and message.revision >= self.revision:
                        # No work is in progress here, so the shards that were lost have stopped.
                        self.groups, self.owned, self.revision = dict(groups), dict(owned), message.revision
                        self.applied.set()
            await asyncio.sleep(RETRY_S)

    def apply(self, change: pb.Change, groups: dict[int, pb.Group], owned: dict[tuple[int, int], int]) -> None:
        shard = change.shard
        if change.HasField("group"):
            groups[change.group.id] = change.group
        elif change.HasField("removed_group"):
            groups.pop(change.removed_group, None)
        elif (shard.leader, shard.leader_node_epoch) == (self.session.node, self.session.epoch):
            owned[shard.id.group, shard.id.number] = shard.leader_epoch
        elif change.HasField("shard") or change.HasField("removed_shard"):
            lost = shard.id if change.HasField("shard") else change.removed_shard
            owned.pop((lost.group, lost.number), None)

    async def work(self) -> None:
        """Does one step for each shard, ten times a second. Pass the epoch to other systems as a fencing token."""
        while True:
            for (group_id, number), epoch in self.owned.items():
                group, started = self.groups.get(group_id), now()
                if group and group.policy.min_isr == 0 and started < self.lease_end:
                    # One write, so that the lines of workers that share a file cannot interleave.
                    print(f"{started:.6f} {group.name}/{number} {epoch} {self.session.node}\n", end="", flush=True)
            await asyncio.sleep(0.1)

    async def hand_over(self, stopping: asyncio.Event) -> None:
        """Waits for a signal, then until other workers have taken over, for at most about ten seconds."""
        await stopping.wait()
        deadline, request = now() + 10, pb.RequestShutdownRequest(session=self.session)
        for member in itertools.cycle(self.members):
            with contextlib.suppress(grpc.aio.AioRpcError):
                if now() > deadline or (await member.RequestShutdown(request, timeout=TIMEOUT_S)).may_stop:
                    return
            await asyncio.sleep(RETRY_S)


async def main() -> str | None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--center", default="127.0.0.1:8871", help="gRPC addresses of the members, with commas")
    parser.add_argument("--cluster", default="worker:main", metavar="KIND:NAME")
    parser.add_argument("--node", type=int, required=True, help="this worker's id, from 1")
    arguments = parser.parse_args()
    kind, _, name = arguments.cluster.partition(":")
    worker = Worker(arguments.center.split(","), pb.ClusterName(kind=kind, name=name), arguments.node)
    interval_s, stopping = await worker.register(), asyncio.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, stopping.set)
    jobs = [worker.heartbeat(interval_s), worker.watch(), worker.work(), worker.hand_over(stopping)]
    tasks: list[asyncio.Task[str | None]] = [asyncio.create_task(job) for job in jobs]
    return await next(asyncio.as_completed(tasks))


if __name__ == "__main__":
    sys.exit(asyncio.run(main()))
