"""A worker for assignment groups: its options, and the series of its registrations."""

import contextlib
import math
import os
import socket
import threading
import time
from collections.abc import Mapping

from . import _arguments as check
from . import _process
from ._broadcasts import BroadcastCallback, Responder
from ._client import Client
from ._config import ConfigCallback, Configurator
from ._errors import InvalidError, LostError, RefusedError, UnavailableError
from ._fork import check_process
from ._load import NO_CAPACITY, LoadReporter, Resources
from ._pb.placement.v1 import placement_pb2 as pb
from ._runtime import log, now, spawn
from ._session import Session, WorkerState
from ._shard import Callback

REGISTER_NODE = "/placement.v1.PlacementService/RegisterNode"
REGISTER_PAUSE_S = 1.0
INCARNATION_BYTES = 16
UINT32_MAX = 2**32 - 1
# How a center without ephemeral workers refuses one.


class Worker:
    """Owns shards of the assignment groups in the client's cluster. Without `node`, the center chooses its id.

    Each shard has a thread for its callbacks. `start` begins the work and returns; if it raises, the shard is reported
    as failing and `stop` is not called. `stop` returns once the work has ended; if it raises, it is called again.
    The next owner waits for that, unless this worker's lease expires. `address` is the HOST:PORT that lookups return
    for every shard; leave it out to use `Shard.publish`. `listeners` are further addresses by name, as HOST:PORT, or as
    a HOST that has the same port.

    `capacity` turns load reports on. With `keep_roles`, shards go on while the center is unreachable, and can then have
    two owners. `on_config` gets each new `config`, and is retried if it raises. What `on_broadcast` returns or raises
    is the worker's answer. With `exit_on_restart`, a rolling restart has `run` return instead of registering again.
    """

    def __init__(
        self,
        client: Client,
        node: int | None = None,
        start: Callback | None = None,
        stop: Callback | None = None,
        *,
        address: str | None = None,
        shutdown_timeout: float = 30,
        rack: str = "",
        zone: str = "",
        host: str = "",
        labels: Mapping[str, str] | None = None,
        weight: int = 100,
        max_replicas: int | None = None,
        capacity: Resources | None = None,
        keep_roles: bool = False,
        on_config: ConfigCallback | None = None,
        on_broadcast: BroadcastCallback | None = None,
        exit_on_restart: bool = False,
        listeners: Mapping[str, str] | None = None,
    ) -> None:
        self._registration = pb.RegisterNodeRequest(
            cluster=check.cluster(client._cluster),
            node=0 if node is None else check.integer("node", node, 1, UINT32_MAX),
            ephemeral=node is None,
            alias=socket.gethostname() if node is None else "",
            addresses=[] if address is None else [check.reachable(address)],
            listeners=check.texts_by_name("listeners", {} if listeners is None else listeners),
            labels=check.labels(rack, zone, host, {} if labels is None else labels),
            weight=check.integer("weight", weight, 1, UINT32_MAX),
            started_ms=int(time.time() * 1000),
        )
        if max_replicas is not None:
            self._registration.caps.replicas = check.integer("max_replicas", max_replicas, 0, UINT32_MAX)
        for name, callback in ("on_config", on_config), ("on_broadcast", on_broadcast):
            if callback is not None:
                check.function(name, callback)
        self._node = node
        self._exit_on_restart = check.boolean("exit_on_restart", exit_on_restart)
        self._used = threading.Lock()
        self._ended = threading.Event()
        wake = threading.Event()
        self._state = WorkerState(
            transport=client._transport,
            start=check.function("start", start),
            stop=check.function("stop", stop),
            may_publish=address is None,
            keep_roles=check.boolean("keep_roles", keep_roles),
            shutdown_timeout=check.seconds("shutdown_timeout", shutdown_timeout),
            wake=wake,
            configurator=Configurator(on_config, wake),
            responder=Responder(client._transport, on_broadcast, self._ended),
            load_reporter=None if capacity is None else LoadReporter(client._transport, capacity),
        )

    @property
    def node(self) -> int | None:
        """The broker id. One that the center chooses is None at first, and can change while no shard runs."""
        return self._node

    @property
    def config(self) -> Mapping[str, str]:
        """The cluster's broker configuration, overridden by this broker's. It arrives before the first shard starts."""
        return self._state.configurator.latest.values

    def run(self) -> None:
        """Works until `shutdown`, which SIGTERM and SIGINT call if this is the main thread.

        Raises `LostError` if shards did not stop within `shutdown_timeout`, or if the broker with the given `node` was
        removed or replaced.
        """
        if not self._used.acquire(blocking=False):
            raise InvalidError("a worker runs only once")
        self._registration.process_id = os.getpid()
        with _process.running(self.shutdown, handle_signals=True), contextlib.ExitStack() as cleanup:
            cleanup.callback(self._ended.set)
            cleanup.callback(self._state.configurator.close)
            spawn("configuration", self._state.configurator.run)
            while (terms := self._register()) is not None:
                self._serve(terms)

    def shutdown(self) -> None:
        """Has `run` transfer the shards and return. Does not block, and is safe in a signal handler."""
        self._state.deadline = min(self._state.deadline, now() + self._state.shutdown_timeout)

    def report_usage(self, *, disk_bytes: int = 0, memory_bytes: int = 0) -> None:
        """Sets how much of the disk and memory in `capacity` is used by anything. 0 means the sum of the shards."""
        check_process(self._registration.process_id or os.getpid(), "report_usage")
        if self._state.load_reporter is None:
            raise InvalidError(NO_CAPACITY)
        self._state.load_reporter.used = Resources(disk_bytes=disk_bytes, memory_bytes=memory_bytes)

    def _register(self) -> pb.RegisterNodeResponse | None:
        self._registration.incarnation = os.urandom(INCARNATION_BYTES)
        while self._state.deadline == math.inf:
            try:
                return self._state.transport.call(
                    REGISTER_NODE, self._registration, pb.RegisterNodeResponse, checks_level=True
                )
            except (RefusedError, UnavailableError) as error:
                # The preconditions are that the previous run has lost its lease, and that an upgrade is complete.
                if isinstance(error, RefusedError) and error.code != "FAILED_PRECONDITION":
                    raise
                log.warning("not registered yet: %s", error)
                time.sleep(REGISTER_PAUSE_S)
        return None

    def _serve(self, terms: pb.RegisterNodeResponse) -> None:
        registration = self._registration
        self._node = registration.node or terms.node
        session = Session(self._state, pb.Session(cluster=registration.cluster, node=self._node, epoch=terms.epoch))
        if error := session.run(terms):
            if not (registration.ephemeral and isinstance(error, LostError)):
                raise error
            log.warning("worker %d: %s", self._node, error)
        if session.commands.is_restart_due and self._exit_on_restart:
            self.shutdown()
        registration.clean_shutdown_of = terms.epoch
