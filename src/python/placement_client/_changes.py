"""The stream of key changes under a watch or a cache. It fails over without skipping or repeating one."""

from abc import abstractmethod
from itertools import chain, groupby

from ._errors import CompactedError
from ._keys import KV
from ._pb.placement.v1 import kv_pb2 as pb
from ._stream import Stream
from ._transport import Transport


class Changes(Stream[pb.WatchResponse]):
    """Hands whole revisions to `_add`. `_resume.after_revision` is the position."""

    _method, _response = KV + "Watch", pb.WatchResponse

    def __init__(self, transport: Transport, request: pb.WatchRequest) -> None:
        self._resume = request
        # The first events of a revision that comes in several messages.
        self._partial: list[pb.KeyEvent] = []
        super().__init__(transport)

    @abstractmethod
    def _add(self, revision: int, events: list[pb.KeyEvent]) -> None:
        """Takes the events of one revision."""

    def _request(self) -> pb.WatchRequest:
        self._partial = []
        return self._resume

    def _handle(self, message: pb.WatchResponse) -> None:
        if message.compacted_revision:
            first, last = self._resume.after_revision + 1, message.compacted_revision - 1
            raise CompactedError(f"revisions {first} to {last} are compacted", "OUT_OF_RANGE")
        if self._partial and self._partial[0].item.mod_revision > message.revision:
            self._partial.extend(message.events)
        else:
            received, self._partial = chain(self._partial, message.events), []
            for revision, events in groupby(received, lambda it: it.item.mod_revision):
                if revision <= message.revision:
                    self._add(revision, list(events))
                else:
                    self._partial.extend(events)
        self._resume.after_revision = max(self._resume.after_revision, message.revision)
