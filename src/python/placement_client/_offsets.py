"""The offsets of a consumer group, for a broker that runs its own group protocol."""

import math
from collections.abc import Iterable, Mapping

from . import _arguments as check
from ._consumer import OFFSET_MAX, SERVICE
from ._errors import InvalidError
from ._member import Metadata
from ._pb.placement.v1 import consumers_pb2 as pb
from ._pb.placement.v1.placement_pb2 import ClusterName
from ._transport import Transport

NUMBER_MAX = 2**32 - 1


class ConsumerOffsets:
    """Stores and reads the offsets of a consumer group without joining it. It sends nothing in the background."""

    def __init__(self, transport: Transport, cluster: ClusterName, name: str, fence: Metadata = ()) -> None:
        self._transport, self._cluster, self._fence = transport, cluster, fence
        self._name = check.text("name", name)

    def store(self, offsets: Mapping[tuple[str, int], int], *, expiry: float | None = None) -> None:
        """Stores 1 to 10,000 offsets by (group, shard number), all or none. An offset may go back.

        It creates the consumer group in each group that lacks it, and raises `RefusedError` while that has members in
        one of them. With `expiry`, it is deleted there after so many seconds without a store or a member; 0 is never.
        """
        if not isinstance(offsets, Mapping) or not all(isinstance(key, tuple) and len(key) == 2 for key in offsets):
            raise InvalidError("offsets must be a mapping from (group, shard number) to an offset")
        request = pb.StoreOffsetsRequest(cluster=self._cluster, name=self._name)
        for (group, number), offset in offsets.items():
            request.offsets.add(
                group=check.text("a group", group),
                number=check.integer("a shard number", number, 0, NUMBER_MAX),
                offset=check.integer("an offset", offset, 0, OFFSET_MAX),
            )
        if expiry is not None:
            request.expiry_ms = 0 if expiry == 0 else math.ceil(1000 * check.seconds("expiry", expiry))
        method = SERVICE + "StoreOffsets"
        # A repeated store that arrives late would undo a later one.
        self._transport.call(method, request, pb.StoreOffsetsResponse, at_most_once=True, fence=self._fence)

    def get(self, groups: Iterable[str] | None = None) -> dict[tuple[str, int], int]:
        """The committed offsets by (group, shard number), in `groups` or in all. A shard without one is left out."""
        names = None if groups is None else check.texts("groups", groups)
        if names == []:
            return {}
        request = pb.GetOffsetsRequest(cluster=self._cluster, name=self._name, groups=names)
        response = self._transport.call(SERVICE + "GetOffsets", request, pb.GetOffsetsResponse)
        return {(entry.group, entry.number): entry.offset for entry in response.offsets}
