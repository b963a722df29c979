"""One period in which a worker owns a shard, and the thread that runs its callbacks."""

import os
import threading
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NoReturn, cast
from urllib.parse import quote

from . import _arguments as check
from . import _gevent
from ._assignments import Assignment, ShardName
from ._errors import DeposedError, InvalidError
from ._fork import check_process
from ._keys import Condition, Operation, TxnResult, transact
from ._load import NO_CAPACITY, Resources
from ._member import Metadata
from ._offsets import ConsumerOffsets
from ._pb.placement.v1 import shards_pb2 as pb
from ._pb.placement.v1.placement_pb2 import Session, ShardId
from ._runtime import log, now
from ._shared import Deadline, EndEvent
from ._transport import Transport

RETRY_S = 1.0
# Short, so that thousands of failures fit into one report.
DETAIL_BYTES_MAX = 200


class Shard:
    """What the callbacks get. `epoch` is the fencing token: it is higher than that of every earlier owner.

    The event `stopping` is set when the work has to end, even while `start` still runs. `data` is the caller's own.
    `stopping` and `is_held` also work in a forked child. `settings` are the current ones of its group.
    """

    _transport: Transport
    _session: Session

    def __init__(self, name: ShardName, epoch: int, is_held: Callable[[], bool], wake: threading.Event) -> None:
        self.group, self.number, self.epoch = name[0], name[1], epoch
        self.stopping: threading.Event = EndEvent(is_held)
        self.data: Any = None
        self.settings: Mapping[str, str] = {}
        self._is_held, self._wake, self._address, self._failure = is_held, wake, "", ""
        self._may_publish = True
        self._may_report_load = True
        self._load: Resources | None = None
        self._process = os.getpid()

    def is_held(self) -> bool:
        """Whether this worker is the only owner now. Check it right before every side effect.

        In an orderly transfer it stays true until `stop` returns. Once false, it stays false. With `keep_roles`
        it also stays true while the center is unreachable, when there can be a newer owner.
        """
        # Unlike threads, the greenlets of all shards go on in a child.
        if _gevent.is_in_use():
            check_process(self._process, "under gevent, is_held")
        return self._is_held()

    def put(
        self,
        key: check.Data,
        value: check.Data,
        *,
        labels: Mapping[str, str] | None = None,
        expire_after: float | None = None,
        due_after: float | None = None,
    ) -> int:
        """Like `Client.put`, but raises `DeposedError` once the next owner may have started."""
        put = Operation.put(key, value, labels=labels, expire_after=expire_after, due_after=due_after)
        return self.txn(then=[put]).revision

    def delete(self, key: check.Data, *, prefix: bool = False) -> int:
        """Like `Client.delete`, but raises `DeposedError` once the next owner may have started."""
        return cast(int, self.txn(then=[Operation.delete(key, prefix=prefix)]).results[0])

    def txn(
        self, when: Sequence[Condition] = (), then: Sequence[Operation] = (), otherwise: Sequence[Operation] = ()
    ) -> TxnResult:
        """Like `Client.txn`. If it can write, it raises `DeposedError` once the next owner may have started."""
        return transact(self._transport, self._fence(), when, then, otherwise)

    def consumer_offsets(self, name: str) -> ConsumerOffsets:
        """Like `Client.consumer_offsets`, but `store` raises `DeposedError` once the next owner may have started."""
        return ConsumerOffsets(self._transport, self._session.cluster, name, self._fence())

    def _fence(self) -> Metadata:
        cluster = self._session.cluster
        name = f"{cluster.kind}/{cluster.name}"
        if not name.isascii():
            # A leading slash marks the form that is percent-encoded.
            name = "/" + quote(name)
        session = f"{name}/{self._session.node}/{self._session.epoch}"
        shard = f"{quote(self.group, safe='')}/{self.number}/{self.epoch}"
        return ("placement-session", session), ("placement-shard", shard)

    def publish(self, address: str) -> None:
        """Has lookups return this HOST:PORT for the shard. Until then they return no address."""
        check_process(self._process, "publish")
        if not self._may_publish:
            raise InvalidError("publish needs a Worker without address=, which lookups would return in the meantime")
        self._address = check.reachable(address)
        self._wake.set()

    def report_load(self, load: Resources) -> None:
        """Sets what the shard costs now. Does not block: the worker's periodic reports carry the last value."""
        check_process(self._process, "report_load")
        if not self._may_report_load:
            raise InvalidError(NO_CAPACITY)
        if not isinstance(load, Resources):
            raise InvalidError(f"load must be a Resources, not {type(load).__name__}")
        self._load = load

    def fail(self, reason: str) -> None:
        """Stops the shard and reports it as failing. It starts again here unless the center moves it."""
        check_process(self._process, "fail")
        self._failure = check.shortened(str(reason), DETAIL_BYTES_MAX) or "failed"
        self.stopping.set()
        self._wake.set()

    def __reduce__(self) -> NoReturn:
        raise InvalidError('a Shard cannot be pickled: pass it to a Process of multiprocessing.get_context("fork")')

    def __repr__(self) -> str:
        return f"{self.group}/{self.number}"


