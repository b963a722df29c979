"""Sends a worker's capacity and the load of its shards to the center."""

import threading
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from . import _arguments as check
from ._errors import Error, InvalidError, RefusedError
from ._pb.placement.v1 import placement_pb2
from ._pb.placement.v1 import scheduling_pb2 as pb
from ._runtime import log
from ._transport import Transport

REPORT_LOAD = "/placement.v1.SchedulingService/ReportLoad"
AMOUNT_MAX = 2**50
# Until the center has named an interval.
FIRST_INTERVAL_S = 1.0
NO_CAPACITY = "load reports need a Worker with capacity="


@dataclass(frozen=True, kw_only=True)
class Resources:
    """A worker's capacity or a shard's load, in integers. 0 means not measured. 1000 millicores are one core."""

    cpu_millicores: int = 0
    memory_bytes: int = 0
    disk_bytes: int = 0
    bytes_in_per_second: int = 0
    bytes_out_per_second: int = 0
    requests_per_second: int = 0

    def __post_init__(self) -> None:
        for name, amount in vars(self).items():
            check.integer(name, amount, 0, AMOUNT_MAX)


# The group's id, the shard's number and its load.
Loads = Iterable[tuple[int, int, Resources]]


class LoadReporter:
    def __init__(self, transport: Transport, capacity: Resources) -> None:
        if not isinstance(capacity, Resources) or capacity == Resources():
            raise InvalidError(f"capacity must be a Resources with an amount above 0, not {capacity!r}")
        self._transport = transport
        self._capacity = capacity
        self.used = Resources()

    def run(self, session: placement_pb2.Session, loads: Callable[[], Loads], closed: threading.Event) -> None:
        interval = FIRST_INTERVAL_S
        logged = ""
        while not closed.wait(interval):
            try:
                response = self._transport.call(REPORT_LOAD, self._request(session, loads()), pb.ReportLoadResponse)
                interval = response.interval_ms / 1000 or interval
                problem = ""
            except Error as error:
                problem = str(error) if isinstance(error, RefusedError) else logged
            if problem and problem != logged:
                log.warning("load report: %s", problem)
            logged = problem

    def _request(self, session: placement_pb2.Session, loads: Loads) -> pb.ReportLoadRequest:
        groups: dict[int, pb.GroupLoad] = {}
        for group, number, load in loads:
            columns = groups.setdefault(group, pb.GroupLoad(group=group))
            columns.numbers.append(number)
            for name, amount in vars(load).items():
                getattr(columns, name).append(amount)
        return pb.ReportLoadRequest(
            session=session,
            capacity=placement_pb2.Resources(**vars(self._capacity)),
            disk_used_bytes=self.used.disk_bytes or sum(sum(columns.disk_bytes) for columns in groups.values()),
            memory_used_bytes=self.used.memory_bytes,
            groups=groups.values(),
        )
