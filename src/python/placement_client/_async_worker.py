"""Runs a `Worker` for asyncio. Its heartbeats stay in threads, so a busy event loop does not cost the lease."""

import asyncio
import contextlib
import inspect
import threading
from collections.abc import Awaitable, Callable, Mapping
from concurrent.futures import Future
from typing import TypedDict, TypeVar, Unpack

from . import _process
from ._broadcasts import BroadcastCallback
from ._client import Client
from ._config import ConfigCallback
from ._errors import InvalidError
from ._load import Resources
from ._runtime import log, spawn
from ._shard import Shard
from ._worker import Worker

T = TypeVar("T")


class Options(TypedDict, total=False):
    node: int | None
    address: str | None
    shutdown_timeout: float
    rack: str
    zone: str
    host: str
    labels: Mapping[str, str] | None
    weight: int
    max_replicas: int | None
    capacity: Resources | None
    keep_roles: bool
    exit_on_restart: bool
    listeners: Mapping[str, str] | None


class AsyncWorker:
    """Runs the coroutine `work(shard)` as a task for each shard that it owns. The options are those of `Worker`.

    The task is cancelled when the shard has to stop, and the next owner waits until it has ended. If it ends before
    that, the shard is failing. `on_config` and `on_broadcast` run on the loop if they are async, and else in a thread.
    """

    def __init__(
        self,
        client: Client,
        work: Callable[[Shard], Awaitable[object]],
        *,
        on_config: ConfigCallback | None = None,
        on_broadcast: BroadcastCallback | None = None,
        **options: Unpack[Options],
    ) -> None:
        if not inspect.iscoroutinefunction(work):
            raise InvalidError(f"work must be an async function, not {work!r}")
        self._work = work
        self._used = threading.Lock()
        self._tasks: dict[Shard, asyncio.Task[None]] = {}
        self._worker = Worker(
            client,
            start=self._blocking(self._start),
            stop=self._blocking(self._stop),
            on_config=self._blocking(on_config),
            on_broadcast=self._blocking(on_broadcast),
            **options,
        )

    @property
    def node(self) -> int | None:
        """See `Worker.node`."""
        return self._worker.node

    @property
    def config(self) -> Mapping[str, str]:
        """See `Worker.config`."""
        return self._worker.config

    async def run(self, *, handle_signals: bool = True) -> None:
        """Like `Worker.run`. If it is cancelled, it shuts the worker down first."""
        if not self._used.acquire(blocking=False):
            raise InvalidError("a worker runs only once")
        self._loop = asyncio.get_running_loop()
        outcome: Future[None] = Future()
        ended = asyncio.wrap_future(outcome)
        with _process.running(self.shutdown, handle_signals):
            spawn("worker", self._run_worker, outcome)
            try:
                await asyncio.shield(ended)
            except asyncio.CancelledError:
                self.shutdown()
                await asyncio.shield(ended)
                raise

    def shutdown(self) -> None:
        """See `Worker.shutdown`."""
        self._worker.shutdown()

    def report_usage(self, *, disk_bytes: int = 0, memory_bytes: int = 0) -> None:
        """See `Worker.report_usage`."""
        self._worker.report_usage(disk_bytes=disk_bytes, memory_bytes=memory_bytes)

    def _run_worker(self, outcome: Future[None]) -> None:
        try:
            self._worker.run()
            outcome.set_result(None)
        except BaseException as error:
            outcome.set_exception(error)

    def _blocking(self, callback: Callable[[T], object] | None) -> Callable[[T], object] | None:
        if not callable(callback):
            return callback

        def call(argument: T) -> object:
            result = callback(argument)
            if inspect.iscoroutine(result):
                return asyncio.run_coroutine_threadsafe(result, self._loop).result()
            return result

        return call

    async def _start(self, shard: Shard) -> None:
        self._tasks[shard] = asyncio.create_task(self._run_shard(shard), name=f"shard {shard}")

    async def _stop(self, shard: Shard) -> None:
        task = self._tasks[shard]
        if not task.cancelling():
            task.cancel()
        await asyncio.wait([task])
        del self._tasks[shard]

    async def _run_shard(self, shard: Shard) -> None:
        failure = "work ended before the shard was stopped"
        try:
            with contextlib.suppress(asyncio.CancelledError):
                # The loop may have been blocked since the shard was assigned.
                if shard.is_held():
                    await self._work(shard)
        except Exception as error:
            log.exception("the work on %s has failed", shard)
            failure = f"work raised {error!r}"
        if shard.is_held() and not shard.stopping.is_set():
            shard.fail(failure)
