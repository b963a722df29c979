"""The client's public methods."""

import math
import os
import threading
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Self

from . import _arguments as check
from ._arguments import Data
from ._errors import InvalidError
from ._keys import Condition, Item, Listing, Operation, TxnResult, item, transact
from ._lease import Lease
from ._lock import Lock
from ._login import Login
from ._lookup import LeaderTable, Location
from ._member import Member, Tls
from ._pb.etcd import rpc_pb2 as pb
from ._pb.placement.v1.shards_pb2 import WatchLeadersRequest
from ._transport import Transport
from ._watch import Watch

KV = "/etcdserverpb.KV/"


class Client:
    """A client of one center, for any number of threads and forks. It connects on demand. Reads are linearizable.

    `endpoints` are the members' HOST:PORT, as a list or with commas. `cluster` is the KIND:NAME that `locate` and
    `Worker` use. A request is retried for `timeout` seconds, but a write only while it certainly had no effect.
    """

    def __init__(
        self,
        endpoints: str | Iterable[str],
        *,
        cluster: str | None = None,
        tls: Tls | None = None,
        user: str | None = None,
        password: str | None = None,
        timeout: float = 10,
        password_file: str | Path | None = None,
    ) -> None:
        names = endpoints.split(",") if isinstance(endpoints, str) else endpoints
        if not isinstance(tls, Tls | None):
            raise InvalidError(f"tls must be a Tls, not {type(tls).__name__}")
        login = Login(user, password, password_file) if (user, password, password_file) != (None, None, None) else None
        if cluster is not None:
            check.cluster(cluster)
        if not isinstance(names, Iterable) or not (members := [Member(str(it).strip(), tls) for it in names]):
            raise InvalidError("at least one endpoint is needed, as HOST:PORT")
        self._transport = Transport(members, login, check.seconds("timeout", timeout))
        self._cluster = cluster
        # By process id, because the threads that update the tables do not survive a fork.
        self._tables: dict[int, tuple[threading.Lock, dict[str, LeaderTable]]] = {}

    def get(self, key: Data) -> Item | None:
        """Reads a key; None if it does not exist."""
        response = self._transport.call(KV + "Range", pb.RangeRequest(key=check.key(key)), pb.RangeResponse)
        return next(map(item, response.kvs), None)

    def put(self, key: Data, value: Data, *, lease: Lease | None = None) -> int:
        """Writes a key, and returns the revision."""
        request = Operation.put(key, value, lease=lease)._message.request_put
        return self._transport.call(KV + "Put", request, pb.PutResponse, at_most_once=True).header.revision

    def delete(self, key: Data, *, prefix: bool = False) -> int:
        """Deletes a key, or all with a non-empty prefix, and returns how many there were."""
        request = Operation.delete(key, prefix=prefix)._message.request_delete_range
        return self._transport.call(KV + "DeleteRange", request, pb.DeleteRangeResponse, at_most_once=True).deleted

    def list(self, prefix: Data, *, page_size: int = 1000) -> Listing:
        """Lists the keys with a prefix, all as of one revision."""
        page_size = check.integer("page_size", page_size, 1, 10_000)
        return Listing(self._transport, check.data("the prefix", prefix), page_size)

    def txn(
        self, when: Sequence[Condition] = (), then: Sequence[Operation] = (), otherwise: Sequence[Operation] = ()
    ) -> TxnResult:
        """Atomically runs `then` if all conditions hold, and else `otherwise`."""
        return transact(self._transport, (), when, then, otherwise)

    def watch(self, key: Data, *, prefix: bool = False, after: int | None = None) -> Watch:
        """Watches a key or prefix for the changes after a revision; by default, after the current one."""
        first, end = check.key_range(key, prefix)
        if after is None:
            # A lagging member's own revision would start the watch in the past.
            request = pb.RangeRequest(key=first, count_only=True)
            after = self._transport.call(KV + "Range", request, pb.RangeResponse).header.revision
        return Watch(self._transport, first, end, check.integer("after", after, 0, 2**63 - 2) + 1)

    def lease(self, ttl: float = 10) -> Lease:
        """Grants a lease, which expires `ttl` seconds after this process dies, hangs or is cut off."""
        return Lease(self._transport, check.seconds("ttl", ttl))

    def lock(self, name: Data, *, ttl: float = 10, timeout: float | None = None) -> Lock:
        """Acquires a lock under a new lease. Raises `UnavailableError` after `timeout` seconds. Not reentrant."""
        timeout = math.inf if timeout is None else check.seconds("timeout", timeout)
        return Lock(self._transport, check.key(name), check.seconds("ttl", ttl), timeout)

    def locate(self, group: str, key: Data) -> Location:
        """Finds the leader of a key's shard. Only the first call for a group waits for the center.

        Raises `RefusedError` with the code NOT_FOUND while the group does not exist.
        """
        encoded = check.data("the key", key)
        return self._table(group).locate(encoded, self._transport.timeout)

    async def locate_async(self, group: str, key: Data) -> Location:
        """Like `locate`, without blocking the event loop."""
        encoded = check.data("the key", key)
        return await self._table(group).locate_async(encoded)

    def _table(self, group: str) -> LeaderTable:
        self._transport.check_open()
        if not isinstance(group, str) or not check.data("group", group):
            raise InvalidError(f"group must be a name, not {group!r}")
        lock, tables = self._tables.setdefault(os.getpid(), (threading.Lock(), {}))
        with lock:
            if group not in tables or tables[group].has_ended():
                request = WatchLeadersRequest(cluster=check.cluster(self._cluster), group=group)
                for ended in [name for name, table in tables.items() if table.has_ended()]:
                    del tables[ended]
                tables[group] = LeaderTable(self._transport, request)
            return tables[group]

    def close(self) -> None:
        """Closes the connections and ends the background threads. Leases that were not released expire."""
        self._transport.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
