"""A thread-safe client of the placement center. Start with `Client`, and `Worker` or `AsyncWorker` to own shards."""

from ._async_worker import AsyncWorker
from ._broadcasts import Broadcast
from ._cache import Cache
from ._client import Client
from ._consumer import ConsumedShard, Consumer
from ._errors import (
    CompactedError,
    DeposedError,
    Error,
    InvalidError,
    LostError,
    OutcomeUnknownError,
    RefusedError,
    UnavailableError,
)
from ._groups import Group, Groups, NewGroup
from ._keys import Condition, Item, Listing, Operation, TxnResult
from ._lease import Lease
from ._load import Resources
from ._lock import Lock
from ._lookup import Location, shard_of
from ._member import Tls
from ._offsets import ConsumerOffsets
from ._shard import Shard
from ._watch import Event, Watch
from ._worker import Worker

__all__ = [
    "AsyncWorker",
    "Broadcast",
    "Cache",
    "Client",
    "CompactedError",
    "Condition",
    "ConsumedShard",
    "Consumer",
    "ConsumerOffsets",
    "DeposedError",
    "Error",
    "Event",
    "Group",
    "Groups",
    "InvalidError",
    "Item",
    "Lease",
    "Listing",
    "Location",
    "Lock",
    "LostError",
    "NewGroup",
    "Operation",
    "OutcomeUnknownError",
    "RefusedError",
    "Resources",
    "Shard",
    "Tls",
    "TxnResult",
    "UnavailableError",
    "Watch",
    "Worker",
    "shard_of",
]
