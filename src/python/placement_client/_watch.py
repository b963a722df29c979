"""Key watches. They fail over without skipping or repeating an event."""

from collections import deque
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Self

from . import _arguments as check
from ._changes import Changes
from ._errors import InvalidError
from ._fork import check_process
from ._pb.placement.v1 import kv_pb2 as pb
from ._revision import Revision, events_seen, partly_seen
from ._stream import CHECK_S
from ._transport import Transport

# Beyond this many unread events, flow control holds the rest back on the member.
BUFFERED_MAX = 128
PUT = pb.KeyEvent.PUT


@dataclass(frozen=True)
class Event:
    """A change of one key. `value` is None if it was deleted, or has lost the label that is watched.

    The events of a transaction share a revision. `by_deadline` is true if the key has expired or become due.
    """

    key: bytes
    value: bytes | None
    revision: int
    labels: Mapping[str, str] = field(default_factory=dict, hash=False)
    by_deadline: bool = False


# An unread event: its key, value, revision, number in that revision (0 for the last), labels and `by_deadline`. The
# garbage collector passes over such a tuple, but would scan thousands of waiting events again and again.
Unread = tuple[bytes, bytes | None, int, int, dict[str, str], bool]


class Watch(Changes):
    """An iterator of events that waits through outages, and ends when it is closed."""

    def __init__(self, transport: Transport, request: pb.WatchRequest, after: int | None) -> None:
        self._events: deque[Unread] = deque()
        self._is_open = False
        # The revision in which the watch resumes, and how many of its events it skips.
        self._repeated, self._seen = 0, 0
        if after is not None:
            if after > 0 and (seen := events_seen(after)) is not None:
                self._repeated, self._seen = after, seen
            request.after_revision = after - 1 if self._repeated else after
        super().__init__(transport, request)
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
            if not self._events and not self._wait(lambda: self._events, timeout):
                return None
            # Taking this event makes the room for which `_handle` may be waiting.
            if len(self._events) == BUFFERED_MAX:
                self._changed.notify_all()
            key, value, revision, seen, labels, by_deadline = self._events.popleft()
        return Event(key, value, partly_seen(revision, seen) if seen else Revision(revision), labels, by_deadline)

    def _handle(self, message: pb.WatchResponse) -> None:
        self._is_open = True
        while len(self._events) >= BUFFERED_MAX and not self._closed.is_set():
            self._transport.check_open()
            self._changed.wait(CHECK_S)
        if not self._closed.is_set():
            super()._handle(message)

    def _add(self, revision: int, events: list[pb.KeyEvent]) -> None:
        skipped = self._seen if revision == self._repeated else 0
        for seen, it in enumerate(events[skipped:], skipped + 1):
            item = it.item
            value = item.value if it.kind == PUT else None
            labels = dict(item.labels) if item.labels else {}
            self._events.append((item.key, value, revision, seen % len(events), labels, it.by_deadline))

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
