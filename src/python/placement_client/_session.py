"""One registration of a worker: starts and stops its shards, and transfers them at the end."""

import contextlib
import math
import threading
from dataclasses import dataclass

from ._assignments import Assignments, ShardName
from ._broadcasts import Responder
from ._commands import Commands
from ._config import Configurator
from ._errors import Error, LostError
from ._heartbeat import Heartbeats
from ._load import LoadReporter, Loads
from ._pb.placement.v1 import placement_pb2 as pb
from ._reports import Reporter
from ._runtime import POLL_S, log, now, spawn
from ._shard import Callback, Ownership
from ._shared import Deadline
from ._transport import Transport

REQUEST_SHUTDOWN = "/placement.v1.PlacementService/RequestShutdown"
# Shards are reconciled at least this often, which keeps the reported stopping times current.
REFRESH_S = 0.5


@dataclass
class WorkerState:
    """What all registrations of a worker share."""

    transport: Transport
    start: Callback
    stop: Callback
    may_publish: bool
    keep_roles: bool
    shutdown_timeout: float
    wake: threading.Event
    configurator: Configurator
    responder: Responder
    load_reporter: LoadReporter | None
    # When the shutdown has to be complete.
    deadline: float = math.inf


class Session:
    def __init__(self, worker: WorkerState, session: pb.Session) -> None:
        self._worker = worker
        self._session = session
        self._deadline = math.inf
        self._transferred = threading.Event()
        self._ended = threading.Event()
        self._owned: dict[ShardName, Ownership] = {}

    def run(self, terms: pb.RegisterNodeResponse) -> Error | None:
        """Works until a shutdown, a restart or the end of the heartbeats, whose cause it returns.

        Raises `LostError` unless all shards have stopped.
        """
        worker = self._worker
        worker.responder.session = self._session
        with contextlib.ExitStack() as cleanup:
            cleanup.callback(self._ended.set)
            self._heartbeats = Heartbeats(worker.transport, self._session, terms, worker.keep_roles)
            cleanup.callback(self._heartbeats.close)
            self._assignments = Assignments(worker.transport, self._heartbeats, worker.wake)
            cleanup.callback(self._assignments.close)
            self.commands = Commands(worker.transport, self._heartbeats, worker.responder)
            cleanup.callback(self.commands.close)
            self._reporter = Reporter(worker.transport, self._session, self._ended)
            if worker.load_reporter:
                spawn("load reports", worker.load_reporter.run, self._session, self._loads, self._ended)
            try:
                self._serve()
            finally:
                self._stop_all()
            return self._heartbeats.error

    def _serve(self) -> None:
        lease = self._heartbeats.lease
        period = None
        due = now()
        # The second half of the shutdown time is for stopping what was not transferred.
        reserve = self._worker.shutdown_timeout / 2
        while not (self._transferred.is_set() or self._heartbeats.error or now() > self._deadline - reserve):
            if self._worker.deadline < math.inf or self.commands.is_restart_due:
                self._leave()
            if self._worker.wake.wait(POLL_S) or period is not lease.period() or now() > due:
                if period is not None and period is not lease.period():
                    log.warning("the lease has ended: stopping all shards")
                period = lease.period()
                due = now() + REFRESH_S
                self._reconcile(period)

    def _leave(self) -> None:
        if self._deadline == math.inf:
            self._deadline = min(self._worker.deadline, now() + self._worker.shutdown_timeout)
            spawn("shutdown", self._transfer)

    def _stop_all(self) -> None:
        self._leave()
        self._reconcile(None)
        while self._owned and now() < self._deadline:
            self._worker.wake.wait(POLL_S)
            self._reconcile(None)
        if self._owned:
            raise LostError(f"shards did not stop in time: {[owned.shard for owned in self._owned.values()]}")

    def _reconcile(self, period: Deadline | None) -> None:
        """Starts and stops shards, and reports how far that is done. Without a lease period, it stops them all."""
        worker = self._worker
        worker.wake.clear()
        revision, assigned, config = self._assignments.latest
        worker.configurator.offer(config)
        # The center assigns nothing before the worker has confirmed a revision.
        if worker.configurator.attempted.epoch != self._session.epoch:
            return
        released = {name: self._owned.pop(name) for name, owned in self._owned.copy().items() if owned.is_released()}
        if period is not None:
            for name in assigned.keys() - self._owned.keys():
                owned = Ownership(name, assigned[name], period, worker.wake, released.get(name))
                owned.shard._transport = worker.transport
                owned.shard._session = self._session
                self._pass_settings(owned)
                owned.shard._may_publish = worker.may_publish
                owned.shard._may_report_load = worker.load_reporter is not None
                spawn(f"shard {owned.shard}", owned.run, worker.start, worker.stop, self._ended)
                self._owned[name] = owned
        for name, owned in self._owned.items():
            self._pass_settings(owned)
            if assigned.get(name) == owned.assignment:
                owned.revision = revision
            elif owned.lost_at is None:
                owned.lost_at = now()
            if owned.lost_at is not None or period is None or not owned.shard.is_held():
                owned.shard.stopping.set()
        # A lost shard holds the revision back until it has stopped. The report lets the other shards move meanwhile.
        confirmed = min((owned.revision for owned in self._owned.values()), default=revision)
        applied = worker.configurator.applied
        self._heartbeats.confirm(confirmed, applied.version if applied.epoch == self._session.epoch else 0)
        self._reporter.latest = revision, [owned.status() for owned in self._owned.values()]

    def _pass_settings(self, owned: Ownership) -> None:
        owned.shard.settings = self._assignments.settings.get(owned.assignment.group_id, owned.shard.settings)

    def _loads(self) -> Loads:
        for owned in self._owned.copy().values():
            if load := owned.shard._load:
                yield owned.assignment.group_id, owned.shard.number, load

    def _transfer(self) -> None:
        request = pb.RequestShutdownRequest(session=self._session)
        while not self._ended.is_set():
            try:
                if self._worker.transport.call(REQUEST_SHUTDOWN, request, pb.RequestShutdownResponse).may_stop:
                    break
            except Error:
                # Without a lease there is nothing to transfer.
                if self._heartbeats.lease.period() is None:
                    break
            self._ended.wait(2 * POLL_S)
        self._transferred.set()
