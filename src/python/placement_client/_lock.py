"""Distributed locks, held while a lease lives."""

import contextlib
from typing import Self

from ._errors import LostError, UnavailableError
from ._keys import Condition
from ._lease import Lease
from ._pb.etcd.lock_pb2 import LockRequest, LockResponse
from ._runtime import POLL_S, now
from ._stream import Stream
from ._transport import Transport


class _Waiter(Stream[LockResponse]):
    """Waits in a lock's queue. A retry with the same lease keeps its position."""

    _method, _response = "/v3lockpb.Lock/Lock", LockResponse

    def __init__(self, transport: Transport, name: bytes, lease: Lease) -> None:
        self._name, self._lease = name, lease
        self._granted: LockResponse | None = None
        super().__init__(transport)

    def _request(self) -> LockRequest:
        return LockRequest(name=self._name, lease=self._lease.id)

    def _handle(self, message: LockResponse) -> None:
        self._granted = message
        self.close()

    def result(self, end: float) -> LockResponse:
        while self._lease.is_held():
            if self._granted:
                return self._granted
            if now() >= end:
                raise UnavailableError(f"timed out waiting for the lock {self._name!r}")
            self._wait(lambda: self._granted, POLL_S)
        raise LostError(f"the lease has ended while waiting for the lock {self._name!r}")


class Lock:
    """A held lock. A paused process can lose it unawares, so fence with `token` or `condition`.

    `token` is higher than that of every earlier holder. `condition` is true in a transaction while the lock is held.
    The event `ended` is set once the lock is released or may be lost.
    """

    def __init__(self, transport: Transport, name: bytes, ttl: float, timeout: float) -> None:
        with contextlib.ExitStack() as on_failure:
            self._lease = on_failure.enter_context(Lease(transport, ttl))
            with contextlib.closing(_Waiter(transport, name, self._lease)) as waiter:
                granted = waiter.result(now() + timeout)
            on_failure.pop_all()
        self.token: int = granted.header.revision
        # The key contains the lease id, so it is never recreated.
        self.condition = Condition.exists(granted.key)
        self.ended, self._is_released = self._lease.ended, False

    def is_held(self) -> bool:
        return self._lease.is_held()

    def release(self) -> None:
        self._is_released = True
        self._lease.release()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, *_: object) -> None:
        """Releases the lock. Raises `LostError` if it was lost before the end of the block."""
        with self._lease:
            if kind is None and not self.is_held() and not self._is_released:
                raise LostError("the lock was lost while it was in use")
