"""Items, listings and the parts of a transaction."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Self

from . import _arguments as check
from ._arguments import Data
from ._errors import InvalidError
from ._lease import Lease
from ._member import Metadata
from ._pb.placement.v1 import kv_pb2 as pb
from ._revision import Revision
from ._transport import Transport

KV = "/placement.v1.KvService/"


@dataclass(frozen=True)
class Item:
    """A key at one revision. `version` counts its writes since its creation.

    `expires_at` and `due_at` are its deadline by the center's clock, in seconds since the Unix epoch.
    """

    key: bytes
    value: bytes
    create_revision: int
    mod_revision: int
    version: int
    labels: Mapping[str, str] = field(default_factory=dict, hash=False)
    expires_at: float | None = None
    due_at: float | None = None


def item(found: pb.Item) -> Item:
    labels = dict(found.labels) if found.labels else {}
    expires_at, due_at = found.expires_at_ms / 1000 or None, found.due_at_ms / 1000 or None
    changed = Revision(found.mod_revision)
    return Item(found.key, found.value, found.create_revision, changed, found.version, labels, expires_at, due_at)


class Listing:
    """The keys with a prefix as of `revision`, in order. Iterating fetches one page at a time.

    With a label, each page reads the newest revision, and `revision` is that of the first.
    """

    def __init__(self, transport: Transport, prefix: bytes, page_size: int, label: pb.Label | None = None) -> None:
        self._transport, self._prefix, self._page_size, self._label = transport, prefix, page_size, label
        self._first = self._page(b"", 0)
        self.revision: int = Revision(self._first.revision)

    def _page(self, after: bytes, revision: int) -> pb.ListPrefixResponse:
        if self._label is not None:
            search = pb.SearchRequest(prefix=self._prefix, limit=self._page_size, after_key=after, label=self._label)
            return self._transport.call(KV + "Search", search, pb.ListPrefixResponse)
        request = pb.ListPrefixRequest(prefix=self._prefix, limit=self._page_size, after_key=after, revision=revision)
        return self._transport.call(KV + "ListPrefix", request, pb.ListPrefixResponse)

    def __iter__(self) -> Iterator[Item]:
        page = self._first
        yield from map(item, page.items)
        while page.more:
            page = self._page(page.items[-1].key, self.revision)
            yield from map(item, page.items)


@dataclass(frozen=True)
class Condition:
    """What a transaction checks."""

    _message: pb.TxnCondition

    @classmethod
    def exists(cls, key: Data) -> Self:
        return cls(pb.TxnCondition(key=check.key(key), comparison="GREATER", version=0))

    @classmethod
    def missing(cls, key: Data) -> Self:
        return cls.mod_revision(key, 0)

    @classmethod
    def value(cls, key: Data, value: Data) -> Self:
        """The key has this value."""
        return cls(pb.TxnCondition(key=check.key(key), value=check.data("the value", value)))

    @classmethod
    def mod_revision(cls, key: Data, revision: int) -> Self:
        """The key was last written in this revision."""
        return cls(pb.TxnCondition(key=check.key(key), mod_revision=check.integer("revision", revision)))

    @classmethod
    def count_below(cls, prefix: Data, count: int, *, label: str | None = None) -> Self:
        """Fewer than `count` keys have the prefix, and the label NAME=VALUE if one is given."""
        key, count = check.data("the prefix", prefix), check.integer("count", count)
        return cls(pb.TxnCondition(key=key, comparison="LESS", count=count, label=check.label(label)))


@dataclass(frozen=True)
class Operation:
    """What a transaction does. The arguments and results are those of the `Client` method of the same name."""

    _message: pb.TxnOperation

    @classmethod
    def get(cls, key: Data) -> Self:
        return cls(pb.TxnOperation(get=check.selector(key, False)))

    @classmethod
    def put(
        cls,
        key: Data,
        value: Data,
        *,
        lease: Lease | None = None,
        labels: Mapping[str, str] | None = None,
        expire_after: float | None = None,
        due_after: float | None = None,
    ) -> Self:
        if not isinstance(lease, Lease | None):
            raise InvalidError(f"lease must come from Client.lease, not be {lease!r}")
        expire_after_ms, due_after_ms = check.deadline(expire_after, due_after)
        put = pb.PutRequest(
            key=check.key(key),
            value=check.data("the value", value),
            lease=lease.id if lease else 0,
            labels=None if labels is None else check.texts_by_name("labels", labels),
            expire_after_ms=expire_after_ms,
            due_after_ms=due_after_ms,
        )
        return cls(pb.TxnOperation(put=put))

    @classmethod
    def set_deadline(
        cls, key: Data, *, expire_after: float | None = None, due_after: float | None = None, never: bool = False
    ) -> Self:
        """The transaction is refused if the key does not exist."""
        expire_after_ms, due_after_ms = check.deadline(expire_after, due_after)
        if check.boolean("never", never) != (expire_after is None and due_after is None):
            raise InvalidError("pass exactly one of expire_after, due_after and never=True")
        request = pb.SetDeadlineRequest(key=check.key(key), expire_after_ms=expire_after_ms, due_after_ms=due_after_ms)
        if never:
            request.never = True
        return cls(pb.TxnOperation(set_deadline=request))

    @classmethod
    def delete(cls, key: Data, *, prefix: bool = False) -> Self:
        return cls(pb.TxnOperation(delete=check.selector(check.key(key), prefix)))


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
    request = pb.TxnRequest(conditions=[condition._message for condition in when], success=success, failure=failure)
    writes = not all(operation.HasField("get") for operation in success + failure)
    fence = fence if writes else ()
    return txn_result(transport.call(KV + "Txn", request, pb.TxnResponse, at_most_once=writes, fence=fence))


def txn_result(response: pb.TxnResponse) -> TxnResult:
    revision = Revision(response.revision)

    def result(it: pb.TxnResult) -> Item | int | None:
        if it.HasField("got"):
            return next(map(item, it.got.items), None)
        return revision if it.written else it.deleted

    return TxnResult(response.succeeded, revision, [result(it) for it in response.results])