Callback = Callable[[Shard], object]


class Ownership:
    """The worker's side of a `Shard`."""

    def __init__(
        self,
        name: ShardName,
        assignment: Assignment,
        period: Deadline,
        wake: threading.Event,
        previous: "Ownership | None",
    ) -> None:
        self.assignment, self._wake = assignment, wake
        release = Deadline()
        # In this order: a lease that is renewed after the release must not count.
        self.shard = Shard(name, assignment.epoch, lambda: not (period.has_passed() or release.has_passed()), wake)
        self._release = release
        self._is_started = False
        # The last revision that assigned it to this worker, and when a later one was seen not to.
        self.revision = 0
        self.lost_at: float | None = None
        is_retry = previous is not None and previous.assignment == assignment
        self._earlier_failure: str = previous.shard._failure if previous and is_retry else ""

    def is_released(self) -> bool:
        return self._release.has_passed()

    def run(self, start: Callback, stop: Callback, abandoned: threading.Event) -> None:
        self.shard.stopping.wait(RETRY_S if self._earlier_failure else 0)
        if not self.shard.stopping.is_set() and self.shard.is_held() and self._call("start", start):
            self._is_started, self._earlier_failure = True, ""
            self._wake.set()
            self.shard.stopping.wait()
            # After an exception the work may still be running, so the shard cannot be given up.
            while not self._call("stop", stop):
                if abandoned.wait(RETRY_S):
                    return
        self._release.expire()
        self._wake.set()

    def _call(self, name: str, callback: Callback) -> bool:
        try:
            callback(self.shard)
        except BaseException as error:
            # No retry could succeed, and holding the shard protects nothing any more.
            if name == "stop" and isinstance(error, DeposedError):
                log.warning("%s has stopped without its last write: %s", self.shard, error)
                return True
            log.exception("cannot %s %s", name, self.shard)
            self.shard.fail(f"{name} raised {error!r}")
            return False
        return True

    def status(self) -> pb.ShardStatus:
        failure = self.shard._failure or self._earlier_failure
        works = self._is_started and not self.shard.stopping.is_set()
        return pb.ShardStatus(
            shard=ShardId(group=self.assignment.group_id, number=self.shard.number),
            leader_epoch=self.assignment.epoch,
            state=pb.SHARD_STATE_FAILING if failure else pb.SHARD_STATE_READY if works else pb.SHARD_STATE_STARTING,
            detail=failure,
            # In whole seconds, because each change is a new report.
            stopping_ms=0 if self.lost_at is None else int(now() - self.lost_at) * 1000 + 1,
            address=self.shard._address,
        )
