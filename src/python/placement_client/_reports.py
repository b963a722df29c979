"""Sends the states and addresses of a worker's shards to the center."""

import math
import threading

from ._errors import Error, RefusedError
from ._pb.placement.v1.placement_pb2 import Session
from ._pb.placement.v1.shards_pb2 import ReportShardsRequest, ReportShardsResponse, ShardStatus
from ._runtime import POLL_S, log, now, spawn
from ._transport import Transport

# An unchanged report is repeated after this time, for a new leader of the center.
REPEAT_S = 0.8
TIMEOUT_S = 3.0


class Reporter:
    def __init__(self, transport: Transport, session: Session, closed: threading.Event) -> None:
        self._transport, self._session, self._closed = transport, session, closed
        # A revision and the statuses as of it, replaced as a whole: the center takes unlisted shards as stopped.
        self.latest: tuple[int, list[ShardStatus]] = (0, [])
        spawn("reports", self._run)

    def _run(self) -> None:
        confirmed, sequence, due, refusal = None, 0, -math.inf, ""
        while not self._closed.wait(POLL_S):
            revision, shards = self.latest
            unchanged = shards == confirmed
            if unchanged and now() < due:
                continue
            sequence += not unchanged
            request = ReportShardsRequest(session=self._session, sequence=sequence, revision=revision)
            request.unchanged, confirmed, due = unchanged, None, now() + REPEAT_S
            request.shards.extend([] if unchanged else shards)
            try:
                method = "/placement.v1.ShardService/ReportShards"
                if not self._transport.call(method, request, ReportShardsResponse, timeout=TIMEOUT_S).needs_full:
                    confirmed, refusal = shards, ""
            except Error as error:
                if isinstance(error, RefusedError) and str(error) != refusal:
                    log.warning("shard report %s", refusal := str(error))
                self._closed.wait(due - now())
