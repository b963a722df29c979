"""A blocking, thread-safe client of the placement center. Start with `Client`, or with `Worker` to own shards."""

from ._client import Client
from ._errors import CompactedError, Error, InvalidError, LostError, OutcomeUnknownError, RefusedError, UnavailableError
from ._keys import Condition, Item, Listing, Operation, TxnResult
from ._lease import Lease
from ._lock import Lock
from ._lookup import Location, shard_of
from ._member import Tls
from ._shard import Shard
from ._watch import Event, Watch
from ._worker import Worker

__all__ = [
    "Client",
    "CompactedError",
    "Condition",
    "Error",
    "Event",
    "InvalidError",
    "Item",
    "Lease",
    "Listing",
    "Location",
    "Lock",
    "LostError",
    "Operation",
    "OutcomeUnknownError",
    "RefusedError",
    "Shard",
    "Tls",
    "TxnResult",
    "UnavailableError",
    "Watch",
    "Worker",
    "shard_of",
]
