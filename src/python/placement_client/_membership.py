"""What a consumer knows about its membership in one topic's consumer group."""

from ._errors import Error
from ._pb.placement.v1 import consumers_pb2 as pb
from ._runtime import now

# The number of a shard, and the epoch in which a member holds it.
Holding = tuple[int, int]


class Membership:
    def __init__(self, request: pb.ConsumeRequest) -> None:
        # The next heartbeat.
        self.request = request
        self.assigned: dict[Holding, pb.HeldShard] = {}
        # The result of the last poll.
        self.in_use: dict[Holding, pb.HeldShard] = {}
        # Ended by a refused commit, although an older response may still list them.
        self.ended: set[Holding] = set()
        # By shard number: the epoch and the offset after its last seek, which an older response lacks.
        self.seeks: dict[int, tuple[int, int]] = {}
        self.expires = 0.0
        # A program that hangs must not get shards again, so a membership that has ended waits for a poll.
        self.awaits_poll = False
        # A sealed shard that was deleted unfinished.
        self.missed: int | None = None
        self.failure: Error | None = None

    def usable(self) -> dict[Holding, pb.HeldShard]:
        return self.assigned if now() < self.expires and not self.failure else {}

    def has_losses(self) -> bool:
        return self.request.applied_revision != self.request.revision

    def take_shards(self) -> bool:
        """Replaces the shards in use. Returns whether a heartbeat is due."""
        is_due = self.has_losses() or self.awaits_poll
        self.in_use = dict(self.usable())
        self.request.applied_revision = self.request.revision
        self.awaits_poll = False
        return is_due

    def end(self, key: Holding) -> None:
        self.assigned.pop(key, None)
        self.ended.add(key)

    def sought(self, key: Holding, offset: int) -> None:
        number, epoch = key
        self.seeks[number] = (epoch + 1, offset)
        for shards in (self.assigned, self.in_use):
            if held := shards.pop(key, None):
                held.epoch, held.offset = self.seeks[number]
                shards[number, held.epoch] = held

    def committed(self, key: Holding, offset: int) -> bool:
        """Returns whether that finishes a sealed shard."""
        finishes = False
        for held in filter(None, (self.in_use.get(key), self.assigned.get(key))):
            finishes |= held.offset < held.end <= offset
            held.offset = max(held.offset, offset)
        return finishes

    def update(self, response: pb.ConsumeResponse, sent: float) -> None:
        for held in response.shards:
            if (seek := self.seeks.get(held.leader.number)) and held.epoch < seek[0]:
                held.epoch, held.offset = seek
        listed = {(held.leader.number, held.epoch): held for held in response.shards}
        # The response may be older than a commit.
        for key, known in (self.in_use | self.assigned).items():
            if key in listed and known.HasField("offset"):
                listed[key].offset = max(listed[key].offset, known.offset)
        self.ended &= listed.keys()
        self.assigned = {key: held for key, held in listed.items() if key not in self.ended}
        self.awaits_poll = bool(self.request.member) and not response.member
        if not response.member:
            self.seeks.clear()
        self.request.join.again = True
        self.missed = response.missed if response.HasField("missed") else None
        self.request.member = response.member
        self.request.revision = response.revision
        if self.in_use.keys() <= self.assigned.keys():
            self.request.applied_revision = response.revision
        self.expires = sent + response.lease_ms / 1000
        self.failure = None
