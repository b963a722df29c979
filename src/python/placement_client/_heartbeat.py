"""A worker's lease, and the heartbeats that renew it."""

import contextlib
import itertools
import math
import queue
import threading

from ._errors import Error, InvalidError, LostError, RefusedError
from ._member import Member
from ._pb.placement.v1 import placement_pb2 as pb
from ._retry import backoff_s
from ._runtime import POLL_S, SAFE_SHARE, log, now, spawn
from ._transport import Transport

# Attempts per lease while there is no response. Each lasts one lease, so this also bounds those in flight.
HEDGES_PER_LEASE = 12
# The member, the time before sending, and the result.
Attempt = tuple[Member, float, pb.HeartbeatResponse | Error]


class Heartbeats:
    def __init__(self, transport: Transport, session: pb.Session, terms: pb.RegisterNodeResponse) -> None:
        self._transport, self._session, self._terms = transport, session, terms
        self._lock, self._due, self._closed = threading.Lock(), threading.Event(), threading.Event()
        self._period, self._end, self._applied, self._sequence = 0, -math.inf, 0, itertools.count(1)
        self._refusal = ""
        # The member that responded last, and why the heartbeats have ended.
        self.member = transport.current
        self.error: Error | None = None
        spawn("heartbeats", self._run)

    def period(self) -> int | None:
        """Numbers the stretch in which the lease has been valid without a gap; None while it is not valid."""
        with self._lock:
            return self._period if now() < self._end and not self._closed.is_set() else None

    def confirm(self, revision: int) -> None:
        """Reports that every shard lost up to `revision` has stopped."""
        if revision != self._applied:
            self._applied = revision
            self._due.set()

    def close(self) -> None:
        self._closed.set()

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
        target, failures, due = self.member, 0, now()
        while not self._closed.is_set():
            if now() >= due:
                spawn("heartbeat", self._attempt, target, results)
                target, due = self._transport.after(target), now() + self._terms.lease_ms / 1000 / HEDGES_PER_LEASE
            with contextlib.suppress(queue.Empty):
                member, sent, result = results.get(timeout=max(0, due - now()))
                if not isinstance(result, Error):
                    self.member = self._transport.current = member
                    self._extend(sent, result)
                    return sent
                self._handle_error(result)
                failures += 1
                due = min(due, now() + backoff_s(failures, len(self._transport.members)))
        return now()

    def _attempt(self, member: Member, results: queue.SimpleQueue[Attempt]) -> None:
        # A stream of one heartbeat is a unary call on the wire.
        method, timeout, sent = "/placement.v1.PlacementService/Heartbeat", self._terms.lease_ms / 1000, now()
        request = pb.HeartbeatRequest(
            session=self._session, sequence=next(self._sequence), applied_revision=self._applied
        )
        try:
            response = self._transport.call(method, request, pb.HeartbeatResponse, timeout=timeout, only=member)
            results.put((member, sent, response))
        except Error as error:
            results.put((member, sent, error))

    def _extend(self, sent: float, response: pb.HeartbeatResponse) -> None:
        self._refusal = ""
        with self._lock:
            if now() >= self._end:
                self._period += 1
            end = sent + (response.lease_ms - response.drift_ms) / 1000 * SAFE_SHARE
            self._end = max(self._end, end) if response.lease_ms else -math.inf

    def _handle_error(self, error: Error) -> None:
        if isinstance(error, InvalidError):
            raise error
        if isinstance(error, RefusedError) and error.code in ("ABORTED", "NOT_FOUND"):
            raise LostError(f"the registration has ended: {error.args[0]}")
        # Other refusals can clear once a role or password is fixed.
        if isinstance(error, RefusedError) and str(error) != self._refusal:
            self._refusal = str(error)
            log.warning("heartbeat %s", error)
