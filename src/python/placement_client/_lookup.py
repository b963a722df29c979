"""Finds a key's shard and its leader in a local table."""

import asyncio
import math
from dataclasses import dataclass

import xxhash

from . import _arguments as check
from ._arguments import Data
from ._errors import RefusedError
from ._member import Member
from ._pb.placement.v1.shards_pb2 import WatchLeadersRequest, WatchLeadersResponse
from ._retry import AttemptError, Decision
from ._runtime import now
from ._stream import Stream
from ._transport import Transport

# The center confirms a table every two seconds.
STALE_S = 5.0
# An older table comes from a lagging member. If no other comes for this long, the center was replaced.
OLDER_TABLE_S = 15.0
# Coroutines poll for the first table. Waiting in threads would exhaust the executor during an outage.
FIRST_TABLE_POLL_S = 0.01


def shard_of(key: Data, shards: int) -> int:
    """A key's shard in a group of `shards`: jump consistent hashing of its XXH3-64, in integer arithmetic."""
    check.integer("shards", shards, 1, 2**32 - 1)
    state = xxhash.xxh3_64_intdigest(check.data("the key", key))
    shard = candidate = 0
    while candidate < shards:
        shard = candidate
        state = (state * 2_862_933_555_777_941_757 + 1) % 2**64
        candidate = ((shard + 1) << 31) // ((state >> 33) + 1)
    return shard


@dataclass(frozen=True)
class Location:
    """A shard and its leader. `node` is None without a leader, and `address` also if the leader published none.

    `stale` means that contact with the center is lost, and this is the last known leader.
    """

    shard: int
    node: int | None
    address: str | None
    epoch: int
    stale: bool


class LeaderTable(Stream[WatchLeadersResponse]):
    """The leaders of one group. It ends when the group is deleted."""

    _method, _response = "/placement.v1.ShardService/WatchLeaders", WatchLeadersResponse

    def __init__(self, transport: Transport, request: WatchLeadersRequest) -> None:
        self._subject, self._revision, self._confirmed, self._is_current = request, 0, -math.inf, False
        self._leaders: dict[int, tuple[int | None, str | None, int]] = {}
        self._parts: list[WatchLeadersResponse] = []
        super().__init__(transport)

    def has_ended(self) -> bool:
        return self._closed.is_set()

    async def locate_async(self, key: bytes) -> Location:
        end = now() + self._transport.timeout
        while not self._leaders and not self.has_ended() and now() < end:
            await asyncio.sleep(FIRST_TABLE_POLL_S)
        return self.locate(key, timeout=0)

    def locate(self, key: bytes, timeout: float) -> Location:
        with self._changed:
            if not self._leaders:
                self._wait_until_open(lambda: self._leaders, timeout)
            shard = shard_of(key, len(self._leaders))
            is_fresh = self._is_current and not self._interruption and now() - self._confirmed < STALE_S
            return Location(shard, *self._leaders[shard], stale=not is_fresh)

    def _request(self) -> WatchLeadersRequest:
        self._parts, self._is_current = [], False
        return self._subject

    def _handle(self, message: WatchLeadersResponse) -> None:
        if message.reset:
            self._parts = []
        self._parts.append(message)
        if not message.complete:
            return
        if self._parts[0].reset:
            if message.revision < self._revision and now() - self._confirmed < OLDER_TABLE_S:
                raise AttemptError(Decision.NOT_APPLIED, "the member is behind")
            self._leaders = {}
        for part in self._parts:
            self._leaders |= {it.number: (it.node or None, it.address or None, it.leader_epoch) for it in part.leaders}
        self._parts, self._revision, self._confirmed, self._is_current = [], message.revision, now(), True

    def _is_final(self, error: RefusedError) -> bool:
        return error.code == "NOT_FOUND" or not self._leaders

    def _is_stuck(self, member: Member) -> bool:
        return now() - self._received > STALE_S
