"""A worker's right to own shards."""

import math
import threading

from ._pb.placement.v1.placement_pb2 import HeartbeatResponse
from ._runtime import SAFE_SHARE, now
from ._shared import Deadline


class WorkerLease:
    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._period = Deadline(-math.inf)
        self._may_keep = False
        self._is_closed = False

    def period(self) -> Deadline | None:
        """The stretch in which the lease has been valid without a gap; None while it is not valid."""
        period = self._period
        return None if period.has_passed() else period

    def renew(self, sent: float, response: HeartbeatResponse) -> None:
        if response.lease_ms == 0:
            self._may_keep = False
            self._period.expire()
        elif response.lease_ms > response.drift_ms:
            self._may_keep = True
            self._extend(sent + (response.lease_ms - response.drift_ms) / 1000 * SAFE_SHARE)

    def keep(self, length: float, unanswered: float) -> None:
        """Extends the lease without the center, unless the center has ended it."""
        # A lease that ran out during a pause of this process probably has a successor. The center gets time to say so.
        if self._may_keep and not self._period.extend(now() + length) and unanswered >= length:
            self._extend(now() + length)

    def close(self) -> None:
        with self._lock:
            self._is_closed = True
            self._period.expire()

    def _extend(self, end: float) -> None:
        with self._lock:
            if not self._is_closed and not self._period.extend(end):
                self._period = Deadline(end)
