"""Key watches. They fail over without skipping or repeating an event."""

from collections import deque
from dataclasses import dataclass
from typing import Self

from . import _arguments as check
from ._errors import CompactedError, InvalidError
from ._fork import check_process
from ._pb.etcd import rpc_pb2 as pb
from ._retry import AttemptError, classify_reason
from ._stream import CHECK_S, Stream
from ._transport import Transport

# Beyond this many unread events, flow control holds the rest back on the member.
BUFFERED_MAX = 128


@dataclass(frozen=True)
class Event:
    """A change of one key. `value` is None if it was deleted. The events of a transaction share a revision."""

    key: bytes
    value: bytes | None
    revision: int


class Watch(Stream[pb.WatchResponse]):
    """An iterator of events that waits through outages, and ends when it is closed."""

    _method, _response, _is_bidirectional = "/etcdserverpb.Watch/Watch", pb.WatchResponse, True

    def __init__(self, transport: Transport, key: bytes, range_end: bytes, start: int) -> None:
        self._resume = pb.WatchCreateRequest(key=key, range_end=range_end, start_revision=start, progress_notify=True)
        self._events: deque[Event] = deque()
        self._is_open = False
        super().__init__(transport)
        self._wait_until_open(lambda: self._is_open, transport.timeout)

    def next(self, timeout: float | None = None) -> Event | None:
        """The next event, or None after `timeout` seconds. Raises `CompactedError` if events were lost."""
        event = self._take(timeout and check.seconds("timeout", timeout))
        if event is None and self._closed.is_set():
            raise self._error or InvalidError("the watch is closed")
        return event

    def _take(self, timeout: float | None) -> Event | None:
        check_process(self._process, "this watch")
        with self._changed:
            if not self._wait(lambda: self._events, timeout):
                return None
            self._changed.notify_all()
            return self._events.popleft()

    def _request(self) -> pb.WatchRequest:
        return pb.WatchRequest(create_request=self._resume)

    def _handle(self, message: pb.WatchResponse) -> None:
        first = self._resume.start_revision
        if message.compact_revision > first:
            raise CompactedError(f"revisions {first} to {message.compact_revision - 1} are compacted", "OUT_OF_RANGE")
        if message.canceled:
            reason = "" if message.compact_revision else message.cancel_reason
            code = "PERMISSION_DENIED" if "permission denied" in reason else "FAILED_PRECONDITION"
            raise AttemptError(classify_reason(reason), reason, code)
        self._is_open = True
        while len(self._events) >= BUFFERED_MAX and not self._closed.is_set():
            self._transport.check_open()
            self._changed.wait(CHECK_S)
        # The header of a creation says nothing about the history that is still to come.
        if self._closed.is_set() or (message.created and not message.events):
            return
        for it in message.events:
            if it.kv.mod_revision >= first:
                self._events.append(Event(it.kv.key, it.kv.value if it.type == it.PUT else None, it.kv.mod_revision))
        # A revision is never split over messages. A message without events reports progress.
        last = message.events[-1].kv.mod_revision if message.events else message.header.revision
        self._resume.start_revision = max(first, last + 1)

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Event:
        if (event := self._take(None)) is None:
            raise StopIteration
        return event

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
