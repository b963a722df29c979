"""Items, listings and the parts of a transaction."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Self

from . import _arguments as check
from ._arguments import Data
from ._errors import InvalidError
from ._lease import Lease
from ._member import Metadata
from ._pb.etcd import rpc_pb2 as pb
from ._pb.etcd.kv_pb2 import KeyValue
from ._pb.placement.v1 import kv_pb2 as native
from ._transport import Transport


@dataclass(frozen=True)
class Item:
    """A key at one revision. `version` counts its writes since its creation."""

    key: bytes
    value: bytes
    create_revision: int
    mod_revision: int
    version: int


def item(found: KeyValue | native.Item) -> Item:
    return Item(found.key, found.value, found.create_revision, found.mod_revision, found.version)


class Listing:
    """The keys with a prefix as of `revision`, in order. Iterating fetches one page at a time."""

    def __init__(self, transport: Transport, prefix: bytes, page_size: int) -> None:
        self._transport, self._prefix, self._page_size = transport, prefix, page_size
        self._first = self._page(b"", 0)
        self.revision: int = self._first.revision

    def _page(self, after: bytes, revision: int) -> native.ListPrefixResponse:
        request = native.ListPrefixRequest(
            prefix=self._prefix, limit=self._page_size, after_key=after, revision=revision
        )
        return self._transport.call("/placement.v1.KvService/ListPrefix", request, native.ListPrefixResponse)

    def __iter__(self) -> Iterator[Item]:
        page = self._first
        yield from map(item, page.items)
        while page.more:
            page = self._page(page.items[-1].key, self.revision)
            yield from map(item, page.items)


@dataclass(frozen=True)
class Condition:
    """What a transaction checks."""

    _message: pb.Compare

    @classmethod
    def exists(cls, key: Data) -> Self:
        return cls(pb.Compare(key=check.key(key), target="VERSION", result="GREATER", version=0))

    @classmethod
    def missing(cls, key: Data) -> Self:
        return cls.mod_revision(key, 0)

    @classmethod
    def value(cls, key: Data, value: Data) -> Self:
        """The key has this value."""
        return cls(pb.Compare(key=check.key(key), target="VALUE", value=check.data("the value", value)))

    @classmethod
    def mod_revision(cls, key: Data, revision: int) -> Self:
        """The key was last written in this revision."""
        return cls(pb.Compare(key=check.key(key), target="MOD", mod_revision=check.integer("revision", revision)))


@dataclass(frozen=True)
class Operation:
    """What a transaction does. The arguments and results are those of the `Client` method of the same name."""

    _message: pb.RequestOp

    @classmethod
    def get(cls, key: Data) -> Self:
        return cls(pb.RequestOp(request_range=pb.RangeRequest(key=check.key(key))))

    @classmethod
    def put(cls, key: Data, value: Data, *, lease: Lease | None = None) -> Self:
        if not isinstance(lease, Lease | None):
            raise InvalidError(f"lease must come from Client.lease, not be {lease!r}")
        put = pb.PutRequest(key=check.key(key), value=check.data("the value", value), lease=lease.id if lease else 0)
        return cls(pb.RequestOp(request_put=put))

    @classmethod
    def delete(cls, key: Data, *, prefix: bool = False) -> Self:
        first, end = check.key_range(check.key(key), prefix)
        return cls(pb.RequestOp(request_delete_range=pb.DeleteRangeRequest(key=first, range_end=end)))


@dataclass(frozen=True)
class TxnResult:
    """True if the conditions held. `results` has one entry for each operation of the branch that ran."""

    succeeded: bool
    revision: int
    results: list[Item | int | None]

    def __bool__(self) -> bool:
        return self.succeeded


def transact(
    transport: Transport,
    fence: Metadata,
    when: Sequence[Condition],
    then: Sequence[Operation],
    otherwise: Sequence[Operation],
) -> TxnResult:
    for parts, kind in (when, Condition), (then, Operation), (otherwise, Operation):
        if not isinstance(parts, Sequence) or not all(isinstance(part, kind) for part in parts):
            raise InvalidError("when must be a list of Condition, and then and otherwise lists of Operation")
    success = [operation._message for operation in then]
    failure = [operation._message for operation in otherwise]
    request = pb.TxnRequest(compare=[condition._message for condition in when], success=success, failure=failure)
    writes = not all(operation.HasField("request_range") for operation in success + failure)
    fence = fence if writes else ()
    return txn_result(transport.call("/etcdserverpb.KV/Txn", request, pb.TxnResponse, at_most_once=writes, fence=fence))


def txn_result(response: pb.TxnResponse) -> TxnResult:
    def result(it: pb.ResponseOp) -> Item | int | None:
        if it.HasField("response_range"):
            return next(map(item, it.response_range.kvs), None)
        return response.header.revision if it.HasField("response_put") else it.response_delete_range.deleted

    return TxnResult(response.succeeded, response.header.revision, [result(it) for it in response.responses])
