"""Keeps gRPC idle during a fork. Otherwise the child can abort or hang, even if it never uses gRPC.

All connections close before the fork, and each process opens its own when it needs them.
"""

import math
import os
import sys
import threading
import time
import weakref
from typing import Protocol

import grpc

from . import _gevent
from ._errors import InvalidError
from ._runtime import POLL_S, now

# How long a fork waits for writes, whose outcome would become unknown, and for cancelled calls to return.
DRAIN_S = 10.0
# How long it waits for other calls, which can be repeated. Heartbeats are held back meanwhile.
GRACE_S = 0.25
# A series of forks is interrupted after BURST_S for BREAK_S, in which heartbeats and watches catch up.
BURST_S = 0.5
BREAK_S = 0.15
FORK_SUPPORT = "GRPC_ENABLE_FORK_SUPPORT"
OFF = ("0", "f", "false", "n", "no")


class Connections(Protocol):
    def is_in_use(self) -> bool: ...

    def disconnect(self) -> None: ...

    def reset_in_child(self) -> None: ...


class Gate:
    """Counts the threads in a `with` block, and can hold further ones back."""

    def __init__(self) -> None:
        self._changed = threading.Condition()
        self._inside = 0
        self._is_open = True

    def close(self, timeout: float) -> bool:
        """Returns whether all threads have left in time."""
        with self._changed:
            self._is_open = False
            return self._changed.wait_for(lambda: not self._inside, timeout)

    def open(self) -> None:
        with self._changed:
            self._is_open = True
            self._changed.notify_all()

    def __enter__(self) -> None:
        with self._changed:
            self._changed.wait_for(lambda: self._is_open)
            self._inside += 1

    def __exit__(self, *_: object) -> None:
        with self._changed:
            self._inside -= 1
            self._changed.notify_all()


class ForkGuard:
    """Every call into gRPC starts inside the gate `calls`. A write is also inside `writes`."""

    def __init__(self) -> None:
        self._tracked: set[weakref.ref[Connections]] = set()
        # Why gRPC is unusable in this process, and why it will be in the next child.
        self._problem = ""
        self._problem_of_child = ""
        self._is_installed = False
        self._reset()

    def track(self, connections: Connections) -> None:
        if not self._is_installed and sys.platform != "win32":
            self._install()
        self._tracked.add(weakref.ref(connections, self._tracked.discard))

    def check(self) -> None:
        if self._problem:
            raise InvalidError(f"gRPC cannot work in this process, which was forked {self._problem}")

    def before(self) -> None:
        self._forking.acquire()
        if _gevent.is_in_use():
            self._problem_of_child = "after a client was used under gevent: make the first request after the fork"
        elif not self._problem:
            self._problem_of_child = "during a request that did not end: do not fork in a signal handler"
            if self._quiesce():
                self._problem_of_child = ""
            if _is_fork_support_off() and any(client.is_in_use() for client in self._all()):
                self._problem_of_child = f"with a client in use while {FORK_SUPPORT} is off: unset that variable"

    def after_in_parent(self) -> None:
        self._last_fork = now()
        self.calls.open()
        self.writes.open()
        self._forking.release()

    def after_in_child(self) -> None:
        self._problem = self._problem_of_child
        self._reset()
        for connections in self._all():
            connections.reset_in_child()

    def _install(self) -> None:
        with self._forking:
            if not self._is_installed:
                # This channel never connects. Without it, closing the others would shut gRPC down in the background,
                # and a child could inherit the lock for that.
                if not _is_fork_support_off():
                    self._anchor = grpc.insecure_channel("localhost")
                # Later hooks run earlier. gRPC's own, from its first channel, stops threads that closing one needs.
                os.register_at_fork(
                    before=self.before, after_in_parent=self.after_in_parent, after_in_child=self.after_in_child
                )
                self._is_installed = True

    def _reset(self) -> None:
        self.writes = Gate()
        self.calls = Gate()
        self._forking = threading.RLock()
        self._last_fork = -math.inf
        self._burst_end = -math.inf

    def _all(self) -> list[Connections]:
        return [connections for reference in self._tracked.copy() if (connections := reference())]

    def _quiesce(self) -> bool:
        if self._tracked and now() > self._burst_end:
            time.sleep(max(0, self._last_fork + BREAK_S - now()))
            self._burst_end = now() + BURST_S
        self.writes.close(DRAIN_S)
        is_idle = self.calls.close(GRACE_S)
        end = now() + DRAIN_S
        while now() < end:
            for connections in self._all():
                connections.disconnect()
            if is_idle:
                return True
            is_idle = self.calls.close(POLL_S)
        return False


def _is_fork_support_off() -> bool:
    return os.environ.get(FORK_SUPPORT, "").lower() in OFF


def check_process(owner: int, subject: str) -> None:
    """Rejects the use of something whose threads run in the process `owner`."""
    if os.getpid() != owner:
        raise InvalidError(f"{subject} works only in process {owner}, not in its forked child")


guard = ForkGuard()
