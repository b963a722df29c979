"""A member of a consumer group."""

import contextlib
import dataclasses
import itertools
import math
import os
import socket
import threading
from collections.abc import Callable, Iterator, Mapping
from datetime import datetime
from typing import Literal, Self

from . import _arguments as check
from ._errors import DeposedError, Error, InvalidError, OutcomeUnknownError, RefusedError, UnavailableError
from ._fork import check_process
from ._groups import CODES
from ._membership import Membership
from ._pb.placement.v1 import consumers_pb2 as pb
from ._pb.placement.v1.placement_pb2 import ClusterName
from ._runtime import log, now, spawn
from ._transport import Transport

SERVICE = "/placement.v1.ConsumerService/"
# Short, so that a member of the center that hangs does not cost the lease.
HEARTBEAT_TIME_S = 2.0
INCARNATION_BYTES = 16
OFFSET_MAX = 2**64 - 1
# Of one request.
PARTS_MAX = 1_000
STARTS = {
    "earliest": pb.JoinOptions.START_EARLIEST,
    "latest": pb.JoinOptions.START_LATEST,
    "error": pb.JoinOptions.START_ERROR,
}
SEEK_TIMES = {"earliest": 0, "latest": OFFSET_MAX}
DEPOSED = "the consumer has lost the shard, or its offset was reset"
SUBSCRIPTIONS = itertools.count(1)

StartAt = Literal["earliest", "latest", "error"]
Listener = Callable[[list["ConsumedShard"]], object]


@dataclasses.dataclass(frozen=True)
class Subscription:
    """The options of `Client.subscribe`."""

    start: StartAt = "earliest"
    on_expired: StartAt = "earliest"
    poll_limit: float | None = None
    expiry: float | None = None
    on_gained: Listener | None = None
    on_lost: Listener | None = None

    def checked(self) -> pb.JoinOptions:
        def millis(name: str, value: float | None) -> int | None:
            return None if value is None else math.ceil(1000 * (value and check.seconds(name, value)))

        check.choice("on_expired", self.on_expired, STARTS)
        for listener in filter(None, (self.on_gained, self.on_lost)):
            check.function("each of on_gained and on_lost", listener)
        return pb.JoinOptions(
            start=check.choice("start", self.start, STARTS),
            poll_limit_ms=millis("poll_limit", self.poll_limit),
            expiry_ms=millis("expiry", self.expiry),
        )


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
    group: str = ""

    def is_held(self) -> bool:
        """Whether no other member can have started it at this moment."""
        return self._consumer._holds(self)

    def commit(self, offset: int) -> None:
        """Stores the offset of the next record to read. It is safe to repeat, and cannot go back.

        Raises `DeposedError` once another member may have started the shard, or after a reset.
        """
        self._consumer.commit({self: offset})

    def seek(self, to: int | datetime | Literal["earliest", "latest"]) -> None:
        """Moves the committed offset either way. The next poll returns the shard there, in a new epoch."""
        if isinstance(to, datetime):
            self._consumer._seek(self, 0, max(0, int(to.timestamp() * 1000)))
        elif isinstance(to, str):
            self._consumer._seek(self, 0, check.choice("to", to, SEEK_TIMES))
        else:
            self._consumer._seek(self, to, None)


def error_of(failure: pb.ConsumerFailure) -> RefusedError:
    code = CODES[failure.code]
    return DeposedError(DEPOSED, code) if failure.deposed else RefusedError(failure.message, code)


@contextlib.contextmanager
def writing() -> Iterator[None]:
    try:
        yield
    except UnavailableError as error:
        raise OutcomeUnknownError(*error.args) from None
    except DeposedError as error:
        raise DeposedError(DEPOSED, error.code) from None


