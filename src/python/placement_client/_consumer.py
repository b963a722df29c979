"""A member of a consumer group."""

import contextlib
import dataclasses
import math
import os
import socket
import threading
from collections.abc import Iterator
from typing import Self

from . import _arguments as check
from ._errors import DeposedError, Error, InvalidError, OutcomeUnknownError, UnavailableError
from ._fork import check_process
from ._pb.placement.v1 import consumers_pb2 as pb
from ._pb.placement.v1.placement_pb2 import ClusterName
from ._runtime import log, now, spawn
from ._transport import Transport

SERVICE = "/placement.v1.ConsumerService/"
# Short, so that a member of the center that hangs does not cost the lease.
HEARTBEAT_TIME_S = 2.0
INCARNATION_BYTES = 16
OFFSET_MAX = 2**64 - 1

# The number of a shard, and the epoch in which a member holds it.
Holding = tuple[int, int]


@dataclasses.dataclass(frozen=True)
class ConsumedShard:
    """A shard as of one poll. Read it from the broker `leader` at `address`, which are None while it has no leader.

    `offset` is the committed one, or None for the first record. `epoch` increases with each holder and each reset.
    `end` is set for a sealed shard, whose children wait until that is committed.
    """

    number: int
    epoch: int
    leader: int | None
    address: str | None
    offset: int | None
    end: int | None
    _consumer: "Consumer" = dataclasses.field(repr=False)

    def is_held(self) -> bool:
        """Whether no other member can have started it at this moment."""
        return self._consumer._holds((self.number, self.epoch))

    def commit(self, offset: int) -> None:
        """Stores the offset of the next record to read. It is safe to repeat, and cannot go back.

        Raises `DeposedError` once another member may have started the shard, or after a reset.
        """
        self._consumer._commit((self.number, self.epoch), check.integer("offset", offset, 0, OFFSET_MAX))


class Consumer:
    """Sends heartbeats in a thread until it is closed. Iterating yields its shards in turn, poll after poll."""

    def __init__(self, transport: Transport, cluster: ClusterName, group: str, name: str, listener: str) -> None:
        self._transport = transport
        self._process = os.getpid()
        identity = pb.Consumer(
            cluster=cluster,
            group=check.text("group", group),
            name=check.text("name", name),
            incarnation=os.urandom(INCARNATION_BYTES),
        )
        alias = f"{socket.gethostname()}/{self._process}"
        self._request = pb.ConsumeRequest(consumer=identity, alias=alias, listener=listener)
        # Reentrant, so that a signal handler can close.
        self._changed = threading.Condition()
        self._released = threading.Event()
        self._assigned: dict[Holding, pb.HeldShard] = {}
        self._in_use: set[Holding] = set()
        self._expires = 0.0
        self._interval = 0.0
        self._failure: Error | None = None
        self._is_closed = False
        self._renew(transport.timeout, "a consumer group")
        spawn("consumer", self._keep_alive)

    def poll(self, timeout: float | None = None) -> list[ConsumedShard]:
        """Releases the shards of the last call, and returns those that the member holds now.

        It waits while there are none, and returns an empty list after `timeout` seconds or once it is closed.
        A shard goes to another member only during this call, so commit before it.
        """
        check_process(self._process, "poll")
        end = now() + (math.inf if timeout is None else timeout and check.seconds("timeout", timeout))
        with self._changed:
            if self._in_use - self._assigned.keys():
                self._released.set()
            self._in_use = set()
            self._request.applied_revision = self._request.revision
            while not self._is_closed:
                if self._failure:
                    raise self._failure
                if self._assigned and now() < self._expires:
                    self._in_use = set(self._assigned)
                    return [self._shard(held) for held in self._assigned.values()]
                if now() >= end:
                    break
                self._changed.wait(min(end - now(), self._interval))
            return []

    def close(self) -> None:
        """Gives the shards to the other members. If that fails, they get them when the lease has expired."""
        check_process(self._process, "close")
        with self._changed:
            self._is_closed = True
            self._changed.notify_all()
        with contextlib.suppress(Error):
            self._transport.call(SERVICE + "LeaveConsumerGroup", self._request.consumer, pb.LeaveConsumerGroupResponse)

    def _shard(self, held: pb.HeldShard) -> ConsumedShard:
        leader = held.leader
        offset = held.offset if held.HasField("offset") else None
        end = held.end if held.HasField("end") else None
        return ConsumedShard(leader.number, held.epoch, leader.node or None, leader.address or None, offset, end, self)

    def _holds(self, key: Holding) -> bool:
        check_process(self._process, "is_held")
        with self._changed:
            return key in self._in_use and now() < self._expires and not self._is_closed

    def _commit(self, key: Holding, offset: int) -> None:
        check_process(self._process, "commit")
        request = pb.CommitOffsetRequest(consumer=self._request.consumer, number=key[0], epoch=key[1], offset=offset)
        try:
            self._transport.call(SERVICE + "CommitOffset", request, pb.CommitOffsetResponse)
        except UnavailableError as error:
            raise OutcomeUnknownError(*error.args) from None
        except DeposedError as error:
            with self._changed:
                self._assigned.pop(key, None)
            raise DeposedError("the consumer has lost the shard, or its offset was reset", error.code) from None
        with self._changed:
            if held := self._assigned.get(key):
                # Asks for the children at once.
                if held.offset < held.end <= offset:
                    self._released.set()
                held.offset = max(held.offset, offset)

    def _renew(self, timeout: float, feature: str = "") -> None:
        request = pb.ConsumeRequest()
        with self._changed:
            # A program that hangs must not get shards again.
            if self._is_closed or (self._in_use and not self._request.member):
                return
            request.CopyFrom(self._request)
        sent = now()
        method = SERVICE + "Consume"
        response = self._transport.call(method, request, pb.ConsumeResponse, timeout=timeout, feature=feature)
        assigned = {(held.leader.number, held.epoch): held for held in response.shards}
        with self._changed:
            # The response may be older than a commit.
            for key, known in self._assigned.items():
                if key in assigned and known.HasField("offset"):
                    assigned[key].offset = max(assigned[key].offset, known.offset)
            self._assigned = assigned
            self._request.member = response.member
            self._request.revision = response.revision
            if self._in_use <= assigned.keys():
                self._request.applied_revision = response.revision
            self._expires = sent + response.lease_ms / 1000
            self._interval = response.interval_ms / 1000
            self._failure = None
            self._changed.notify_all()
        if not response.member and not self._is_closed:
            log.warning("a consumer of %s has lost its shards, and joins again as it polls", request.consumer.group)

    def _keep_alive(self) -> None:
        was_reachable = True
        while not self._is_closed and not isinstance(self._failure, InvalidError):
            self._released.wait(self._interval)
            self._released.clear()
            try:
                self._renew(HEARTBEAT_TIME_S)
                was_reachable = True
            except UnavailableError as error:
                if was_reachable:
                    log.warning("cannot renew the lease of a consumer: %s", error)
                was_reachable = False
            except Error as error:
                self._failure = error

    def __iter__(self) -> Iterator[ConsumedShard]:
        last = -1
        while shards := self.poll():
            # A round ends early to release a shard, and the next one goes on from there.
            for shard in [shard for shard in shards if shard.number > last] or shards:
                if not shard.is_held() or self._request.applied_revision != self._request.revision:
                    break
                last = shard.number
                yield shard

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
