"""The streams that keep the tables of leaders current."""

import math
import threading
from collections.abc import Iterator

from ._errors import RefusedError, UnavailableError
from ._lookup import Choice, Location, Table
from ._member import Member
from ._pb.placement.v1 import shards_pb2 as pb
from ._pb.placement.v1.placement_pb2 import ClusterName
from ._runtime import now
from ._stream import CHECK_S, Stream
from ._transport import Transport

# The center confirms the tables every two seconds.
STALE_S = 5.0
NAMES_PER_REQUEST = 1_000
# The center's limit for one stream. The oldest table makes room for a new one.
TABLES_MAX = 100_000


class LeaderStream(Stream[pb.FollowLeadersResponse]):
    _method = "/placement.v1.ShardService/FollowLeaders"
    _response = pb.FollowLeadersResponse
    _confirmed = -math.inf

    def __init__(self, transport: Transport, first: pb.FollowLeadersRequest) -> None:
        self._first = first
        self._tables: dict[str, Table] = {}
        # The next request adds these names if they have a table, and else removes them.
        self._unsent: dict[str, None] = {}
        # The revision of this client's last change of a group, below which a new table is outdated.
        self._floors: dict[str, int] = {}
        self._written = 0
        super().__init__(transport)

    def has_ended(self) -> bool:
        return self._closed.is_set()

    def locate(self, table: Table, group: str, choice: Choice, timeout: float) -> Location:
        with self._changed:
            if not self._wait(lambda: table.leaders or table.is_missing, timeout):
                raise UnavailableError(self._interruption or "no response")
            return table.locate(group, choice, not self._interruption and now() - self._confirmed < STALE_S)

    def _is_stuck(self, member: Member) -> bool:
        return now() - self._received > STALE_S

    def table(self, group: str) -> Table:
        with self._changed:
            if group not in self._tables:
                if len(self._tables) >= TABLES_MAX:
                    self.forget(next(iter(self._tables)))
                self._tables[group] = Table()
                self._ask(group)
            return self._tables[group]

    def forget(self, group: str, revision: int = 0) -> None:
        with self._changed:
            self._written = max(self._written, revision)
            if table := self._tables.get(group):
                # Another thread may be waiting for an empty table.
                if table.leaders or table.is_missing:
                    del self._tables[group]
                self._ask(group)

    def _ask(self, group: str) -> None:
        if group in self._tables:
            self._floors[group] = self._written
        self._unsent[group] = None
        self._changed.notify_all()

    def _request(self) -> pb.FollowLeadersRequest:
        self._unsent = dict.fromkeys(self._tables)
        self._floors = {}
        self._written = 0
        for table in self._tables.values():
            table.is_current = False
        return self._first

    def _later_requests(self, ended: threading.Event) -> Iterator[pb.FollowLeadersRequest]:
        while True:
            request = pb.FollowLeadersRequest()
            with self._changed:
                self._changed.wait_for(lambda: self._unsent, CHECK_S)
                if ended.is_set():
                    return
                for group in list(self._unsent)[:NAMES_PER_REQUEST]:
                    (request.add if group in self._tables else request.remove).append(group)
                    del self._unsent[group]
            if request.add or request.remove:
                yield request

    def _handle(self, message: pb.FollowLeadersResponse) -> None:
        for part in message.groups:
            table = self._tables.get(part.group)
            if table and part.table.revision >= self._floors.get(part.group, 0):
                self._floors.pop(part.group, None)
                table.apply(part.table, self._confirmed)
                if table.is_missing:
                    self.forget(part.group)
        # The first response precedes every table, so it confirms none.
        if message.groups or not self._interruption:
            self._confirmed = now()

    def _is_final(self, error: RefusedError) -> bool:
        with self._changed:
            has_leaders = any(table.leaders for table in self._tables.values())
        return error.code == "NOT_FOUND" or not has_leaders


class Leaders:
    """The tables of one client in one process."""

    def __init__(self, transport: Transport, cluster: ClusterName, listener: str) -> None:
        self._transport = transport
        self._first = pb.FollowLeadersRequest(cluster=cluster, listener=listener)
        self._lock = threading.Lock()
        self._shared: LeaderStream | None = None

    def forget(self, group: str, revision: int) -> None:
        """Makes the next lookup see a change that this client has made."""
        if self._shared:
            self._shared.forget(group, revision)

    def find(self, group: str) -> tuple[LeaderStream, Table]:
        with self._lock:
            if self._shared is None or self._shared.has_ended():
                self._shared = LeaderStream(self._transport, self._first)
            return self._shared, self._shared.table(group)


class Lookup:
    """One call's wait for its table."""

    def __init__(self, leaders: Leaders, group: str, choice: Choice) -> None:
        self._group = group
        self._choice = choice
        self._stream, self._table = leaders.find(group)

    def result(self, timeout: float) -> Location:
        return self._stream.locate(self._table, self._group, self._choice, timeout)
