"""A local copy of the keys with a prefix, which a background thread keeps current."""

import contextlib
from collections.abc import Iterable
from typing import Self

from . import _arguments as check
from ._arguments import Data
from ._changes import Changes
from ._errors import CompactedError, InvalidError, RefusedError, UnavailableError
from ._fork import check_process
from ._keys import Item, Listing, item
from ._member import Member
from ._pb.placement.v1 import kv_pb2 as pb
from ._revision import Revision
from ._runtime import now
from ._transport import Transport

# How often the center reports its revision while the prefix is quiet.
PROGRESS_MS = 1000
# After this long without a response, a cache is out of touch and tries another member.
SILENCE_S = 3.0
PAGE_SIZE = 10_000


class Cache(Changes):
    """The keys with a prefix, in memory. It applies whole revisions, and lists again after a compaction or a restore.

    While the center is unreachable it keeps what it has: see `in_touch`.
    """

    def __init__(self, transport: Transport, prefix: bytes, stored: tuple[int, Iterable[Item]] | None) -> None:
        if stored is None:
            listing = Listing(transport, prefix, PAGE_SIZE)
            revision, items = listing.revision, list(listing)
        else:
            revision, items = check.integer("the stored revision", stored[0], 1, 2**63 - 2), list(stored[1])
        if not all(isinstance(it, Item) and it.key.startswith(prefix) for it in items):
            raise InvalidError("stored must be the result of snapshot() of a cache with this prefix")
        self._items = {it.key: it for it in items}
        self._must_list = False
        keys = pb.KeySelector(prefix=prefix)
        request = pb.WatchRequest(keys=keys, after_revision=revision, progress_interval_ms=PROGRESS_MS)
        super().__init__(transport, request)
        if stored is None:
            self._wait_until_open(lambda: not self._interruption, transport.timeout)

    def get(self, key: Data) -> Item | None:
        """The key as of `revision`."""
        check_process(self._process, "this cache")
        with self._changed:
            return self._items.get(check.key(key))

    def snapshot(self) -> tuple[int, list[Item]]:
        """The revision, and all keys as of it in order. `Client.cache(stored=...)` continues from there."""
        check_process(self._process, "this cache")
        with self._changed:
            revision, items = self.revision, list(self._items.values())
        return revision, sorted(items, key=lambda it: it.key)

    @property
    def revision(self) -> int:
        """The cache has all changes up to this revision. It moves on within a second while the prefix is quiet."""
        return Revision(self._resume.after_revision)

    @property
    def in_touch(self) -> bool:
        """Whether a member that has a leader has responded in the last three seconds."""
        check_process(self._process, "this cache")
        return not (self._interruption or self._closed.is_set()) and now() - self._received < SILENCE_S

    def wait_for(self, revision: int, timeout: float | None = None) -> None:
        """Waits until the cache has a revision, such as that of a write. Raises `UnavailableError` after `timeout`."""
        check_process(self._process, "this cache")
        check.integer("revision", revision)
        timeout = self._transport.timeout if timeout is None else check.seconds("timeout", timeout)
        if not self._wait(lambda: self.revision >= revision, timeout):
            if self._closed.is_set():
                raise InvalidError("the cache is closed")
            raise UnavailableError(f"the cache has not reached revision {revision}. {self._interruption}".strip())

    def _add(self, revision: int, events: list[pb.KeyEvent]) -> None:
        for it in events:
            if it.kind == it.PUT:
                self._items[it.item.key] = item(it.item)
            else:
                self._items.pop(it.item.key, None)

    def _handle(self, message: pb.WatchResponse) -> None:
        if 0 < message.newest_revision < message.revision:
            raise CompactedError("the center has lost changes", "OUT_OF_RANGE")
        super()._handle(message)

    def _attempt(self, member: Member) -> None:
        try:
            if self._must_list:
                # The transport has tried every member until its timeout.
                with contextlib.suppress(UnavailableError):
                    self._list()
            else:
                super()._attempt(member)
        except RefusedError as error:
            self._interruption = str(error)
            if self._must_list or not isinstance(error, CompactedError):
                raise
            self._must_list = True

    def _list(self) -> None:
        listing = Listing(self._transport, self._resume.keys.prefix, PAGE_SIZE)
        items = {it.key: it for it in listing}
        with self._changed:
            self._items, self._resume.after_revision, self._must_list = items, listing.revision, False
            self._changed.notify_all()

    def _is_final(self, error: RefusedError) -> bool:
        return False

    def _is_stuck(self, member: Member) -> bool:
        return now() - self._received > SILENCE_S

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
