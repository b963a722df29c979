"""The heartbeats that renew a worker's lease."""

import contextlib
import itertools
import queue
import threading

from ._errors import Error, InvalidError, LostError, RefusedError
from ._member import Member
from ._pb.placement.v1 import placement_pb2 as pb
from ._retry import backoff_s
from ._runtime import POLL_S, log, now, spawn
from ._transport import Transport
from ._worker_lease import WorkerLease

# Attempts per lease while there is no response. Each lasts one lease, so this also bounds those in flight.
HEDGES_PER_LEASE = 12
# The member, the time before sending, and the result.
Attempt = tuple[Member, float, pb.HeartbeatResponse | Error]


class Heartbeats:
    def __init__(
        self, transport: Transport, session: pb.Session, terms: pb.RegisterNodeResponse, keep_roles: bool
    ) -> None:
        self.session = session
        self.lease = WorkerLease()
        self._transport = transport
        self._terms = terms
        self._keep_roles = keep_roles
        self._due = threading.Event()
        self._closed = threading.Event()
        self._sequence = itertools.count(1)
        self._applied = 0
        self._config_version = 0
        # Why the center has refused a heartbeat since it last accepted one.
        self._refusal = ""
        # The member that responded last, and why the heartbeats have ended.
        self.member = transport.current
        self.error: Error | None = None
        spawn("heartbeats", self._run)

    def confirm(self, revision: int, config_version: int) -> None:
        """Reports that every shard lost up to `revision` has stopped, and which configuration is applied."""
        if (revision, config_version) != (self._applied, self._config_version):
            self._applied = revision
            self._config_version = config_version
            self._due.set()

    def close(self) -> None:
        self._closed.set()
        self.lease.close()

    def _run(self) -> None:
        try:
            # The pause bounds the early heartbeats that a burst of changes causes.
            while not self._closed.wait(POLL_S):
                self._due.clear()
                sent = self._renew()
                self._due.wait(sent + self._terms.heartbeat_ms / 1000 - POLL_S - now())
        except Error as error:
            self.error = error
            self.close()

    def _renew(self) -> float:
        """Adds an attempt on the next member whenever a response is late. Returns when the winner was sent."""
        results: queue.SimpleQueue[Attempt] = queue.SimpleQueue()
        length = self._terms.lease_ms / 1000
        target = self.member
        failures = 0
        unanswered = 0.0
        while not self._closed.is_set():
            spawn("heartbeat", self._attempt, target, results)
            target = self._transport.after(target)
            started = now()
            due = started + length / HEDGES_PER_LEASE
            with contextlib.suppress(queue.Empty):
                while not self._closed.is_set():
                    member, sent, result = results.get(timeout=max(0, due - now()))
                    if not isinstance(result, Error):
                        # In this order, which the watches rely on.
                        self._transport.current = member
                        self.member = member
                        self._refusal = ""
                        self.lease.renew(sent, result)
                        return sent
                    self._handle_error(result)
                    failures += 1
                    due = min(due, now() + backoff_s(failures, len(self._transport.members)))
            # The planned time, so that a pause of this process does not count.
            unanswered += due - started
            if self._keep_roles and not self._refusal:
                self.lease.keep(length, unanswered)
        return now()

    def _attempt(self, member: Member, results: queue.SimpleQueue[Attempt]) -> None:
        # A stream of one heartbeat is a unary call on the wire.
        method, timeout, sent = "/placement.v1.PlacementService/Heartbeat", self._terms.lease_ms / 1000, now()
        request = pb.HeartbeatRequest(
            session=self.session,
            sequence=next(self._sequence),
            applied_revision=self._applied,
            config_version=self._config_version,
        )
        try:
            response = self._transport.call(method, request, pb.HeartbeatResponse, timeout=timeout, only=member)
            results.put((member, sent, response))
        except Error as error:
            results.put((member, sent, error))

    def _handle_error(self, error: Error) -> None:
        if isinstance(error, InvalidError):
            raise error
        if isinstance(error, RefusedError) and error.code in ("ABORTED", "NOT_FOUND"):
            raise LostError(f"the registration has ended: {error.args[0]}")
        # Other refusals can clear once a role or password is fixed.
        if isinstance(error, RefusedError) and str(error) != self._refusal:
            self._refusal = str(error)
            log.warning("heartbeat %s", error)
