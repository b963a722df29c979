"""The client's public methods."""

import asyncio
import contextlib
import math
import os
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Self, cast

from . import _arguments as check
from ._arguments import Data
from ._cache import Cache
from ._consumer import Consumer, Listener, StartAt, Subscription
from ._errors import InvalidError, UnavailableError
from ._groups import Groups
from ._keys import KV, Condition, Item, Listing, Operation, TxnResult, item, transact
from ._leaders import Leaders, Lookup
from ._lease import Lease
from ._lock import Lock
from ._login import Login
from ._lookup import Choice, Location
from ._member import Member, Tls
from ._offsets import ConsumerOffsets
from ._pb.placement.v1 import kv_pb2 as pb
from ._revision import Revision
from ._runtime import now
from ._transport import Transport
from ._watch import Watch

# Far above the limit for a group. A request that is too large would end the stream of all groups.
NAME_BYTES_MAX = 1_024
# Coroutines poll for a first table. Waiting in threads would exhaust the executor during an outage.
FIRST_TABLE_POLL_S = 0.01


class Client:
    """A client of one center, for any number of threads and forks. It connects on demand. Reads are linearizable.

    `endpoints` are the members' HOST:PORT, as a list or with commas. `cluster` is the KIND:NAME that `locate` and
    `Worker` use. A request is retried for `timeout` seconds, but a write only while it certainly had no effect.
    With a `listener`, lookups return the addresses that the brokers have registered under that name.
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
        listener: str = "",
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
        self._listener = check.text("listener", listener)
        # By process id, because the threads that update the tables do not survive a fork.
        self._leaders: dict[int, Leaders] = {}

    def get(self, key: Data) -> Item | None:
        """Reads a key; None if it does not exist."""
        response = self._transport.call(KV + "Get", pb.GetRequest(key=check.key(key)), pb.GetResponse)
        return item(response.item) if response.HasField("item") else None

    def put(
        self,
        key: Data,
        value: Data,
        *,
        lease: Lease | None = None,
        labels: Mapping[str, str] | None = None,
        expire_after: float | None = None,
        due_after: float | None = None,
    ) -> int:
        """Replaces a key's value, labels and deadline, and returns the revision.

        The key is deleted after `expire_after` seconds, or gets the label due=true after `due_after` seconds.
        """
        put = Operation.put(key, value, lease=lease, labels=labels, expire_after=expire_after, due_after=due_after)
        return Revision(self._transport.call(KV + "Put", put._message.put, pb.SetResponse, at_most_once=True).revision)

    def set_deadline(
        self, key: Data, *, expire_after: float | None = None, due_after: float | None = None, never: bool = False
    ) -> int | None:
        """Replaces only a key's deadline, and takes the label due off. Returns the revision; None without the key."""
        request = Operation.set_deadline(key, expire_after=expire_after, due_after=due_after, never=never)._message
        response = self._transport.call(KV + "SetDeadline", request.set_deadline, pb.SetResponse, at_most_once=True)
        return Revision(response.revision) if response.written else None

    def delete(self, key: Data, *, prefix: bool = False) -> int:
        """Deletes a key, or all with a non-empty prefix, and returns how many there were."""
        return cast(int, self.txn(then=[Operation.delete(key, prefix=prefix)]).results[0])

    def list(self, prefix: Data, *, page_size: int = 1000, label: str | None = None) -> Listing:
        """Lists the keys with a prefix, all as of one revision, or only those with the label NAME=VALUE."""
        page_size = check.integer("page_size", page_size, 1, 10_000)
        return Listing(self._transport, check.data("the prefix", prefix), page_size, check.label(label))

    def count(self, prefix: Data, *, label: str | None = None) -> int:
        """Counts the keys with a prefix, or only those with the label NAME=VALUE."""
        request = pb.CountRequest(prefix=check.data("the prefix", prefix), label=check.label(label))
        return self._transport.call(KV + "Count", request, pb.CountResponse).count

    def txn(
        self, when: Sequence[Condition] = (), then: Sequence[Operation] = (), otherwise: Sequence[Operation] = ()
    ) -> TxnResult:
        """Atomically runs `then` if all conditions hold, and else `otherwise`."""
        return transact(self._transport, (), when, then, otherwise)

    def watch(self, key: Data, *, prefix: bool = False, after: int | None = None, label: str | None = None) -> Watch:
        """Watches a key or prefix for the changes after a revision; by default, after the current one.

        `after=event.revision` resumes right after that event. If the revision was stored as a plain number, the events
        of a transaction may repeat. With the label NAME=VALUE, it reports only keys that have it or lose it.
        """
        request = pb.WatchRequest(keys=check.selector(key, prefix), label=check.label(label))
        return Watch(self._transport, request, after if after is None else check.integer("after", after, 0, 2**63 - 2))

    def cache(self, prefix: Data, *, stored: tuple[int, Iterable[Item]] | None = None) -> Cache:
        """Lists the keys with a prefix, and follows their changes. `stored` is a `snapshot` to continue from."""
        return Cache(self._transport, check.data("the prefix", prefix), stored)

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
        return self._lookup(group, encoded).result(self._transport.timeout)

    def locate_shard(self, group: str, number: int) -> Location:
        """Like `locate`, for the shard with this number."""
        check.integer("number", number)
        return self._lookup(group, number).result(self._transport.timeout)

    async def locate_async(self, group: str, key: Data) -> Location:
        """Like `locate`, without blocking the event loop."""
        encoded = check.data("the key", key)
        return await self._poll(self._lookup(group, encoded))

    async def locate_shard_async(self, group: str, number: int) -> Location:
        """Like `locate_shard`, without blocking the event loop."""
        check.integer("number", number)
        return await self._poll(self._lookup(group, number))

    def consume(self, group: str, name: str) -> Consumer:
        """Joins the consumer group `name` of a group, and creates it if need be."""
        groups = [check.text("group", group)]
        return Consumer(self._transport, check.cluster(self._cluster), groups, name, self._listener)

    def subscribe(
        self,
        groups: Iterable[str],
        name: str,
        *,
        start: StartAt = "earliest",
        on_expired: StartAt = "earliest",
        poll_limit: float | None = None,
        expiry: float | None = None,
        on_gained: Listener | None = None,
        on_lost: Listener | None = None,
    ) -> Consumer:
        """Like `consume`, for up to 1,000 groups.

        A new consumer group begins at `start`, and an offset that retention has passed moves to `on_expired`.
        `poll_limit` and `expiry` change the consumer groups' settings, in seconds. `poll` calls `on_gained` and
        `on_lost` with the shards that come and go; the next holder waits until `on_lost` has returned.
        """
        options = Subscription(start, on_expired, poll_limit, expiry, on_gained, on_lost)
        names = check.texts("groups", groups)
        return Consumer(self._transport, check.cluster(self._cluster), names, name, self._listener, options)

    def consumer_offsets(self, name: str) -> ConsumerOffsets:
        """The offsets of the consumer group `name` in all groups, to store and read without joining it."""
        return ConsumerOffsets(self._transport, check.cluster(self._cluster), name)

    @property
    def groups(self) -> Groups:
        """Creates, reads, changes and deletes the groups of the cluster."""
        return Groups(self._transport, check.cluster(self._cluster), self._forget)

    def _forget(self, group: str, revision: int) -> None:
        # A `Groups` can be kept across a fork, so it must not be bound to the tables of one process.
        self._own_leaders().forget(group, revision)

    async def _poll(self, lookup: Lookup) -> Location:
        end = now() + self._transport.timeout
        while now() < end:
            with contextlib.suppress(UnavailableError):
                return lookup.result(0)
            await asyncio.sleep(FIRST_TABLE_POLL_S)
        return lookup.result(0)

    def _lookup(self, group: str, choice: Choice) -> Lookup:
        self._transport.check_open()
        if not isinstance(group, str) or not 0 < len(check.data("group", group)) <= NAME_BYTES_MAX:
            raise InvalidError(f"group must be a name, not {group!r}")
        return Lookup(self._own_leaders(), group, choice)

    def _own_leaders(self) -> Leaders:
        process = os.getpid()
        if process not in self._leaders:
            self._leaders.setdefault(process, Leaders(self._transport, check.cluster(self._cluster), self._listener))
        return self._leaders[process]

    def close(self) -> None:
        """Closes the connections and ends the background threads. Leases that were not released expire."""
        self._transport.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
