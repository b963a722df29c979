"""Finds a key's shard and its leader in a local table."""

import bisect
from dataclasses import dataclass

import xxhash

from . import _arguments as check
from ._arguments import Data
from ._errors import RefusedError
from ._pb.placement.v1.shards_pb2 import WatchLeadersResponse
from ._retry import AttemptError, Decision
from ._runtime import now

# An older table comes from a lagging member. If no other comes for this long, the center was replaced.
OLDER_TABLE_S = 15.0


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


# A key, or the number of a shard.
Choice = bytes | int


class Table:
    """The leaders of one group."""

    def __init__(self) -> None:
        self.leaders: dict[int, tuple[int | None, str | None, int]] = {}
        self.is_current = False
        self.is_missing = False
        # The first hash and the number of each open shard, if the group is elastic.
        self._ranges: list[tuple[int, int]] = []
        self._revision = 0
        self._parts: list[WatchLeadersResponse] = []

    def apply(self, message: WatchLeadersResponse, confirmed: float) -> None:
        """`confirmed` is when the center last confirmed the table."""
        if message.reset:
            self._parts = []
        elif not (self._parts or self.leaders):
            return
        self._parts.append(message)
        if not message.complete:
            return
        if self._parts[0].reset:
            if message.revision < self._revision and now() - confirmed < OLDER_TABLE_S:
                raise AttemptError(Decision.NOT_APPLIED, "the member is behind")
            self.leaders = {}
            self._ranges = [(keys.first, keys.number) for keys in self._parts[0].ranges]
        for part in self._parts:
            for leader in part.leaders:
                self.leaders[leader.number] = leader.node or None, leader.address or None, leader.leader_epoch
        self._parts = []
        self._revision = message.revision
        self.is_current = True
        self.is_missing = not self.leaders

    def locate(self, group: str, choice: Choice, is_confirmed: bool) -> Location:
        if self.is_missing:
            raise RefusedError(f"there is no group {group!r}", "NOT_FOUND")
        if isinstance(choice, int):
            shard = choice
        elif self._ranges:
            after = bisect.bisect(self._ranges, xxhash.xxh3_64_intdigest(choice), key=lambda keys: keys[0])
            shard = self._ranges[after - 1][1]
        else:
            shard = shard_of(choice, len(self.leaders))
        if shard not in self.leaders:
            raise RefusedError(f"group {group!r} has no {'open ' if self._ranges else ''}shard {shard}", "NOT_FOUND")
        return Location(shard, *self.leaders[shard], stale=not (self.is_current and is_confirmed))