class Consumer:
    """Sends heartbeats in one thread until it is closed. Iterating yields its shards in turn, poll after poll."""

    def __init__(
        self,
        transport: Transport,
        cluster: ClusterName,
        groups: list[str],
        name: str,
        listener: str,
        subscription: Subscription | None = None,
    ) -> None:
        if not 1 <= len(groups) <= PARTS_MAX:
            raise InvalidError(f"a subscription has 1 to {PARTS_MAX} groups")
        self._transport = transport
        self._process = os.getpid()
        self._options = subscription or Subscription()
        alias = f"{socket.gethostname()}/{self._process}" + (f"/{next(SUBSCRIPTIONS)}" if subscription else "")
        incarnation, join = os.urandom(INCARNATION_BYTES), self._options.checked()
        self._topics: dict[str, Membership] = {}
        for group in sorted(groups):
            member = pb.Consumer(cluster=cluster, group=group, name=check.text("name", name), incarnation=incarnation)
            self._topics[group] = Membership(
                pb.ConsumeRequest(consumer=member, alias=alias, listener=listener, join=join)
            )
        # Reentrant, so that a signal handler can close.
        self._changed = threading.Condition()
        # Brings the next heartbeat forward.
        self._hurry = threading.Event()
        # The shards that the program has been told of, by group, number and epoch.
        self._known: dict[tuple[str, int, int], ConsumedShard] = {}
        self._interval = HEARTBEAT_TIME_S
        # In the future while a poll waits.
        self._polled = now()
        self._has_losses = False
        self._is_closing = self._is_closed = False
        self._renew(transport.timeout)
        for topic in self._topics.values():
            if topic.failure:
                self.close()
                raise topic.failure
        spawn("consumer", self._keep_alive)

    def poll(self, timeout: float | None = None) -> list[ConsumedShard]:
        """Releases the shards of the last call, and returns those that the member holds now.

        It waits while there are none, and returns an empty list after `timeout` seconds or once it is closed.
        A shard goes to another member only during this call, so commit before it or in `on_lost`.
        """
        check_process(self._process, "poll")
        end = now() + (math.inf if timeout is None else timeout and check.seconds("timeout", timeout))
        while True:
            with self._changed:
                self._polled = now()
                lost = [key for key in self._known if key[1:] not in self._topics[key[0]].usable()]
                if not lost:
                    self._await_shards(end)
                    break
            self._announce_losses(lost)
        self._skip_expired()
        with self._changed:
            if self._is_closing:
                return []
            before = self._known
            current = self._known = {
                (group, *key): self._shard(group, held)
                for group, topic in self._topics.items()
                for key, held in sorted(topic.in_use.items())
            }
        shards = list(current.values())
        if self._options.on_gained and (gained := [shard for key, shard in current.items() if key not in before]):
            try:
                self._options.on_gained(gained)
            except BaseException:
                # The next poll announces them again.
                self._known = {key: shard for key, shard in self._known.items() if key in before}
                raise
            # It may have sought.
            return self.poll(None if timeout is None else max(0, end - now()))
        return shards

    def commit(self, offsets: Mapping[ConsumedShard, int]) -> None:
        """Commits many shards in one request. It raises the first one's error, and commits the others anyway."""
        check_process(self._process, "commit")
        if not isinstance(offsets, Mapping):
            raise InvalidError(f"offsets must map shards to offsets, not be a {type(offsets).__name__}")
        commits = [self._position(shard, offset) for shard, offset in offsets.items()]
        errors: list[RefusedError] = []
        for first in range(0, len(commits), PARTS_MAX):
            batch = commits[first : first + PARTS_MAX]
            failures = self._send_commits(batch)
            errors += failures.values()
            with self._changed:
                for index, commit in enumerate(batch):
                    topic, key = self._topics[commit.consumer.group], (commit.number, commit.epoch)
                    if isinstance(failures.get(index), DeposedError):
                        topic.end(key)
                    elif index not in failures and topic.committed(key, commit.offset):
                        # Asks for the children.
                        self._hurry.set()
        if errors:
            raise errors[0]

    def close(self) -> None:
        """Gives the shards to the other members. If that fails, they get them when the lease has expired."""
        check_process(self._process, "close")
        self._is_closing = True
        try:
            self._announce_losses(list(self._known))
        finally:
            with self._changed:
                self._is_closed = True
                self._changed.notify_all()
            members = [topic.request.consumer for topic in self._topics.values()]
            with contextlib.suppress(Error):
                request = pb.LeaveConsumerGroupsRequest(consumers=members)
                self._transport.call(SERVICE + "LeaveConsumerGroups", request, pb.ConsumerFailures)

    def _announce_losses(self, keys: list[tuple[str, int, int]]) -> None:
        with self._changed:
            lost = [self._known[key] for key in keys if key in self._known]
            # A new one, because a signal handler may close during a poll.
            self._known = {key: self._known[key] for key in sorted(self._known.keys() - keys)}
        if lost and self._options.on_lost:
            self._options.on_lost(lost)

    def _await_shards(self, end: float) -> None:
        topics = self._topics.values()
        while not self._is_closed:
            self._polled = now()
            self._has_losses = False
            for topic in topics:
                if topic.take_shards():
                    self._hurry.set()
            failures = [topic.failure for topic in topics if topic.failure]
            if len(failures) == len(topics):
                raise failures[0]
            if now() >= end or any(topic.in_use for topic in topics):
                return
            self._polled += self._interval
            self._changed.wait(min(end - now(), self._interval))

    def _skip_expired(self) -> None:
        skips = {}
        for group, topic in self._topics.items():
            if topic.missed is not None and self._options.on_expired == "error":
                message = f"shard {group}/{topic.missed} was deleted unfinished; reset any shard to go on"
                raise RefusedError(message, "OUT_OF_RANGE")
            for held in (held for held in topic.in_use.values() if held.offset < held.kept.start):
                message = (
                    f"retention has deleted the offsets {held.offset} to {held.kept.start - 1} "
                    f"of shard {group}/{held.leader.number} before they were committed"
                )
                if self._options.on_expired == "error":
                    raise RefusedError(message, "OUT_OF_RANGE")
                offset = held.kept.end if self._options.on_expired == "latest" else held.kept.start
                log.warning("%s; going on at %d", message, offset)
                skips[self._shard(group, held)] = offset
        # The next poll tries again.
        with contextlib.suppress(Error):
            self.commit(skips)

    def _shard(self, group: str, held: pb.HeldShard) -> ConsumedShard:
        leader = held.leader
        offset = held.offset if held.HasField("offset") else None
        end = held.end if held.HasField("end") else None
        node, address = leader.node or None, leader.address or None
        return ConsumedShard(leader.number, held.epoch, node, address, offset, end, self, group)

    def _holds(self, shard: ConsumedShard) -> bool:
        check_process(self._process, "is_held")
        topic = self._topics[shard.group]
        with self._changed:
            return (shard.number, shard.epoch) in topic.in_use and now() < topic.expires and not self._is_closed

    def _position(self, shard: ConsumedShard, offset: int) -> pb.CommitOffsetRequest:
        if not isinstance(shard, ConsumedShard) or shard._consumer is not self:
            raise InvalidError(f"{shard!r} is no shard of this consumer")
        member, offset = self._topics[shard.group].request.consumer, check.integer("offset", offset, 0, OFFSET_MAX)
        return pb.CommitOffsetRequest(consumer=member, number=shard.number, epoch=shard.epoch, offset=offset)

    def _send_commits(self, commits: list[pb.CommitOffsetRequest]) -> dict[int, RefusedError]:
        with writing():
            request = pb.CommitOffsetsRequest(commits=commits)
            reply = self._transport.call(SERVICE + "CommitOffsets", request, pb.ConsumerFailures)
        return {failure.index: error_of(failure) for failure in reply.failures}

    def _seek(self, shard: ConsumedShard, offset: int, time_ms: int | None) -> None:
        check_process(self._process, "seek")
        request = pb.SeekOffsetRequest(to=self._position(shard, offset), time_ms=time_ms)
        with writing():
            offset = self._transport.call(SERVICE + "SeekOffset", request, pb.SeekOffsetResponse).offset
        with self._changed:
            self._topics[shard.group].sought((shard.number, shard.epoch), offset)
            # It is neither lost nor gained, or an `on_gained` that seeks would be called for good.
            if self._known.pop((shard.group, shard.number, shard.epoch), None):
                moved = dataclasses.replace(shard, epoch=shard.epoch + 1, offset=offset)
                self._known[moved.group, moved.number, moved.epoch] = moved

    def _renew(self, timeout: float) -> None:
        with self._changed:
            topics = [topic for topic in self._topics.values() if not topic.awaits_poll]
            if self._is_closed or not topics:
                return
            batch = pb.ConsumeManyRequest(requests=[topic.request for topic in topics])
            sent = now()
            for request in batch.requests:
                request.poll_age_ms = int(max(0, sent - self._polled) * 1000)
        reply = self._transport.call(SERVICE + "ConsumeMany", batch, pb.ConsumeManyResponse, timeout=timeout)
        failures = {failure.index: error_of(failure) for failure in reply.failures}
        with self._changed:
            for index, (topic, response) in enumerate(zip(topics, reply.responses, strict=True)):
                group = topic.request.consumer.group
                if index in failures:
                    if topic.expires and not topic.failure:
                        log.warning("cannot consume %s: %s", group, failures[index])
                    topic.failure = failures[index]
                    continue
                topic.update(response, sent)
                self._interval = response.interval_ms / 1000
                self._has_losses |= topic.has_losses()
                if topic.awaits_poll and not self._is_closed:
                    log.warning("a consumer of %s has lost its shards, and joins again as it polls", group)
            self._changed.notify_all()

    def _keep_alive(self) -> None:
        was_reachable = True
        while not self._is_closed:
            self._hurry.wait(self._interval)
            self._hurry.clear()
            try:
                self._renew(HEARTBEAT_TIME_S)
                was_reachable = True
            except UnavailableError as error:
                if was_reachable:
                    log.warning("cannot renew the lease of a consumer: %s", error)
                was_reachable = False
            except Error as error:
                for topic in self._topics.values():
                    topic.failure = error
                if isinstance(error, InvalidError):
                    return

    def __iter__(self) -> Iterator[ConsumedShard]:
        last = ("", -1)
        while shards := self.poll():
            # A round ends early to release a shard, and the next one goes on from there.
            for shard in [shard for shard in shards if (shard.group, shard.number) > last] or shards:
                if not shard.is_held() or self._has_losses:
                    break
                last = (shard.group, shard.number)
                self._polled = now()
                yield shard

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
