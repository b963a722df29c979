"""Runs a worker's callback for each broadcast, and sends the receipt."""

import threading
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass

from . import _arguments as check
from ._errors import Error, RefusedError
from ._pb.placement.v1 import coordination_pb2 as pb
from ._pb.placement.v1.placement_pb2 import Session
from ._retry import pauses_s
from ._runtime import log, now, spawn
from ._transport import Transport

ACKNOWLEDGE = "/placement.v1.CoordinationService/Acknowledge"
RESULT_BYTES_MAX = 1024
ERROR_BYTES_MAX = 256
# The center keeps 100 broadcasts, and a lagging member can send older ones.
REMEMBERED_MAX = 1000


@dataclass(frozen=True)
class Broadcast:
    """A message to all brokers of the cluster."""

    id: int
    subject: str
    payload: str


BroadcastCallback = Callable[[Broadcast], object]


class Responder:
    """Handles each broadcast once, in a thread of its own. It outlasts the worker's registrations."""

    def __init__(self, transport: Transport, callback: BroadcastCallback | None, closed: threading.Event) -> None:
        self._transport = transport
        self._callback = callback
        self._closed = closed
        self._lock = threading.Lock()
        self._handled: deque[tuple[int, int]] = deque(maxlen=REMEMBERED_MAX)
        # The current registration.
        self.session = Session()

    def offer(self, broadcast: pb.Broadcast) -> None:
        # A center that was restored from a backup can reuse an id.
        identity = (broadcast.id, broadcast.published_ms)
        with self._lock:
            if identity not in self._handled:
                self._handled.append(identity)
                spawn(f"broadcast {broadcast.id}", self._respond, broadcast)

    def _respond(self, broadcast: pb.Broadcast) -> None:
        end = now() + (broadcast.until_ms - broadcast.published_ms) / 1000
        receipt = self._call(Broadcast(broadcast.id, broadcast.subject, broadcast.payload))
        receipt.broadcast = broadcast.id
        # The center refuses the receipt while the worker does not serve, and between two registrations.
        for pause in pauses_s():
            receipt.session.CopyFrom(self.session)
            try:
                self._transport.call(ACKNOWLEDGE, receipt, pb.AcknowledgeResponse)
                return
            except Error as error:
                is_final = isinstance(error, RefusedError) and error.code in ("NOT_FOUND", "INVALID_ARGUMENT")
                if is_final or now() >= end or self._closed.wait(pause):
                    log.warning("cannot acknowledge broadcast %d: %s", broadcast.id, error)
                    return

    def _call(self, broadcast: Broadcast) -> pb.AcknowledgeRequest:
        if self._callback is None:
            return pb.AcknowledgeRequest(error="declined: the worker has no on_broadcast callback")
        try:
            returned = self._callback(broadcast)
            result = check.data("the result", "" if returned is None else str(returned))
        except BaseException as error:
            log.exception("cannot apply broadcast %d", broadcast.id)
            return pb.AcknowledgeRequest(error=check.shortened(repr(error), ERROR_BYTES_MAX))
        if len(result) > RESULT_BYTES_MAX:
            return pb.AcknowledgeRequest(error=f"the result has {len(result)} bytes; the limit is {RESULT_BYTES_MAX}")
        return pb.AcknowledgeRequest(result=result.decode())
