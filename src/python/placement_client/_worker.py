"""A worker for assignment groups: registers, starts and stops shards, and shuts down."""

import contextlib
import inspect
import math
import os
import signal
import threading
import time

from . import _arguments as check
from ._assignments import Assignments, ShardName
from ._client import Client
from ._errors import Error, InvalidError, LostError, RefusedError, UnavailableError
from ._heartbeat import Heartbeats
from ._pb.placement.v1 import placement_pb2 as pb
from ._reports import Reporter
from ._runtime import POLL_S, log, now, spawn
from ._shard import Callback, Ownership

SERVICE = "/placement.v1.PlacementService/"
# Shards are reconciled at least this often, which keeps the reported stopping times current.
REFRESH_S = 0.5


class Worker:
    """Owns shards of the assignment groups in the client's cluster, as the broker with the id `node`.

    Each shard has a thread for its callbacks. `start` begins the work and returns; if it raises, the shard is reported
    as failing and `stop` is not called. `stop` returns once the work has ended; if it raises, it is called again.
    The next owner waits for that, unless this worker's lease expires. `address` is the HOST:PORT that lookups return
    for every shard; leave it out to use `Shard.publish`.
    """

    def __init__(
        self,
        client: Client,
        node: int,
        start: Callback,
        stop: Callback,
        *,
        address: str | None = None,
        shutdown_timeout: float = 30,
    ) -> None:
        if not all(callable(it) and not inspect.iscoroutinefunction(it) for it in (start, stop)):
            raise InvalidError("start and stop must be functions, and not async")
        self._registration = pb.RegisterNodeRequest(
            cluster=check.cluster(client._cluster),
            node=check.integer("node", node, 1, 2**32 - 1),
            incarnation=os.urandom(16),
            addresses=[] if address is None else [check.reachable(address)],
            process_id=os.getpid(),
            started_ms=int(time.time() * 1000),
        )
        self._transport, self._start, self._stop = client._transport, start, stop
        self._shutdown_timeout, self._deadline = check.seconds("shutdown_timeout", shutdown_timeout), math.inf
        self._wake, self._leaving, self._ended = threading.Event(), threading.Event(), threading.Event()
        self._used = threading.Lock()
        self._owned: dict[ShardName, Ownership] = {}

    def run(self) -> None:
        """Works until `shutdown`, which SIGTERM and SIGINT call if this is the main thread.

        Raises `LostError` if the broker was removed or replaced, or if shards did not stop within `shutdown_timeout`.
        """
        if not self._used.acquire(blocking=False):
            raise InvalidError("a worker runs only once")
        with contextlib.ExitStack() as cleanup:
            cleanup.callback(self._ended.set)
            if threading.current_thread() is threading.main_thread():
                for number in signal.SIGTERM, signal.SIGINT:
                    cleanup.callback(signal.signal, number, signal.signal(number, lambda *_: self.shutdown()))
            if (terms := self._register()) is None:
                return
            session = pb.Session(cluster=self._registration.cluster, node=self._registration.node, epoch=terms.epoch)
            self._heartbeats = Heartbeats(self._transport, session, terms)
            cleanup.callback(self._heartbeats.close)
            self._assignments = Assignments(self._transport, session, self._heartbeats, self._wake)
            cleanup.callback(self._assignments.close)
            self._reporter = Reporter(self._transport, session, self._ended)
            spawn("shutdown", self._transfer_on_shutdown, session)
            try:
                self._serve()
            finally:
                self._stop_all()
            if self._heartbeats.error:
                raise self._heartbeats.error

    def shutdown(self) -> None:
        """Has `run` transfer the shards and return. Does not block, and is safe in a signal handler."""
        self._deadline = min(self._deadline, now() + self._shutdown_timeout)

    def _register(self) -> pb.RegisterNodeResponse | None:
        while self._deadline == math.inf:
            try:
                return self._transport.call(SERVICE + "RegisterNode", self._registration, pb.RegisterNodeResponse)
            except (RefusedError, UnavailableError) as error:
                # The precondition is that the previous process with this id has lost its lease.
                if isinstance(error, RefusedError) and error.code != "FAILED_PRECONDITION":
                    raise
                log.warning("not registered yet: %s", error)
                time.sleep(1)
        return None

    def _serve(self) -> None:
        period, due = None, now()
        # The second half of the shutdown time is for stopping what was not transferred.
        while not (
            self._leaving.is_set() or self._heartbeats.error or now() > self._deadline - self._shutdown_timeout / 2
        ):
            if self._wake.wait(POLL_S) or period != self._heartbeats.period() or now() > due:
                if period is not None and period != self._heartbeats.period():
                    log.warning("the lease has ended: stopping all shards")
                period, due = self._heartbeats.period(), now() + REFRESH_S
                self._reconcile(period)

    def _stop_all(self) -> None:
        self.shutdown()
        self._reconcile(None)
        while self._owned and now() < self._deadline:
            self._wake.wait(POLL_S)
            self._reconcile(None)
        if self._owned:
            raise LostError(f"shards did not stop in time: {[it.shard for it in self._owned.values()]}")

    def _reconcile(self, period: int | None) -> None:
        """Starts and stops shards, and reports how far that is done. Without a lease period, it stops them all."""
        self._wake.clear()
        revision, assigned = self._assignments.latest
        released = {name: self._owned.pop(name) for name, it in list(self._owned.items()) if it.is_released}
        for name in assigned.keys() - self._owned.keys() if period is not None else ():
            owned = Ownership(
                name, assigned[name], lambda: self._heartbeats.period() == period, self._wake, released.get(name)
            )
            owned.shard._may_publish = not self._registration.addresses
            spawn(f"shard {owned.shard}", owned.run, self._start, self._stop, self._ended)
            self._owned[name] = owned
        for name, owned in self._owned.items():
            if assigned.get(name) == owned.assignment:
                owned.revision = revision
            elif owned.lost_at is None:
                owned.lost_at = now()
            if owned.lost_at is not None or period is None or not owned.shard.is_held():
                owned.shard.stopping.set()
        # A lost shard holds the revision back until it has stopped. The report lets the other shards move meanwhile.
        self._heartbeats.confirm(min((it.revision for it in self._owned.values()), default=revision))
        self._reporter.latest = revision, [it.status() for it in self._owned.values()]

    def _transfer_on_shutdown(self, session: pb.Session) -> None:
        request = pb.RequestShutdownRequest(session=session)
        while not self._ended.wait(2 * POLL_S):
            if self._deadline == math.inf:
                continue
            try:
                if self._transport.call(SERVICE + "RequestShutdown", request, pb.RequestShutdownResponse).may_stop:
                    break
            except Error:
                # Without a lease there is nothing to transfer.
                if self._heartbeats.period() is None:
                    break
        self._leaving.set()
